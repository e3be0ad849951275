/** Opens connections to the partitions' S3 servers, and keeps them between requests. */
import type { Cancel } from '../../base/async/clock.js';
import { MessageStream } from '../../base/async/message-stream.js';
import type { Peers } from '../peers/peers.js';
import { LeaderConnection } from './leader-connection.js';

/** The time for a server's greeting, which is its first action. */
const GREETING_MS = 10_000;
const GREETING_BYTES_MAX = 64;
/**
 * The idle connections that are kept for each partition. Opening another takes a handshake of about two milliseconds.
 */
const IDLE_CONNECTIONS_MAX = 256;
/** An idle connection is closed after this time, well before the server would close it. */
const IDLE_CONNECTION_MS = 30_000;

export class ConnectionPool {
  /** For each partition, the idle connections with the time of their last use, oldest first. */
  readonly #idle = new Map<number, Map<LeaderConnection, number>>();
  #cancelSweep: Cancel | undefined;
  #closed = false;

  /** @param service the name of the servers' sockets */
  constructor(
    private readonly peers: Peers,
    private readonly service: string,
  ) {}

  /**
   * Returns a connection whose server will answer the next request unless it fails. It tries once.
   * @throws OperatingError
   */
  async take(partition: number): Promise<LeaderConnection> {
    const { peers } = this;
    const idle = this.#idle.get(partition);
    for (const [connection, usedMs] of idle ?? []) {
      idle?.delete(connection);
      connection.onUnexpected = undefined;
      if (peers.isCurrent(connection.socket) && peers.clock.monotonicMs() - usedMs < IDLE_CONNECTION_MS) {
        return connection;
      }
      connection.close();
    }
    const socket = await peers.attempt(partition, this.service);
    const cancel = peers.clock.after(GREETING_MS, () => socket.destroy());
    try {
      return new LeaderConnection(socket, partition, await MessageStream.firstLine(socket, GREETING_BYTES_MAX));
    } catch (error) {
      socket.destroy();
      throw error;
    } finally {
      cancel();
    }
  }

  /** Takes back a connection whose exchange is complete. */
  release(connection: LeaderConnection): void {
    const idle = this.#idle.get(connection.partition) ?? new Map<LeaderConnection, number>();
    if (this.#closed || connection.socket.destroyed || connection.hasUnread || idle.size >= IDLE_CONNECTIONS_MAX) {
      connection.close();
      return;
    }
    this.#idle.set(connection.partition, idle.set(connection, this.peers.clock.monotonicMs()));
    connection.onUnexpected = () => {
      idle.delete(connection);
      connection.close();
    };
    this.#cancelSweep ??= this.peers.clock.after(IDLE_CONNECTION_MS, () => this.#sweep());
  }

  close(): void {
    this.#closed = true;
    this.#cancelSweep?.();
    this.#sweep();
  }

  #sweep(): void {
    const usedMsMin = this.#closed ? Infinity : this.peers.clock.monotonicMs() - IDLE_CONNECTION_MS;
    let kept = false;
    for (const idle of this.#idle.values()) {
      for (const [connection, usedMs] of idle) {
        if (usedMs < usedMsMin) connection.close();
        else kept = true;
      }
    }
    this.#cancelSweep = kept ? this.peers.clock.after(IDLE_CONNECTION_MS, () => this.#sweep()) : undefined;
  }
}
