/**
 * A segment file of this epoch. It tracks the file's end, its unsynced records, and whether those can still be trusted.
 *
 * Space is taken only by advancing the end, so it is never used twice (I1). A failed sync is final and is never retried
 * (I2, I4; see sync.ts).
 *
 *   open ──(grown past its limit)──▶ retired ──(all synced, no write in flight)──▶ closed
 *     └──(sync failed, disk offline)──▶ distrusted: never written or synced again; its unsynced records are rewritten
 *     elsewhere
 */
import { Buffer } from 'node:buffer';
import { assert } from '../../../base/assert.js';
import { asOperatingError } from '../../../base/errors.js';
import type { DiskNumber, SegmentId } from '../../../base/data/ids.js';
import { MiB, SHARD_ALIGN_BYTES } from '../../../base/limits.js';
import type { Location } from '../../../base/data/location.js';
import type { Disk, DiskFile } from '../../disk/device/disk.js';
import {
  encodeSegmentHeader,
  SEGMENT_COUNTERS,
  SEGMENT_HEADER_BYTES,
  segmentPath,
  type SegmentHeader,
} from '../format/segment-format.js';
import { ignoreInCleanup } from '../../../base/expected-errors.js';

/**
 * The largest step in which a segment is preallocated, so that appends change no allocation metadata. A step is at most
 * 1/64 of the disk.
 */
const SEGMENT_PREALLOCATE_BYTES = 64 * MiB;

/** A blob that has unsynced shards. Its location is updated when they are moved. */
export interface LiveBlob {
  location: Location;
}

/** A record that is written but not known to be synced. */
export interface UnsyncedShard {
  readonly blob: LiveBlob;
  readonly shard: number;
  /** What the record counts toward UNSYNCED_BYTES_MAX. */
  readonly bytes: number;
}

/** Totals over all segments. */
export interface SegmentTotals {
  /** The sum of `bytes` of the records that await a sync. */
  unsyncedBytes: number;
}

export interface SegmentOptions {
  readonly tally: SegmentTotals;
  /** A segment that exceeds this size takes no more records. The limit grows for the later segments of an epoch. */
  readonly bytesMax: number;
}

/**
 * Returns the factor by which a segment may exceed the initial size limit. It makes an epoch's ids last for 32 PiB
 * instead of 1 PiB.
 */
function growth(segment: SegmentId): number {
  return 2 ** Math.floor((8 * (segment % SEGMENT_COUNTERS)) / SEGMENT_COUNTERS);
}

const zeroBlock = Buffer.alloc(SHARD_ALIGN_BYTES);

export class Segment {
  readonly id: SegmentId;
  readonly number: DiskNumber;
  readonly disk: Disk;
  readonly file: DiskFile;
  /** The number of records that are written or being written, and not freed. It is only a hint (see freeing.ts). */
  liveRecords = 0;
  /** The total size of those records. */
  liveBytes = 0;
  retired = false;
  /** By offset of the record. */
  readonly #unsynced = new Map<number, UnsyncedShard>();
  /** Offsets that stores have taken and not finished with. */
  readonly #writing = new Set<number>();
  readonly #tally: SegmentTotals;
  #bytesMax: number;
  #distrusted = false;
  #closed = false;
  #extending = false;
  #end = SEGMENT_HEADER_BYTES;
  #allocatedEnd = SEGMENT_HEADER_BYTES;
  #allocates = true;

  private constructor(header: SegmentHeader, file: DiskFile, disk: Disk, { tally, bytesMax }: SegmentOptions) {
    this.number = header.disk;
    this.id = header.segment;
    this.file = file;
    this.disk = disk;
    this.#tally = tally;
    this.#bytesMax = bytesMax * growth(header.segment);
  }

  /**
   * Creates the file and writes its header, without a sync.
   * @param onRemoved called if the header could not be written and the file was removed again, so that its id can be
   * reused
   * @throws OperatingError
   */
  static async create(
    disk: Disk,
    header: SegmentHeader,
    options: SegmentOptions,
    onRemoved: () => void,
  ): Promise<Segment> {
    const path = segmentPath(header.segment);
    const file = await disk.open(path, { create: true, write: true });
    try {
      await file.write(0, [encodeSegmentHeader(header)]);
    } catch (error) {
      await file.close().catch(ignoreInCleanup);
      await disk.unlink(path).then(onRemoved, ignoreInCleanup);
      throw error;
    }
    return new Segment(header, file, disk, options);
  }

  /** Becomes false permanently once the segment's unsynced records may have been lost. */
  get trusted(): boolean {
    return !this.#distrusted && !this.file.poisoned;
  }

  get end(): number {
    return this.#end;
  }

  /** True once the segment is closed and has no preallocated tail. From then on only freeing changes it. */
  get finished(): boolean {
    return this.#closed && this.tailBytes === 0;
  }

  /** The number of records that have taken space and are still being written. */
  get writing(): number {
    return this.#writing.size;
  }

