/**
 * Compaction moves the live records out of nearly empty segments, so that the files can be deleted. Where the file
 * system can punch holes, freed records already take no space. Compaction recovers the rest (torn records, tails left
 * by crashes, and freed records on file systems without holes) and limits the number of files, since each run of the
 * daemon leaves a small segment on each disk.
 *
 *   survey ─▶ nearly empty segments ─▶ copy each record that a row names, swap the row ─▶ the collector frees it ─▶
 *   file unlinked
 *
 * It moves records in the same way as heal and drain (I5), and frees nothing itself. Records that no row names are left
 * to orphans.ts. Each round is bounded, runs more slowly while the pool is in use, and never blocks the mount. The
 * daemon runs it in the background.
 *
 * Every ten seconds, compaction searches for segments larger than 1 MiB of which less than a quarter is live (and at
 * most 64 MiB, if the rest is holes), and for disks with more than 64 segments that hold less than 16 MiB each. It
 * moves their records as a drain does, at most 64 MiB in a round, and the file is deleted with its last record. The
 * live size of a segment from an earlier epoch is known only after a scan, so each round scans up to 16 small or partly
 * freed segments on each disk.
 *
 * Where holes cannot be punched, it also takes fuller segments while their disk is short of room, and for a write that
 * waits (I18).
 */
import type { ServiceDependencies } from '../jobs/dependencies.js';
import { Mutex } from '../../../base/async/mutex.js';
import { asOperatingError, crashOnBug, isErrno } from '../../../base/errors.js';
import type { DiskNumber } from '../../../base/data/ids.js';
import { COMPACT_LIVE_SHARE, COMPACT_SEGMENT_BYTES_MIN, SMALL_SEGMENT_BYTES, MiB } from '../../../base/limits.js';
import type { Supervisor } from '../../../base/tasks/supervisor.js';
import type { Task } from '../../../base/tasks/task.js';
import type { ScannedShard, SegmentUse } from '../../../data/storage/api/storage.js';
import { FREE_SHARE_OF_UNUSED } from '../../namespace/limits.js';
import { Pace } from '../jobs/pace.js';
import { BlobRebuilder, type RebuilderOptions } from '../repair/rebuild.js';
import { plural } from '../../../base/plural.js';
import type { Disks } from '../survey/survey.js';

/**
 * Compaction merges the small segments of a disk that has more than this many, until half as many remain. A start has
 * to open each.
 */
const SMALL_SEGMENTS_MAX = 64;
/** How often compaction searches for nearly empty segments. */
const COMPACT_INTERVAL_MS = 10_000;
/** The segments on each disk that one round scans to learn how much of them is live. */
const COMPACT_SURVEYS_MAX = 16;
/** The most data that one round moves. */
const COMPACT_BYTES_MAX = 64 * MiB;
/** The least share of the time for compaction, which only gains space. */
const COMPACT_SHARE = 0.2;

export interface SegmentCompactorOptions
  extends RebuilderOptions, Pick<ServiceDependencies, 'usage' | 'clock' | 'log'> {
  readonly disks: Disks;
}

/** What one round moved. */
export interface CompactReport {
  readonly segments: number;
  readonly records: number;
  readonly bytes: number;
}

type Writable<T> = { -readonly [Key in keyof T]: T[Key] };

/** Returns the segments of a disk that are worth emptying, the emptiest first. */
export function worthEmptying(segments: readonly SegmentUse[]): SegmentUse[] {
  const live = segments.filter(({ liveRecords }) => liveRecords > 0).sort((a, b) => a.liveBytes - b.liveBytes);
  const small = live.filter(({ liveBytes }) => liveBytes < SMALL_SEGMENT_BYTES);
  const tooMany =
    small.length > SMALL_SEGMENTS_MAX
      ? new Set(small.slice(0, small.length - SMALL_SEGMENTS_MAX / 2))
      : new Set<SegmentUse>();
  return live.filter((segment) => isNearlyEmpty(segment) || tooMany.has(segment));
}

/** Where holes have returned the space already, only a file is saved, which is worth one round at most. */
function isNearlyEmpty({ bytes, liveBytes, deadBytes }: SegmentUse): boolean {
  if (bytes < COMPACT_SEGMENT_BYTES_MIN || liveBytes >= bytes * COMPACT_LIVE_SHARE) return false;
  return deadBytes > 0 || liveBytes <= COMPACT_BYTES_MAX;
}

