/**
 * The rebalance job moves shards from fuller to emptier disks, so that a new disk also takes its share of existing
 * data. A disk's level is the share of its usable space that shards occupy. The job moves one shard of a blob at a
 * time, to a disk that is below the mean level and has no shard of that blob. Placement
 * (src/data/storage/disks/placement.ts) chooses among those disks, so zones are respected.
 *
 *   measure ─┬─levels within the tolerance──▶ done
 *      ▲     └─▶ move shards off full disks ──nothing moved──▶ done: as even as the code and the zones allow
 *      └───────────────────┘ something moved
 *
 * The job needs no cursor, because an interrupted rebalance measures again. The daemon's job runner runs it.
 */
import { asOperatingError, OperatingError } from '../../../base/errors.js';
import type { DiskNumber } from '../../../base/data/ids.js';
import type { Location } from '../../../base/data/location.js';
import { bytesPerRecord } from '../../../data/storage/format/record.js';
import type { DrainOptions } from './drain.js';
import { JOB_PRIORITIES, type JobContext, type JobKind, type JobOptions } from '../jobs/job.js';
import { checkPace, Pace } from '../jobs/pace.js';
import { PACE_SHARE } from '../limits.js';
import { BlobRebuilder } from './rebuild.js';
import { measureDisks, surveyBlobs } from '../survey/survey.js';

/**
 * Disks whose levels differ by at most this much count as balanced. A smaller difference is not worth moving data for.
 */
const REBALANCE_TOLERANCE = 0.05;
/** The most passes of one rebalance over all blobs. The first does nearly all of the work. */
const REBALANCE_PASSES_MAX = 4;

/** How full a disk was before and after the rebalance, from 0 to 1. */
export interface DiskLevel {
  readonly disk: DiskNumber;
  readonly before: number;
  readonly after: number;
}

/** The result of a rebalance. The field names appear in `--json`. */
export interface RebalanceResult {
  /** The levels differ by no more than the tolerance. */
  readonly even: boolean;
  readonly movedShards: number;
  readonly movedBytes: number;
  readonly levels: readonly DiskLevel[];
}

interface Task {
  readonly location: Location;
  readonly shard: number;
  readonly targets: readonly DiskNumber[];
}

/** The levels of the participating disks, updated as shards move. */
class Levels {
  readonly #disks = new Map<DiskNumber, { used: number; readonly room: number }>();
  readonly #parts = new WeakMap<ReadonlySet<DiskNumber>, Levels>();

  add(disk: DiskNumber, used: number, room: number): void {
    this.#disks.set(disk, { used, room: Math.max(1, room) });
  }

  /** Returns the levels of a group of disks. They change together with these. */
  within(group: ReadonlySet<DiskNumber>): Levels {
    const part = this.#parts.get(group) ?? new Levels();
    if (!this.#parts.has(group)) {
      for (const [disk, level] of this.#disks) {
        if (group.has(disk)) part.#disks.set(disk, level);
      }
    }
    this.#parts.set(group, part);
    return part;
  }

