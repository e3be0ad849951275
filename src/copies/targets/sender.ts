/** What the delivery needs of each kind of target. */
import { type Clock, limitWait } from '../../base/async/clock.js';
import { OperatingError } from '../../base/errors.js';
import type { EventRow } from '../../engine/namespace/api/outbox.js';

/** The connection to one target, which delivers its events. */
export interface EventSender {
  /** The most events that one call of `send` takes. */
  readonly batch: number;
  /**
   * Resolves when the target has the events. No two events in progress have the same key.
   * @throws OperatingError, and is then repeated
   */
  send(events: readonly EventRow[]): Promise<void>;
  /**
   * Contacts the target, and resolves with warnings.
   * @param message is sent, if it is given and the target takes messages
   */
  test(message: string | undefined): Promise<string[]>;
  /** Makes the calls in progress fail soon. */
  close(): void;
}

/** Aborts a request that makes no progress for a while, or whose sender is closed. */
export class Watchdog {
  readonly #abort = new AbortController();
  readonly signal = this.#abort.signal;
  #cancel: () => void = () => undefined;
  readonly #closed = (): void => this.abort(new OperatingError('ECANCELED', 'the delivery has stopped'));

  constructor(
    private readonly clock: Clock,
    private readonly limitMs: number,
    private readonly closing: AbortSignal,
  ) {
    closing.addEventListener('abort', this.#closed);
    if (closing.aborted) this.#closed();
    this.progress();
  }

  readonly progress = (): void => {
    this.#cancel();
    if (!this.signal.aborted) {
      this.#cancel = limitWait(this.clock, this.limitMs, () => this.abort(silence(this.limitMs)));
    }
  };

  abort(reason: unknown): void {
    this.#cancel();
    this.closing.removeEventListener('abort', this.#closed);
    this.#abort.abort(reason);
  }

  /**
   * Returns the outcome of `work`, or fails when the signal aborts. After a failure, the signal ends the rest of the
   * work.
   */
  async guard<T>(work: Promise<T>): Promise<T> {
    try {
      return await new Promise<T>((resolve, reject) => {
        const aborted = (): void => reject(this.signal.reason as Error);
        this.signal.addEventListener('abort', aborted);
        work.then(resolve, reject);
        if (this.signal.aborted) aborted();
      });
    } catch (error) {
      this.abort(error);
      throw error;
    } finally {
      this.#cancel();
      this.closing.removeEventListener('abort', this.#closed);
    }
  }
}

function silence(limitMs: number): OperatingError {
  return new OperatingError('ETIMEDOUT', `the target did not answer within ${limitMs / 1000} seconds`);
}
