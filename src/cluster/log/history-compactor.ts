/**
 * Compacts etcd's history after a checkpoint. Recent releases of etcd allow that only to the root role. A refusal is
 * harmless as long as etcd compacts its history by itself, so it counts as trouble only once the history has been left
 * alone for long.
 */
import type { Clock } from '../../base/async/clock.js';
import { asOperatingError, OperatingError } from '../../base/errors.js';
import type { Log } from '../../base/log.js';
import { COMPACTION_HINT, type KeyValueStore } from '../api/key-value.js';
import { CHECKPOINT_BACKOFF } from './limits.js';
import { ignoreUntilRetry } from '../../base/expected-errors.js';

/**
 * If only etcd's root user may compact, etcd should compact its history by itself. Health reports it once that has not
 * happened for this long.
 */
export const UNCOMPACTED_MS_MAX = 3_600_000;

export interface EtcdCompactorOptions {
  readonly kv: Pick<KeyValueStore, 'compact' | 'isCompacted'>;
  /** The history may grow by this much without a compaction. */
  readonly logBytesMax: () => number;
  readonly clock: Clock;
  readonly log: Log;
}

/** A moment at which a compaction was due. */
interface Due {
  readonly revision: number;
  readonly logBytes: number;
  readonly atMs: number;
}

export class HistoryCompactor {
  /** Why the history is growing. */
  trouble: OperatingError | undefined;
  readonly #options: EtcdCompactorOptions;
  /** The first and the last of the compactions that have not happened. */
  #pending: { readonly first: Due; readonly last: Due } | undefined;
  #retryMs = Infinity;
  #warned = false;

  constructor(options: EtcdCompactorOptions) {
    this.#options = options;
  }

  /**
   * Compacts etcd's history up to a revision. It never rejects.
   * @param logBytes the size of the log since its beginning
   */
  compact(revision: number, logBytes: number): Promise<void> {
    const last = { revision, logBytes, atMs: this.#options.clock.monotonicMs() };
    this.#pending = { first: this.#pending?.first ?? last, last };
    return this.#attempt();
  }

  /** Repeats a compaction that has failed, from time to time. */
  retryIfDue(): void {
    if (this.#options.clock.monotonicMs() >= this.#retryMs) void this.#attempt();
  }

  async #attempt(): Promise<void> {
    const { kv, clock } = this.#options;
    const pending = this.#pending;
    if (pending === undefined) return;
    this.#retryMs = Infinity;
    try {
      await kv.compact(pending.last.revision);
      this.#pending = undefined;
      this.trouble = undefined;
    } catch (thrown) {
      const error = asOperatingError(thrown);
      if (error.code === 'EACCES') {
        await this.#handleRefusal(pending.first, pending.last).catch(ignoreUntilRetry);
      } else {
        this.trouble = new OperatingError(error.code, `etcd's history could not be compacted: ${error.message}`, {
          hint: error.hint,
        });
      }
      this.#retryMs = clock.monotonicMs() + CHECKPOINT_BACKOFF.maxMs;
    }
  }

  async #handleRefusal(first: Due, last: Due): Promise<void> {
    const { kv, clock, log, logBytesMax } = this.#options;
    if (!this.#warned) log('warn', `etcd does not let this node compact its history. ${COMPACTION_HINT}`);
    this.#warned = true;
    // A compaction keeps its own revision, and an idle cluster makes no later one.
    if (await kv.isCompacted(first.revision - 1)) {
      this.#pending = first === last ? undefined : { first: last, last };
      this.trouble = undefined;
      return;
    }
    const overdue =
      clock.monotonicMs() - first.atMs > UNCOMPACTED_MS_MAX || last.logBytes - first.logBytes > logBytesMax();
    this.trouble = overdue
      ? new OperatingError('EACCES', `nothing compacts etcd's history. ${COMPACTION_HINT}`)
      : undefined;
  }
}
