/**
 * The complete scrub job, with one cursor and one result: first the metadata (metadata-audit.ts), then the shards
 * (../scrub/scrub.ts).
 */
import type { Clock } from '../../../base/async/clock.js';
import { JobUnfinished, type JobContext, type JobKind, type JobOptions } from '../jobs/job.js';
import { withUrgency } from '../scrub/deadline.js';
import type { Scrub, ScrubResult } from '../scrub/scrub.js';
import type { MetadataAudit } from './metadata-audit.js';
import { describeLeft, buildMetadataReport, type MetadataItem, type MetadataReport } from './report.js';

export interface FullScrubResult extends ScrubResult {
  /** Missing in the runs of format version 1. */
  readonly metadata?: MetadataReport;
}

/**
 * The progress of a full scrub's metadata part. Its fields are stored in the same object as the shard scrub's cursor.
 */
interface Cursor {
  /** Set once the metadata is done. */
  readonly metadata?: MetadataReport;
  /** What was found before the working replica was discarded, which ended the last process. */
  readonly beforeDiscard?: readonly MetadataItem[];
}

export class FullScrub implements JobKind {
  readonly kind: string;
  readonly priority: number;
  readonly #shards: Scrub;
  readonly #audit: MetadataAudit;
  readonly #clock: Pick<Clock, 'now'>;

  constructor(shards: Scrub, audit: MetadataAudit, clock: Pick<Clock, 'now'>) {
    this.kind = shards.kind;
    this.priority = shards.priority;
    this.#shards = shards;
    this.#audit = audit;
    this.#clock = clock;
  }

  check(options: JobOptions): void {
    this.#shards.check(options);
  }

  /** @throws JobUnfinished with its result if anything is left damaged or unverified */
  async run(context: JobContext): Promise<FullScrubResult> {
    const { metadata: done, beforeDiscard = [], ...shardCursor } = (context.cursor ?? {}) as Cursor;
    const metadata = done ?? (await this.#auditMetadata(context, shardCursor, beforeDiscard));
    const options = (): JobOptions => this.#optionsNow(context);
    const reasons = [describeLeft(metadata) ?? []].flat();
    let result: ScrubResult;
    try {
      result = await this.#shards.run({
        progress: context.progress,
        get options() {
          return options();
        },
        cursor: Object.keys(shardCursor).length === 0 ? undefined : shardCursor,
        checkpoint: () => context.checkpoint(),
        wanted: () => context.wanted(),
        save: (cursor) => context.save({ ...(cursor as object), metadata }),
      });
    } catch (error) {
      if (!(error instanceof JobUnfinished)) throw error;
      result = error.result as ScrubResult;
      reasons.unshift(error.message);
    }
    if (reasons.length > 0) throw new JobUnfinished(reasons.join('; '), { ...result, metadata });
    return { ...result, metadata };
  }

  #optionsNow({ options, progress }: JobContext): JobOptions {
    return withUrgency(options, progress, this.#clock.now().seconds);
  }

  async #auditMetadata(
    context: JobContext,
    shardCursor: object,
    earlier: readonly MetadataItem[],
  ): Promise<MetadataReport> {
    context.progress.message = 'replicas, logs, superblocks and backups of the index';
    const options = (): JobOptions => this.#optionsNow(context);
    const job = {
      get options() {
        return options();
      },
    };
    const items = await this.#audit.run({
      repair: true,
      pause: this.#audit.paced(
        () => context.checkpoint(),
        () => context.wanted(),
        job,
      ),
      beforeDiscard: (found) =>
        context.save({ ...shardCursor, beforeDiscard: buildMetadataReport(found).problems }, { now: true }),
    });
    context.progress.message = null;
    // What the last process found damaged and this one finds intact was repaired in between.
    for (const before of earlier) {
      const at = items.findIndex(
        ({ part, disk, state }) => part === before.part && disk === before.disk && state === 'verified',
      );
      if (at >= 0 && before.state !== 'unverified') items[at] = { ...before, state: 'repaired' };
    }
    const metadata = buildMetadataReport(items);
    await context.save({ ...shardCursor, metadata });
    return metadata;
  }
}
