/**
 * The memory budget for the dirty data of all files. Data is always taken, because the request's memory must be
 * released. A writer that overdraws the budget then waits, in order of arrival, until usage is back within it. The
 * excess is bounded by the requests in flight. Waiters hold no lock, and `relieve` commits the oldest write buffers, so
 * memory is always released eventually.
 *
 * Large writes also wait while much is being stored. A large budget is meant for many files, and not for a long queue
 * at the disks.
 *
 * Small writes do not wait behind large ones: the bytes of waiting large writes are not counted against them, and they
 * may overdraw a little.
 */
import { KiB, MiB } from '../../../base/limits.js';

/** A write of at most this size does not wait for memory behind larger writes. */
export const BUDGET_SMALL_BYTES_MAX = 64 * KiB;
/**
 * How far small writes may exceed the memory budget: by this much, or by a quarter if that is less, not counting the
 * data of waiting writers.
 */
export const BUDGET_SMALL_OVERDRAFT_BYTES_MAX = 4 * MiB;
/** Large writes wait while this much is being stored, however large the budget is. A `close` queues behind it. */
export const BUDGET_LEAVING_BYTES_MAX = 96 * MiB;

interface Waiting {
  readonly bytes: number;
  readonly go: () => void;
}

export class MemoryBudget {
  readonly bytesMax: number;
  /** Called when much memory is used by data that is not being stored yet. */
  relieve: () => void = () => undefined;
  #usedBytes = 0;
  #leavingBytes = 0;
  /** The waiting large writes. */
  readonly #waiting: Waiting[] = [];
  #waitingBytes = 0;
  /** The waiting small writes. */
  readonly #smallWaiting: (() => void)[] = [];

  constructor(bytesMax: number) {
    this.bytesMax = bytesMax;
  }

  get usedBytes(): number {
    return this.#usedBytes;
  }

  /**
   * True if data that is not being stored uses over three quarters. At half, a large file's windows would be stored
   * before they are full.
   */
  get tight(): boolean {
    return this.#usedBytes - this.#leavingBytes > (this.bytesMax * 3) / 4;
  }

  /** True if writers have to wait. */
  get overdrawn(): boolean {
    return this.#usedBytes > this.bytesMax;
  }

  take(bytes: number): void {
    this.#usedBytes += bytes;
    if (this.tight) this.relieve();
  }

  give(bytes: number): void {
    this.#usedBytes -= bytes;
    while (this.#roomForLittle() && this.#smallWaiting.length > 0) this.#smallWaiting.shift()?.();
    this.#wakeLarge();
  }

  /** Lets all waiting writers go on, because their memory will not be released soon. */
  wakeAll(): void {
    for (const go of this.#smallWaiting.splice(0)) go();
    for (const { go } of this.#waiting.splice(0)) go();
    this.#waitingBytes = 0;
  }

  #wakeLarge(): void {
    while (this.#roomForMuch()) {
      const next = this.#waiting.shift();
      if (next === undefined) return;
      this.#waitingBytes -= next.bytes;
      next.go();
    }
  }

  /** Records that this many of the used bytes are being stored, and will be released. */
  leaving(bytes: number): void {
    this.#leavingBytes += bytes;
  }

  left(bytes: number): void {
    this.#leavingBytes -= bytes;
    this.#wakeLarge();
  }

  #roomForMuch(): boolean {
    return this.#usedBytes <= this.bytesMax && this.#leavingBytes <= BUDGET_LEAVING_BYTES_MAX;
  }

  #roomForLittle(): boolean {
    const overdraft = Math.min(BUDGET_SMALL_OVERDRAFT_BYTES_MAX, this.bytesMax / 4);
    return this.#usedBytes - this.#waitingBytes <= this.bytesMax + overdraft;
  }

  /**
   * Throttles a writer that has just added `bytes`.
   * @returns undefined if it may continue now, or else a promise that resolves when it may
   */
  room(bytes: number): Promise<void> | undefined {
    if (bytes <= BUDGET_SMALL_BYTES_MAX) {
      if (this.#roomForLittle() && this.#smallWaiting.length === 0) return undefined;
      return new Promise((go) => this.#smallWaiting.push(go));
    }
    if (this.#roomForMuch() && this.#waiting.length === 0) return undefined;
    this.#waitingBytes += bytes;
    return new Promise((go) => this.#waiting.push({ bytes, go }));
  }
}
