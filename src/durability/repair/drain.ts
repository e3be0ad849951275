/**
 * Drain: moves every shard off the disks that the operator wants to take away, until nothing names them. A shard is copied to another disk and the blob's location
 * is swapped in one transaction, so each blob keeps all its shards all the time; a disk that is out, or damaged, is emptied by rebuilding from the others.
 *
 *   measure ─▶ walk over all blobs, move ─▶ measure … ─▶ nothing names the disks ─▶ their space is given back ─▶ done: they can be removed
 *                                              └──nothing could be moved any more──▶ unfinished, with the reason
 *
 * A disk is called empty only where every row can be read: a blob whose row is damaged may be on it.
 *
 * The wish stands in the membership and the state in the rows: a drain that is interrupted begins anew and finds what is left. Run by the daemon's job runner.
 */
import { asOperatingError } from '../../base/errors.js';
import type { DiskNumber } from '../../base/data/ids.js';
import type { Location } from '../../base/data/location.js';
import type { Log } from '../../base/log.js';
import { pages } from '../../index/kv/pages.js';
import { tableRange, TABLES } from '../../index/schema/tables.js';
import { recordBytesOf } from '../../storage/format/record.js';
import { locationIn } from '../survey/rows.js';
import { JOB_PRIORITIES, JobUnfinished, type JobContext, type JobKind, type JobOptions } from '../jobs/job.js';
import { checkRate, Pace, rateOf, type Usage } from '../jobs/pace.js';
import { DRAIN_PASSES_MAX, DRAIN_SETTLE_MS, PACE_SHARE, SURVEY_ROWS } from '../limits.js';
import { Rebuilder, type RebuilderOptions } from './rebuild.js';
import { damagedRowsText, measureDisks, surveyBlobs, type Disks } from '../survey/survey.js';

export interface DrainOptions extends RebuilderOptions {
  readonly disks: Disks;
  readonly usage: Usage;
  readonly log: Log;
}

/** Its names travel into `--json`. */
export interface DrainResult {
  /** Nothing names these any more: they can be removed. */
  readonly emptyDisks: readonly DiskNumber[];
  readonly movedShards: number;
  readonly movedBytes: number;
  /** Shards that are still on disks that shall be emptied. */
  readonly leftShards: number;
}

interface Task {
  readonly location: Location;
  readonly shards: readonly number[];
}

/** By one run. */
interface Moved {
  shards: number;
  bytes: number;
  /** A blob went, or something else moved shards of it: the next pass finds out. */
  lookAgain: boolean;
  failure: string | undefined;
}

/** How often it is looked whether freed space was given back. */
const LOOK_MS = 200;

export class Drain implements JobKind {
  readonly kind = 'drain';
  readonly turn = JOB_PRIORITIES.drain;
  readonly #options: DrainOptions;
  readonly #rebuilder: Rebuilder;
  readonly #pace: Pace;

  constructor(options: DrainOptions) {
    this.#options = options;
    this.#rebuilder = new Rebuilder(options);
    this.#pace = new Pace({ clock: options.clock, usage: options.usage, share: PACE_SHARE });
  }

  check(options: JobOptions): void {
    checkRate(options);
  }

  /** Disks that shall be emptied, now. */
  draining(): Set<DiskNumber> {
    const wanted = this.#options.disks.members().filter(({ member }) => member.role === 'data' && member.state === 'draining');
    return new Set(wanted.map(({ member }) => member.number));
  }

