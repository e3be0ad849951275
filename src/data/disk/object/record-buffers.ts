/** Pools the buffers in which shard records travel to and from stores. */
import { Buffer } from 'node:buffer';
import type { Clock } from '../../../base/async/clock.js';
import { BufferPool } from '../../../base/data/buffers.js';
import { KiB, MiB } from '../../../base/limits.js';
import { STORE_RECORD_BYTES_MAX } from '../limits.js';

/** A smaller record for a store is left to the garbage collector. */
const POOLED_RECORD_BYTES_MIN = 32 * KiB;
/** The free buffers of one size that are kept for such records while they are in use. Four blobs of 2+1 fit. */
const RECORD_POOL_BYTES_MAX = 50 * MiB;
/** Each size is this much larger than the one before. Only the pages that are touched take memory. */
const SIZE_FACTOR = 2;
const SIZES = 6;

export interface RecordBuffer {
  readonly bytes: Buffer;
  /** A buffer that a failed request may still use is not released, but left to the garbage collector. */
  readonly release: () => void;
}

export class RecordBuffers {
  /** In ascending order of size. */
  readonly #pools: readonly BufferPool[];

  constructor(clock: Clock) {
    const resting = { keepMax: 0, clock };
    const sizes = Array.from({ length: SIZES }, (_, step) => STORE_RECORD_BYTES_MAX / SIZE_FACTOR ** step).reverse();
    this.#pools = sizes.map(
      (bytes) => new BufferPool(bytes, { keepMax: Math.floor(RECORD_POOL_BYTES_MAX / bytes), resting }),
    );
  }

  /** The buffer may hold old data. */
  take(bytes: number): RecordBuffer {
    const pool = bytes < POOLED_RECORD_BYTES_MIN ? undefined : this.#pools.find((each) => each.bytes >= bytes);
    if (pool === undefined) return { bytes: Buffer.allocUnsafeSlow(bytes), release: () => undefined };
    const buffer = pool.take();
    return { bytes: buffer.subarray(0, bytes), release: () => pool.give(buffer) };
  }
}
