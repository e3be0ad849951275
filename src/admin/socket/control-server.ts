/**
 * The daemon's end of the control socket. Only the daemon's own user can connect (mode 0600 in a directory of mode
 * 0700). Each request is validated and answered. The socket is opened after the pool's disks are locked, so an existing
 * socket file is a dead process's and may be replaced (I9).
 */
import { once } from 'node:events';
import { Buffer } from 'node:buffer';
import { chmod, lstat, rm } from 'node:fs/promises';
import { createServer, type Server, type Socket } from 'node:net';
import { dirname } from 'node:path';
import * as v from 'valibot';
import { ConditionVariable } from '../../base/async/waiting.js';
import { systemClock } from '../../base/async/clock.js';
import { MessageStream } from '../../base/async/message-stream.js';
import { asOperatingError, OperatingError } from '../../base/errors.js';
import { REQUEST_DEPTH_MAX } from '../../base/limits.js';
import { packageRelease } from '../../base/package-root.js';
import { isPlainJson } from '../../base/values/json-shape.js';
import { ensureFolder } from '../../pool/config/folders.js';
import { callerSchema, type AuditCaller } from '../monitoring/audit/caller.js';
import { type SerialisedError, serialiseError } from '../../base/serialised-error.js';
import type { Origin } from '../api/operation-context.js';
import type { AdminOperation, OperationCall, ParsedRequest } from '../api/operation.js';
import type { OperationTable, TableOperation } from '../api/table.js';
import { CONTROL_LINE_BYTES_MAX, CONTROL_CONNECTIONS_MAX } from '../limits.js';
import { joinPayload, splitPayload } from './payload.js';
import { ignoreDisconnect, ignoreUntilRetry } from '../../base/expected-errors.js';

/** How long a closing server waits for the requests in progress. */
const LAST_ANSWERS_MS = 1000;
/** sun_path's length on Linux, without the final zero. */
const SOCKET_PATH_BYTES_MAX = 107;

/** Carries out a request, and returns the answer. */
export type ControlHandler<Op = AdminOperation> = (call: OperationCall<Op>) => unknown;

interface Peer {
  readonly closed: AbortSignal;
  caller?: AuditCaller;
}

export class ControlServer {
  readonly #path: string;
  #server: Server;
  #listening = true;
  readonly #connections = new Set<Socket>();
  /** The requests in progress. */
  readonly #answering = new Set<Promise<void>>();
  readonly #run: (message: unknown, origin: Origin) => unknown;
  readonly #idle = new ConditionVariable();
  /** The release is read at the start, because an upgrade replaces the file. */
  readonly #release: string;

  private constructor(path: string, release: string, run: (message: unknown, origin: Origin) => unknown) {
    this.#path = path;
    this.#release = release;
    this.#run = run;
    this.#server = this.#newServer();
  }