  /** See `JobKind.run`. @throws JobUnfinished with its DrainResult when something could not be moved */
  async run(context: JobContext): Promise<DrainResult> {
    const { index } = this.#options.namespace.metadataStore;
    const moved: Moved = { shards: 0, bytes: 0, lookAgain: false, failure: undefined };
    for (let pass = 1; ; pass++) {
      const disks = this.draining();
      const { left, damagedRows } = await this.#measure(context, disks);
      const result = { emptyDisks: [], movedShards: moved.shards, movedBytes: moved.bytes, leftShards: left };
      if (left === 0) {
        await index.durable();
        await this.#settle(context);
        const emptyDisks = [...this.draining()];
        // Nobody has looked at one that shall go as well since a moment ago.
        if (emptyDisks.some((disk) => !disks.has(disk))) continue;
        if (emptyDisks.length > 0 && damagedRows > 0)
          throw new JobUnfinished(`all else is moved, but ${names(emptyDisks)} may not be empty: ${damagedRowsText(damagedRows)}`, result);
        if (emptyDisks.length > 0) this.#options.log('info', `drained: ${names(emptyDisks)} can be removed`, { moved: moved.shards });
        return { ...result, emptyDisks };
      }
      const before = moved.shards;
      moved.lookAgain = false;
      if (pass <= DRAIN_PASSES_MAX) await this.#moveAll(context, moved);
      if (moved.shards === before && !moved.lookAgain) {
        const draining = this.draining();
        // Taken back since it was measured: what is left may stay.
        if ([...disks].some((disk) => !draining.has(disk))) continue;
        const why = moved.failure === undefined ? 'no other disk can take them' : moved.failure;
        throw new JobUnfinished(`${left} shards are still on ${names([...draining])}: ${why}; add a disk, or bring disks back`, result);
      }
    }
  }

  /** Shards on these disks. */
  async #measure(context: JobContext, disks: ReadonlySet<DiskNumber>): Promise<{ left: number; damagedRows: number }> {
    const { progress } = context;
    progress.message = 'measuring';
    const { namespace, clock } = this.#options;
    const { contents, damagedRows } = await measureDisks(namespace.metadataStore.index, clock, () => context.checkpoint());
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
    const between = { wanted: () => context.wanted(), bytesPerSecond: () => rateOf(context.options) };
    await this.#rebuilder.each(this.#tasks(context), this.#pace, between, async ({ location, shards }) => {
      try {
        const rebuilt = await this.#rebuilder.rebuild(location, shards, { avoid: this.draining() });
        if (rebuilt === undefined) {
          moved.lookAgain = true;
          return shards.length * recordBytesOf(location.bytes, location.k);
        }
        moved.shards += rebuilt.moved.length;
        moved.bytes += rebuilt.bytes;
        progress.advance(rebuilt.bytes, rebuilt.moved.length);
        return rebuilt.bytes;
      } catch (thrown) {
        const { message } = asOperatingError(thrown);
        moved.failure = message;
        log('warn', `shards of blob ${location.blob} cannot be moved now: ${message}`);
        return 0;
      }
    });
  }

  async *#tasks(context: JobContext): AsyncGenerator<Task, void, undefined> {
    const { namespace, clock } = this.#options;
    for await (const { blobs } of surveyBlobs(namespace.metadataStore.index, clock)) {
      await context.checkpoint();
      // The operator may have thought better of it.
      const disks = this.draining();
      if (disks.size === 0) return;
      for (const { location: found } of blobs) {
        if (!found.shards.some(({ disk }) => disks.has(disk))) continue;
        await context.checkpoint();
        const location = await namespace.metadataStore.locations.find(found.blob);
        const shards = location?.shards.flatMap(({ disk }, shard) => (disks.has(disk) ? [shard] : [])) ?? [];
        if (location !== undefined && shards.length > 0) yield { location, shards };
      }
    }
  }

  /** Waits, not for ever, until the collector has given back what was left behind: then the disks are empty indeed. */
  async #settle(context: JobContext): Promise<void> {
    const { clock } = this.#options;
    context.progress.message = 'giving space back';
    for (const endMs = clock.monotonicMs() + DRAIN_SETTLE_MS; clock.monotonicMs() < endMs && (await this.#anyToFree());) {
      await context.checkpoint();
      await clock.sleep(LOOK_MS);
    }
    context.progress.message = null;
  }

  async #anyToFree(): Promise<boolean> {
    const { namespace, clock } = this.#options;
    const draining = this.draining();
    // On a disk that is out nothing can be given back.
    const disks = new Set(this.#options.disks.members().flatMap(({ member, disk }) => (disk === undefined ? [] : [member.number])));
    for await (const rows of pages(namespace.metadataStore.index, tableRange(TABLES.free, SURVEY_ROWS), clock))
      for (const { value } of rows)
        if (locationIn(value)?.shards.some(({ disk }) => draining.has(disk) && disks.has(disk)) === true) return true;
    return false;
  }
}

function names(disks: readonly DiskNumber[]): string {
  return disks.length === 1 ? `disk ${disks[0] ?? ''}` : `disks ${disks.join(', ')}`;
}
