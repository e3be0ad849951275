/**
 * Frees space: punches out freed records (freed-record.ts), finds the records of earlier epochs, and deletes empty
 * segments.
 *
 * It keeps I1 (freed space is never written again), I10 (unreferenced records are found) and, together with its
 * callers, I5 (it waits for reads in flight). A segment's count of live records is only a hint. Before a segment is
 * deleted it is scanned once more, at a time when nothing can be added to it.
 */
import { LRUCache } from 'lru-cache';
import { assert } from '../../../base/assert.js';
import { allSettled, asOperatingError, crashOnBug } from '../../../base/errors.js';
import { segmentEpoch, type DiskNumber, type SegmentId } from '../../../base/data/ids.js';
import { COMPACT_DEAD_SHARE_MIN, COMPACT_LIVE_SHARE, SMALL_SEGMENT_BYTES } from '../../../base/limits.js';
import type { Location } from '../../../base/data/location.js';
import type { DiskFile, Disk } from '../../disk/device/disk.js';
import { freeRecordSpace } from '../format/freed-record.js';
import { isFull, type StorageState } from '../disks/pool.js';
import { listLocationRecords, type RecordHeader } from '../format/record.js';
import { decodeRecordBlock, SegmentWalk } from '../segments/scanner.js';
import { SEGMENT_DIRECTORY, SEGMENT_HEADER_BYTES, segmentPath, type SegmentHeader } from '../format/segment-format.js';
import { PostponedFrees } from './postponed-frees.js';
import { listSegments, readSegmentHeader } from './segment-list.js';
import type { Segment } from '../segments/segment.js';
import type { DiskSegments } from '../segments/disk-segments.js';
import type { FoundRecord, SegmentUse, SegmentFilter } from '../api/storage.js';
import { RECORD_HEADER_BYTES } from '../limits.js';

/**
 * The number of discarded records that are remembered for a retry after a disk refused to free them. The next start
 * finds any others.
 */
const DISCARDED_RECORDS_MAX = 1024;
/**
 * A clean stop syncs so many of the segments in which a disk has freed records, the latest ones. The journal of the
 * file system commits the earlier holes with them.
 */
const SYNCED_FREES_MAX = 32;

/** What a scan learned of a segment of an earlier epoch. Bounded by the number of segment files. */
interface Sealed {
  /** Records found and not freed since, and their bytes; may be too high. */
  records: number;
  bytes: number;
  /** Behind the last record. */
  end: number;
  scanned: boolean;
  /** Set while the segment is being scanned. */
  scan?: Scan | undefined;
}

interface Scan {
  /** Offset of the last record that it has found. */
  reached: number;
  /**
   * The offsets after `reached` that were freed during the scan. The scan may still find those records, and must not
   * count them.
   */
  readonly freed: Set<number>;
}

export class Freeing {
  readonly #pool: StorageState;
  readonly #sealed = new Map<string, Sealed>();
  readonly #checking = new Set<string>();
  /** The records that `discard` has not been able to free yet. */
  readonly #discarded = new Set<FoundRecord>();
  readonly #postponed: PostponedFrees;
  /** The segments of each disk in which records were freed last. Freeing does not sync them. */
  readonly #unsynced = new Map<DiskSegments, LRUCache<SegmentId, true>>();
  /**
   * For segments that no scan has seen: those with a freed record, the sizes of large ones, and the bytes that the
   * index references. All three are bounded by the number of files.
   */
  readonly #touched = new Set<string>();
  readonly #large = new Map<string, number>();
  /** The older segments at the last survey. No more can appear, and another listing would wake an idle disk. */
  readonly #listed = new WeakMap<Disk, readonly SegmentId[]>();
  readonly #named = new Map<string, number>();

  constructor(pool: StorageState) {
    this.#pool = pool;
    this.#postponed = new PostponedFrees(pool.options.epoch);
  }

