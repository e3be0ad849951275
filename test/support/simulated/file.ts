/**
 * A file on a simulated disk. It tracks the current contents (the page cache), the durable contents (what a power cut
 * leaves), and the changes between the two. Only medium.ts uses it. It has no notion of paths, faults or time.
 */
import { Buffer } from 'node:buffer';
import { assert } from '../../../src/base/assert.js';

/** The unit that a drive writes atomically. */
export const SECTOR_BYTES = 512;
/** The unit in which the simulated file system allocates space. */
export const BLOCK_BYTES = 4096;
/** The size of a file is limited because its image is held in memory. */
const FILE_BYTES_MAX = 2 ** 31;

/** A change that is not durable yet. Each of its `sectors` may survive a power cut independently. */
export interface UnsyncedChange {
  /** in-flight: a call that had not completed; it may have taken effect or not. */
  readonly kind: 'write' | 'punch' | 'size' | 'name' | 'in-flight';
  readonly disk: string;
  readonly path: string;
  readonly sectors: number;
}

/**
 * Decides which sectors of a change survive. It is called once for each change, and its result once for each sector, in
 * order.
 */
export type Survival = (change: UnsyncedChange) => (sector: number) => boolean;

const NOTHING = Buffer.alloc(0);
const ZEROS = Buffer.alloc(BLOCK_BYTES);

/** Copies share their bytes until one changes, because tests continue from one state in thousands of ways. */
class Image {
  #bytes = NOTHING;
  #shared = false;
  length = 0;