/** Returns the segments whose freed records still take space, the most profitable first. */
function withDeadSpace(segments: readonly SegmentUse[]): SegmentUse[] {
  const dead = segments.filter(({ deadBytes, liveRecords }) => deadBytes > 0 && liveRecords > 0);
  return dead.sort((a, b) => a.liveBytes / a.bytes - b.liveBytes / b.bytes);
}

export class Compactor {
  readonly #options: SegmentCompactorOptions;
  readonly #rebuilder: BlobRebuilder;
  readonly #pace: Pace;
  /**
   * The live records of each segment from which nothing could be moved. The segment is skipped until that number
   * changes.
   */
  readonly #left = new Map<string, number>();
  #task: Task | undefined;
  /** Allows one segment to be emptied at a time. */
  readonly #lock = new Mutex();

  constructor(options: SegmentCompactorOptions) {
    this.#options = options;
    this.#rebuilder = new BlobRebuilder(options);
    this.#pace = new Pace({ clock: options.clock, usage: options.usage, share: COMPACT_SHARE });
  }

  start(tasks: Supervisor): void {
    this.#task = tasks.add({
      name: 'compaction',
      what: 'compaction',
      effect: 'writes',
      everyMs: COMPACT_INTERVAL_MS,
      step: () => this.#round(),
    });
    this.#task.start();
  }

  async #round(): Promise<void> {
    const { segments, records, bytes } = await this.compact();
    if (records > 0) {
      this.#options.log(
        'info',
        `moved ${plural(records, 'record')} out of ${plural(segments, 'nearly empty segment')}`,
        {
          records,
          bytes,
        },
      );
    }
  }

  /**
   * Runs one round over all online disks. An error ends the work on its disk only.
   * @throws the first error other than ENOSPC, after all disks were tried
   */
  async compact(): Promise<CompactReport> {
    const report = { segments: 0, records: 0, bytes: 0 };
    let failed: unknown;
    for (const disk of this.#disks) {
      try {
        await this.#compactDisk(disk, report);
      } catch (thrown) {
        crashOnBug(thrown);
        // A full pool is reported as such, and the segments can wait until it has room.
        if (!isErrno(thrown, 'ENOSPC')) failed ??= thrown;
      }
    }
    if (failed !== undefined) throw asOperatingError(failed);
    return report;
  }

  /**
   * A draining disk is emptied anyway, and a read-only disk cannot free space. On a store, only live records take any.
   */
  get #disks(): DiskNumber[] {
    const local = this.#options.disks
      .members()
      .filter(({ disk, readOnly }) => disk !== undefined && !readOnly && !disk.remote);
    return local
      .filter(({ member }) => member.role === 'data' && member.state === 'active')
      .map(({ member }) => member.number);
  }

  /** The space on the disks that freed records still take, in the segments that have been surveyed. */
  get deadBytes(): number {
    const segments = this.#disks.flatMap((disk) => this.#options.storage.segments(disk));
    return segments.reduce((sum, { deadBytes }) => sum + deadBytes, 0);
  }

  /**
   * Empties one segment with dead space at full speed, on the fullest disk that has one. Resolves with false if nothing
   * could be moved. The space is free once the collector has run.
   * @param onFailure is called for each segment or disk that is passed over because of an error
   */
  async emptyOneSegment(onFailure?: (reason: string) => void): Promise<boolean> {
    const { storage, log } = this.#options;
    const roomBytes = storage.roomBytes();
    const fullestFirst = this.#disks.sort((a, b) => (roomBytes.get(a) ?? 0) - (roomBytes.get(b) ?? 0));
    for (const disk of fullestFirst) {
      const fail = (thrown: unknown): void => {
        const reason = `a segment could not be compacted: ${asOperatingError(thrown).message}`;
        log('warn', reason, { disk });
        onFailure?.(reason);
      };
      await storage.survey(disk, COMPACT_SURVEYS_MAX).catch(fail);
      for (const segment of withDeadSpace(storage.segments(disk))) {
        if (this.#isLeft(segment)) continue;
        const report = { segments: 0, records: 0, bytes: 0 };
        try {
          await this.#lock.enqueue(() => this.#empty(segment, report, true));
        } catch (thrown) {
          fail(thrown);
          // The later segments hold more, so they would not fit either.
          if (isErrno(thrown, 'ENOSPC')) break;
        }
        if (report.records > 0) return true;
      }
    }
    return false;
  }

  #isLeft(segment: SegmentUse): boolean {
    return this.#left.get(keyOf(segment)) === segment.liveRecords;
  }

  /** Returns the segments to empty so that at least a quarter of the disk's unused space is free. */
  #neededFor(disk: DiskNumber, segments: readonly SegmentUse[]): SegmentUse[] {
    const dead = withDeadSpace(segments);
    let freeBytes = this.#options.storage.roomBytes().get(disk) ?? 0;
    const targetBytes = dead.reduce((sum, { deadBytes }) => sum + deadBytes, freeBytes) * FREE_SHARE_OF_UNUSED;
    const needed: SegmentUse[] = [];
    for (const segment of dead) {
      if (freeBytes >= targetBytes) break;
      needed.push(segment);
      freeBytes += segment.deadBytes;
    }
    return needed;
  }

  async #compactDisk(disk: DiskNumber, report: Writable<CompactReport>): Promise<void> {
    const { storage } = this.#options;
    await storage.survey(disk, COMPACT_SURVEYS_MAX);
    const segments = storage.segments(disk);
    this.#forgetGone(disk, segments);
    let unreadable: unknown;
    for (const segment of new Set([...worthEmptying(segments), ...this.#neededFor(disk, segments)])) {
      if (this.#task?.stopped === true || report.bytes >= COMPACT_BYTES_MAX) break;
      try {
        if (!this.#isLeft(segment)) await this.#lock.enqueue(() => this.#empty(segment, report, false));
      } catch (thrown) {
        // A lost blob must not hold up the other segments.
        if (!isErrno(thrown, 'EIO')) throw thrown;
        unreadable ??= thrown;
      }
    }
    if (unreadable !== undefined) throw asOperatingError(unreadable);
  }

  /** @param isUrgent a write waits, so the whole segment is emptied without a pause */
  async #empty(segment: SegmentUse, report: Writable<CompactReport>, isUrgent: boolean): Promise<void> {
    const { storage, clock } = this.#options;
    const ending = (): boolean => this.#task?.stopped === true;
    let moved = 0;
    for await (const found of storage.scanRecords(
      segment.disk,
      { segment: segment.segment, offset: 0 },
      { frames: false },
    )) {
      if (found.segment !== segment.segment || found.kind === 'segment') break;
      if (found.kind !== 'record') continue;
      const startedMs = clock.monotonicMs();
      const bytes = await this.#move(found, segment.deadBytes > 0);
      if (bytes > 0) moved++;
      report.bytes += bytes;
      if (ending() || (!isUrgent && report.bytes >= COMPACT_BYTES_MAX)) break;
      if (!isUrgent) await this.#pace.after(clock.monotonicMs() - startedMs, bytes, ending);
      await clock.yield();
    }
    report.records += moved;
    if (moved > 0) report.segments++;
    // Moved records are freed later. Records that could not be moved are left to the collector or the search for
    // stranded records.
    else this.#left.set(keyOf(segment), segment.liveRecords);
  }

  /**
   * Returns the bytes written, or 0 if no row names this place. The record stays on its disk, because a disk with more
   * room than the others cannot use it.
   * @param freesSpace the segment has dead space, so the record may use the reserve, and another disk if its own has no
   * room
   */
  async #move(found: ScannedShard, freesSpace: boolean): Promise<number> {
    const { blob, shard, disk, segment, offset } = found;
    const { metadataStore } = this.#options.namespace;
    const location = await metadataStore.locations
      .find(blob)
      .catch((error: unknown) => metadataStore.skipDamaged(`blob ${blob}`, error));
    const place = location?.shards[shard];
    if (location === undefined || place?.disk !== disk || place.segment !== segment || place.offset !== offset) {
      return 0;
    }
    const rebuilt = await this.#rebuilder
      .rebuild(location, [shard], { targets: [disk], freesSpace })
      .catch((thrown: unknown) => {
        if (!freesSpace && isErrno(thrown, 'ENOSPC')) throw thrown;
        crashOnBug(thrown);
        // The disk is full, has failed, or is no longer in the group of the blob's class.
        return this.#rebuilder.rebuild(location, [shard], { freesSpace });
      });
    // If another shard of the blob was moved concurrently, this one is still here, so try again.
    return rebuilt?.bytes ?? (await this.#move(found, freesSpace));
  }

  #forgetGone(disk: DiskNumber, segments: readonly SegmentUse[]): void {
    const there = new Set(segments.map(keyOf));
    for (const key of this.#left.keys()) {
      if (key.startsWith(`${disk}/`) && !there.has(key)) this.#left.delete(key);
    }
  }
}

function keyOf({ disk, segment }: SegmentUse): string {
  return `${disk}/${segment}`;
}
