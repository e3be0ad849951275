/**
 * The memory through which content passes between one worker and the owner of the pool. The worker allocates it, and
 * lends a range with a call. The owner uses that range only until it answers. No other worker has this memory, so a
 * dead one can spoil nothing.
 */
import { Buffer } from 'node:buffer';
import { assert, must } from '../../../base/assert.js';
import type { BufferMemory } from '../../../base/data/buffers.js';
import { refuse } from '../../../base/errors.js';
import { SLAB_BYTES } from './limits.js';

/** The owner maps no more of one worker. The limits on requests and uploads keep a worker far below this. */
export const SLABS_MAX = 4096;

/** A range of the memory. It lies in one slab. */
export type SharedMemoryRange = readonly [address: number, bytes: number];

/** The shared memory as one process sees it. A slab is one mapped piece of SLAB_BYTES. */
export interface Slabs {
  /** Returns SLAB_BYTES, and the same array for each call. @throws OperatingError */
  slab(number: number): ArrayBuffer;
  /**
   * Announces that a range will be used. A large one gets huge pages, from which a virtual disk writes almost twice as
   * fast.
   */
  prepare?(range: Uint8Array): void;
  /** Frees the pages of a range in all processes. */
  free(range: Uint8Array): void;
}

/**
 * Returns a buffer over a range of the shared memory, without a copy.
 * @throws OperatingError EPROTO if the worker has named no range of the memory
 */
export function viewSharedRange(slabs: Slabs, [address, bytes]: SharedMemoryRange): Buffer {
  const offset = address % SLAB_BYTES;
  const isWhole = Number.isInteger(address) && Number.isInteger(bytes);
  if (!isWhole || address < 0 || address >= SLABS_MAX * SLAB_BYTES || bytes < 0 || offset + bytes > SLAB_BYTES) {
    refuse('EPROTO', 'a worker has named memory that it does not have');
  }
  return Buffer.from(slabs.slab(Math.floor(address / SLAB_BYTES)), offset, bytes);
}

/**
 * Divides the slabs into buffers. Those of a slab have one size, and a released buffer keeps its address but not its
 * pages.
 */
export class SlabAllocator implements BufferMemory {
  readonly #addresses = new Map<ArrayBufferLike, number>();
  readonly #unused = new Map<number, Buffer[]>();

  constructor(private readonly slabs: Slabs) {}

  allocate(bytes: number): Buffer {
    assert(bytes > 0 && bytes <= SLAB_BYTES, 'a buffer fits a slab');
    const unused = this.#unused.getOrInsert(bytes, []);
    if (unused.length === 0) {
      const slab = this.slabs.slab(this.#addresses.size);
      this.#addresses.set(slab, this.#addresses.size * SLAB_BYTES);
      for (let at = Math.floor(SLAB_BYTES / bytes) - 1; at >= 0; at--) {
        unused.push(Buffer.from(slab, at * bytes, bytes));
      }
    }
    const buffer = must(unused.at(-1), 'a slab has a buffer');
    unused.pop();
    this.slabs.prepare?.(buffer);
    return buffer;
  }

  release(buffer: Buffer): void {
    this.slabs.free(buffer);
    this.#unused.get(buffer.length)?.push(buffer);
  }

  /** Returns the place of the first bytes of a buffer. */
  placeOf(buffer: Buffer, bytes: number): SharedMemoryRange {
    return [must(this.#addresses.get(buffer.buffer), 'the buffer is shared') + buffer.byteOffset, bytes];
  }
}
