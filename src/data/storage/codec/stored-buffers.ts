/**
 * Lends the buffers that hold a blob's stored bytes while they are encoded or decoded. The larger ones are aligned for
 * direct I/O.
 */
import { must } from '../../../base/assert.js';
import type { Clock } from '../../../base/async/clock.js';
import { BufferPool } from '../../../base/data/buffers.js';
import { BLOB_BYTES_MAX, FUSE_IO_BYTES_MAX, KiB } from '../../../base/limits.js';
import { DECODING_BYTES_MAX, ENCODING_OVERHEAD_BYTES_MAX } from '../limits.js';

/** A range of content can begin and end inside a chunk. */
const EDGES_BYTES = 128 * KiB;
/** The buffers that are kept of each size: about as many as are ever in use. */
const KEPT_MAX = 32;

export class StoredBuffers {
  readonly #pools: readonly BufferPool[];

  constructor(clock: Clock) {
    const resting = { keepMax: 0, clock };
    this.#pools = [EDGES_BYTES, FUSE_IO_BYTES_MAX + EDGES_BYTES, BLOB_BYTES_MAX + ENCODING_OVERHEAD_BYTES_MAX].map(
      (bytes) =>
        new BufferPool(bytes, { keepMax: Math.min(KEPT_MAX, Math.floor(DECODING_BYTES_MAX / bytes)), resting }),
    );
  }

  /** Returns the pool of the smallest buffers that hold this many bytes. */
  poolFor(bytes: number): BufferPool {
    return must(
      this.#pools.find((pool) => pool.bytes >= bytes),
      'no blob is larger than the largest buffer',
    );
  }

  /** Runs `work` with a buffer of at least this size, which may hold old data. */
  async with<T>(bytes: number, work: (buffer: Buffer) => Promise<T>): Promise<T> {
    const pool = this.poolFor(bytes);
    const buffer = pool.take();
    try {
      return await work(buffer);
    } finally {
      pool.give(buffer);
    }
  }

  close(): void {
    for (const pool of this.#pools) pool.close();
  }
}
