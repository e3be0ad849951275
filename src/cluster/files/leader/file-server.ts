/** Serves the mounts of all nodes from a partition's daemon. */
import { Buffer } from 'node:buffer';
import { createServer, type Socket } from 'node:net';
import * as v from 'valibot';
import { PendingWork } from '../../../base/async/in-flight.js';
import { MessageStream } from '../../../base/async/message-stream.js';
import { within } from '../../../base/async/waiting.js';
import { asOperatingError } from '../../../base/errors.js';
import { restoredEpoch } from '../../../metadata/index/schema/pool-rows.js';
import { listenLocally } from '../../peers/wire.js';
import { CallChannel, type ReceivedCall } from '../call-channel.js';
import { FILE_MESSAGE_BYTES_MAX, LEASE_MS } from '../limits.js';
import { FILES_VERSION, type FileCallAnswer, type FileCalls, type MountHello } from '../protocol.js';
import { ChangeWatch } from './change-watch.js';
import { ConnectedMount } from './connected-mount.js';
import { InodeQueues } from './inode-queues.js';
import { RemovedDirectories } from './removed-directories.js';
import type { FileServerOptions, FileServices } from './services.js';
import { MountSessions } from './sessions.js';

const helloSchema = v.object({
  version: v.literal(FILES_VERSION),
  node: v.string(),
  readOnly: v.boolean(),
  setId: v.boolean(),
  devices: v.boolean(),
  mount: v.pipe(v.number(), v.safeInteger(), v.minValue(0)),
});
const OTHER_VERSION = 'the mount and the leader run different releases. Upgrade all nodes, and mount again';

class Connection {
  /** Resolves when the socket is closed, and what belongs to the connection is released. */
  readonly ended: Promise<void>;
  readonly #channel: CallChannel;
  readonly #running = new PendingWork();
  #mount: ConnectedMount | undefined;
  #stopping = false;

  constructor(
    socket: Socket,
    private readonly services: FileServices,
  ) {
    const messages = new MessageStream(socket, FILE_MESSAGE_BYTES_MAX);
    this.#channel = new CallChannel(socket, messages, 'leader', (call, reply) => this.#serve(call, reply));
    this.ended = this.#channel.closed.then(() => this.#running.idle()).then(() => this.#mount?.end());
  }

  async stop(): Promise<void> {
    const { socket } = this.#channel;
    this.#stopping = true;
    // A call may be waiting for a mount that has stopped.
    const isIdle = await within(
      this.services.clock,
      LEASE_MS,
      this.#running.idle().then(() => true),
    );
    if (isIdle === undefined) socket.destroy();
    await this.#running.idle();
    await this.#mount?.end();
    // The daemon does not wait for a mount that has stopped reading.
    socket.unref().destroySoon();
  }

  #serve(call: ReceivedCall, reply: (answer: FileCallAnswer) => void): void {
    if (this.#stopping) return reply({ again: 'the leader is stopping', ran: false });
    const mount = this.#mount;
    const serving = mount === undefined ? this.#greet(call).then(reply) : mount.serve(call, reply);
    const answered = serving.catch((thrown: unknown) => reply({ again: asOperatingError(thrown).message, ran: true }));
    this.#running.track(answered);
    if (call.header.change !== undefined) mount?.session.running.track(answered);
  }

  async #greet({ name, given }: ReceivedCall): Promise<FileCallAnswer> {
    const hello = v.safeParse(helloSchema, given[0]);
    if (name !== 'hello' || !hello.success) return { code: 'EPROTO', message: OTHER_VERSION };
    return { ok: await this.#begin(hello.output) };
  }

  async #begin(hello: MountHello): Promise<ReturnType<FileCalls['hello']>> {
    const { services } = this;
    const recovery = await restoredEpoch(services.namespace.metadataStore.index);
    const session = await services.sessions.connect(hello.mount, this.#channel);
    this.#mount = new ConnectedMount(hello, services, session, this.#channel);
    const batchBytes = services.namespace.objects.blobBytesMax;
    const journalKey = services.keys?.derive('mount-journal', Buffer.from(String(session.id)));
    const terms = { generation: session.row.generation, restoredEpoch: recovery, batchBytes, journalKey };
    return { session: terms };
  }
}

export class FileServer {
  readonly #connections = new Set<Connection>();
  readonly #server = createServer((socket) => this.accept(socket));

  private constructor(private readonly services: FileServices) {}

  /** Takes over the sessions of the last leader. From then on, every change waits for the mounts that have leases. */
  static async open(options: FileServerOptions): Promise<FileServer> {
    const { namespace } = options;
    const sessions = new MountSessions(options);
    await sessions.load();
    const watch = new ChangeWatch(namespace, sessions.leases);
    namespace.objects.changes.flushKernel = (ino) => sessions.saveWrites(ino);
    namespace.metadataStore.splitBuckets.isLockedByMount = (ino) => sessions.locks.isLocked(ino);
    return new FileServer({
      ...options,
      sessions,
      watch,
      queues: new InodeQueues(),
      removed: new RemovedDirectories(),
    });
  }

  /** @throws OperatingError if the socket cannot be created */
  listen(): Promise<void> {
    return listenLocally(this.#server, this.services.path);
  }

  /** Serves a mount's connection. */
  accept(socket: Socket): void {
    const connection = new Connection(socket, this.services);
    this.#connections.add(connection);
    void connection.ended.then(() => this.#connections.delete(connection));
  }

  /** Finishes the calls in progress. The mounts hold further calls for the next leader. */
  async close(): Promise<void> {
    this.#server.close();
    await Promise.all([...this.#connections].map((connection) => connection.stop()));
    await this.services.sessions.close();
  }
}
