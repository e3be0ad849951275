/** Paces the attempts of one request to reach a leader, and decides when to give up. */
import type { Clock } from '../../base/async/clock.js';
import type { OperatingError } from '../../base/errors.js';
import { backoffMs } from '../../base/tasks/backoff.js';
import { ClusterError, findClusterSummary } from '../../frontend/s3/api/partition.js';
import type { ClusterView } from '../api/cluster-view.js';
import { BACKOFF, NO_LEADER_MS } from './limits.js';

/**
 * The entire wait, which includes the time in which a leader finishes its requests or starts. Common S3 clients give up
 * after 60 s.
 */
const HOLD_MS = 50_000;
/** The wait while etcd does not answer. It outlasts an election among etcd's members. */
const NO_ETCD_MS = 6000;

/**
 * Returns the error for a request that cannot reach a leader. An S3 client learns only `what`, or the summary of the
 * cause, because the cause's message may name addresses.
 */
export function unreachable(what: string, cause: OperatingError | string): ClusterError {
  const { message, hint } = typeof cause === 'string' ? { message: cause, hint: undefined } : cause;
  return new ClusterError('ENOTCONN', message === what ? what : `${what}: ${message}`, {
    summary: findClusterSummary(cause) ?? what,
    hint: hint ?? 'Run "ostraka cluster status" to see the nodes and the members of etcd.',
  });
}

export class Hold {
  #heldMs = 0;
  #noLeaderMs = 0;
  #noEtcdMs = 0;
  #failures = 0;
  #countedMs: number | undefined;

  constructor(
    private readonly view: ClusterView,
    private readonly clock: Clock,
  ) {}

  /**
   * Waits until another attempt is worth making.
   * @param reason why the last one failed
   * @throws ClusterError once the request has waited long enough
   */
  async pause(partition: number, reason: string): Promise<void> {
    const { view, clock } = this;
    const nowMs = clock.monotonicMs();
    const passedMs = nowMs - (this.#countedMs ?? nowMs);
    const hasLeader = view.isTaken(partition);
    this.#countedMs = nowMs;
    this.#heldMs += passedMs;
    this.#noLeaderMs = hasLeader ? 0 : this.#noLeaderMs + passedMs;
    this.#noEtcdMs = view.failure === undefined ? 0 : this.#noEtcdMs + passedMs;
    if (view.halted || this.#noEtcdMs >= NO_ETCD_MS || this.#noLeaderMs >= NO_LEADER_MS || this.#heldMs >= HOLD_MS) {
      if (view.failure !== undefined) throw unreachable('this node cannot use etcd', view.failure);
      if (hasLeader) throw unreachable(`the leader of partition ${partition} does not answer`, reason);
      throw unreachable(`partition ${partition} has no leader`, view.whyLeaderless(partition) ?? reason);
    }
    this.#failures++;
    const ended = new AbortController();
    // Unlike a timer of `after`, a sleep keeps the process alive.
    await Promise.race([view.changed(ended.signal), clock.sleep(backoffMs(BACKOFF, this.#failures))]);
    ended.abort();
  }
}
