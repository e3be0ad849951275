/**
 * The heal job rebuilds the shards that the table of endangered blobs lists, starting with the blobs that have the
 * least redundancy. It then counts all blobs, which also finds shards on failed or removed disks. It succeeds only if
 * that count finds every blob healthy.
 *
 *   rebuild blobs with k good shards ─▶ with k + 1 ─▶ … ─▶ count ──new damage found, or something was rebuilt──▶
 *   rebuild …
 *                                                            ├──all healthy──▶ done
 *                                                            └──nothing more can be done now──▶ unfinished, with the
 *                                                            reason
 *
 * What can still be read of a blob that cannot be rebuilt moves to a new blob (rescue.ts).
 *
 * It also rebuilds the shards on disks that count as dead. The table does not list those, because they are good again
 * if the disk returns.
 *
 * The job needs no cursor, because an interrupted heal finds the remaining work in the table. It skips a blob without
 * reading it if no disk can take a shard, or if fewer than k shards are on online disks. The daemon's job runner runs
 * it.
 */
import { asOperatingError } from '../../../base/errors.js';
import type { Location } from '../../../base/data/location.js';
import { BLOB_SHARDS_MAX } from '../../../base/limits.js';
import type { Log } from '../../../base/log.js';
import { plural } from '../../../base/plural.js';
import { takesWrites } from '../../../data/disk/disk-set.js';
import { findBlobLocation } from '../../namespace/packing/blob-users.js';
import { bytesPerRecord } from '../../../data/storage/format/record.js';
import { JOB_PRIORITIES, JobUnfinished, type JobContext, type JobKind, type JobOptions } from '../jobs/job.js';
import { checkPace, Pace, type ForegroundActivity } from '../jobs/pace.js';
import type { DeadShards, RebuildAllowance } from './dead-shards.js';
import { HEAL_SHARE } from '../limits.js';
import { countInconsistent, inconsistentText } from '../survey/parity.js';
import { BlobRebuilder, type RebuilderOptions } from './rebuild.js';
import { canRescue, rescueReadable, type RescueOptions } from './rescue.js';
import { SegmentFiles } from '../survey/segment-files.js';
import {
  countBlobs,
  countEndangered,
  damagedRowsText,
  DiskView,
  endangeredRows,
  surveyBlobs,
  type BlobCount,
  type Disks,
  type EndangeredRow,
} from '../survey/survey.js';

/**
 * The most rounds of rebuilding and counting in one heal. A round follows only if the previous one found or changed
 * something.
 */
const HEAL_ROUNDS_MAX = 16;

export interface HealOptions extends RebuilderOptions {
  readonly namespace: RebuilderOptions['namespace'] & RescueOptions['namespace'];
  /** Releases the blobs that are kept for the newest index backup. */
  readonly releaseOld?: () => Promise<unknown>;
  readonly deadDisks?: DeadShards | undefined;
  readonly disks: Disks;
  readonly usage: ForegroundActivity;
  readonly log: Log;
}

/** The result of a heal. The field names appear in `--json`. */
export interface HealResult extends BlobCount {
  /** Every blob has all of its shards, on online disks. */
  readonly whole: boolean;
  readonly healedBlobs: number;
  readonly healedBytes: number;
  /** When the blobs were counted, in seconds since 1970. */
  readonly countedAt: number;
}

/** One blob that can be rebuilt now. */
interface Task {
  readonly location: Location;
  readonly shards: readonly number[];
  /** The number of good shards in excess of k. */
  readonly spare: number;
  /** A frame was good in fewer than k shards, so the rebuild succeeds only if one of them can be read after all. */
  readonly doubtful: boolean;
  /** Set if some of the shards are on dead disks. */
  readonly headroomShare: number | undefined;
  /** The number of shards on dead disks that wait for the next pass. */
  readonly deferred: number;
}

/** What one round has rebuilt. */
interface Healed {
  blobs: number;
  bytes: number;
  /** A blob was deleted or moved concurrently, so another round is needed. */
  raced: boolean;
  failure: string | undefined;
}

/** The work that the table of endangered blobs holds. */
interface Workload {
  /** The number of blobs that can be rebuilt now, indexed by their number of spare shards. */
  readonly blobs: number[];
  bytes: number;
}

export class Heal implements JobKind {
  readonly kind = 'heal';
  readonly priority = JOB_PRIORITIES.heal;
  readonly #options: HealOptions;
  readonly #rebuilder: BlobRebuilder;
  readonly #pace: Pace;

  constructor(options: HealOptions) {
    this.#options = options;
    this.#rebuilder = new BlobRebuilder(options);
    this.#pace = new Pace({ clock: options.clock, usage: options.usage, share: HEAL_SHARE });
  }

  check(options: JobOptions): void {
    checkPace(options);
  }

