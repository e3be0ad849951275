/**
 * Runs the requests to one store: a bounded number at a time, each with a time limit, and again after a transient
 * failure, with exponential backoff and full jitter.
 *
 * An attempt moves when it receives bytes, when its socket takes bytes, and when the peer acknowledges some. A quiet
 * attempt may still be waiting behind other transfers or in a proxy's buffers, so its time limit grows with the bytes
 * that this process has in flight. Two rules keep that from hiding a failure:
 *
 * - The attempt is repeated once later requests to the store have overtaken it.
 * - A store that shows no sign of life is sent a small request. The call fails if the store stays silent for
 *   SILENT_TIMEOUTS time-outs.
 */
import { limitWait, type Clock, type Random } from '../../../base/async/clock.js';
import { Semaphore } from '../../../base/async/semaphore.js';
import { OperatingError } from '../../../base/errors.js';
import { backoffMs } from '../../../base/tasks/backoff.js';
import { StoreError, storeFailure, type Transience } from './failures.js';
import * as limits from './limits.js';
import { ignoreAsUnknown } from '../../../base/expected-errors.js';

/** What one attempt at a request uses to report progress, and to learn that it was abandoned. */
export interface Attempt {
  /** Aborts when the attempt is abandoned. The request must then stop using the caller's buffers. */
  readonly signal: AbortSignal;
  /** Reports that the socket has taken bytes. */
  readonly sent: () => void;
  /** Reports that bytes have come from the store. */
  readonly received: () => void;
  /** Gives a function that returns the bytes which the peer has not acknowledged. */
  readonly watchQueue: (queuedBytes: () => Promise<number | undefined>) => void;
}

const ignore = (): void => undefined;

/** Returns an attempt for a caller that limits it without `Requests`. */
export function plainAttempt(signal: AbortSignal, moved: () => void = ignore): Attempt {
  return { signal, sent: moved, received: moved, watchQueue: ignore };
}

/** The bytes that a request is expected to send and receive, and the signal that aborts it. */
export interface RequestTransfer {
  readonly uploadBytes?: number;
  readonly downloadBytes?: number | undefined;
  readonly signal?: AbortSignal | undefined;
}

type Request<T> = (attempt: Attempt) => Promise<T>;
type Outcome<T> = { value: T } | { error: OperatingError };

/** What is known about an attempt since it last moved. */
interface Quiet {
  readonly sinceMs: number;
  /** The part of its time limit that has passed. */
  usedShare: number;
  /** The bytes of the requests that began later and have succeeded, or undefined if there is none. */
  overtakenBytes: number | undefined;
}

interface Running {
  quiet: Quiet;
  readonly abandon: (reason: OperatingError) => void;
}

const ATTEMPTS_MAX: Readonly<Record<Transience, number>> = {
  throttled: Infinity,
  unavailable: Infinity,
  stalled: Infinity,
  silent: 1,
  lost: limits.LOST_ATTEMPTS_MAX,
  failed: limits.FAILED_ATTEMPTS_MAX,
  unreachable: limits.UNREACHABLE_ATTEMPTS_MAX,
};

const isAnswer = (error: OperatingError): boolean => error instanceof StoreError && error.status !== undefined;

/** All stores of this process count, because they usually share one link. */
let bytesInFlight = 0;

export interface RequestsOptions {
  readonly address: string;
  readonly clock: Clock;
  readonly random: Random;
  /** Returns the operator's time-out. */
  readonly timeoutMs: () => number;
  /** Sends a small request, to which any answer is a sign of life. */
  readonly ping: (signal: AbortSignal) => Promise<unknown>;
}

export class Requests {
  readonly #options: RequestsOptions;
  readonly #transfers = new Semaphore(limits.CONNECTIONS_MAX);
  readonly #others = new Semaphore(limits.SMALL_CONNECTIONS_MAX);
  readonly #running = new Set<Running>();
  /** The number of calls that have failed for lack of an answer. */
  #timedOut = 0;
  #aliveMs = -Infinity;
  /** The longest recent time for the answer to a small request. */
  #latencyMs = 0;
  #isPinging = false;
  #closed = false;

  constructor(options: RequestsOptions) {
    this.#options = options;
  }

  /** Whether the store has shown a sign of life within the time-out. */
  get isAlive(): boolean {
    return this.#options.clock.monotonicMs() - this.#aliveMs < this.#timeoutMs;
  }

