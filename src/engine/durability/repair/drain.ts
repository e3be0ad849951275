/**
 * The drain job moves every shard off the disks that are marked as draining. It copies a shard to another disk and
 * swaps the blob's location in one transaction, so a blob never has fewer shards than before. A shard that is damaged
 * or on an offline disk is rebuilt from the others.
 *
 *   measure ─▶ move shards ─▶ measure … ─▶ no row names the disks ─▶ their space is freed ─▶ done: they can be removed
 *                                └──nothing more can be moved──▶ unfinished, with the reason
 *
 * A disk is reported as empty only if every blob row can be decoded, because a blob with a damaged row may have a shard
 * on it. While data cannot be read, the search for old copies must have ended too, because it may find some there.
 *
 * The job needs no cursor. The membership records which disks are draining, and an interrupted drain finds the
 * remaining shards in the rows. The daemon's job runner runs it.
 */
import { asOperatingError } from '../../../base/errors.js';
import type { DiskNumber } from '../../../base/data/ids.js';
import type { Location } from '../../../base/data/location.js';
import type { Log } from '../../../base/log.js';
import { plural } from '../../../base/plural.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import { tableRange, TABLES } from '../../../metadata/index/schema/tables.js';
import { bytesPerRecord } from '../../../data/storage/format/record.js';
import { tryDecodeLocation } from '../survey/rows.js';
import { JOB_PRIORITIES, JobUnfinished, type JobContext, type JobKind, type JobOptions } from '../jobs/job.js';
import { checkPace, Pace, type ForegroundActivity } from '../jobs/pace.js';
import { HEAL_SHARE, SURVEY_ROWS } from '../limits.js';
import { BlobRebuilder, type RebuilderOptions } from './rebuild.js';
import { damagedRowsText, measureDisks, surveyBlobs, type Disks } from '../survey/survey.js';

/**
 * The most passes of one drain. The second finds blobs that had no row yet during the first; only failed moves need
 * more.
 */
const DRAIN_PASSES_MAX = 8;
/**
 * How long a drain that has moved everything waits for the collector, which readers may keep from freeing the old
 * places.
 */
const DRAIN_SETTLE_MS = 60_000;

export interface DrainOptions extends RebuilderOptions {
  readonly disks: Disks;
  readonly usage: ForegroundActivity;
  readonly log: Log;
  /** Returns whether the disks are being searched for old copies of shards. */
  readonly isSearching?: () => boolean;
  readonly hasUnreadableData?: () => Promise<boolean>;
}

/** The result of a drain. The field names appear in `--json`. */
export interface DrainResult {
  /** Disks that hold no shards any more and can be removed. */
  readonly emptyDisks: readonly DiskNumber[];
  readonly movedShards: number;
  readonly movedBytes: number;
  /** Shards that are still on draining disks. */
  readonly leftShards: number;
}

interface Task {
  readonly location: Location;
  readonly shards: readonly number[];
}

/** What one run has moved. */
interface Moved {
  shards: number;
  bytes: number;
  /** A blob was deleted or moved concurrently, so another pass is needed. */
  raced: boolean;
  failure: string | undefined;
}

/** How often a drain checks whether the collector has freed the old places. */
const POLL_MS = 200;

export class Drain implements JobKind {
  readonly kind = 'drain';
  readonly priority = JOB_PRIORITIES.drain;
  /** The search must not give way to the drain while this is true. */
  waitsForSearch = false;
  readonly #options: DrainOptions;
  readonly #rebuilder: BlobRebuilder;
  readonly #pace: Pace;

  constructor(options: DrainOptions) {
    this.#options = options;
    this.#rebuilder = new BlobRebuilder(options);
    this.#pace = new Pace({ clock: options.clock, usage: options.usage, share: HEAL_SHARE });
  }

  check(options: JobOptions): void {
    checkPace(options);
  }

  /** Returns the disks that are draining now. */
  draining(): Set<DiskNumber> {
    const wanted = this.#options.disks
      .members()
      .filter(({ member }) => member.role === 'data' && member.state === 'draining');
    return new Set(wanted.map(({ member }) => member.number));
  }

  /**
   * See `JobKind.run`.
   * @throws JobUnfinished with its DrainResult if some shards could not be moved
   */
  async run(context: JobContext): Promise<DrainResult> {
    const { namespace, isSearching, hasUnreadableData } = this.#options;
    const { index } = namespace.metadataStore;
    const moved: Moved = { shards: 0, bytes: 0, raced: false, failure: undefined };
    for (let pass = 1; ; pass++) {
      const disks = this.draining();
      const mayFindShards = isSearching?.() === true && (await hasUnreadableData?.()) === true;
      const { left, damagedRows } = await this.#measure(context, disks);
      if (left === 0 && mayFindShards && disks.size > 0) {
        await this.#awaitSearch(context);
        continue;
      }
      const result = { emptyDisks: [], movedShards: moved.shards, movedBytes: moved.bytes, leftShards: left };
      if (left === 0) {
        await index.durable();
        await this.#settle(context);
        const emptyDisks = [...this.draining()];
        // A disk that was marked for draining after the measurement needs another pass.
        if (emptyDisks.some((disk) => !disks.has(disk))) continue;
        if (emptyDisks.length > 0 && damagedRows > 0) {
          throw new JobUnfinished(
            `all known shards were moved, but ${names(emptyDisks)} may not be empty: ${damagedRowsText(damagedRows)}`,
            result,
          );
        }
        if (emptyDisks.length > 0) {
          this.#options.log('info', `drained: ${names(emptyDisks)} can be removed`, { moved: moved.shards });
        }
        return { ...result, emptyDisks };
      }
      const before = moved.shards;
      moved.raced = false;
      if (pass <= DRAIN_PASSES_MAX) await this.#moveAll(context, moved);
      if (moved.shards === before && !moved.raced) {
        const draining = this.draining();
        // If the drain of a disk was cancelled after the measurement, its shards may stay.
        if ([...disks].some((disk) => !draining.has(disk))) continue;
        const why = moved.failure === undefined ? 'no other disk can take them' : moved.failure;
        throw new JobUnfinished(
          `${plural(left, 'shard is', 'shards are')} still on ${names([...draining])}: ${why}; add a disk, or reconnect offline disks`,
          result,
        );
      }
    }
  }

