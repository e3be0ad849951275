/** Derives a timeout for one kind of call from the durations of recent calls. */

/** The number of recent durations that are kept. */
const DURATIONS = 128;
/** The timeout is recomputed after this many calls: at first, and once DURATIONS are known. */
const REVIEW_FIRST = 16;
const REVIEW = 64;
/** The timeout is this multiple of the 95th percentile. */
const FACTOR = 4;

export class UsualDuration {
  readonly #minMs: number;
  readonly #durations = new Float64Array(DURATIONS);
  #count = 0;
  #timeoutMs: number;

  constructor(minMs: number) {
    this.#minMs = minMs;
    this.#timeoutMs = minMs;
  }

  get timeoutMs(): number {
    return this.#timeoutMs;
  }

  /** Records the duration of a call. */
  note(ms: number): void {
    this.#durations[this.#count++ % DURATIONS] = ms;
    if (this.#count % (this.#count < DURATIONS ? REVIEW_FIRST : REVIEW) !== 0) return;
    const sorted = this.#durations.slice(0, Math.min(this.#count, DURATIONS)).sort();
    this.#timeoutMs = Math.max(this.#minMs, FACTOR * (sorted[Math.floor(sorted.length * 0.95)] ?? 0));
  }
}