  /** No record before this offset is still being written. */
  get writtenEnd(): number {
    let end = this.#end;
    for (const offset of this.#writing) end = Math.min(end, offset);
    return end;
  }

  /** The space that is preallocated for future records. */
  get unfilledBytes(): number {
    return this.retired || !this.trusted || !this.#allocates ? 0 : this.#allocatedEnd - this.#end;
  }

  get full(): boolean {
    return this.#end >= this.#bytesMax;
  }

  distrust(): void {
    this.#distrusted = true;
  }

  /**
   * Takes the space for a record and returns its offset, or undefined if the segment is full, retired or must be
   * extended first.
   */
  take(bytes: number): number | undefined {
    assert(bytes % SHARD_ALIGN_BYTES === 0, () => `record of ${bytes} bytes`);
    if (this.full || this.retired || this.#end + bytes > this.#allocatedEnd) return undefined;
    const offset = this.#end;
    this.#end += bytes;
    this.liveRecords++;
    this.liveBytes += bytes;
    this.#writing.add(offset);
    return offset;
  }

  /**
   * Preallocates at least `bytes` more. Calls must not overlap.
   * @param diskBytes the size of the disk; a small disk is allocated in smaller steps
   * @param aheadBytesMax no more than this, or than `bytes`, is allocated
   * @throws OperatingError ENOSPC
   */
  async extend(bytes: number, diskBytes: number, aheadBytesMax = Infinity): Promise<void> {
    // Grows with the segment, so that a pool that stores little takes little.
    const usualBytes = Math.min(SEGMENT_PREALLOCATE_BYTES, diskBytes / 64, Math.max(4 * MiB, this.#end));
    const step = Math.min(usualBytes, aheadBytesMax, this.#bytesMax - this.#end);
    const blocks = Math.ceil(Math.max(bytes, step) / SHARD_ALIGN_BYTES);
    this.#extending = true;
    try {
      await this.#allocate(bytes, blocks * SHARD_ALIGN_BYTES);
    } finally {
      this.#extending = false;
    }
  }

  /** False if the file system cannot preallocate. */
  get allocates(): boolean {
    return this.#allocates;
  }

  /** Lowers the size at which the segment is full. */
  limit(bytesMax: number): void {
    this.#bytesMax = Math.min(this.#bytesMax, bytesMax * growth(this.id));
  }

  async #allocate(bytes: number, wanted: number): Promise<void> {
    const from = this.#allocatedEnd;
    let length = wanted;
    try {
      this.#allocates = await this.file.preallocate(from, length, { mayGrow: true });
    } catch (thrown) {
      if (asOperatingError(thrown).code !== 'ENOSPC') throw thrown;
      length = this.#end + bytes - from;
      await this.file.preallocate(from, length, { mayGrow: true });
    }
    // The file's size covers what is allocated: space past the end of a file could not be punched out again.
    await this.file.write(from + length - SHARD_ALIGN_BYTES, [zeroBlock]);
    this.#allocatedEnd = from + length;
  }

  get unsyncedRecords(): number {
    return this.#unsynced.size;
  }

  /** Registers a written record for the next sync. */
  landed(offset: number, shard: UnsyncedShard): void {
    assert(
      this.trusted && offset < this.#end && !this.#unsynced.has(offset),
      () => `record at ${offset} of segment ${this.id}`,
    );
    this.#unsynced.set(offset, shard);
    this.#tally.unsyncedBytes += shard.bytes;
    this.#writing.delete(offset);
  }

  /** Returns the records that a sync starting now will cover. Pass them to `synced` when it has succeeded. */
  covered(): readonly number[] {
    return [...this.#unsynced.keys()];
  }

  synced(covered: readonly number[]): void {
    for (const offset of covered) this.forget(offset);
  }

  /** Stops tracking a record, because it is synced or no longer referenced. */
  forget(offset: number): void {
    const shard = this.#unsynced.get(offset);
    if (!shard) return;
    this.#unsynced.delete(offset);
    this.#tally.unsyncedBytes -= shard.bytes;
  }

  /** Removes and returns all unsynced records, for a segment that will not be synced again. */
  takeSuspects(): UnsyncedShard[] {
    const suspects = [...this.#unsynced.values()];
    this.synced(this.covered());
    return suspects;
  }

  /** Notes that a writer has abandoned a record for which it had taken space. */
  gaveUp(offset: number, bytes: number): void {
    this.#writing.delete(offset);
    this.freed(bytes);
  }

  /** Replaces the counts of live records with the result of a scan. */
  counted(records: number, bytes: number): void {
    this.liveRecords = records;
    this.liveBytes = bytes;
  }

  /** Notes that a record has been freed. */
  freed(bytes: number): void {
    this.liveRecords--;
    this.liveBytes -= bytes;
  }

  /**
   * Stops taking records and frees the preallocated tail. If the disk is offline or refuses, freeing.ts frees the tail
   * later.
   */
  async retire(): Promise<void> {
    if (this.retired) return;
    this.retired = true;
    if (this.trusted) await this.trim(this.file).catch(ignoreInCleanup);
  }

  /** The space that a retired segment still has preallocated after its last record. */
  get tailBytes(): number {
    return this.retired ? this.#allocatedEnd - this.#end : 0;
  }

  /**
   * Frees the preallocated tail.
   * @param file any handle on the segment's file
   * @throws OperatingError
   */
  async trim(file: DiskFile): Promise<void> {
    const allocatedEnd = this.#allocatedEnd;
    // A store allocates nothing in advance.
    if (this.tailBytes > 0 && !this.disk.remote) await file.punch(this.#end, this.tailBytes);
    // More may have been allocated meanwhile.
    if (this.#allocatedEnd === allocatedEnd) this.#allocatedEnd = this.#end;
  }

  /** Gives up on freeing the preallocated tail. */
  leaveTail(): void {
    this.#allocatedEnd = this.#end;
  }

  /** Closes the handle if nothing needs it any more. */
  async closeIfDone(): Promise<void> {
    if (this.#closed || !this.retired || this.#extending || this.#writing.size > 0 || this.#unsynced.size > 0) return;
    this.#closed = true;
    await this.file.close().catch(ignoreInCleanup);
  }
}