  get #timeoutMs(): number {
    const givenMs = this.#options.timeoutMs();
    return Math.min(Math.max(givenMs, 2 * this.#latencyMs), limits.LEARNED_TIMEOUTS_MAX * givenMs);
  }

  /**
   * @param transfer is left out for a listing or a deletion, which has its own connections and so never waits for
   * uploads
   * @throws OperatingError the failure of the last attempt; ECANCELED if the signal was aborted; EBADF after `close`
   */
  async run<T>(request: Request<T>, transfer?: RequestTransfer): Promise<T> {
    const { clock, random } = this.#options;
    const counts = { throttled: 0, unavailable: 0, stalled: 0, silent: 0, lost: 0, failed: 0, unreachable: 0 };
    const call = { timedOut: this.#timedOut, attemptMs: 0, spentMs: 0 };
    for (let attempts = 0; ; attempts++) {
      const limitMs = this.#timeoutMs * 2 ** (counts.stalled + counts.lost);
      const outcome = await (transfer === undefined ? this.#others : this.#transfers).run(async () => {
        // Otherwise each call in a long queue would wait for the same silent store in turn.
        if (this.#timedOut > call.timedOut) throw this.#late('silent');
        call.attemptMs = clock.monotonicMs();
        return this.#attempt(request, transfer ?? {}, limitMs);
      });
      if ('value' in outcome) return outcome.value;
      const { error } = outcome;
      const transience = error instanceof StoreError ? error.transience : undefined;
      if (transience === undefined) throw error;
      // The time of a long transfer does not count, or its first failure would be final.
      if (transience !== 'lost') call.spentMs += Math.min(clock.monotonicMs() - call.attemptMs, limitMs);
      const timeoutsMax = transience === 'throttled' ? limits.THROTTLED_TIMEOUTS : limits.RETRY_TIMEOUTS;
      counts[transience]++;
      if (counts[transience] >= ATTEMPTS_MAX[transience] || call.spentMs >= timeoutsMax * this.#timeoutMs) {
        if (transience === 'stalled') this.#timedOut++;
        throw error;
      }
      const pauseMs = random.below(backoffMs(limits.BACKOFF, attempts + 1));
      call.spentMs += pauseMs;
      await clock.sleep(pauseMs);
    }
  }

  close(): void {
    this.#closed = true;
    for (const { abandon } of this.#running) abandon(this.#wasClosed());
  }

  #attempt<T>(request: Request<T>, transfer: RequestTransfer, limitMs: number): Promise<Outcome<T>> {
    const { address, clock } = this.#options;
    const { uploadBytes = 0, downloadBytes = 0, signal } = transfer;
    const cancelled = (): OperatingError =>
      new OperatingError('ECANCELED', 'the request was cancelled', { disk: address });
    if (this.#closed) return Promise.resolve({ error: this.#wasClosed() });
    if (signal?.aborted === true) return Promise.resolve({ error: cancelled() });
    return new Promise((resolve) => {
      const controller = new AbortController();
      const startMs = clock.monotonicMs();
      const bytes = uploadBytes + downloadBytes;
      const tickMs = this.#timeoutMs / limits.CHECKS_PER_TIMEOUT;
      const end = (outcome: Outcome<T>): void => {
        const wasRunning = this.#running.delete(running);
        if (!wasRunning) return;
        bytesInFlight -= bytes;
        cancelTimer();
        signal?.removeEventListener('abort', onAbort);
        if ('value' in outcome) this.#noteSuccess(startMs, bytes);
        else if (isAnswer(outcome.error)) this.#aliveMs = clock.monotonicMs();
        resolve(outcome);
      };
      // After an early answer, the body may still be on its way. The abort ends that too.
      const abandon = (error: OperatingError): void => {
        controller.abort();
        end({ error });
      };
      const onAbort = (): void => abandon(cancelled());
      const newQuiet = (): Quiet => ({ sinceMs: clock.monotonicMs(), usedShare: 0, overtakenBytes: undefined });
      const running: Running = { quiet: newQuiet(), abandon };
      const sent = (): void => void (running.quiet = newQuiet());
      const received = (): void => {
        sent();
        this.#aliveMs = clock.monotonicMs();
      };
      let checkQueue: (() => void) | undefined;
      let totalShare = 0;
      const check = (): void => {
        // What has arrived of a download is visible, so its own size excuses no silence.
        const share = (hiddenBytes: number): number =>
          tickMs / (limitMs * (1 + hiddenBytes / limits.BYTES_PER_TIMEOUT));
        running.quiet.usedShare +=
          Math.min(1, (clock.monotonicMs() - running.quiet.sinceMs) / tickMs) * share(bytesInFlight - downloadBytes);
        totalShare += share(bytesInFlight) / limits.TRICKLE_TIMEOUTS;
        const verdict = totalShare >= 1 ? 'stalled' : this.#judge(running.quiet, uploadBytes, limitMs, startMs);
        if (verdict !== undefined) return abandon(this.#late(verdict));
        checkQueue?.();
        cancelTimer = limitWait(clock, tickMs, check);
      };
      let cancelTimer = limitWait(clock, tickMs, check);
      bytesInFlight += bytes;
      this.#running.add(running);
      signal?.addEventListener('abort', onAbort);
      const watchQueue: Attempt['watchQueue'] = (queuedBytes) => (checkQueue = queueWatch(queuedBytes, received));
      request({ signal: controller.signal, sent, received, watchQueue }).then(
        (value) => end({ value }),
        (thrown: unknown) => abandon(storeFailure(thrown, address)),
      );
    });
  }

  /** Returns the reason for abandoning a quiet attempt, if there is one. */
  #judge(
    { sinceMs, usedShare, overtakenBytes }: Quiet,
    uploadBytes: number,
    limitMs: number,
    startMs: number,
  ): 'lost' | 'stalled' | undefined {
    const { clock } = this.#options;
    const quietMs = clock.monotonicMs() - sinceMs;
    if (
      overtakenBytes !== undefined &&
      overtakenBytes >= limits.OVERTAKING_FACTOR * uploadBytes &&
      quietMs >= limitMs
    ) {
      return 'lost';
    }
    // An upload has waited much longer, and costs more to repeat.
    if (usedShare >= 1) return uploadBytes === 0 && this.#aliveMs > startMs ? 'lost' : 'stalled';
    if (quietMs >= this.#timeoutMs && !this.isAlive && bytesInFlight > 0 && !this.#isPinging) void this.#askForLife();
    return undefined;
  }

  /** Ends all calls if the store shows no sign of life for the rest of SILENT_TIMEOUTS. */
  async #askForLife(): Promise<void> {
    const { clock, ping } = this.#options;
    const controller = new AbortController();
    const startMs = clock.monotonicMs();
    const { signal } = controller;
    this.#isPinging = true;
    const cancel = limitWait(clock, (limits.SILENT_TIMEOUTS - 1) * this.#timeoutMs, () => controller.abort());
    const failure = await ping(signal).then(
      () => undefined,
      (thrown: unknown) => storeFailure(thrown, this.#options.address),
    );
    cancel();
    this.#isPinging = false;
    if (failure === undefined) {
      this.#noteSuccess(startMs, 0);
    } else if (isAnswer(failure)) {
      this.#aliveMs = clock.monotonicMs();
    } else if (this.#aliveMs < startMs) {
      if (signal.aborted) this.#timedOut++;
      for (const { abandon } of this.#running) abandon(signal.aborted ? this.#late('silent') : failure);
    }
  }

  #noteSuccess(startMs: number, bytes: number): void {
    const nowMs = this.#options.clock.monotonicMs();
    this.#aliveMs = nowMs;
    if (bytes < limits.CONTINUE_BYTES_MIN) {
      this.#latencyMs = Math.max(nowMs - startMs, limits.LATENCY_DECAY * this.#latencyMs);
    }
    for (const { quiet } of this.#running) {
      if (quiet.sinceMs < startMs) quiet.overtakenBytes = (quiet.overtakenBytes ?? 0) + bytes;
    }
  }

  #late(transience: 'silent' | 'lost' | 'stalled'): StoreError {
    const isAlive = transience !== 'silent' && this.isAlive;
    const message = isAlive
      ? 'the store answers other requests, but left one unanswered'
      : 'the store did not answer in time';
    const hint = 'Check the network and the load of the store. If it is only slow, raise the setting store-timeout.';
    return new StoreError('ETIMEDOUT', message, { disk: this.#options.address, hint, transience });
  }

  #wasClosed(): OperatingError {
    return new OperatingError('EBADF', 'the connection to the store is closed', { disk: this.#options.address });
  }
}

/** Returns a function that samples a send queue. Only the peer's acknowledgements change a queue that holds bytes. */
function queueWatch(queuedBytes: () => Promise<number | undefined>, acknowledged: () => void): () => void {
  let before = 0;
  return () =>
    void queuedBytes().then((now) => {
      if (before > 0 && now !== undefined && now !== before) acknowledged();
      before = now ?? 0;
    }, ignoreAsUnknown);
}