  /**
   * Whether any endangered blob can be rebuilt now.
   * @param doubtful also count blobs that can be rebuilt only if a shard recorded as bad turns out to be readable
   */
  async canHelp(doubtful = false): Promise<boolean> {
    for await (const task of this.#tasks(undefined, async () => undefined)) {
      if (doubtful || !task.doubtful) return true;
    }
    return canRescue(this.#options);
  }

  /**
   * See `JobKind.run`. Resolves only if all blobs are healthy.
   * @throws JobUnfinished with a HealResult whose `whole` is false
   */
  async run(context: JobContext): Promise<HealResult> {
    const { progress } = context;
    const { clock, log } = this.#options;
    const { index } = this.#options.namespace.metadataStore;
    let healedBlobs = 0;
    let healedBytes = 0;
    for (let round = 1; ; round++) {
      const healed = await this.#rebuildAll(context);
      const rescuedBlobs = await rescueReadable(this.#options, () => context.checkpoint());
      if (rescuedBlobs > 0) await this.#options.releaseOld?.();
      healed.blobs += rescuedBlobs;
      healedBlobs += healed.blobs;
      healedBytes += healed.bytes;
      // The count must not include repairs that a power cut could still undo.
      await index.durable();
      const { count, recordedBlobs } = await this.#count(context);
      progress.message = null;
      // Damage may have been recorded for blobs that the count had already passed.
      const endangeredBlobs = Math.max(count.endangeredBlobs, await countEndangered(index, clock));
      const whole = endangeredBlobs === 0 && count.outBlobs === 0 && count.damagedRows === 0;
      const result = { whole, ...count, endangeredBlobs, healedBlobs, healedBytes, countedAt: clock.now().seconds };
      if (whole) {
        if (healedBlobs > 0) {
          log('info', `healed ${plural(healedBlobs, 'blob')}; all blobs are intact (${count.blobs} counted)`, {
            healedBlobs,
          });
        }
        return result;
      }
      const stuck = recordedBlobs === 0 && healed.blobs === 0 && !healed.raced;
      if (stuck || round >= HEAL_ROUNDS_MAX || endangeredBlobs === 0) {
        throw new JobUnfinished(await this.#reason(result, healed.failure), result);
      }
    }
  }

  async #count(context: JobContext): ReturnType<typeof countBlobs> {
    const { clock, namespace } = this.#options;
    const { index } = namespace.metadataStore;
    const files = await SegmentFiles.list({ ...this.#options, index });
    let sinceMs = clock.monotonicMs();
    const pass = (): ReturnType<typeof countBlobs> =>
      countBlobs(
        index,
        clock,
        { disks: this.#options.disks, unreadable: namespace.unreadable },
        (location) => files.gone(location),
        async (blobs) => {
          context.progress.message = `counting, ${plural(blobs, 'blob')} so far`;
          await context.checkpoint();
          await this.#pace.after(clock.monotonicMs() - sinceMs, 0, () => context.wanted(), context);
          sinceMs = clock.monotonicMs();
        },
      );
    const counted = await pass();
    files.counted();
    if (!(await files.findOutdated())) return counted;
    const again = await pass();
    return { ...again, recordedBlobs: counted.recordedBlobs + again.recordedBlobs };
  }

  /** Makes one pass over the table for each number of spare shards, the lowest first. */
  async #rebuildAll(context: JobContext): Promise<Healed> {
    const { log } = this.#options;
    const { progress } = context;
    const workload = await this.#workload(() => context.checkpoint());
    progress.totalItems = progress.doneItems + workload.blobs.reduce((sum, blobs) => sum + blobs, 0);
    progress.totalBytes = progress.doneBytes + workload.bytes;
    const healed: Healed = { blobs: 0, bytes: 0, raced: false, failure: undefined };
    for (const [spare, count] of workload.blobs.entries()) {
      if (count === 0) continue;
      progress.message = spare === 0 ? 'blobs with no redundancy left' : `blobs with ${plural(spare, 'spare shard')}`;
      const between = { wanted: () => context.wanted(), job: context, urgent: spare === 0 };
      await this.#rebuilder.each(
        this.#tasks(spare, () => context.checkpoint()),
        this.#pace,
        between,
        async ({ location, shards, headroomShare }) => {
          try {
            const rebuilt = await this.#rebuilder.rebuild(location, shards, { headroomShare });
            const bytes = shards.length * bytesPerRecord(location.bytes, location.k);
            progress.advance(bytes, 1);
            if (rebuilt === undefined) healed.raced = true;
            else if (rebuilt.missing.length < shards.length) healed.blobs++;
            healed.bytes += rebuilt?.bytes ?? 0;
            return bytes;
          } catch (thrown) {
            const { message } = asOperatingError(thrown);
            healed.failure = message;
            log('warn', `could not rebuild blob ${location.blob}: ${message}`);
            return 0;
          }
        },
      );
    }
    return healed;
  }

  async #workload(checkpoint: () => Promise<void>): Promise<Workload> {
    const workload: Workload = { blobs: [], bytes: 0 };
    for (let spare = 0; spare < BLOB_SHARDS_MAX; spare++) workload.blobs[spare] = 0;
    for await (const { location, shards, spare, deferred } of this.#tasks(undefined, checkpoint)) {
      workload.blobs[spare] = (workload.blobs[spare] ?? 0) + 1;
      if (deferred > 0) workload.blobs[spare + 1] = (workload.blobs[spare + 1] ?? 0) + 1;
      workload.bytes += (shards.length + deferred) * bytesPerRecord(location.bytes, location.k);
    }
    return workload;
  }

  /**
   * Yields the blobs that can be rebuilt now.
   * @param only restricts them to those with this many spare shards
   */
  async *#tasks(only: number | undefined, checkpoint: () => Promise<void>): AsyncGenerator<Task, void, undefined> {
    for await (const rows of this.#candidates(checkpoint)) {
      for (const row of rows) {
        await checkpoint();
        const task = row === undefined ? undefined : await this.#task(row);
        if (task !== undefined && (only === undefined || task.spare === only)) yield task;
      }
    }
  }

  /** Yields the endangered blobs, and those with shards on dead disks, a page at a time. */
  async *#candidates(
    checkpoint: () => Promise<void>,
  ): AsyncGenerator<readonly (EndangeredRow | undefined)[], void, undefined> {
    const { namespace, clock, deadDisks } = this.#options;
    const { index } = namespace.metadataStore;
    if (deadDisks?.hasShards !== true) return yield* endangeredRows(index, clock);
    for await (const { blobs } of surveyBlobs(index, clock)) {
      await checkpoint();
      const wanting = blobs.filter(({ location, bad }) => bad.length > 0 || deadDisks.shardsOf(location).length > 0);
      yield wanting.map(({ location, bad }) => ({ blob: location.blob, bad }));
    }
  }