  /**
   * Frees a blob's shards. After a rejection the caller may call it again; freeing a shard twice is harmless.
   * @throws OperatingError if a disk failed to free its shard and is still online
   */
  async free(location: Location): Promise<void> {
    await this.#pool.pins.idle(location.blob);
    const outcomes = await allSettled(listLocationRecords(location).map((record) => this.#freeAt(record)));
    for (const outcome of outcomes) {
      if (outcome.status === 'rejected') throw outcome.reason;
    }
  }

  /**
   * Like `free`, for a blob that no row references. No caller would retry, so a failure is remembered here for `retry`.
   */
  async discard(location: Location): Promise<void> {
    await this.#pool.pins.idle(location.blob);
    const discard = async (record: FoundRecord): Promise<void> => {
      try {
        await this.#freeAt(record);
      } catch (thrown) {
        if (this.#discarded.size < DISCARDED_RECORDS_MAX) this.#discarded.add(record);
        else this.#pool.leavesRecords = true;
        const { code, message } = asOperatingError(thrown);
        this.#pool.options.log('warn', `could not free the space of blob ${location.blob} yet: ${message}`, { code });
      }
    };
    await Promise.all(listLocationRecords(location).map(discard));
  }

  /** Tries again to free the discarded records. Called after each sync and on close. */
  async retry(): Promise<void> {
    // Each stays in the set until it is freed, because `leavesRecords` may be read in the meantime.
    for (const record of [...this.#discarded]) {
      try {
        await this.#freeAt(record);
        this.#discarded.delete(record);
      } catch (thrown) {
        asOperatingError(thrown);
      }
    }
  }

  /** See `Storage.postpone`. */
  postpone(record: FoundRecord): void {
    this.#pool.leavesRecords = true;
    this.#pool.noteUnfreed(record.segment);
    this.#postponed.add(record);
  }

  get hasPostponed(): boolean {
    return this.#postponed.disks.some((disk) => this.#pool.options.diskSet.disk(disk) !== undefined);
  }

  /** See `Storage.postponed`. */
  *postponed(): Generator<FoundRecord, void, undefined> {
    for (const disk of this.#postponed.disks) {
      if (!this.#pool.isMember(disk)) this.#postponed.forget(disk);
      for (const record of this.#postponed.take(disk)) {
        if (this.#pool.options.diskSet.disk(disk) === undefined) break;
        yield record;
      }
    }
  }

  /** See `Storage.syncRecord`. */
  async syncRecord({ disk, segment }: FoundRecord): Promise<boolean> {
    const diskSegments = this.#pool.segmentsOn(disk);
    // Only `Syncer` may sync a segment that is in use, because it must learn of a failure. It has synced this record.
    const isSynced = diskSegments.own.get(segment)?.trusted === true || this.#pool.isReadOnly(disk);
    return this.#withFile(diskSegments, segment, 'write', async (file) => {
      if (!isSynced) {
        await file.sync();
        await file.disk.syncDirectory(SEGMENT_DIRECTORY);
      }
      await file.dropCache();
    });
  }

  /** See `Storage.syncFrees`. */
  async syncFrees(): Promise<void> {
    const syncs = [...this.#unsynced].map(async ([diskSegments, segments]) => {
      for (const segment of [...segments.keys()]) {
        await this.#withFile(diskSegments, segment, 'write', (file) => file.sync());
      }
      // An emptied segment was deleted.
      await diskSegments.disk?.syncDirectory(SEGMENT_DIRECTORY);
    });
    const outcomes = await allSettled(syncs);
    if (outcomes.some(({ status }) => status === 'rejected')) this.#pool.leavesRecords = true;
  }

  #noteUnsynced(diskSegments: DiskSegments, segment: SegmentId): void {
    const segments = this.#unsynced.get(diskSegments) ?? new LRUCache({ max: SYNCED_FREES_MAX });
    segments.set(segment, true);
    this.#unsynced.set(diskSegments, segments);
  }

  #takesWrites(disk: DiskNumber): boolean {
    return this.#pool.options.diskSet.disk(disk) !== undefined && !this.#pool.isReadOnly(disk);
  }

  /** See `Storage.leavesRecords`. */
  get leavesRecords(): boolean {
    // Any write to a store may arrive once more after its record has been freed.
    const hasStore = this.#pool.space.dataMembers().some(({ disk }) => disk?.remote);
    return this.#pool.leavesRecords || this.#discarded.size > 0 || hasStore;
  }

  async #freeAt(record: FoundRecord): Promise<void> {
    const { disk, segment, offset, bytes } = record;
    const diskSegments = this.#pool.segmentsOn(disk);
    const own = diskSegments.own.get(segment);
    own?.forget(offset);
    // On an offline or read-only disk the record remains until `postponed` or a scan yields it.
    const leave = (): void => {
      this.#pool.noteUnfreed(segment);
      if (own && !this.#takesWrites(disk) && this.#pool.isMember(disk)) this.#postponed.add(record);
    };
    if (this.#pool.isReadOnly(disk)) {
      this.#pool.leavesRecords = true;
      return leave();
    }
    const key = `${disk}/${segment}`;
    const scan = this.#sealed.get(key)?.scan;
    const uncounted = scan !== undefined && offset > scan.reached;
    if (uncounted) scan.freed.add(offset);
    let returned = false;
    const free = async (file: DiskFile): Promise<void> => {
      returned = await freeRecordSpace(file, this.#identity(diskSegments, segment), offset, bytes);
    };
    if (!(await this.#withFile(diskSegments, segment, 'write', free))) return leave();
    this.#noteUnsynced(diskSegments, segment);
    diskSegments.punchesHoles = returned;
    if (returned) this.#pool.space.take(disk, -bytes);
    const sealed = this.#sealed.get(key);
    if (own) {
      own.freed(bytes);
      if (!returned) await diskSegments.leaveSparse(own, this.#pool.space.totalBytes(disk));
      // If the segment cannot be deleted now, `sweep` tries again.
      if (this.#looksEmpty(own)) diskSegments.unfinished.add(own);
    } else if (sealed === undefined) {
      this.#touched.add(key);
    } else if (!uncounted) {
      sealed.records--;
      sealed.bytes -= bytes;
    }
    if (own ? this.#looksEmpty(own) : sealed?.scanned === true && sealed.records <= 0) {
      await this.#unlinkIfEmpty(diskSegments, segment);
    }
  }

  /**
   * Runs `work` on a segment file. Returns false if the disk is offline, goes offline because of this call, or no
   * longer has the file.
   * @throws OperatingError if the call failed and the disk is still online; the error has been counted
   */
  async #withFile(
    diskSegments: DiskSegments,
    segment: SegmentId,
    kind: 'read' | 'write',
    work: (file: DiskFile) => Promise<void>,
  ): Promise<boolean> {
    const object = diskSegments.disk;
    if (!object) return false;
    try {
      const held = await diskSegments.acquire(segment);
      try {
        await work(held.file);
      } finally {
        // A handle whose sync has failed refuses every later one, also when the disk works again.
        if (held.file.poisoned) diskSegments.dropHandle(segment);
        held.release();
      }
      return true;
    } catch (thrown) {
      // A segment that is gone holds nothing.
      if (asOperatingError(thrown).code === 'ENOENT') return false;
      const error = this.#pool.ioFailed(diskSegments.number, object, kind, thrown);
      if (this.#isOnline(diskSegments.number, object)) throw error;
      return false;
    }
  }

  #isOnline(number: DiskNumber, object: unknown): boolean {
    return this.#pool.options.diskSet.disk(number) === object;
  }

  /**
   * Deletes this epoch's closed segments that are empty, and frees the preallocated tails of the others. Called after
   * syncs and on close.
   */
  async sweep(): Promise<void> {
    for (const diskSegments of this.#pool.allDiskSegments()) {
      for (const segment of [...diskSegments.unfinished]) {
        if (this.#looksEmpty(segment)) await this.#unlinkIfEmpty(diskSegments, segment.id);
        else if (segment.tailBytes > 0) await this.#trim(diskSegments, segment);
        if (segment.finished && !this.#looksEmpty(segment)) diskSegments.unfinished.delete(segment);
      }
    }
  }

  /**
   * Frees a segment's tail. A failure is not counted against the disk, which one bad file would take offline after
   * every sync. The next epoch's scan deals with the file.
   */
  async #trim(diskSegments: DiskSegments, segment: Segment): Promise<void> {
    const object = diskSegments.disk;
    if (!object) return;
    try {
      const held = await diskSegments.acquire(segment.id);
      try {
        await segment.trim(held.file);
      } finally {
        held.release();
      }
    } catch (thrown) {
      const error = asOperatingError(thrown);
      if (!this.#isOnline(diskSegments.number, object)) return;
      this.#pool.leavesRecords = true;
      if (!isFull(error)) segment.leaveTail();
    }
  }

  #looksEmpty(segment: Segment): boolean {
    return segment.retired && segment.writing === 0 && segment.unsyncedRecords === 0 && segment.liveRecords <= 0;
  }

  async #unlinkIfEmpty(diskSegments: DiskSegments, segment: SegmentId): Promise<void> {
    const key = `${diskSegments.number}/${segment}`;
    const disk = diskSegments.disk;
    if (!disk || this.#checking.has(key)) return;
    this.#checking.add(key);
    try {
      if (!(await this.#isEmpty(diskSegments, segment))) return;
      diskSegments.forget(segment);
      try {
        await disk.unlink(segmentPath(segment));
      } catch (thrown) {
        this.#pool.ioFailed(diskSegments.number, disk, 'write', thrown);
        return;
      }
      this.#sealed.delete(key);
      this.#large.delete(key);
    } catch (thrown) {
      // The failure was accounted for. A segment that cannot be read to its end is left alone.
      crashOnBug(thrown);
    } finally {
      this.#checking.delete(key);
    }
  }

  /** Is there surely no record in it? @throws OperatingError it cannot be read */
  async #isEmpty(diskSegments: DiskSegments, segment: SegmentId): Promise<boolean> {
    let walk: SegmentWalk | undefined;
    await this.#withFile(diskSegments, segment, 'read', async (file) => {
      walk = await this.#countRecords(diskSegments, segment, file);
    });
    if (walk === undefined) return false;
    const { recordCount: records, recordBytes: bytes, contentEnd: end } = walk;
    if (records === 0) return true;
    // The hint was wrong. This is the truth, and it can only become less.
    const own = diskSegments.own.get(segment);
    if (own) own.counted(records, bytes);
    else this.#sealed.set(`${diskSegments.number}/${segment}`, { records, bytes, end, scanned: true });
    return false;
  }

  /**
   * Walks the file. If it finds data but no record, it walks once more: a bad read must not look like an empty segment.
   */
  async #countRecords(diskSegments: DiskSegments, segment: SegmentId, file: DiskFile): Promise<SegmentWalk> {
    for (let walks = 1; ; walks++) {
      const walk = new SegmentWalk(file, this.#identity(diskSegments, segment));
      for await (const record of walk.records()) assert(record.segment === segment, 'checked by the walk');
      if (walk.recordCount > 0 || walk.strayBlocks === 0 || walks === 2) return walk;
    }
  }

  #identity(diskSegments: DiskSegments, segment: SegmentId): SegmentHeader {
    return { pool: this.#pool.options.poolId, disk: diskSegments.number, segment };
  }

  /** See `Storage.scan`. */
  async *scan(filter: SegmentFilter = (all) => all): AsyncGenerator<FoundRecord, void, undefined> {
    let failed: unknown;
    for (const { member } of this.#pool.space.dataMembers()) {
      const diskSegments = this.#pool.segmentsOn(member.number);
      try {
        for (const segment of filter(await this.#olderSegments(diskSegments))) {
          yield* this.#scanSegment(diskSegments, segment);
        }
      } catch (thrown) {
        crashOnBug(thrown);
        failed ??= thrown;
      }
    }
    if (failed !== undefined) throw asOperatingError(failed);
  }

  /** @throws OperatingError they cannot be listed, and the disk is still in */
  async #olderSegments(diskSegments: DiskSegments): Promise<SegmentId[]> {
    const disk = diskSegments.disk;
    if (!disk) return [];
    try {
      return (await listSegments(disk)).filter((segment) => segmentEpoch(segment) < this.#pool.options.epoch);
    } catch (thrown) {
      const error = this.#pool.ioFailed(diskSegments.number, disk, 'read', thrown);
      if (this.#isOnline(diskSegments.number, disk)) throw error;
      return [];
    }
  }

  /**
   * @throws OperatingError if the segment cannot be read to its end and the disk is still online; it then counts as not
   * scanned
   */
  async *#scanSegment(diskSegments: DiskSegments, segment: SegmentId): AsyncGenerator<FoundRecord, void, undefined> {
    const disk = diskSegments.disk;
    if (!disk) return;
    const key = `${diskSegments.number}/${segment}`;
    const scan: Scan = { reached: 0, freed: new Set() };
    const sealed: Sealed = { records: 0, bytes: 0, end: SEGMENT_HEADER_BYTES, scanned: false, scan };
    this.#sealed.set(key, sealed);
    try {
      const held = await diskSegments.acquire(segment);
      try {
        if ((await readSegmentHeader(this.#pool, diskSegments.number, segment, held.file)) === 'foreign') return;
        const walk = new SegmentWalk(held.file, this.#identity(diskSegments, segment));
        for await (const header of walk.records()) {
          scan.reached = header.offset;
          const wasFreed = scan.freed.delete(header.offset);
          if (!wasFreed) {
            sealed.records++;
            sealed.bytes += RECORD_HEADER_BYTES + header.shardBytes;
          }
          yield found(header);
        }
        sealed.end = walk.contentEnd;
        sealed.scanned = true;
        sealed.scan = undefined;
        // Free the space that was preallocated for records that were never written. A failure does not end the scan.
        if (walk.recordCount > 0 && walk.sizeBytes > walk.contentEnd && !disk.remote) {
          await held.file.punch(walk.contentEnd, walk.sizeBytes - walk.contentEnd).catch((thrown: unknown) => {
            asOperatingError(thrown);
            this.#pool.leavesRecords = true;
          });
        }
      } finally {
        held.release();
      }
    } catch (thrown) {
      this.#sealed.delete(key);
      if (asOperatingError(thrown).code === 'ENOENT') return;
      const error = this.#pool.ioFailed(diskSegments.number, disk, 'read', thrown);
      if (this.#isOnline(diskSegments.number, disk)) throw error;
    }
    if (sealed.scanned && sealed.records <= 0) await this.#unlinkIfEmpty(diskSegments, segment);
  }

  /** See `Storage.survey`. */
  async survey(disk: DiskNumber, count: number): Promise<void> {
    const diskSegments = this.#pool.segmentsOn(disk);
    const liveShare = (): number =>
      diskSegments.punchesHoles === false ? 1 - COMPACT_DEAD_SHARE_MIN : COMPACT_LIVE_SHARE;
    const isSparse = (key: string, sizeBytes: number): boolean =>
      this.#touched.has(key) || (this.#named.get(key) ?? Infinity) < sizeBytes * liveShare();
    const isSurveyed = (key: string, largeBytes = this.#large.get(key)): boolean =>
      this.#sealed.has(key) || (largeBytes !== undefined && !isSparse(key, largeBytes));
    const open = diskSegments.disk;
    if (open === undefined || this.#listed.get(open)?.every((segment) => isSurveyed(`${disk}/${segment}`))) return;
    const segments = await this.#olderSegments(diskSegments);
    this.#listed.set(open, segments);
    let visited = 0;
    for (const segment of segments) {
      const key = `${disk}/${segment}`;
      if (isSurveyed(key)) continue;
      if (visited === count) return;
      visited++;
      const sizeBytes = this.#large.get(key) ?? (await this.#sizeOf(diskSegments, segment));
      if (sizeBytes >= SMALL_SEGMENT_BYTES && !isSparse(key, sizeBytes)) {
        this.#large.set(key, sizeBytes);
        continue;
      }
      this.#touched.delete(key);
      this.#named.delete(key);
      for await (const record of this.#scanSegment(diskSegments, segment)) {
        assert(record.segment === segment, 'of this segment');
      }
    }
  }

  /** See `Storage.expectNamed`. */
  expectNamed(disk: DiskNumber, bytes: ReadonlyMap<SegmentId, number>): void {
    for (const [segment, namedBytes] of bytes) {
      const key = `${disk}/${segment}`;
      if (segmentEpoch(segment) < this.#pool.options.epoch && !this.#sealed.has(key)) this.#named.set(key, namedBytes);
    }
  }

  async #sizeOf(diskSegments: DiskSegments, segment: SegmentId): Promise<number> {
    let bytes = Number.POSITIVE_INFINITY;
    await this.#withFile(diskSegments, segment, 'read', async (file) => {
      bytes = await file.size();
      // Nothing lies past the end of the file.
      if (!file.disk.remote && !this.#pool.isReadOnly(diskSegments.number)) {
        diskSegments.punchesHoles ??= await file.punch(bytes, RECORD_HEADER_BYTES);
      }
    });
    return bytes;
  }

  /** See `Storage.segments`. */
  segments(disk: DiskNumber): SegmentUse[] {
    const diskSegments = this.#pool.segmentsOn(disk);
    const uses: SegmentUse[] = [];
    const add = (segment: SegmentId, bytes: number, liveBytes: number, liveRecords: number): void => {
      const freedBytes = bytes - SEGMENT_HEADER_BYTES - liveBytes;
      const isDead = diskSegments.punchesHoles === false && freedBytes >= bytes * COMPACT_DEAD_SHARE_MIN;
      uses.push({ disk, segment, bytes, liveBytes, liveRecords, deadBytes: isDead ? freedBytes : 0 });
    };
    const own = `${disk}/`;
    for (const [key, { records, bytes, end, scanned }] of this.#sealed) {
      if (scanned && key.startsWith(own)) add(Number(key.slice(own.length)), end, bytes, records);
    }
    for (const { id, retired, writing, end, liveBytes, liveRecords } of diskSegments.own.values()) {
      if (retired && writing === 0) add(id, end, liveBytes, liveRecords);
    }
    return uses.sort((a, b) => a.segment - b.segment);
  }

  /** Returns the `deadBytes` of all segments of a disk. */
  deadBytes(disk: DiskNumber): number {
    const segments = this.#pool.segmentsOn(disk).punchesHoles === false ? this.segments(disk) : [];
    return segments.reduce((sum, { deadBytes }) => sum + deadBytes, 0);
  }

  /** See `Storage.freeRecord`. */
  async freeRecord(record: FoundRecord): Promise<void> {
    const { blob, shard, disk, segment, offset } = record;
    await this.#pool.pins.idle(blob);
    const diskSegments = this.#pool.segmentsOn(disk);
    // A record of this epoch is known without its header, which may be torn.
    if (segmentEpoch(segment) === this.#pool.options.epoch) return this.#freeAt(record);
    let header: RecordHeader | undefined;
    await this.#withFile(diskSegments, segment, 'read', async (file) => {
      header = decodeRecordBlock(
        await file.read(offset, RECORD_HEADER_BYTES),
        offset,
        this.#identity(diskSegments, segment),
      );
    });
    if (header?.blob !== blob || header.shard !== shard) return;
    await this.#freeAt({ ...record, bytes: RECORD_HEADER_BYTES + header.shardBytes });
  }
}

function found({ blob, shard, disk, segment, offset, shardBytes }: RecordHeader): FoundRecord {
  return { blob, shard, disk, segment, offset, bytes: RECORD_HEADER_BYTES + shardBytes };
}
