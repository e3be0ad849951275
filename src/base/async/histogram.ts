/**
 * How long things take, in powers of two of microseconds: counting costs next to nothing, ten million take as little room as ten, and a quantile is right
 * to a factor of two.
 */

/** The last one takes all from 2^35 µs (nine hours) on. */
export const BUCKETS = 36;

export interface Durations {
  readonly count: number;
  /** Microseconds within which so many percent ended. */
  readonly p50: number;
  readonly p99: number;
  readonly max: number;
  /** How many took less than 2^i µs, and not less than half of it; without the zeros at the end. */
  readonly buckets: readonly number[];
}

export class Histogram {
  readonly #buckets = new Float64Array(BUCKETS);
  #maxUs = 0;

  add(milliseconds: number): void {
    const us = Math.max(0, Math.ceil(milliseconds * 1000));
    const bucket = us < 2 ** 31 ? 32 - Math.clz32(us) : Math.min(BUCKETS - 1, Math.ceil(Math.log2(us + 1)));
    this.#buckets[bucket] = (this.#buckets[bucket] ?? 0) + 1;
    if (us > this.#maxUs) this.#maxUs = us;
  }

  get durations(): Durations {
    return durationsOf(this.#buckets, this.#maxUs);
  }
}

/** What the buckets of a histogram say. @param max the longest of them, in microseconds */
export function durationsOf(all: Iterable<number>, max: number): Durations {
  const buckets = [...all];
  buckets.length = buckets.findLastIndex((each) => each > 0) + 1;
  const count = buckets.reduce((sum, each) => sum + each, 0);
  const quantile = (part: number): number => {
    let left = count * part;
    return Math.min(2 ** buckets.findIndex((each) => (left -= each) <= 0), max);
  };
  return { count, p50: quantile(0.5), p99: quantile(0.99), max, buckets };
}
