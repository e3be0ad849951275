/**
 * Gives the operator's control requests what a connection to the control socket would: an order, and a signal that ends
 * a paged task.
 */
import type { Cancel, Clock } from '../../base/async/clock.js';
import { OperatingError } from '../../base/errors.js';

/** The most control connections of all sessions. Each serves a paged task, and holds one page. */
const CONTROL_CONNECTIONS_MAX = 32;
/** A paged task ends if its browser has gone. A hidden tab may run its timers only once a minute. */
const CONTROL_IDLE_MS = 120_000;

interface Connection {
  readonly aborter: AbortController;
  busy: boolean;
  cancelExpiry?: Cancel;
}

export class ControlConnections {
  readonly #open = new Map<string | symbol, Connection>();
  #closed = false;

  constructor(private readonly clock: Pick<Clock, 'after'>) {}

  /** @param name without it, the connection ends with this request @throws OperatingError EBUSY, EAGAIN, ECONNRESET */
  async run(name: string | undefined, work: (connection: AbortSignal) => Promise<unknown>): Promise<unknown> {
    const key = name ?? Symbol();
    const connection = this.#open.get(key) ?? this.#create(key);
    if (connection.busy) throw new OperatingError('EBUSY', 'the previous request of this task is not answered yet');
    connection.busy = true;
    connection.cancelExpiry?.();
    const { signal } = connection.aborter;
    let interrupt = (): void => undefined;
    try {
      // A request may hang on a disk, and must not keep the server from closing.
      return await new Promise((resolve, reject) => {
        interrupt = () => reject(new OperatingError('ECONNRESET', 'the request was interrupted'));
        signal.addEventListener('abort', interrupt);
        work(signal).then(resolve, reject);
      });
    } finally {
      signal.removeEventListener('abort', interrupt);
      connection.busy = false;
      if (name === undefined) this.end(key);
      else if (!signal.aborted) connection.cancelExpiry = this.clock.after(CONTROL_IDLE_MS, () => this.end(key));
    }
  }

  get isClosed(): boolean {
    return this.#closed;
  }

  end(key: string | symbol): void {
    const connection = this.#open.get(key);
    this.#open.delete(key);
    connection?.cancelExpiry?.();
    connection?.aborter.abort();
  }

  close(): void {
    this.#closed = true;
    for (const key of this.#open.keys()) this.end(key);
  }

  #create(key: string | symbol): Connection {
    if (this.#closed) throw new OperatingError('ECONNRESET', 'the console is shutting down');
    // The limit on requests bounds those without a name.
    if (
      typeof key === 'string' &&
      [...this.#open.keys()].filter((each) => typeof each === 'string').length >= CONTROL_CONNECTIONS_MAX
    ) {
      throw new OperatingError('EAGAIN', 'too many tasks are in progress', { hint: 'Try again in two minutes.' });
    }
    const connection = { aborter: new AbortController(), busy: false };
    this.#open.set(key, connection);
    return connection;
  }
}
