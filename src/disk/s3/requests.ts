/**
 * Runs the requests to one store: a bounded number at a time, each with a time limit, and again after a transient failure, with
 * exponential backoff and full jitter. The SDK's own retries are off, because they cover neither a stalled body nor a stream.
 */
import { limitWait, type Cancel, type Clock, type Random } from '../../base/async/clock.js';
import { Semaphore } from '../../base/async/semaphore.js';
import { OperatingError } from '../../base/errors.js';
import { StoreError, storeFailure, type Transience } from './failures.js';
import { BACKOFF_MS_MAX, BACKOFF_MS_MIN, CONNECTIONS_MAX, FAILED_ATTEMPTS_MAX, UNREACHABLE_ATTEMPTS_MAX, type Timeouts } from './limits.js';

export interface Attempt {
  /** It is aborted when the attempt is abandoned. The request must then stop using the caller's buffers. */
  readonly signal: AbortSignal;
  /** Reports that bytes have moved. */
  readonly progress: () => void;
}

const ATTEMPTS_MAX: Readonly<Record<Transience, number>> = {
  throttled: Infinity,
  stalled: Infinity,
  silent: 2,
  failed: FAILED_ATTEMPTS_MAX,
  unreachable: UNREACHABLE_ATTEMPTS_MAX,
};

export class Requests {
  readonly #address: string;
  readonly #clock: Clock;
  readonly #random: Random;
  readonly #timeouts: Timeouts;
  readonly #connections = new Semaphore(CONNECTIONS_MAX);
  /** Abandons each running attempt. */
  readonly #running = new Set<(reason: OperatingError) => void>();
  /** The number of calls that have failed for lack of an answer. */
  #timedOut = 0;
  #closed = false;

  constructor(address: string, clock: Clock, random: Random, timeouts: Timeouts) {
    this.#address = address;
    this.#clock = clock;
    this.#random = random;
    this.#timeouts = timeouts;
  }

  /** @throws OperatingError the failure of the last attempt; ECANCELED if `signal` was aborted; EBADF after `close` */
  async run<T>(request: (attempt: Attempt) => Promise<T>, signal?: AbortSignal): Promise<T> {
    const call = { late: false, cancel: undefined as Cancel | undefined, timeouts: this.#timedOut };
    const counts = { throttled: 0, stalled: 0, silent: 0, failed: 0, unreachable: 0 };
    try {
      for (let attempts = 0; ; attempts++) {
        const outcome = await this.#connections.run(async () => {
          // Otherwise each call in a long queue would wait for the same silent store in turn.
          if (this.#timedOut > call.timeouts) throw this.#stalled();
          call.cancel ??= limitWait(this.#clock, this.#timeouts.retryMs, () => (call.late = true));
          return this.#attempt(request, this.#timeouts.stalledMs * 2 ** counts.stalled, signal);
        });
        if ('value' in outcome) return outcome.value;
        const { error } = outcome;
        const transience = error instanceof StoreError ? error.transience : undefined;
        if (transience === undefined) throw error;
        const cutOff = transience === 'silent' && counts.stalled > 0;
        if (++counts[transience] >= ATTEMPTS_MAX[transience] || cutOff || call.late) {
          if (transience === 'silent' || transience === 'stalled') this.#timedOut++;
          throw error;
        }
        await this.#clock.sleep(this.#random.below(Math.min(BACKOFF_MS_MAX, BACKOFF_MS_MIN * 2 ** attempts)));
      }
    } finally {
      call.cancel?.();
    }
  }

  close(): void {
    this.#closed = true;
    for (const abandon of this.#running) abandon(this.#wasClosed());
  }

  #attempt<T>(
    request: (attempt: Attempt) => Promise<T>,
    stalledMs: number,
    signal: AbortSignal | undefined,
  ): Promise<{ value: T } | { error: OperatingError }> {
    const cancelled = (): OperatingError => new OperatingError('ECANCELED', 'the request was cancelled', { disk: this.#address });
    if (this.#closed) return Promise.resolve({ error: this.#wasClosed() });
    if (signal?.aborted === true) return Promise.resolve({ error: cancelled() });
    return new Promise((resolve) => {
      const controller = new AbortController();
      const startMs = this.#clock.monotonicMs();
      let progressMs = startMs;
      const end = (outcome: { value: T } | { error: OperatingError }): void => {
        cancelTimer();
        this.#running.delete(abandon);
        signal?.removeEventListener('abort', onAbort);
        resolve(outcome);
      };
      // After an early answer, the body may still be on its way. The abort ends that too.
      const abandon = (error: OperatingError): void => {
        controller.abort();
        end({ error });
      };
      const onAbort = (): void => {
        abandon(cancelled());
      };
      const check = (): void => {
        const nowMs = this.#clock.monotonicMs();
        const leftMs = Math.min(progressMs + stalledMs, startMs + this.#timeouts.attemptMs) - nowMs;
        if (leftMs <= 0) abandon(this.#stalled());
        else cancelTimer = limitWait(this.#clock, leftMs, check);
      };
      let cancelTimer = limitWait(this.#clock, stalledMs, check);
      this.#running.add(abandon);
      signal?.addEventListener('abort', onAbort);
      request({ signal: controller.signal, progress: () => (progressMs = this.#clock.monotonicMs()) }).then(
        (value) => {
          end({ value });
        },
        (thrown: unknown) => {
          abandon(storeFailure(thrown, this.#address));
        },
      );
    });
  }

  #stalled(): StoreError {
    const hint = 'Check the network and the load of the store.';
    return new StoreError('ETIMEDOUT', 'the store did not answer in time', { disk: this.#address, hint, transience: 'stalled' });
  }

  #wasClosed(): OperatingError {
    return new OperatingError('EBADF', 'the connection to the store is closed', { disk: this.#address });
  }
}
