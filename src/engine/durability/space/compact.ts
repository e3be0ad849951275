/**
 * The compact job reclaims all unused space now, instead of when it is needed. The namespace repacks the sparse blobs
 * (src/engine/namespace/packing/repacker.ts); this file reports the progress and what is left. A run needs no cursor,
 * because the index lists the blobs that remain.
 */
import type { Clock } from '../../../base/async/clock.js';
import { type OperatingError, refuse } from '../../../base/errors.js';
import { formatBytes } from '../../../base/values/size.js';
import type { PoolNamespace } from '../../filesystem/pool-namespace.js';
import { isUndecided } from '../../../metadata/index/schema/pool-rows.js';
import { JobUnfinished, type JobContext, type JobKind, type JobOptions } from '../jobs/job.js';
import { checkRate, Pace } from '../jobs/pace.js';
import type { Compactor } from './compaction.js';

/** The most segments that one run of `ostraka compact` empties. At their full size they hold 64 TiB. */
const COMPACT_JOB_SEGMENTS_MAX = 65_536;

export interface CompactOptions {
  readonly namespace: Pick<PoolNamespace, 'repacker' | 'space' | 'activity' | 'metadataStore'>;
  readonly clock: Clock;
  readonly compactor: Pick<Compactor, 'deadBytes' | 'emptyOneSegment'>;
  readonly renewal: { readonly failure: OperatingError | undefined };
}

/** The result of a run. The field names appear in `--json`, and no figure includes parity. */
export interface CompactResult {
  readonly freedBytes: number;
  /** The data that was written again for that, and the blobs that it came from. */
  readonly copiedBytes: number;
  readonly blobs: number;
  /** The space that is still reclaimable. */
  readonly leftBytes: number;
}

export class Compact implements JobKind {
  readonly kind = 'compact';
  /** Compaction has no priority, so it runs beside the other jobs, which may need its space. */
  readonly priority = undefined;

  constructor(private readonly options: CompactOptions) {}

  check(options: JobOptions): void {
    checkRate(options);
  }

  /**
   * See `JobKind.run`.
   * @throws JobUnfinished with its CompactResult if something has kept space from being reclaimed
   */
  async run(context: JobContext): Promise<CompactResult> {
    const { namespace, clock, compactor, renewal } = this.options;
    const { repacker, space, metadataStore } = namespace;
    const { progress } = context;
    if (await isUndecided(metadataStore.index)) {
      refuse('EBUSY', 'a recovered pool frees nothing until "ostraka recover --discard-unknown" has run');
    }
    const pace = new Pace({ clock, usage: namespace.activity, share: 1 });
    const pause = async (): Promise<void> => {
      await clock.yield();
      await context.checkpoint();
    };
    progress.message = 'measuring the blobs';
    await repacker.measureAll(pause);
    const before = await space.reclaimableOf(undefined);
    const deadBytesBefore = space.userBytesOf(compactor.deadBytes);
    progress.message = null;
    progress.totalBytes = progress.doneBytes + before.sparseBytes;
    let gainedBytes = 0;
    let copiedBytes = 0;
    const { blobs, obstacles } = await repacker.repackAll(async ({ bytes, gainBytes }) => {
      const gained = space.userBytesOf(gainBytes);
      gainedBytes += gained;
      copiedBytes += bytes;
      progress.advance(gained);
      progress.totalBytes = Math.max(progress.totalBytes, progress.doneBytes);
      await pace.after(0, bytes, () => context.wanted(), context);
      await pause();
    });
    obstacles.push(...(await this.#compactSegments(pause)));
    progress.totalBytes = progress.doneBytes;
    const left = await space.reclaimableOf(undefined);
    if (left.keptBytes > 0 && renewal.failure !== undefined) {
      obstacles.push(`the index backup has failed: ${renewal.failure.message}`);
    }
    const deadBytes = space.userBytesOf(compactor.deadBytes);
    const freedBytes = Math.max(0, gainedBytes + (before.keptBytes - left.keptBytes) + (deadBytesBefore - deadBytes));
    const unreadableBytes = space.userBytesOf(
      [...space.unreadableDiskBytes.values()].reduce((sum, bytes) => sum + bytes, 0),
    );
    const result = {
      freedBytes,
      copiedBytes,
      blobs,
      leftBytes: left.sparseBytes + left.keptBytes + deadBytes + unreadableBytes,
    };
    if (obstacles.length > 0) {
      throw new JobUnfinished(
        `${formatBytes(result.leftBytes)} could not be reclaimed: ${obstacles.join('; ')}`,
        result,
      );
    }
    return result;
  }

  /**
   * Where holes cannot be punched, a freed blob keeps its space until its segments are compacted. Returns why some
   * could not be.
   */
  async #compactSegments(pause: () => Promise<void>): Promise<string[]> {
    const { namespace, compactor } = this.options;
    // Concurrent writes may add dead space as fast as it is freed.
    for (let segments = 0; segments < COMPACT_JOB_SEGMENTS_MAX; segments++) {
      const failures: string[] = [];
      const isEmptied = await compactor.emptyOneSegment((reason) => failures.push(reason));
      if (!isEmptied) return failures.slice(0, 1);
      await namespace.space.freeDeleted();
      await pause();
    }
    return [];
  }
}