  numbers(): DiskNumber[] {
    return [...this.#disks.keys()];
  }

  of(disk: DiskNumber): number {
    const found = this.#disks.get(disk);
    return found === undefined ? 0 : found.used / found.room;
  }

  /** The level that all disks would have if they were equally full. */
  get mean(): number {
    let used = 0;
    let room = 0;
    for (const disk of this.#disks.values()) {
      used += disk.used;
      room += disk.room;
    }
    return room === 0 ? 0 : used / room;
  }

  get spread(): number {
    let low = 1;
    let high = 0;
    for (const { used, room } of this.#disks.values()) {
      low = Math.min(low, used / room);
      high = Math.max(high, used / room);
    }
    return Math.max(0, high - low);
  }

  change(disk: DiskNumber, bytes: number): void {
    const found = this.#disks.get(disk);
    if (found !== undefined) found.used += bytes;
  }

  /** Bytes above the mean. */
  get surplus(): number {
    const { mean } = this;
    let bytes = 0;
    for (const { used, room } of this.#disks.values()) bytes += Math.max(0, used - mean * room);
    return Math.round(bytes);
  }
}

export class Rebalance implements JobKind {
  readonly kind = 'rebalance';
  readonly priority = JOB_PRIORITIES.rebalance;
  readonly #options: DrainOptions;
  readonly #rebuilder: BlobRebuilder;
  readonly #pace: Pace;

  constructor(options: DrainOptions) {
    this.#options = options;
    this.#rebuilder = new BlobRebuilder(options);
    this.#pace = new Pace({ clock: options.clock, usage: options.usage, share: PACE_SHARE });
  }

  check(options: JobOptions): void {
    checkPace(options);
  }

  /** See `JobKind.run`. */
  async run(context: JobContext): Promise<RebalanceResult> {
    const { progress } = context;
    const moved = { shards: 0, bytes: 0 };
    const before = new Map<DiskNumber, number>();
    for (let pass = 1; ; pass++) {
      const levels = await this.#measure(context);
      for (const disk of levels.numbers()) {
        if (!before.has(disk)) before.set(disk, levels.of(disk));
      }
      const earlier = moved.shards;
      if (levels.spread > REBALANCE_TOLERANCE && pass <= REBALANCE_PASSES_MAX) {
        progress.totalBytes = progress.doneBytes + levels.surplus;
        await this.#moveAll(context, levels, moved);
      }
      if (moved.shards > earlier) continue;
      if (moved.shards > 0) await this.#options.namespace.metadataStore.index.durable();
      progress.message = null;
      const all = levels
        .numbers()
        .map((disk): DiskLevel => ({ disk, before: before.get(disk) ?? 0, after: levels.of(disk) }));
      return {
        even: levels.spread <= REBALANCE_TOLERANCE,
        movedShards: moved.shards,
        movedBytes: moved.bytes,
        levels: all,
      };
    }
  }

  /** Measures the disks that are online and accept new shards. Other files on their file systems do not count. */
  async #measure(context: JobContext): Promise<Levels> {
    const { namespace, disks, clock } = this.#options;
    context.progress.message = 'measuring';
    const { contents } = await measureDisks(namespace.metadataStore.index, clock, () => context.checkpoint());
    const levels = new Levels();
    for (const { member, disk, readOnly } of disks.members()) {
      if (member.role !== 'data' || member.state !== 'active' || disk === undefined || readOnly) continue;
      const used = contents.get(member.number)?.bytes ?? 0;
      try {
        levels.add(member.number, used, (await disk.capacity()).freeBytes + used);
      } catch (thrown) {
        this.#options.log('warn', `rebalance skips disk ${member.number}: ${asOperatingError(thrown).message}`, {
          disk: member.number,
        });
      }
    }
    return levels;
  }

  async #moveAll(context: JobContext, levels: Levels, moved: { shards: number; bytes: number }): Promise<void> {
    const { progress } = context;
    const between = { wanted: () => context.wanted(), job: context };
    await this.#rebuilder.each(
      this.#tasks(context, levels),
      this.#pace,
      between,
      async ({ location, shard, targets }) => {
        const bytes = bytesPerRecord(location.bytes, location.k);
        const from = location.shards[shard]?.disk ?? 0;
        try {
          const rebuilt = await this.#rebuilder.rebuild(location, [shard], { targets });
          if (rebuilt === undefined) {
            // The blob was deleted or moved concurrently.
            levels.change(from, bytes);
            return bytes;
          }
          if (rebuilt.moved.length === 0) throw new OperatingError('ENOSPC', 'no other disk can take it');
          levels.change(rebuilt.location.shards[shard]?.disk ?? 0, bytes);
          moved.shards++;
          moved.bytes += bytes;
          progress.advance(bytes, 1);
          return bytes;
        } catch (thrown) {
          // Zones or a lack of space prevent this move. Another blob can move instead.
          levels.change(from, bytes);
          this.#options.log(
            'info',
            `shard ${shard} of blob ${location.blob} stays on disk ${from}: ${asOperatingError(thrown).message}`,
          );
          return 0;
        }
      },
    );
  }

  /**
   * Yields shards on disks above the mean that can move to a disk below it. Each is subtracted from its disk's level at
   * once.
   */
  async *#tasks(context: JobContext, levels: Levels): AsyncGenerator<Task, void, undefined> {
    const { namespace, clock } = this.#options;
    const { mean } = levels;
    for await (const { blobs } of surveyBlobs(namespace.metadataStore.index, clock)) {
      await context.checkpoint();
      for (const { location: found, bad } of blobs) {
        if (levels.spread <= REBALANCE_TOLERANCE / 2) return;
        if (bad.length > 0 || this.#choose(found, levels, mean) === undefined) continue;
        await context.checkpoint();
        const location = await namespace.metadataStore.locations.find(found.blob);
        const task = location === undefined ? undefined : this.#choose(location, levels, mean);
        if (task === undefined) continue;
        const { shard } = task;
        levels.change(task.location.shards[shard]?.disk ?? 0, -bytesPerRecord(found.bytes, found.k));
        context.progress.message = null;
        yield task;
      }
    }
  }

  /** The blob of a class with a group of disks is balanced within that group. */
  #choose(location: Location, all: Levels, overallMean: number): Task | undefined {
    const group = this.#options.storage.disksFor(location);
    const levels = group === undefined ? all : all.within(group);
    if (group !== undefined && levels.spread <= REBALANCE_TOLERANCE / 2) return undefined;
    const mean = group === undefined ? overallMean : levels.mean;
    let shard = -1;
    let fullest = mean;
    for (const [number, { disk }] of location.shards.entries()) {
      const level = levels.of(disk);
      if (level <= fullest) continue;
      fullest = level;
      shard = number;
    }
    if (shard < 0) return undefined;
    const used = new Set(location.shards.map(({ disk }) => disk));
    const numbers = levels.numbers();
    const targets = numbers.filter((disk) => !used.has(disk) && levels.of(disk) < mean);
    if (targets.length === 0) return undefined;
    return { location, shard, targets };
  }
}
