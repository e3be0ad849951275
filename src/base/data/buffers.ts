/**
 * A pool of reusable buffers of one size. Leaving large buffers to the garbage collector would make V8 mark its whole
 * heap again and again. A pooled buffer leaves a service only as a copy, or with a function that releases it.
 */
import { Buffer } from 'node:buffer';
import { assert } from '../assert.js';
import type { Cancel, Clock } from '../async/clock.js';
import { BUFFERS_REST_MS, KiB, MiB, SHARD_ALIGN_BYTES } from '../limits.js';
import { nativeIo } from '../native/native-io.js';

/** Smaller buffers lie in the C heap among other allocations. */
const LARGE_BYTES_MIN = 256 * KiB;
const HUGE_PAGE_BYTES = 2 * MiB;

/** A large buffer is page-aligned, so that direct I/O can use it and the kernel copies whole pages. */
function allocate(bytes: number): Buffer {
  if (bytes < LARGE_BYTES_MIN) return Buffer.allocUnsafeSlow(bytes);
  const pageBytes = bytes < HUGE_PAGE_BYTES ? SHARD_ALIGN_BYTES : HUGE_PAGE_BYTES;
  // The spare bytes at the ends are never touched, and take no memory.
  const memory = Buffer.allocUnsafeSlow(bytes + pageBytes);
  const start = nativeIo().alignPages(memory, pageBytes);
  return memory.subarray(start, start + bytes);
}

/** Supplies the buffers of a pool. */
export interface BufferMemory {
  allocate(bytes: number): Buffer;
  /** Returns the pages of a buffer to the system at once, because V8 may need many seconds to collect it. */
  release(buffer: Buffer): void;
}

/**
 * This process's own memory, for buffers of one size. A large buffer is used again after its pages have been returned,
 * because V8 marks its whole heap for each 64 MiB of new buffers.
 */
class PrivateMemory implements BufferMemory {
  /** These take only address space. They never outnumber the buffers that were once in use at the same time. */
  readonly #emptied: Buffer[] = [];

  allocate(bytes: number): Buffer {
    return this.#emptied.pop() ?? allocate(bytes);
  }

  release(buffer: Buffer): void {
    if (buffer.length < LARGE_BYTES_MIN) return;
    nativeIo().discardPages(buffer);
    this.#emptied.push(buffer);
  }
}

/** When a pool drops its free buffers. */
export interface BufferRest {
  /** The free buffers that are never dropped. */
  readonly keepMax: number;
  readonly clock: Clock;
  /** The others go after this long without use. The default is BUFFERS_REST_MS. */
  readonly afterMs?: number | undefined;
}

export interface BufferPoolOptions {
  /** The default is this process's own memory. */
  readonly memory?: BufferMemory | undefined;
  /** The free buffers that are kept for reuse. */
  readonly keepMax: number;
  /** By default, free buffers are kept indefinitely. */
  readonly resting?: BufferRest;
}

export class BufferPool {
  readonly bytes: number;
  readonly #options: BufferPoolOptions;
  readonly #memory: BufferMemory;
  readonly #free: Buffer[] = [];
  #taken = 0;
  /** The free buffers that were not used since the timer was armed. */
  #unused = 0;
  #cancel: Cancel | undefined;
  #closed = false;

  constructor(bytes: number, options: BufferPoolOptions) {
    this.bytes = bytes;
    this.#options = options;
    this.#memory = options.memory ?? new PrivateMemory();
  }

  /** The number of buffers in use. */
  get taken(): number {
    return this.#taken;
  }

  /** The number of free buffers. */
  get kept(): number {
    return this.#free.length;
  }

  /** Returns a buffer that may hold old data. */
  take(): Buffer {
    this.#taken++;
    const buffer = this.#free.pop() ?? this.#memory.allocate(this.bytes);
    this.#unused = Math.min(this.#unused, this.#free.length);
    return buffer;
  }

  give(buffer: Buffer): void {
    assert(buffer.length === this.bytes && this.#taken > 0, 'not a buffer of this pool');
    this.#taken--;
    if (this.#closed || this.#free.length >= this.#options.keepMax) {
      this.#discard([buffer]);
      return;
    }
    this.#free.push(buffer);
    this.#armTrim();
  }

  #armTrim(): void {
    const { resting } = this.#options;
    if (resting === undefined || this.#cancel !== undefined || this.#free.length <= resting.keepMax) return;
    this.#unused = this.#free.length;
    this.#cancel = resting.clock.after(resting.afterMs ?? BUFFERS_REST_MS, () => {
      this.#cancel = undefined;
      // Buffers in use are not affected, and return later.
      const surplus = this.#free.splice(Math.max(resting.keepMax, this.#free.length - this.#unused));
      this.#discard(surplus);
      this.#armTrim();
    });
  }

  #discard(buffers: readonly Buffer[]): void {
    for (const buffer of buffers) this.#memory.release(buffer);
  }

  /** Drops the free buffers, and all that are returned later. */
  close(): void {
    this.#closed = true;
    this.#cancel?.();
    const allFree = this.#free.splice(0);
    this.#discard(allFree);
  }
}
