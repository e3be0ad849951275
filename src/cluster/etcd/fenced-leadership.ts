/** A leadership whose every transaction requires that the leader's key is still the one that its node created (I9). */
import type { Clock } from '../../base/async/clock.js';
import { repeatEvery } from '../../base/async/repeat-every.js';
import { type OperatingError } from '../../base/errors.js';
import { ClusterError } from '../../frontend/s3/api/partition.js';
import type { RevisionCondition, KeyValueStore, KeyValueOperation, KeyValueOutcome } from '../api/key-value.js';
import { leaderKey } from '../api/keys.js';
import type { PartitionLeadership } from '../api/leadership.js';
import { RegularRead } from '../api/regular-read.js';
import { ignoreUntilRetry } from '../../base/expected-errors.js';

/** An idle leader learns within this time that it was replaced, also if no watch tells it. */
const LEADERSHIP_CONFIRM_MS = 1000;

export interface LeadershipOptions {
  readonly kv: KeyValueStore;
  readonly partition: number;
  /** The create revision of the partition's leader key. */
  readonly revision: number;
  /** A condition that replaces the one on the leader key, in an etcd that does not have the key. */
  readonly guard?: RevisionCondition;
  readonly clock: Clock;
}

class FencedLeadership implements PartitionLeadership {
  readonly partition: number;
  readonly lost: Promise<OperatingError>;
  readonly #kv: KeyValueStore;
  readonly #guard: RevisionCondition;
  readonly #stopConfirming: () => void;
  #announce: (reason: OperatingError) => void = () => undefined;
  #ended: OperatingError | undefined;
  #asking: Promise<void> | undefined;
  #queued: Promise<void> | undefined;

  constructor({ kv, partition, revision, guard, clock }: LeadershipOptions) {
    this.partition = partition;
    this.#kv = kv;
    this.#guard = guard ?? { key: leaderKey(partition), createRevision: revision };
    this.lost = new Promise((resolve) => (this.#announce = resolve));
    const regular = new RegularRead(kv, clock);
    this.#stopConfirming = repeatEvery(clock, LEADERSHIP_CONFIRM_MS, () =>
      regular.ifDue(() => this.confirm()).catch(ignoreUntilRetry),
    );
  }

  async transact(
    operations: readonly KeyValueOperation[],
    conditions: readonly RevisionCondition[] = [],
  ): Promise<KeyValueOutcome> {
    if (this.#ended !== undefined) throw this.#ended;
    const outcome = await this.#kv.transact([this.#guard, ...conditions], operations);
    if (outcome.succeeded) return outcome;
    if (conditions.length === 0) throw this.#end();
    // etcd does not tell which condition failed.
    await this.confirm();
    return outcome;
  }

  confirm(): Promise<void> {
    // A request that is under way may have been answered before this call began, so the caller waits for the next one.
    if (this.#asking === undefined) return this.#ask();
    const askAgain = (): Promise<void> => {
      this.#queued = undefined;
      return this.#asking ?? this.#ask();
    };
    this.#queued ??= this.#asking.then(askAgain, askAgain);
    return this.#queued;
  }

  close(): void {
    this.#stopConfirming();
  }

  #ask(): Promise<void> {
    const asking = this.transact([]).then(() => undefined);
    this.#asking = asking.finally(() => (this.#asking = undefined));
    return this.#asking;
  }

  #end(): OperatingError {
    const summary = 'its leadership has ended';
    this.#ended ??= new ClusterError('ESTALE', `this node no longer leads partition ${this.partition}`, { summary });
    this.#stopConfirming();
    this.#announce(this.#ended);
    return this.#ended;
  }
}

/**
 * Returns a leadership that the revision of the leader's key guards. The leadership confirms itself regularly until it
 * is lost or closed. That alone does not keep the process alive. A caller that watches etcd should confirm it when the
 * registry changes.
 */
export function fencedLeadership(options: LeadershipOptions): PartitionLeadership & { close(): void } {
  return new FencedLeadership(options);
}
