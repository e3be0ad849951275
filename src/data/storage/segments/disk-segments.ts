/**
 * Manages the segments of one disk for the whole epoch, even while the disk is offline: the current segment, the
 * segments that await a sync, and the read handles. When the disk goes offline, its unsynced records are never trusted
 * again. If it returns, writing continues in a new segment.
 */
import { assert } from '../../../base/assert.js';
import { allSettled, asOperatingError, crashOnBug, OperatingError } from '../../../base/errors.js';
import type { DiskNumber, SegmentId, Uuid } from '../../../base/data/ids.js';
import { COMPACT_LIVE_SHARE, COMPACT_SEGMENT_BYTES_MIN, SMALL_SEGMENT_BYTES } from '../../../base/limits.js';
import type { Disk } from '../../disk/device/disk.js';
import { FileCache, type HeldFile } from './file-cache.js';
import { Segment, type SegmentOptions, type UnsyncedShard } from './segment.js';
import { SEGMENT_DIRECTORY } from '../format/segment-format.js';
import { reserveBytes, SEGMENT_RESERVE_SHARE } from '../limits.js';

/** The space for one record. The writer must later call either `landed` or `gaveUp` on the segment. */
export interface RecordSlot {
  readonly segment: Segment;
  readonly offset: number;
}

/** A record that must be rewritten elsewhere, because its sync failed. */
export interface SuspectShard extends UnsyncedShard {
  readonly disk: DiskNumber;
}

/** The result of syncing a disk's segments: the records that must be rewritten, and the error. */
export interface SyncOutcome {
  readonly suspects: SuspectShard[];
  /** The disk's first error, if any. */
  readonly error: OperatingError | undefined;
}

export interface DiskSegmentsOptions {
  readonly pool: Uuid;
  readonly number: DiskNumber;
  readonly nextSegment: () => SegmentId;
  readonly segments: SegmentOptions;
  /** Idle segment files that stay open. */
  readonly cachedFilesMax: number;
}

/** Tries to find space for one record, each with a segment made or extended. More is a bug. */
const GROWTHS_MAX = 64;

export class DiskSegments {
  readonly number: DiskNumber;
  /** Segments of this epoch that exist, by id. */
  readonly own = new Map<SegmentId, Segment>();
  /** The segments of `own` that still need a sync or cleanup. There are few, however much has been written. */
  readonly unfinished = new Set<Segment>();
  /** Whether the disk's file system frees a range of a file. It is undefined until that was tried. */
  punchesHoles: boolean | undefined;
  readonly #pool: Uuid;
  readonly #nextSegment: () => SegmentId;
  readonly #segments: SegmentOptions;
  readonly #cachedFilesMax: number;
  #disk: Disk | undefined;
  #files: FileCache | undefined;
  #current: Segment | undefined;
  #growing: Promise<void> | undefined;
  /** Called when the disk goes offline, to stop waiting for its calls. */
  readonly #waiting = new Set<() => void>();
  #directoryMade = false;
  /** Of a segment that could not be made. There are only so many ids, and a full disk may refuse each second. */
  #spareId: SegmentId | undefined;
  /** Names that no directory sync covers yet. */
  #namesUnsynced = false;

  constructor({ pool, number, nextSegment, segments, cachedFilesMax }: DiskSegmentsOptions) {
    this.#cachedFilesMax = cachedFilesMax;
    this.number = number;
    this.#pool = pool;
    this.#nextSegment = nextSegment;
    this.#segments = segments;
  }

  get disk(): Disk | undefined {
    return this.#disk;
  }

  get unfilledBytes(): number {
    return this.#current?.unfilledBytes ?? 0;
  }

