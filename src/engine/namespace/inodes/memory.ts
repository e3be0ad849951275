/** Allocates the memory for dirty data from buffer pools, and charges it to the budget. */
import { assert, must } from '../../../base/assert.js';
import { KiB } from '../../../base/limits.js';
import type { StoredBlob } from '../../../data/storage/api/storage.js';
import type { MemoryBudget } from './budget.js';
import { BufferPool } from '../../../base/data/buffers.js';
import { WINDOW_PIECES_BYTES_MAX } from '../limits.js';

/**
 * Uncommitted bytes of a file. A `dirty` chunk is in memory and may change. A `storing` chunk is in memory and must not
 * change. A `stored` chunk is a staged blob. A `gone` chunk is no longer used.
 */
export interface DirtyChunk {
  /** File offset of the chunk's first byte. */
  readonly base: number;
  /** The size of its memory, which a piece may not fill. */
  readonly bytes: number;
  state: 'dirty' | 'storing' | 'stored' | 'gone';
  /** Undefined once stored or gone. */
  buffer: Buffer | undefined;
  readonly pool: BufferPool;
  /** True if it holds a whole window. */
  readonly window: boolean;
  /** The bytes of the file for which this chunk has the newest data. */
  liveBytes: number;
  stored: StoredBlob | undefined;
  /**
   * The file offset at which its blob begins. It is past `base` if an earlier commit has taken the start of the window.
   */
  storedFrom: number;
  /** Is set when the store begins, and resolves when it has succeeded or failed. It never rejects. */
  settled: Promise<void> | undefined;
}

/**
 * The sizes of piece buffers and how many free ones are kept, 10 MiB in all. Small files must not depend on the garbage
 * collector.
 */
const PIECE_POOLS: readonly [bytes: number, keepMax: number][] = [
  [4 * KiB, 128],
  [16 * KiB, 64],
  [64 * KiB, 32],
  [256 * KiB, 10],
  [WINDOW_PIECES_BYTES_MAX, 4],
];

export class ChunkMemory {
  readonly budget: MemoryBudget;
  readonly #windows: BufferPool;
  readonly #pieces = PIECE_POOLS.map(([bytes, keepMax]) => new BufferPool(bytes, { keepMax }));

  /** @param windows a pool of buffers of a window's size */
  constructor(budget: MemoryBudget, windows: BufferPool) {
    this.budget = budget;
    this.#windows = windows;
  }

  get windowBytes(): number {
    return this.#windows.bytes;
  }

  /** Copies `data`, at most WINDOW_PIECES_BYTES_MAX bytes, into a chunk for file offset `base`. */
  piece(base: number, data: Uint8Array): DirtyChunk {
    const pool = must(
      this.#pieces.find(({ bytes }) => data.length <= bytes),
      'a piece is small',
    );
    const chunk = this.#chunk(base, pool);
    must(chunk.buffer, 'it is new').set(data);
    return chunk;
  }

  /** Returns an empty chunk for a whole window. */
  window(base: number): DirtyChunk {
    return this.#chunk(base, this.#windows);
  }

  /** Returns a chunk for bytes that were never in this process's memory. */
  stored(base: number, bytes: number, stored: StoredBlob): DirtyChunk {
    return {
      base,
      bytes,
      state: 'stored',
      buffer: undefined,
      pool: this.#windows,
      window: false,
      liveBytes: 0,
      stored,
      storedFrom: base,
      settled: undefined,
    };
  }

  #chunk(base: number, pool: BufferPool): DirtyChunk {
    this.budget.take(pool.bytes);
    const window = pool === this.#windows;
    return {
      base,
      bytes: pool.bytes,
      state: 'dirty',
      buffer: pool.take(),
      pool,
      window,
      liveBytes: 0,
      stored: undefined,
      storedFrom: base,
      settled: undefined,
    };
  }

  /** Releases the chunk's memory, which must not be in use. */
  release(chunk: DirtyChunk): void {
    const { buffer } = chunk;
    if (buffer === undefined) return;
    assert(chunk.state !== 'storing', 'memory released while it is being stored');
    chunk.buffer = undefined;
    chunk.pool.give(buffer);
    this.budget.give(chunk.bytes);
  }
}