  async #task({ blob, bad }: EndangeredRow): Promise<Task | undefined> {
    const { namespace, deadDisks } = this.#options;
    let location = await findBlobLocation(namespace.metadataStore, blob);
    let allowance: RebuildAllowance | undefined;
    if (location !== undefined && deadDisks !== undefined && deadDisks.shardsOf(location).length > 0) {
      // The repair of a listed shard comes first, and may use the reserve.
      const good = new DiskView(this.#options.disks).good(location, deadDisks.shardsOf(location));
      allowance = await deadDisks.makeRoom(location, bad.length === 0 && good <= location.k);
      // The repacker may have freed this very blob.
      location = await findBlobLocation(namespace.metadataStore, blob);
    }
    // It is unknown which shards of an inconsistent blob are right, so none is rewritten.
    if (location === undefined || location.inconsistent) return undefined;
    const view = new DiskView(this.#options.disks);
    const allDead = allowance === undefined ? [] : (deadDisks?.shardsOf(location) ?? []);
    const dead = allDead.slice(0, allowance?.shardsMax);
    const deferred = allDead.length - dead.length;
    const shards = [...new Set([...bad, ...view.missing(location), ...dead])].sort((a, b) => a - b);
    if (shards.length === 0 || !view.placeable(location, shards, this.#options.storage.disksFor(location))) {
      return undefined;
    }
    const spare = view.good(location, shards) - location.k;
    if (view.good(location, []) < location.k) return undefined;
    // The shards may be damaged in different frames. If not, a read error may have been transient, so the rebuild is
    // still worth a try.
    const doubtful = spare < 0 && !(await this.#options.storage.isReadable(location));
    return { location, shards, spare: Math.max(0, spare), doubtful, deferred, headroomShare: allowance?.headroomShare };
  }

  async #reason(result: BlobCount, failure: string | undefined): Promise<string> {
    const { outBlobs, unreadableBlobs, damagedRows } = result;
    const inconsistent = await countInconsistent(this.#options.namespace.metadataStore.index, this.#options.clock);
    const endangeredBlobs = result.endangeredBlobs - inconsistent;
    const reasons: string[] = [];
    if (unreadableBlobs > 0) reasons.push(`${blobsHave(unreadableBlobs)} too few good shards to be read`);
    if (endangeredBlobs > 0) {
      reasons.push(
        `${blobsHave(endangeredBlobs)} missing shards that cannot be rebuilt now${failure === undefined ? '' : ` (${failure})`}`,
      );
    }
    if (outBlobs > 0) reasons.push(`${blobsHave(outBlobs)} shards on offline disks`);
    const hasGroups = this.#options.namespace.metadataStore.classes.all().some(({ group }) => group !== '');
    const lacksDisks = this.#options.disks.members().some((each) => each.member.role === 'data' && !takesWrites(each));
    const addDisk = `add a disk${hasGroups ? ' to their group' : ''}`;
    const onlineRemedy = unreadableBlobs > 0 ? 'see "ostraka lost list"' : `free some space, or ${addDisk}`;
    const remedy = lacksDisks ? `reconnect or replace the missing disks, or ${addDisk}` : onlineRemedy;
    const lacking = reasons.length === 0 ? [] : [`${reasons.join('; ')}: ${remedy}`];
    if (inconsistent > 0) lacking.unshift(inconsistentText(inconsistent));
    return [...(damagedRows > 0 ? [damagedRowsText(damagedRows)] : []), ...lacking].join('; ');
  }
}

function blobsHave(count: number): string {
  return plural(count, 'blob has', 'blobs have');
}
