/**
 * A histogram of durations in buckets of powers of two microseconds. It has a fixed size, and its quantiles are right
 * to a factor of two.
 */

/** The number of buckets in a histogram. The last bucket also takes everything above 2^35 µs (nine hours). */
export const BUCKETS = 36;

/** A summary of the durations in a histogram. */
export interface Durations {
  readonly count: number;
  /** The quantiles and the maximum, in microseconds. */
  readonly p50: number;
  readonly p99: number;
  readonly max: number;
  /** Element i counts the durations from 2^(i-1) to below 2^i µs. Trailing zeros are omitted. */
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
    return summariseDurations(this.#buckets, this.#maxUs);
  }
}

/** The durations and failures of one kind of request. */
export class OperationMeter extends Histogram {
  failures = 0;
  totalMs = 0;

  done(milliseconds: number, failed: boolean): void {
    this.add(milliseconds);
    this.totalMs += milliseconds;
    if (failed) this.failures++;
  }

  get stats(): Durations & Pick<OperationMeter, 'failures' | 'totalMs'> {
    return { failures: this.failures, totalMs: this.totalMs, ...this.durations };
  }
}

/**
 * Summarises the buckets of a histogram.
 * @param max the longest duration, in microseconds
 */
export function summariseDurations(all: Iterable<number>, max: number): Durations {
  const buckets = [...all];
  buckets.length = buckets.findLastIndex((each) => each > 0) + 1;
  const count = buckets.reduce((sum, each) => sum + each, 0);
  const quantile = (part: number): number => {
    let left = count * part;
    return Math.min(2 ** buckets.findIndex((each) => (left -= each) <= 0), max);
  };
  return { count, p50: quantile(0.5), p99: quantile(0.99), max, buckets };
}
