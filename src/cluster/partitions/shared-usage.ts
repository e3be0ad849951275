/**
 * Makes the quota of an S3 user, a uid or a gid hold across partitions. Each leader asks the others for their usage at
 * intervals, and adds the last answers to its own. No write waits for another partition, so a limit can be exceeded by
 * what the others have not reported yet.
 */
import type { Cancel, Clock } from '../../base/async/clock.js';
import { repeatEvery } from '../../base/async/repeat-every.js';
import type { OwnerId } from '../../metadata/index/schema/quota-row.js';
import type { OwnerQuotas } from '../../engine/namespace/transactions/owner-quotas.js';
import type { QuotaCount } from '../../engine/namespace/transactions/quotas.js';
import { ignoreUntilRetry } from '../../base/expected-errors.js';

/**
 * A partition with owner quotas asks each other one for its usage this often. With many partitions it asks less often.
 */
const USAGE_POLL_MS = 1000;
const USAGE_CALLS_PER_POLL = 16;

/** The usage of each owner with a quota, in one partition. */
export type PartitionUsage = ReadonlyMap<OwnerId, QuotaCount>;

/** Returns this partition's share of the usage of owner quotas. */
export function ownUsage(quotas: OwnerQuotas): PartitionUsage {
  return new Map([...quotas.rows.keys()].map((owner) => [owner, quotas.localUsage(owner)]));
}

/**
 * Polls the other partitions for the usage of owner quotas, until it is cancelled. A partition that does not answer
 * keeps its last figures, and does not delay the others. Without owner quotas, nothing is asked.
 */
export function followUsage(
  quotas: OwnerQuotas,
  clock: Pick<Clock, 'after'>,
  others: () => readonly number[],
  ask: (partition: number) => Promise<PartitionUsage>,
): Cancel {
  const pauseMs = (): number => USAGE_POLL_MS * Math.max(1, Math.ceil(others().length / USAGE_CALLS_PER_POLL));
  const asking = new Set<number>();
  const update = async (partition: number): Promise<void> => {
    asking.add(partition);
    const usage =
      quotas.rows.size === 0 ? new Map<OwnerId, QuotaCount>() : await ask(partition).catch(ignoreUntilRetry);
    if (usage !== undefined) quotas.elsewhere.set(partition, usage);
    asking.delete(partition);
  };
  return repeatEvery(clock, pauseMs, () => {
    for (const partition of others()) {
      if (!asking.has(partition)) void update(partition);
    }
  });
}
