/**
 * The dedup job makes equal data share one copy. The namespace finds and replaces the duplicates
 * (src/engine/rewriting/dedup/); this file paces the work, reports its progress, and frees the space at the end. The
 * daemon's job runner runs it.
 */
import * as v from 'valibot';
import type { Clock } from '../../../base/async/clock.js';
import { integer, type Infer } from '../../../base/data/schemas.js';
import { refuse } from '../../../base/errors.js';
import { formatBytes } from '../../../base/values/size.js';
import { isUndecided } from '../../../metadata/index/schema/pool-rows.js';
import type { DedupRun, DedupTotals } from '../../rewriting/dedup/dependencies.js';
import type { PoolNamespace } from '../../filesystem/pool-namespace.js';
import type { DamageReport, Storage } from '../../../data/storage/api/storage.js';
import { JOB_PRIORITIES, JobUnfinished, type JobContext, type JobKind, type JobOptions } from '../jobs/job.js';
import { checkPace, Pace } from '../jobs/pace.js';
import { CONVERT_SHARE } from '../limits.js';
import { DiskView, type Disks } from '../survey/survey.js';
import type { Collector } from './collector.js';
import { ignoreOptionalStep } from '../../../base/expected-errors.js';

export interface DedupOptions {
  readonly namespace: Pick<PoolNamespace, 'dedup' | 'activity' | 'metadataStore' | 'packer' | 'space'>;
  readonly storage: Pick<Storage, 'nextBlob'>;
  readonly disks: Disks;
  readonly clock: Clock;
  /** Releases the blobs that are kept for the newest index backup (I14), soon or at once. */
  readonly renewal: { hurry(): void; releaseNow(): Promise<boolean> };
  readonly collector: Pick<Collector, 'reclaim'>;
  readonly onDamage: (damage: DamageReport) => void;
}

/** The result of a run. The field names appear in `--json`, and no figure includes parity. */
export interface DedupResult {
  readonly dryRun: boolean;
  /** The new data that was read. */
  readonly readBytes: number;
  /** What the run has freed, or what a dry run would free. */
  readonly freedBytes: number;
  /** The data that a later run must examine again. */
  readonly leftBytes: number;
  /** What all shared data of the pool saves. */
  readonly savedBytes: number;
}

const optionsSchema = v.strictObject({
  rate: v.optional(v.unknown()),
  priority: v.optional(v.unknown()),
  /** An inode number. */
  directory: v.optional(integer(1)),
  dryRun: v.optional(v.boolean(), false),
  /** The setting has started the run. */
  automatic: v.optional(v.boolean(), false),
});

const cursorSchema = v.object({ number: integer(1), below: integer(0), readBytes: integer(0), freedBytes: v.number() });

function optionsOf(options: JobOptions): Infer<typeof optionsSchema> {
  const parsed = v.safeParse(optionsSchema, options);
  return parsed.success
    ? parsed.output
    : refuse('EINVAL', `the option "${v.getDotPath(parsed.issues[0]) ?? ''}" of dedup is not valid`);
}

export class Dedup implements JobKind {
  readonly kind = 'dedup';
  readonly priority = JOB_PRIORITIES.dedup;

  constructor(private readonly options: DedupOptions) {}

  check(options: JobOptions, running = options): void {
    checkPace(options);
    const wanted = optionsOf(options);
    const current = optionsOf(running);
    if (wanted.directory !== current.directory || wanted.dryRun !== current.dryRun) {
      refuse('EBUSY', 'a dedup with other options is in progress', 'Wait for it, or end it with --cancel.');
    }
  }

  /** The operator need not wait for a run that the setting has started. */
  yields(running: JobOptions): boolean {
    return running.automatic === true;
  }

  /**
   * See `JobKind.run`.
   * @throws JobUnfinished with its DedupResult if the operator has started the run, and damage or a full pool has left
   * data unshared
   */
  async run(context: JobContext): Promise<DedupResult> {
    const { namespace, renewal, collector } = this.options;
    const { dryRun, automatic } = optionsOf(context.options);
    if (await isUndecided(namespace.metadataStore.index)) {
      refuse('EBUSY', 'a recovered pool frees nothing until "ostraka recover --discard-unknown" has run');
    }
    const run = await this.#begin(context);
    await namespace.dedup.pass(run);
    context.progress.totalBytes = context.progress.doneBytes;
    const { readBytes, freedBytes, leftBytes: left } = run.totals;
    if (!dryRun && automatic && freedBytes > 0) renewal.hurry();
    if (!dryRun && !automatic) {
      context.progress.message = 'freeing the space';
      await renewal.releaseNow();
      await collector.reclaim();
      await namespace.space.refresh(true);
    }
    context.progress.message = 'counting the saving';
    const { savedBytes } = await namespace.dedup.count(run.pause);
    const result = {
      dryRun,
      readBytes,
      freedBytes: Math.max(0, freedBytes),
      leftBytes: left.unhealthy + left.full + left.changing,
      savedBytes,
    };
    const obstacles = [
      ...(left.unhealthy > 0
        ? [`${formatBytes(left.unhealthy)} must wait until missing disks return or damage is healed`]
        : []),
      ...(left.full > 0
        ? [`${formatBytes(left.full)} must wait for free space, because a part of it is written again`]
        : []),
    ];
    if (obstacles.length > 0 && !automatic) throw new JobUnfinished(obstacles.join('; '), result);
    return result;
  }

  async #begin(context: JobContext): Promise<DedupRun> {
    const { namespace, storage, disks, clock, onDamage } = this.options;
    const { index } = namespace.metadataStore;
    const { progress } = context;
    const { directory, dryRun, automatic } = optionsOf(context.options);
    progress.message = 'looking for new data';
    // Small files can share only what is in a blob. A full pool leaves them in the index.
    await namespace.packer.packAll().catch(ignoreOptionalStep);
    const fresh = { number: index.headPosition + 1, below: storage.nextBlob, readBytes: 0, freedBytes: 0 };
    const { number: saved, below, ...counts } = v.parse(v.fallback(cursorSchema, fresh), context.cursor);
    // A resumed run must examine the blobs that were waiting for their replacement, but a dry run must count none
    // twice.
    const number = dryRun ? saved : fresh.number;
    // Durable data must not come to depend on shards that a failed sync could still lose.
    await index.durable();
    const totals: DedupTotals = { ...counts, leftBytes: { unhealthy: 0, full: 0, changing: 0 } };
    const pace = new Pace({ clock, usage: namespace.activity, share: CONVERT_SHARE });
    // A run that the setting has started is meant for an idle pool.
    const job = automatic ? { options: { priority: 'low' } } : context;
    let sinceMs = clock.monotonicMs();
    return {
      number,
      below,
      directory,
      dryRun,
      totals,
      isOnline: (location) => new DiskView(disks).good(location, []) === location.shards.length,
      onDamage: ({ blob, shards }, { shard, code }) => onDamage({ blob, shard, code, disk: shards[shard]?.disk ?? 0 }),
      onPlanned: (bytes) => {
        progress.totalBytes = progress.doneBytes + bytes;
        progress.message = dryRun ? 'dry run' : null;
      },
      pause: async (bytes = 0) => {
        progress.advance(bytes);
        await context.save({ number, below, readBytes: totals.readBytes, freedBytes: totals.freedBytes });
        await pace.after(clock.monotonicMs() - sinceMs, bytes, () => context.wanted(), job);
        await clock.yield();
        await context.checkpoint();
        sinceMs = clock.monotonicMs();
      },
    };
  }
}
