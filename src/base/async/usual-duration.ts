/** How long calls of one kind usually take, and from that how long it is worth waiting for one. */

/** Durations that the usual one is taken from. */
const DURATIONS = 128;
/** It is worked out anew after so many, and after so many once they are enough. */
const REVIEW_FIRST = 16;
const REVIEW = 64;
/** Patience is so many times what 95 of 100 stay below. */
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

  /** A call took so long. */
  note(ms: number): void {
    this.#durations[this.#count++ % DURATIONS] = ms;
    if (this.#count % (this.#count < DURATIONS ? REVIEW_FIRST : REVIEW) !== 0) return;
    const sorted = this.#durations.slice(0, Math.min(this.#count, DURATIONS)).sort();
    this.#timeoutMs = Math.max(this.#minMs, FACTOR * (sorted[Math.floor(sorted.length * 0.95)] ?? 0));
  }
}
