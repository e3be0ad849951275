/**
 * Bounds the number of connections, and closes those whose client keeps the server waiting. No timeout runs while the server itself works,
 * so a transfer that makes progress may take any time.
 */
import type { Socket } from 'node:net';
import type { Cancel, Clock } from '../../../base/async/clock.js';
import { IDLE_MS, PIPELINED_MAX, TIMEOUT_CHECK_MS } from '../protocol/limits.js';

export class Connection {
  /** True once the client has sent bytes that are not HTTP. The connection then ends with the current response. */
  unparsable = false;
  /** The requests that are being served or are queued. */
  #requests = 0;
  #last: Promise<void> | undefined;
  /** The time left until the timeout, or Infinity. It is counted down, so a stopped process does not time its clients out. */
  #leftMs = IDLE_MS;
  #wake: ((timedOut: boolean) => void) | undefined;

  constructor(readonly socket: Socket) {
    socket.once('close', () => this.wake());
  }

  get closed(): boolean {
    return this.socket.destroyed;
  }

  /** The time left until an idle connection is closed, or Infinity if it is in use. */
  get idleLeftMs(): number {
    return this.#requests === 0 ? this.#leftMs : Infinity;
  }

  /** Serves a request after the earlier ones of this connection. */
  serve(work: () => Promise<void>): Promise<void> {
    if (this.#requests > PIPELINED_MAX) {
      this.socket.destroy();
      return Promise.resolve();
    }
    const run = async (): Promise<void> => {
      this.#leftMs = Infinity;
      try {
        if (!this.closed) await work();
      } finally {
        this.#leftMs = IDLE_MS;
        this.#requests--;
      }
    };
    this.#last = this.#requests++ === 0 || this.#last === undefined ? run() : this.#last.then(run);
    return this.#last;
  }

  /** Waits until `wake` is called or the connection closes. Returns true if `limitMs` passed instead. There is one waiter at a time. */
  wait(limitMs: number): Promise<boolean> {
    if (this.closed) return Promise.resolve(false);
    this.#leftMs = limitMs;
    return new Promise((resolve) => (this.#wake = resolve));
  }

  wake(timedOut = false): void {
    const wake = this.#wake;
    if (wake === undefined) return;
    this.#wake = undefined;
    this.#leftMs = Infinity;
    wake(timedOut);
  }

  countDown(): void {
    if ((this.#leftMs -= TIMEOUT_CHECK_MS) >= 0) return;
    if (this.#wake === undefined) this.socket.destroy();
    else this.wake(true);
  }
}

export class Connections {
  readonly #open = new Map<Socket, Connection>();
  #cancelCheck: Cancel;

  constructor(
    private readonly clock: Clock,
    private readonly countMax: number,
  ) {
    this.#cancelCheck = clock.after(TIMEOUT_CHECK_MS, () => this.#check());
  }

  /** Registers a new connection. If all others are in use and there is no room, it is closed. */
  add(socket: Socket): void {
    if (this.#open.size >= this.countMax) {
      let oldest: Connection | undefined;
      for (const other of this.#open.values()) if (other.idleLeftMs < (oldest?.idleLeftMs ?? Infinity)) oldest = other;
      (oldest?.socket ?? socket).destroy();
      if (oldest === undefined) return;
      this.#open.delete(oldest.socket);
    }
    this.#open.set(socket, new Connection(socket));
    socket.once('close', () => this.#open.delete(socket));
  }

  get(socket: Socket): Connection | undefined {
    return this.#open.get(socket);
  }

  closeIdle(): void {
    for (const connection of this.#open.values()) if (connection.idleLeftMs !== Infinity) connection.socket.destroy();
  }

  closeAll(): void {
    this.#cancelCheck();
    for (const socket of this.#open.keys()) socket.destroy();
  }

  #check(): void {
    for (const connection of this.#open.values()) connection.countDown();
    this.#cancelCheck = this.clock.after(TIMEOUT_CHECK_MS, () => this.#check());
  }
}