  read(offset: number, bytes: number): Buffer {
    const end = Math.min(offset + bytes, this.length);
    return end <= offset ? NOTHING : Buffer.from(this.#bytes.subarray(offset, end));
  }

  isZero(offset: number, bytes: number): boolean {
    const end = Math.min(offset + bytes, this.length);
    return end <= offset || this.#bytes.compare(ZEROS, 0, end - offset, offset, end) === 0;
  }

  write(offset: number, data: Uint8Array): void {
    this.grow(offset + data.length);
    this.#own();
    this.#bytes.set(data, offset);
  }

  zero(from: number, to: number): void {
    this.#own();
    this.#bytes.fill(0, Math.min(from, this.length), Math.min(to, this.length));
  }

  grow(length: number): void {
    assert(length <= FILE_BYTES_MAX, `a simulated file cannot hold ${length} bytes`);
    if (length <= this.length) return;
    if (length > this.#bytes.length) this.#own(Math.max(length, this.#bytes.length * 2, BLOCK_BYTES));
    this.length = length;
  }

  flip(offset: number, bit: number): void {
    assert(offset < this.length, `no byte ${offset} to flip in ${this.length}`);
    this.#own();
    this.#bytes.writeUInt8(this.#bytes.readUInt8(offset) ^ (1 << bit), offset);
  }

  copy(): Image {
    const image = new Image();
    image.#bytes = this.#bytes;
    image.length = this.length;
    image.#shared = true;
    this.#shared = true;
    return image;
  }

  /** Its bytes are about to change, or there are to be more of them. */
  #own(capacity = this.#bytes.length): void {
    if (!this.#shared && capacity === this.#bytes.length) return;
    const own = Buffer.alloc(capacity);
    this.#bytes.copy(own, 0, 0, this.length);
    this.#bytes = own;
    this.#shared = false;
  }
}

interface Change {
  readonly kind: 'write' | 'punch';
  readonly offset: number;
  readonly end: number;
  readonly data: Buffer | undefined;
}

export class SimulatedFile {
  readonly kind = 'file';
  /** Whether the file has been unlinked. */
  nameless = false;
  #current = new Image();
  #durable = new Image();
  #unsynced: Change[] = [];
  readonly #blocks = new Set<number>();

  get size(): number {
    return this.#current.length;
  }

  get durableSize(): number {
    return this.#durable.length;
  }

  get allocatedBytes(): number {
    return this.#blocks.size * BLOCK_BYTES;
  }

  /** True when a power cut could change what is read. */
  get dirty(): boolean {
    return this.#unsynced.length > 0;
  }

  /** Returns the bytes that a write or preallocation of this range would newly allocate. */
  missingBytes(offset: number, bytes: number): number {
    let missing = 0;
    for (let block = Math.floor(offset / BLOCK_BYTES); block * BLOCK_BYTES < offset + bytes; block++) {
      if (!this.#blocks.has(block)) missing++;
    }
    return missing * BLOCK_BYTES;
  }

  /** Finds the next data. Allocated but unwritten space counts as data, which SEEK_DATA permits. */
  nextData(offset: number): number {
    for (let block = Math.floor(offset / BLOCK_BYTES); block * BLOCK_BYTES < this.size; block++) {
      if (this.#blocks.has(block)) return Math.max(offset, block * BLOCK_BYTES);
    }
    return Math.max(offset, this.size);
  }

  allocate(offset: number, bytes: number): void {
    for (let block = Math.floor(offset / BLOCK_BYTES); block * BLOCK_BYTES < offset + bytes; block++) {
      this.#blocks.add(block);
    }
  }

  /** Returns a file in the same state. */
  copy(): SimulatedFile {
    const copy = new SimulatedFile();
    copy.#current = this.#current.copy();
    copy.#durable = this.#durable.copy();
    copy.#unsynced = [...this.#unsynced];
    for (const block of this.#blocks) copy.#blocks.add(block);
    return copy;
  }

  read(offset: number, bytes: number): Buffer {
    return this.#current.read(offset, bytes);
  }

  /** Reads the content that is certain to survive a power cut. */
  readDurable(offset: number, bytes: number): Buffer {
    return this.#durable.read(offset, bytes);
  }

  write(offset: number, data: Uint8Array): void {
    if (data.length === 0) return;
    this.allocate(offset, data.length);
    this.#current.write(offset, data);
    this.#unsynced.push({ kind: 'write', offset, end: offset + data.length, data: Buffer.from(data) });
  }

  punch(offset: number, bytes: number): void {
    const end = offset + bytes;
    this.#current.zero(offset, end);
    this.#unsynced.push({ kind: 'punch', offset, end, data: undefined });
    for (const block of this.#blocks) {
      if (block * BLOCK_BYTES >= offset && (block + 1) * BLOCK_BYTES <= end) this.#blocks.delete(block);
    }
  }

  sync(): void {
    for (const change of this.#unsynced) this.#apply(change, () => true);
    this.#unsynced = [];
  }

  /**
   * Simulates a failed sync, as on Linux. Some changes reach the disk, and all pages count as clean. Reads still show
   * them until the cache is dropped, and no later sync writes them.
   */
  failSync(survival: Survival, disk: string, path: string): void {
    this.#land(survival, disk, path);
  }

  /** Cuts the power, which drops the page cache. */
  settle(survival: Survival, disk: string, path: string): void {
    this.#land(survival, disk, path);
    this.#current = this.#durable.copy();
    // A hole that was not durable is none any more.
    for (let offset = 0; offset < this.size; offset += BLOCK_BYTES) {
      if (!this.#durable.isZero(offset, BLOCK_BYTES)) this.#blocks.add(offset / BLOCK_BYTES);
    }
  }

  /** Flips a bit on the medium (and in the cache, as after a reboot). */
  flip(offset: number, bit: number): void {
    this.#current.flip(offset, bit);
    if (offset < this.#durable.length) this.#durable.flip(offset, bit);
    this.#unsynced = this.#unsynced.map((change) => {
      if (!change.data || offset < change.offset || offset >= change.end) return change;
      const data = Buffer.from(change.data);
      const at = offset - change.offset;
      data.writeUInt8(data.readUInt8(at) ^ (1 << bit), at);
      return { ...change, data };
    });
  }

  #land(survival: Survival, disk: string, path: string): void {
    for (const change of this.#unsynced) {
      const first = Math.floor(change.offset / SECTOR_BYTES);
      const sectors = Math.ceil(change.end / SECTOR_BYTES) - first;
      const keep = survival({ kind: change.kind, disk, path, sectors });
      this.#apply(change, keep);
      // The new size may be recorded before the data: then the file is longer and reads as zeros there.
      if (
        change.kind === 'write' &&
        change.end > this.#durable.length &&
        survival({ kind: 'size', disk, path, sectors: 1 })(0)
      ) {
        this.#durable.grow(change.end);
      }
    }
    this.#unsynced = [];
  }

  #apply(change: Change, keep: (sector: number) => boolean): void {
    const first = Math.floor(change.offset / SECTOR_BYTES);
    for (let sector = first, from = change.offset; from < change.end; sector++) {
      const to = Math.min((sector + 1) * SECTOR_BYTES, change.end);
      if (keep(sector - first)) {
        if (change.data) this.#durable.write(from, change.data.subarray(from - change.offset, to - change.offset));
        else this.#durable.zero(from, to);
      }
      from = to;
    }
  }
}