  #newServer(): Server {
    const server = createServer((socket) => {
      this.#serve(socket);
    });
    // A failed accept(2), as when descriptors run out, costs that connection only.
    server.on('error', ignoreDisconnect);
    server.maxConnections = CONTROL_CONNECTIONS_MAX;
    return server;
  }

  /** @throws OperatingError ENAMETOOLONG, or the error that kept the socket from being created */
  static async open<Op extends TableOperation>(
    path: string,
    table: OperationTable<Op>,
    handler: ControlHandler<Op>,
  ): Promise<ControlServer> {
    if (Buffer.byteLength(path) > SOCKET_PATH_BYTES_MAX) {
      throw new OperatingError(
        'ENAMETOOLONG',
        `the path of the control socket is longer than ${SOCKET_PATH_BYTES_MAX} bytes`,
        { path, hint: 'Set OSTRAKA_RUN_DIR to a shorter path.' },
      );
    }
    const control = new ControlServer(path, await packageRelease(), (message, origin) =>
      handler({ ...parseRequest(table, message), ...origin }),
    );
    await control.#listen();
    return control;
  }

  async #listen(): Promise<void> {
    const path = this.#path;
    try {
      await rm(path, { force: true });
      await once(this.#server.listen(path), 'listening');
      await chmod(path, 0o600);
    } catch (error) {
      throw asOperatingError(error, { path });
    }
  }

  /**
   * Listens again if the socket file or its directory was deleted, and returns whether it did. Open connections are
   * kept.
   * @throws OperatingError as `open` does
   */
  async restore(): Promise<boolean> {
    const socketFile = await lstat(this.#path).catch(ignoreUntilRetry);
    if (socketFile !== undefined || !this.#listening) return false;
    await ensureFolder(dirname(this.#path), true);
    // Close the old server first, because closing unlinks the path.
    this.#server.close();
    this.#server = this.#newServer();
    await this.#listen();
    if (!this.#listening) this.#server.close();
    return this.#listening;
  }

  #serve(socket: Socket): void {
    this.#connections.add(socket);
    const closed = new AbortController();
    const peer: Peer = { closed: closed.signal };
    socket.on('close', () => {
      closed.abort();
      this.#connections.delete(socket);
      if (this.#connections.size === 0) this.#idle.notify();
    });
    // The client has disconnected, so there is nothing to report.
    socket.on('error', () => socket.destroy());
    void this.#answerAll(socket, peer)
      .catch(ignoreDisconnect)
      .finally(() => socket.destroy());
  }

  /** Serves one request at a time; what arrives meanwhile waits in the kernel's buffer. */
  async #answerAll(socket: Socket, peer: Peer): Promise<never> {
    const messages = new MessageStream(socket, CONTROL_LINE_BYTES_MAX);
    for (;;) {
      const line = await messages.readLine();
      const answered = this.#answer(line, messages, peer).then((answer) => {
        if ('error' in answer) return messages.writeLine(answer);
        const { line: ok, payload } = splitPayload(answer.ok);
        return messages.writeLine({ ok }, ...payload);
      });
      this.#answering.add(answered);
      await answered.finally(() => this.#answering.delete(answered));
    }
  }

  async #answer(
    line: string,
    messages: MessageStream,
    peer: Peer,
  ): Promise<{ ok: unknown } | { error: SerialisedError }> {
    try {
      const message = await joinPayload(parseLine(line), messages);
      const caller = v.safeParse(callerSchema, message);
      if (caller.success) {
        peer.caller = caller.output;
        return { ok: { release: this.#release } };
      }
      const answer = await this.#run(message, { connection: peer.closed, caller: peer.caller });
      return { ok: answer ?? null };
    } catch (error) {
      return { error: serialiseError(asOperatingError(error)) };
    }
  }

  /** The number of open connections. */
  get connections(): number {
    return this.#connections.size;
  }

  /** Resolves when no connection is open. */
  idle(): Promise<void> {
    return this.#connections.size === 0 ? Promise.resolve() : this.#idle.wait();
  }

  /** Stops accepting connections and removes the socket file. Open connections are kept. */
  stopListening(): void {
    this.#listening = false;
    this.#server.close();
  }

  /** Closes all connections, after a short wait for the pending answers. */
  async close(): Promise<void> {
    this.stopListening();
    await Promise.race([Promise.all(this.#answering), systemClock.sleep(LAST_ANSWERS_MS)]);
    await Promise.all([...this.#connections].map(endConnection));
  }
}

/**
 * Node throws a TypeError for a path with a NUL byte, which the daemon would take for a programmer error, like an
 * overflow of the stack. No request needs that byte.
 */
function parseLine(line: string): unknown {
  const value: unknown = JSON.parse(line);
  if (isPlainJson(value, REQUEST_DEPTH_MAX, (text) => !text.includes('\0'))) return value;
  throw new OperatingError('EINVAL', 'the request contains a NUL byte, or is nested too deeply');
}

/** Resolves when the socket has closed. What the client still sends is discarded. */
function endConnection(socket: Socket): Promise<void> {
  return new Promise((resolve) => {
    socket.once('close', () => resolve());
    socket.end();
    socket.resume();
  });
}

function parseRequest<Op extends TableOperation>(table: OperationTable<Op>, message: unknown): ParsedRequest<Op> {
  try {
    return table.parse(message);
  } catch (error) {
    throw new OperatingError('EPROTO', 'the daemon does not understand this request', {
      hint: 'The command and the daemon are different versions. "ostraka restart POOL" switches to the installed one.',
      cause: asOperatingError(error),
    });
  }
}
