/**
 * Serves the mounts of all nodes from a partition's daemon. Like an S3 response, an answer leaves only when all that
 * the call may have seen or changed is durable and the leadership is confirmed.
 */
import { createServer, type Socket } from 'node:net';
import { deserialize, serialize } from 'node:v8';
import * as v from 'valibot';
import { PendingWork } from '../../base/async/in-flight.js';
import { asOperatingError, refuse } from '../../base/errors.js';
import type { Log } from '../../base/log.js';
import type { Describe } from '../../frontend/api/mount.js';
import type { Namespace } from '../../engine/namespace/api/namespace.js';
import { CompatibleStream } from '../peers/older-framing.js';
import { listenLocally } from '../peers/wire.js';
import { FILE_CALLS_MAX, FILE_MESSAGE_BYTES_MAX } from './limits.js';
import { MountCalls } from './mount-calls.js';
import { FILES_VERSION, type FileCallAnswer, type MountHello } from './protocol.js';
import { serialiseError } from '../../base/serialised-error.js';
import { ignoreDisconnect } from '../../base/expected-errors.js';

export interface FileServerOptions {
  /** The Unix socket. */
  readonly path: string;
  /** The name of this node. Only its mount may change files. */
  readonly self: string;
  readonly namespaceFor: (hello: MountHello) => Namespace;
  readonly describe: Describe;
  /** Resolves when everything that is committed is durable, and this process still leads. */
  readonly confirm: () => Promise<void>;
  readonly log: Log;
}

export interface FileServer {
  /** Finishes the calls in progress and closes all files. The mounts hold further calls for the next leader. */
  close(): Promise<void>;
}

const callSchema = v.tuple([v.string(), v.array(v.unknown())]);
const helloSchema = v.object({
  version: v.literal(FILES_VERSION),
  node: v.string(),
  readOnly: v.boolean(),
  setId: v.boolean(),
  devices: v.boolean(),
});
/**
 * The calls that are answered without a confirmation of the leadership, because their success reveals nothing. A write
 * only fills a buffer, and the `close` or `fsync` that acknowledges it is confirmed.
 */
const UNCONFIRMED: ReadonlySet<string> = new Set(['hello', 'write', 'release']);
const OTHER_VERSION = 'the mount and the leader run different versions of Ostraka';

type Method = (...given: unknown[]) => unknown;
const methodOf = (calls: object, name: string): Method | undefined =>
  Object.hasOwn(calls, name) ? (calls as Record<string, Method>)[name] : undefined;

class Connection {
  /** Resolves when the socket is closed and the mount's files are released. */
  readonly ended: Promise<void>;
  readonly #running = new PendingWork();
  #calls: MountCalls | undefined;
  #inFlight = 0;
  #stopping = false;

  constructor(
    private readonly socket: Socket,
    private readonly options: FileServerOptions,
  ) {
    this.ended = new Promise((resolve) => socket.on('close', resolve))
      .then(() => this.#running.idle())
      .then(() => this.#calls?.end());
    socket.on('error', () => socket.destroy());
    void this.#serve()
      .catch(ignoreDisconnect)
      .finally(() => socket.destroy());
  }

  async stop(): Promise<void> {
    this.#stopping = true;
    await this.#running.idle();
    await this.#calls?.end();
    // The daemon does not wait for a mount that has stopped reading.
    this.socket.unref().destroySoon();
  }

  /** Returns or fails at the first message that is no call. */
  async #serve(): Promise<void> {
    const messages = new CompatibleStream(this.socket, FILE_MESSAGE_BYTES_MAX, 8);
    let written = Promise.resolve();
    for (;;) {
      // A mount that reads no answers gets no further calls served.
      if (this.socket.writableLength > FILE_MESSAGE_BYTES_MAX) await written;
      const { call, payload } = await messages.read();
      const given = v.safeParse(callSchema, deserialize(payload));
      if (!given.success || this.socket.destroyed) return;
      this.#inFlight++;
      if (this.#inFlight > FILE_CALLS_MAX + 1) return;
      const answered = this.#answer(...given.output).then((answer) => {
        this.#inFlight--;
        written = messages.write({ call, payload: serialize(answer) });
      });
      if (!this.#stopping) this.#running.track(answered);
    }
  }

  async #answer(name: string, given: unknown[]): Promise<FileCallAnswer> {
    if (this.#stopping) return { again: 'the leader is stopping', ran: false };
    let answer: FileCallAnswer;
    try {
      answer = { ok: await this.#run(name, given) };
      if (UNCONFIRMED.has(name)) return answer;
    } catch (thrown) {
      answer = serialiseError(asOperatingError(thrown));
      // A failed write-back is reported once, so a repeated call would hide it.
      if (name === 'flush' || name === 'fsync') return answer;
    }
    return this.options.confirm().then(
      () => answer,
      (thrown: unknown) => ({ again: asOperatingError(thrown).message, ran: true }),
    );
  }

  #run(name: string, given: unknown[]): unknown {
    const { self, namespaceFor, describe } = this.options;
    if (this.#calls === undefined) {
      const hello = v.safeParse(helloSchema, given[0]);
      if (name !== 'hello' || !hello.success) return refuse('EPROTO', OTHER_VERSION);
      this.#calls = new MountCalls(
        namespaceFor(hello.output),
        describe,
        hello.output.node === self && !hello.output.readOnly,
      );
      return { writable: this.#calls.writable };
    }
    const change = methodOf(this.#calls.changing, name);
    if (change !== undefined) this.#calls.checkWritable();
    return (change ?? methodOf(this.#calls.repeatable, name) ?? refuse('EPROTO', OTHER_VERSION))(...given);
  }
}

/** Listens on a Unix socket for the calls of mounts. @throws OperatingError if the socket cannot be created */
export async function serveFiles(options: FileServerOptions): Promise<FileServer> {
  const connections = new Set<Connection>();
  const server = createServer((socket) => {
    const connection = new Connection(socket, options);
    connections.add(connection);
    void connection.ended.then(() => connections.delete(connection));
  });
  await listenLocally(server, options.path);
  return {
    async close() {
      server.close();
      await Promise.all([...connections].map((connection) => connection.stop()));
    },
  };
}