  async #awaitSearch(context: JobContext): Promise<void> {
    const { clock, isSearching } = this.#options;
    context.progress.message = 'searching for old copies';
    this.waitsForSearch = true;
    try {
      while (isSearching?.() === true && this.draining().size > 0) {
        await context.checkpoint();
        await clock.sleep(POLL_MS);
      }
    } finally {
      this.waitsForSearch = false;
    }
  }

  /** Counts the shards on these disks. */
  async #measure(context: JobContext, disks: ReadonlySet<DiskNumber>): Promise<{ left: number; damagedRows: number }> {
    const { progress } = context;
    progress.message = 'measuring';
    const { namespace, clock } = this.#options;
    const { contents, damagedRows } = await measureDisks(namespace.metadataStore.index, clock, () =>
      context.checkpoint(),
    );
    let shards = 0;
    let bytes = 0;
    for (const disk of disks) {
      shards += contents.get(disk)?.shards ?? 0;
      bytes += contents.get(disk)?.bytes ?? 0;
    }
    progress.totalBytes = progress.doneBytes + bytes;
    progress.totalItems = progress.doneItems + shards;
    progress.message = null;
    return { left: shards, damagedRows };
  }

  async #moveAll(context: JobContext, moved: Moved): Promise<void> {
    const { log } = this.#options;
    const { progress } = context;
    const between = { wanted: () => context.wanted(), job: context };
    await this.#rebuilder.each(this.#tasks(context), this.#pace, between, async ({ location, shards }) => {
      try {
        const rebuilt = await this.#rebuilder.rebuild(location, shards, { avoid: this.draining() });
        if (rebuilt === undefined) {
          moved.raced = true;
          return shards.length * bytesPerRecord(location.bytes, location.k);
        }
        moved.shards += rebuilt.moved.length;
        moved.bytes += rebuilt.bytes;
        progress.advance(rebuilt.bytes, rebuilt.moved.length);
        return rebuilt.bytes;
      } catch (thrown) {
        const { message } = asOperatingError(thrown);
        moved.failure = message;
        log('warn', `could not move shards of blob ${location.blob}: ${message}`);
        return 0;
      }
    });
  }

  async *#tasks(context: JobContext): AsyncGenerator<Task, void, undefined> {
    const { namespace, clock } = this.#options;
    for await (const { blobs } of surveyBlobs(namespace.metadataStore.index, clock)) {
      await context.checkpoint();
      // The operator may have cancelled the drain of a disk.
      const disks = this.draining();
      if (disks.size === 0) return;
      for (const found of inDiskOrder(
        blobs.map(({ location }) => location),
        disks,
      )) {
        await context.checkpoint();
        const location = await namespace.metadataStore.locations.find(found.blob);
        const shards = location?.shards.flatMap(({ disk }, shard) => (disks.has(disk) ? [shard] : [])) ?? [];
        if (location !== undefined && shards.length > 0) yield { location, shards };
      }
    }
  }

  /** Waits up to DRAIN_SETTLE_MS for the collector to free the old places on the draining disks. */
  async #settle(context: JobContext): Promise<void> {
    const { clock } = this.#options;
    context.progress.message = 'freeing space';
    const endMs = clock.monotonicMs() + DRAIN_SETTLE_MS;
    while (clock.monotonicMs() < endMs && (await this.#anyToFree())) {
      await context.checkpoint();
      await clock.sleep(POLL_MS);
    }
    context.progress.message = null;
  }

  async #anyToFree(): Promise<boolean> {
    const { namespace, clock } = this.#options;
    const draining = this.draining();
    // Space on an offline disk cannot be freed.
    const disks = new Set(
      this.#options.disks.members().flatMap(({ member, disk }) => (disk === undefined ? [] : [member.number])),
    );
    for await (const rows of pages(namespace.metadataStore.index, tableRange(TABLES.free, SURVEY_ROWS), clock)) {
      for (const { value } of rows) {
        if (tryDecodeLocation(value)?.shards.some(({ disk }) => draining.has(disk) && disks.has(disk)) === true) {
          return true;
        }
      }
    }
    return false;
  }
}

/**
 * Returns the blobs that have a shard on these disks, in the order of those shards. It differs from that of the ids
 * after earlier moves.
 */
function inDiskOrder(locations: readonly Location[], disks: ReadonlySet<DiskNumber>): Location[] {
  const placed = locations.flatMap((location) => {
    const place = location.shards.find(({ disk }) => disks.has(disk));
    return place === undefined ? [] : [{ location, ...place }];
  });
  return placed.sort((a, b) => a.segment - b.segment || a.offset - b.offset).map(({ location }) => location);
}

function names(disks: readonly DiskNumber[]): string {
  return disks.length === 1 ? `disk ${disks[0] ?? ''}` : `disks ${disks.join(', ')}`;
}
