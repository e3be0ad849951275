/**
 * Decides when durable entries are applied to the durable replicas. It prefers full batches, because a few entries cost
 * as much to apply as thousands, and a row that is created and deleted within a batch is never written. `LeadingLog`
 * owns it.
 *
 *   idle ──a full batch is durable──▶ each replica that lacks it is fed to the end of a batch ──all are done──▶ idle
 *     └───the log pauses or grows fast, much time passes, or a caller waits──▶ each replica is fed as far as possible
 */
import type { Cancel, Clock } from '../../../base/async/clock.js';
import { MiB } from '../../../base/limits.js';
import type { LogHistory } from '../history/history.js';
import { REPLICA_INTERVAL_MS } from '../limits.js';
import type { VoterLink } from './voter-link.js';

/**
 * Appends wait while the replicas of a majority lag by more full batches than this. It bounds what a start after a
 * crash must replay.
 */
export const REPLICA_BATCHES_BEHIND_MAX = 2;
/**
 * A busy log puts off a partial batch for at most this long. Each batch takes a rotating disk half a second, in eight
 * flushes.
 */
export const REPLICA_DELAY_MS_MAX = 30_000;
/**
 * A busy log stops putting off a replica's batch once the log has grown by this much. Streams of large writes stay
 * below it, while a larger batch of deletions would take tens of MiB more to apply.
 */
export const REPLICA_DELAY_BYTES_MAX = 1 * MiB;

/** The parts of a voter that the feeder uses. */
export type FedVoter = Pick<VoterLink, 'online' | 'applicable' | 'replicaBehind' | 'feedReplica'>;

export interface ReplicaFeederOptions {
  readonly clock: Clock;
  readonly history: Pick<LogHistory, 'lastBatchEnd' | 'batchesBehind' | 'pushedBytes'>;
  readonly voters: {
    readonly all: readonly FedVoter[];
    /** The position that the replicas of a majority have reached. */
    replicasAt(): number;
  };
  /** Called when a replica may have advanced. */
  readonly moved: () => void;
}

export class ReplicaFeeder {
  readonly #options: ReplicaFeederOptions;
  readonly #feeding = new Set<FedVoter>();
  /** The cached result of `replicasAt`, because every append needs it. */
  #followed = 0;
  #cancel: Cancel | undefined;
  #changedMs = 0;
  #stopped = false;

  constructor(options: ReplicaFeederOptions) {
    this.#options = options;
  }

  /**
   * Whether appends must wait for the replicas of a majority to catch up. Their lag is what a start after a crash must
   * replay.
   */
  get behind(): boolean {
    return this.#options.history.batchesBehind(this.#followed) > REPLICA_BATCHES_BEHIND_MAX;
  }

  /**
   * Feeds complete batches now, and the rest after the interval. Called when a voter has synced more entries or changed
   * its state.
   */
  schedule(): void {
    this.#followed = this.#options.voters.replicasAt();
    this.#feedAll((link) => this.#options.history.lastBatchEnd(link.applicable));
    this.#later();
  }

  /** Feeds all that is durable now, without waiting for a full batch. */
  hurry(): void {
    if (!this.#stopped) this.#feedAll(() => Infinity);
  }

  #later(): void {
    const { clock, history } = this.#options;
    this.#changedMs = clock.monotonicMs();
    if (this.#cancel !== undefined || this.#stopped) return;
    const latestMs = this.#changedMs + REPLICA_DELAY_MS_MAX;
    const pushedBytesMax = history.pushedBytes + REPLICA_DELAY_BYTES_MAX;
    const feedIfDue = (): void => {
      const leftMs = Math.min(this.#changedMs + REPLICA_INTERVAL_MS, latestMs) - clock.monotonicMs();
      const waits = leftMs >= 1 && history.pushedBytes < pushedBytesMax;
      this.#cancel = waits ? clock.after(leftMs, feedIfDue) : undefined;
      if (!waits) this.hurry();
    };
    feedIfDue();
  }

  #feedAll(endOf: (link: FedVoter) => number): void {
    for (const link of this.#options.voters.all) {
      if (link.online && !this.#feeding.has(link)) this.#feed(link, endOf(link));
    }
  }

  #feed(link: FedVoter, end: number): void {
    if (!link.replicaBehind(end)) return;
    this.#feeding.add(link);
    void link.feedReplica(end).finally(() => {
      this.#feeding.delete(link);
      this.#followed = this.#options.voters.replicasAt();
      this.#options.moved();
      if (!this.#stopped && link.replicaBehind(Infinity)) this.schedule();
    });
  }

  stop(): void {
    this.#stopped = true;
    this.#cancel?.();
  }
}
