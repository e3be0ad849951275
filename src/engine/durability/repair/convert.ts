/**
 * The convert job rewrites data that does not match its storage class. The namespace queues that data and converts it
 * (src/engine/rewriting/classes/); this file paces the work, reports its progress and decides when it has ended.
 *
 *   wait until all changes of class are applied ─▶ pass over the queue ──queue is empty──▶ done
 *                        ▲                                ├──no progress──▶ unfinished, with the reason
 *                        └────────────progress────────────┘
 *
 * The job needs no cursor, because the queue is in the index. The daemon's job runner runs it.
 */
import type { Clock } from '../../../base/async/clock.js';
import { OperatingError } from '../../../base/errors.js';
import { plural } from '../../../base/plural.js';
import type { PoolNamespace } from '../../filesystem/pool-namespace.js';
import { JOB_PRIORITIES, JobUnfinished, type JobContext, type JobKind, type JobOptions } from '../jobs/job.js';
import { checkPace, Pace } from '../jobs/pace.js';
import { CONVERT_SHARE, PACE_SLEEP_MS } from '../limits.js';
import { ignoreReportedElsewhere } from '../../../base/expected-errors.js';

/**
 * A conversion ends after this many passes without progress. The second converts the blobs whose extents changed during
 * the first.
 */
const CONVERT_IDLE_PASSES_MAX = 2;

export interface ConvertOptions {
  readonly namespace: Pick<PoolNamespace, 'classes' | 'activity' | 'metadataStore'>;
  readonly clock: Clock;
  readonly rebalance: Pick<JobKind, 'run'>;
  /** Writes an index backup, and releases the old blobs that were kept for the previous one (I14). */
  readonly releaseOld: () => Promise<unknown>;
}

/** The result of a conversion. The field names appear in `--json`. */
export interface ConvertResult {
  readonly files: number;
  /** The content of the new blobs. Shared data counts once. */
  readonly bytes: number;
  /** The files that still await conversion. */
  readonly left: number;
}

export class Convert implements JobKind {
  readonly kind = 'convert';
  readonly priority = JOB_PRIORITIES.convert;
  readonly #options: ConvertOptions;
  readonly #pace: Pace;

  constructor(options: ConvertOptions) {
    this.#options = options;
    this.#pace = new Pace({ clock: options.clock, usage: options.namespace.activity, share: CONVERT_SHARE });
  }

  check(options: JobOptions): void {
    checkPace(options);
  }

  /**
   * See `JobKind.run`.
   * @throws JobUnfinished with its ConvertResult if some data cannot be converted now
   */
  async run(context: JobContext): Promise<ConvertResult> {
    const { clock, namespace } = this.#options;
    const { classes, metadataStore } = namespace;
    const { progress } = context;
    const result = { files: 0, bytes: 0, left: 0 };
    let sinceMs = 0;
    const pause = async (bytes = 0): Promise<void> => {
      await this.#pace.after(clock.monotonicMs() - sinceMs, bytes, () => context.wanted(), context);
      await clock.yield();
      await context.checkpoint();
      // Two files that share a blob may be about to get the same class.
      if (classes.isWalking) await this.#awaitWalks(context);
      sinceMs = clock.monotonicMs();
    };
    const stored = async (extentBytes: number, blobBytes: number): Promise<void> => {
      result.bytes += blobBytes;
      progress.advance(extentBytes);
      progress.totalBytes = Math.max(progress.totalBytes, progress.doneBytes);
      await context.save(undefined);
      await pause(blobBytes);
    };
    let idle = 0;
    let hasWeakBlobs = false;
    let obstacles: string[] = [];
    for (;;) {
      await this.#awaitWalks(context);
      await metadataStore.index.durable();
      const { files, bytes } = await classes.awaiting();
      result.left = files;
      if (classes.isWalking) continue;
      // Until they are released, the old blobs count as the weakest of the pool.
      if (files === 0 && hasWeakBlobs) {
        hasWeakBlobs = false;
        await this.#options.releaseOld();
        continue;
      }
      if (files === 0) return result;
      const why = obstacles.join('; ') || 'the data keeps changing';
      if (idle >= CONVERT_IDLE_PASSES_MAX) {
        throw new JobUnfinished(`${plural(files, 'file')} cannot be converted now: ${why}`, result);
      }
      progress.totalBytes = progress.doneBytes + bytes;
      sinceMs = clock.monotonicMs();
      const pass = await classes.converter.pass({ pause, stored });
      result.files += pass.files;
      hasWeakBlobs ||= pass.metWeakBlob;
      obstacles = [...pass.obstacles];
      // The old blobs may have freed their space on fewer disks than a new one needs.
      if (pass.lackedRoom && (pass.blobs > 0 || idle === 0)) await this.#evenOut(context);
      idle = pass.blobs + pass.files > 0 ? 0 : idle + 1;
    }
  }

  async #evenOut(context: JobContext): Promise<void> {
    context.progress.message = 'moving data to make room on the fullest disks';
    await this.#options.rebalance.run(context).catch((thrown: unknown) => {
      // The next pass reports the lack of room.
      if (!(thrown instanceof OperatingError)) throw thrown;
    });
  }

  /** @throws OperatingError if a change of class cannot be applied */
  async #awaitWalks(context: JobContext): Promise<void> {
    const { clock, namespace } = this.#options;
    const walked = namespace.classes.walk();
    const ended = walked.then(() => true).catch(ignoreReportedElsewhere);
    while (namespace.classes.isWalking) {
      context.progress.message = 'finding the data to convert';
      await context.checkpoint();
      if ((await Promise.race([ended, clock.sleep(PACE_SLEEP_MS)])) === true) break;
    }
    context.progress.message = null;
    await walked;
  }
}
