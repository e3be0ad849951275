/** Stands between a command and its daemon, so that a fault can strike at one request. */
import { once } from 'node:events';
import { mkdir, symlink } from 'node:fs/promises';
import { createServer as createHttpServer, type IncomingMessage, type ServerResponse } from 'node:http';
import { connect, createServer, type AddressInfo, type Server, type Socket } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { CONTROL_LINE_BYTES_MAX } from '../../src/admin/limits.js';
import { MessageStream } from '../../src/base/async/message-stream.js';
import { linkSocket, poolPaths } from '../../src/pool/config/folders.js';
import { sleep } from '../support/pool.js';
import type { RequestFault } from './history.js';
import type { World } from './world/world.js';

const FAILURE = { error: { code: 'EIO', message: 'the random operator has failed this request' } };

interface Message {
  readonly line: Readonly<Record<string, unknown>>;
  readonly payload: Buffer[];
}

async function readMessage(stream: MessageStream): Promise<Message> {
  const line = JSON.parse(await stream.readLine()) as { payload?: number; ok?: { payload?: number } | null };
  return { line, payload: await stream.readPieces(line.payload ?? line.ok?.payload ?? 0) };
}

export class Relay {
  /** The operations that the command has asked for. */
  readonly verbs: string[] = [];
  hasStruck = false;
  #server: Server | undefined;
  readonly #work: Promise<unknown>[] = [];

  constructor(
    private readonly world: World,
    private readonly fault: RequestFault | undefined,
    private readonly killCommand: () => void,
  ) {}

  /** A command finds the daemon's socket through a link, which leads to the relay until that closes. */
  async interceptSocket(): Promise<void> {
    const { folders, pool } = this.world;
    const ownFolders = { ...folders, run: this.world.scratch('relay') };
    const own = poolPaths(ownFolders, pool.name);
    const real = poolPaths(folders, pool.name);
    await mkdir(ownFolders.run);
    await symlink(real.pid, own.pid);
    this.#server = createServer((command) => {
      this.#work.push(this.#relayConnection(command, connect(real.socket)));
    });
    await once(this.#server.listen(own.socket), 'listening');
    await linkSocket(ownFolders, await this.world.definition());
  }

  /** Returns the URL for `--endpoint`. */
  async serveEndpoint(): Promise<string> {
    this.#server = createHttpServer((request, response) => {
      this.#work.push(this.#relayRequest(request, response).catch(() => response.destroy()));
    });
    await once(this.#server.listen(0, '127.0.0.1'), 'listening');
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  /** Waits until the daemon has answered all that it has received. */
  async close(): Promise<void> {
    this.#server?.close();
    await Promise.all(this.#work);
  }

  async #relayConnection(command: Socket, daemon: Socket): Promise<void> {
    const requests = new MessageStream(command, CONTROL_LINE_BYTES_MAX);
    const answers = new MessageStream(daemon, CONTROL_LINE_BYTES_MAX);
    command.on('error', () => undefined);
    daemon.on('error', () => undefined);
    daemon.on('close', () => command.end());
    try {
      for (;;) {
        const { line, payload } = await readMessage(requests);
        const forward = async (): Promise<Message> => {
          await answers.writeLine(line, ...payload);
          return readMessage(answers);
        };
        const answer = await this.#pass(String(line.verb), forward, { line: FAILURE, payload: [] });
        await requests.writeLine(answer.line, ...answer.payload);
      }
    } catch {
      // One side has closed the connection, or the fault cuts it.
      command.destroy();
      daemon.destroy();
    }
  }

  async #relayRequest(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { url: path = '', headers } = request;
    const body = await buffer(request);
    const forward = () => this.world.askConsole(path, { method: 'POST', headers, body });
    const verb = path.slice(path.lastIndexOf('/') + 1);
    const answer = await this.#pass(verb, forward, { status: 503, headers: {}, body: Buffer.alloc(0) });
    response.writeHead(answer.status, { connection: 'close' }).end(answer.body);
  }

  /** Returns the answer to a request. @throws if the command gets none */
  async #pass<Answer>(verb: string, forward: () => Promise<Answer>, failure: Answer): Promise<Answer> {
    // A command introduces itself, and ignores the answer.
    if (verb === 'caller') return forward();
    this.verbs.push(verb);
    const { fault } = this;
    if (fault === undefined || this.hasStruck || ![verb, this.verbs.length].includes(fault.request)) return forward();

    this.hasStruck = true;
    if (fault.kind === 'fail the request') return failure;
    if (fault.kind === 'lose the answer') await forward();
    else await Promise.allSettled([forward(), this.#kill(fault)]);
    throw new Error('the answer is lost');
  }

  async #kill({ kind, delayMs }: RequestFault): Promise<void> {
    await sleep(delayMs);
    if (kind === 'kill the command') return this.killCommand();
    this.#server?.close();
    await this.world.killDaemon();
  }
}
