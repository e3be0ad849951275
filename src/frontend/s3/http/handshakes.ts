/**
 * Starts TLS handshakes. One takes milliseconds and precedes any signature, so only one starts in each event-loop tick,
 * with the addresses in rotation. A connection that sends nothing gets no TLS state.
 */
import type { Buffer } from 'node:buffer';
import type { Socket } from 'node:net';
import type { Server, TLSSocket } from 'node:tls';
import type { Clock } from '../../../base/async/clock.js';
import type { Failures } from '../overload/failures.js';
import { STARTS_PER_TICK } from '../overload/limits.js';
import { Scheduler } from '../overload/scheduler.js';
import { HEADERS_MS } from '../protocol/limits.js';
import type { HttpConnection } from './connection.js';
import type { Connections } from './connections.js';

/** A TLS socket has the same ends as its TCP socket. Node offers no other link between them. */
const endsOf = (socket: Socket): string => `${socket.remoteAddress} ${socket.remotePort} ${socket.localAddress}`;

export class Handshakes {
  readonly #running = new Map<string, HttpConnection>();
  readonly #scheduler: Scheduler;

  constructor(
    private readonly server: Server,
    private readonly connections: Connections,
    private readonly failures: Failures,
    private readonly clock: Clock,
    private readonly onSecure: (connection: HttpConnection) => void,
  ) {
    this.#scheduler = new Scheduler(clock);
    server
      .on('secureConnection', (socket: TLSSocket) => this.#finish(socket))
      .on('tlsClientError', (_, socket) => socket.destroy());
  }

  /** Takes a new connection, whose socket must stop reading as soon as it holds any data. */
  add(connection: HttpConnection): void {
    const { socket } = connection;
    socket.on('error', () => connection.close());
    socket.once('data', (hello: Buffer) => {
      socket.pause().unshift(hello);
      connection.suspendTimeout();
      connection.charge(hello.length);
      this.#queue(connection);
    });
  }

  #queue(connection: HttpConnection): void {
    const { socket, peer } = connection;
    const ends = endsOf(socket);
    const start = async (): Promise<void> => {
      await this.#scheduler.take(peer.group, STARTS_PER_TICK);
      if (connection.closed) return;
      connection.allow(HEADERS_MS);
      this.#running.set(ends, connection);
      this.connections.beginTls(connection);
      this.server.emit('connection', socket);
    };
    const delayMs = peer.isProxy ? 0 : this.failures.handshakeDelayMs(peer.group);
    const cancel = delayMs > 0 ? this.clock.after(delayMs, () => void start()) : undefined;
    socket.on('close', () => {
      cancel?.();
      if (this.#running.get(ends) === connection) this.#running.delete(ends);
      if (!connection.served && !connection.verified && !peer.isProxy) this.failures.count(peer.group);
    });
    if (cancel === undefined) void start();
  }

  #finish(socket: TLSSocket): void {
    const ends = endsOf(socket);
    const connection = this.#running.get(ends);
    this.#running.delete(ends);
    if (connection === undefined || connection.closed) {
      socket.destroy();
      return;
    }
    // Each renegotiation would be a handshake outside the budget.
    socket.disableRenegotiation();
    this.connections.secure(connection, socket);
    this.onSecure(connection);
  }
}