  /** Notes that the disk has gone offline (undefined) or returned. */
  setDisk(disk: Disk | undefined): void {
    if (disk === this.#disk) return;
    this.#files?.drop();
    this.#files = disk && new FileCache(disk, this.#cachedFilesMax);
    this.#disk = disk;
    for (const left of this.#waiting) left();
    this.#waiting.clear();
    this.#growing = undefined;
    this.#current = undefined;
    this.#directoryMade = false;
    this.#namesUnsynced = false;
    for (const segment of this.own.values()) {
      segment.distrust();
      void segment.retire().then(() => segment.closeIfDone());
    }
  }

  #gone(): OperatingError {
    return new OperatingError('ENODEV', `disk ${this.number} is offline`, { disk: String(this.number) });
  }

  /** Returns a handle on a segment if its file is already open. */
  opened(segment: SegmentId): HeldFile | undefined {
    return this.#files?.opened(segment);
  }

  /** Returns a handle on a segment of any epoch, opening its file if necessary. */
  acquire(segment: SegmentId): HeldFile | Promise<HeldFile> {
    if (!this.#files) throw this.#gone();
    return this.#files.acquire(segment);
  }

  /**
   * Takes the space for a record at the end of the current segment.
   * @param diskBytes the size of the disk
   * @param aheadBytesMax limits preallocation, so that it leaves the disk's reserve to the log and to index backups
   * @throws OperatingError ENOSPC; ENODEV if the disk is offline; any error of creating or extending the file
   */
  async take(bytes: number, diskBytes: number, aheadBytesMax = Infinity): Promise<RecordSlot> {
    for (let growths = 0; ; growths++) {
      const segment = this.#current;
      const offset = segment?.trusted ? segment.take(bytes) : undefined;
      if (segment && offset !== undefined) return { segment, offset };
      assert(growths < GROWTHS_MAX, `no space on disk ${this.number} after ${growths} growths`);
      this.#growing ??= this.#startGrowing(bytes, diskBytes, aheadBytesMax);
      await this.#growing;
    }
  }

  /**
   * Closes the current segment if it is large for its disk and mostly freed. This is for file systems that cannot punch
   * holes: compaction can then move the remaining records and delete the file, so that a small disk does not stay full.
   * @param diskBytes the size of the disk
   */
  async leaveSparse(segment: Segment, diskBytes: number): Promise<void> {
    const { end, liveBytes } = segment;
    if (segment !== this.#current || this.#growing || end < Math.max(COMPACT_SEGMENT_BYTES_MIN, diskBytes / 64)) return;
    if (liveBytes >= end * COMPACT_LIVE_SHARE) return;
    this.#current = undefined;
    await segment.retire();
    await segment.closeIfDone();
  }

  #startGrowing(bytes: number, diskBytes: number, aheadBytesMax: number): Promise<void> {
    const growing = this.#grow(bytes, diskBytes, aheadBytesMax).finally(() => {
      if (this.#growing === growing) this.#growing = undefined;
    });
    return growing;
  }

  async #grow(bytes: number, diskBytes: number, aheadBytesMax: number): Promise<void> {
    const disk = this.#disk;
    if (!disk) throw this.#gone();
    let segment = this.#current;
    if (segment && (segment.full || !segment.trusted)) {
      await segment.retire();
      await segment.closeIfDone();
      segment = undefined;
    }
    if (!segment) {
      segment = await this.#createSegment(disk);
      this.own.set(segment.id, segment);
      this.unfinished.add(segment);
      // The disk may have left, or come back as another, in the meantime.
      if (disk !== this.#disk) {
        segment.distrust();
        await segment.retire();
        await segment.closeIfDone();
        throw this.#gone();
      }
      this.#namesUnsynced = true;
      this.#current = segment;
    }
    try {
      await segment.extend(bytes, diskBytes, aheadBytesMax);
      segment.limit(this.#bytesMaxOf(segment, diskBytes));
    } catch (thrown) {
      crashOnBug(thrown);
      // If a sync failed in the meantime, it reports the disk's error, and the next attempt creates another segment.
      if (segment.trusted || disk !== this.#disk) throw thrown;
    }
  }

  /** Where holes cannot be punched, compaction must be able to move a segment within the reserve. */
  #bytesMaxOf(segment: Segment, diskBytes: number): number {
    if (segment.disk.remote) return Math.max(SMALL_SEGMENT_BYTES, diskBytes / 64);
    // A file system that cannot preallocate usually cannot punch holes either.
    const punchesHoles = this.punchesHoles ?? segment.allocates;
    // The disk's size is 0 until it is known.
    return punchesHoles || diskBytes === 0 ? Infinity : reserveBytes(diskBytes) * SEGMENT_RESERVE_SHARE;
  }

  async #createSegment(disk: Disk): Promise<Segment> {
    const create = (): Promise<Segment> => {
      const segment = this.#spareId ?? this.#nextSegment();
      this.#spareId = undefined;
      return Segment.create(disk, { pool: this.#pool, disk: this.number, segment }, this.#segments, () => {
        // A scan of all files may have opened it.
        this.#files?.forget(segment);
        this.#spareId = segment;
      });
    };
    if (this.#directoryMade) {
      try {
        return await create();
      } catch (thrown) {
        // The directory was removed from outside, so create it again.
        if (asOperatingError(thrown).code !== 'ENOENT') throw thrown;
      }
    }
    await disk.makeDirectory(SEGMENT_DIRECTORY);
    const segment = await create();
    if (disk === this.#disk) this.#directoryMade = true;
    return segment;
  }

  /**
   * Makes durable every record that was written before the call. Records whose sync failed or whose disk went offline
   * are returned as suspects and no longer tracked here. The caller must rewrite them elsewhere.
   */
  async sync(): Promise<SyncOutcome> {
    let error: OperatingError | undefined;
    const waiting = [...this.unfinished].filter((segment) => segment.unsyncedRecords > 0);
    const good = waiting.filter((segment) => segment.trusted);
    const covered = good.map((segment) => segment.covered());
    const syncs = allSettled([...good.map((segment) => segment.file.sync()), this.#syncNames(good.length > 0)]);
    // When the disk leaves, all its segments lose their trust, whatever their syncs will say.
    const results = (await this.#whileOnline(syncs)) ?? [];
    for (const result of results) {
      if (result.status === 'rejected') error ??= asOperatingError(result.reason, { disk: String(this.number) });
    }
    const namesFailed = results.at(-1)?.status === 'rejected';
    good.forEach((segment, index) => {
      if (results[index]?.status === 'rejected' || namesFailed) segment.distrust();
      if (segment.trusted) segment.synced(covered[index] ?? []);
    });
    const suspects: SuspectShard[] = [];
    for (const segment of this.unfinished) {
      if (!segment.trusted) {
        for (const shard of segment.takeSuspects()) suspects.push({ ...shard, disk: this.number });
        if (this.#current === segment) this.#current = undefined;
        await segment.retire();
      }
      await segment.closeIfDone();
    }
    return { suspects, error };
  }

  /** What `work`, which never rejects, resolves with; undefined when the disk leaves before. */
  #whileOnline<T>(work: Promise<T>): Promise<T | undefined> {
    return new Promise((resolve) => {
      const left = (): void => {
        resolve(undefined);
      };
      this.#waiting.add(left);
      void work.then((result) => {
        this.#waiting.delete(left);
        resolve(result);
      });
    });
  }

  /** Names of new segments. Covers those that were made before the call. */
  async #syncNames(needed: boolean): Promise<void> {
    const disk = this.#disk;
    if (!needed || !disk || !this.#namesUnsynced) return;
    this.#namesUnsynced = false;
    try {
      await Promise.all([disk.syncDirectory(SEGMENT_DIRECTORY), disk.syncDirectory('')]);
    } catch (error) {
      this.#namesUnsynced = true;
      throw error;
    }
  }

  /**
   * Closes the read handles of files that are not `listed`, and stops writing to the unlisted segments among `before`.
   */
  leaveOthers(listed: ReadonlySet<SegmentId>, before: readonly Segment[]): void {
    this.#files?.closeOthers(listed);
    for (const segment of before) {
      if (!listed.has(segment.id)) segment.distrust();
    }
  }

  /** Has the next `acquire` open the segment's file again. */
  dropHandle(segment: SegmentId): void {
    this.#files?.forget(segment);
  }

  /** Forgets an empty segment that is being deleted. */
  forget(segment: SegmentId): void {
    this.#files?.forget(segment);
    const own = this.own.get(segment);
    if (own !== undefined) this.unfinished.delete(own);
    this.own.delete(segment);
  }

  /** Retires all segments and closes their write handles. Unsynced records stay unsynced. */
  async retireAll(): Promise<void> {
    this.#current = undefined;
    for (const segment of this.own.values()) {
      await segment.retire();
      segment.takeSuspects();
      await segment.closeIfDone();
    }
  }

  /** Closes the read handles. The next read opens its file again. */
  close(): void {
    this.#files?.drop();
  }
}
