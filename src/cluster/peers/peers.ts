/** Opens byte streams to the services of the partitions' leaders, and ends those whose node is no longer the leader. */
import { Buffer } from 'node:buffer';
import type { Socket } from 'node:net';
import { connect } from 'node:tls';
import { systemClock, type Cancel, type Clock } from '../../base/async/clock.js';
import { MessageStream } from '../../base/async/message-stream.js';
import { asOperatingError, OperatingError } from '../../base/errors.js';
import type { ClusterView, NodeAddress } from '../api/cluster-view.js';
import { Hold } from './hold.js';
import { FIRST_LINE_BYTES_MAX, HANDSHAKE_MS, KEEP_ALIVE_MS } from './limits.js';
import { ACCEPTED, connectLocally, PSK_IDENTITY, TLS_OPTIONS, type SocketOf } from './wire.js';

/** The interval at which open streams are compared with the leaders. */
const STREAM_CHECK_MS = 500;
/** A node that has not reached etcd for this long may be cut off, and would never learn that a leader was replaced. */
const CUT_OFF_MS = 15_000;
/** The time for which a reader may still take what a former leader has sent. */
const FORMER_LEADER_MS = 60_000;

export interface PeersOptions {
  readonly view: ClusterView;
  /** The name of this node. */
  readonly self: string;
  readonly secret: Uint8Array;
  /**
   * Returns the Unix socket at which this node serves a partition. Without it, this node's own partitions are reached
   * through its peer listener.
   */
  readonly socketOf?: SocketOf | undefined;
  readonly clock?: Clock | undefined;
}

interface Stream {
  readonly partition: number;
  readonly node: string;
  /** What the socket had read at the last check. */
  bytesRead: number;
  /**
   * The time for which etcd has been out of reach, and for which the node has not been the leader, in steps of
   * STREAM_CHECK_MS.
   */
  cutOffMs: number;
  obsoleteMs: number;
}

export class Peers {
  readonly view: ClusterView;
  readonly clock: Clock;
  readonly #streams = new Map<Socket, Stream>();
  #cancelCheck: Cancel | undefined;
  #closed = false;

  constructor(private readonly options: PeersOptions) {
    this.view = options.view;
    this.clock = options.clock ?? systemClock;
  }

  /**
   * Returns a stream to a service of the partition's leader, and waits for a bounded time while there is none. The
   * stream does not flow yet. An error closes it, and needs no listener.
   * @param signal ends the wait, but not the stream
   * @throws OperatingError ENOTCONN; ECANCELED if `signal` has aborted
   */
  async connect(partition: number, service: string, signal?: AbortSignal): Promise<Socket> {
    const hold = new Hold(this.view, this.clock);
    for (;;) {
      if (signal?.aborted === true || this.#closed) throw new OperatingError('ECANCELED', 'the request was cancelled');
      try {
        return await this.attempt(partition, service);
      } catch (error) {
        await hold.pause(partition, asOperatingError(error).message);
      }
    }
  }

  /** Works like `connect`, but tries only once. @throws OperatingError */
  async attempt(partition: number, service: string): Promise<Socket> {
    const { self, socketOf } = this.options;
    const leader = this.#closed ? undefined : this.view.leaderOf(partition);
    if (leader === undefined) throw new OperatingError('ENOTCONN', `partition ${partition} has no leader`);
    if (leader.name !== self || socketOf === undefined) return this.#dial(leader, partition, service);
    const path = socketOf(partition, service);
    if (path === undefined) throw new OperatingError('ENOTCONN', `this node does not serve partition ${partition}`);
    return this.#track(await connectLocally(path), partition, self);
  }

  /**
   * Returns a stream to a service of a node itself. No change of a leader ends it, so the caller must.
   * @throws OperatingError
   */
  toNode(node: NodeAddress, service: string): Promise<Socket> {
    const path = node.name === this.options.self ? this.options.socketOf?.(0, service) : undefined;
    return path === undefined ? this.#dial(node, 0, service, false) : connectLocally(path);
  }

  /** Returns true if the stream is open and leads to the partition's present leader. */
  isCurrent(socket: Socket): boolean {
    const stream = this.#streams.get(socket);
    return stream !== undefined && !socket.destroyed && this.view.leaderOf(stream.partition)?.name === stream.node;
  }

  /** Ends all streams. */
  close(): void {
    this.#closed = true;
    this.#cancelCheck?.();
    for (const socket of this.#streams.keys()) socket.destroy();
  }

  async #dial({ name, host, port }: NodeAddress, partition: number, service: string, toLeader = true): Promise<Socket> {
    const socket = connect({
      ...TLS_OPTIONS,
      host,
      port,
      pskCallback: () => ({ psk: Buffer.from(this.options.secret), identity: PSK_IDENTITY }),
      // A server that presents a certificate has not proved that it knows the secret, whoever has signed the
      // certificate.
      ca: [],
      rejectUnauthorized: true,
      checkServerIdentity: () => new Error("it does not know the cluster's secret"),
    });
    socket.on('error', () => socket.destroy());
    socket.once('secureConnect', () =>
      socket.setNoDelay().setKeepAlive(true, KEEP_ALIVE_MS).write(`${partition} ${service}\n`),
    );
    if (toLeader) this.#track(socket, partition, name);
    const cancel = this.clock.after(HANDSHAKE_MS, () => socket.destroy(new Error('it did not answer in time')));
    try {
      if ((await MessageStream.firstLine(socket, FIRST_LINE_BYTES_MAX)) === ACCEPTED) return socket;
      throw new OperatingError(
        'ENOTCONN',
        toLeader ? `it does not serve partition ${partition}` : 'it is starting or stopping',
      );
    } catch (error) {
      socket.destroy();
      throw new OperatingError('ENOTCONN', `node "${name}" cannot be used: ${asOperatingError(error).message}`, {
        cause: error,
      });
    } finally {
      cancel();
    }
  }

  #track(socket: Socket, partition: number, node: string): Socket {
    this.#streams.set(socket, { partition, node, bytesRead: -1, cutOffMs: 0, obsoleteMs: 0 });
    this.#cancelCheck ??= this.clock.after(STREAM_CHECK_MS, () => this.#check());
    return socket.on('close', () => this.#streams.delete(socket));
  }

  /**
   * A stream to a former leader ends as soon as its reader waits in vain, so that a slow reader still gets a complete
   * answer.
   */
  #check(): void {
    for (const [socket, stream] of this.#streams) {
      const silent = socket.bytesRead === stream.bytesRead && socket.readableLength === 0;
      stream.bytesRead = socket.readableLength === 0 ? socket.bytesRead : -1;
      stream.cutOffMs = this.view.failure === undefined || !silent ? 0 : stream.cutOffMs + STREAM_CHECK_MS;
      stream.obsoleteMs = this.isCurrent(socket) ? 0 : stream.obsoleteMs + STREAM_CHECK_MS;
      if (stream.cutOffMs >= CUT_OFF_MS || stream.obsoleteMs > (silent ? STREAM_CHECK_MS : FORMER_LEADER_MS)) {
        socket.destroy(
          new OperatingError(
            'ECONNRESET',
            `node "${stream.node}" is no longer known to lead partition ${stream.partition}`,
          ),
        );
      }
    }
    this.#cancelCheck = this.#streams.size === 0 ? undefined : this.clock.after(STREAM_CHECK_MS, () => this.#check());
  }
}
