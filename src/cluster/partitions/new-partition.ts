/** What the leader of a partition that was added to a running cluster does before it serves for the first time. */
import { systemClock } from '../../base/async/clock.js';
import { newPartitionKey } from '../api/keys.js';
import type { PartitionLeadership } from '../api/leadership.js';

/**
 * A new partition asks another one this often whether it has learnt of it. A watch normally tells it within
 * milliseconds.
 */
const COUNT_POLL_MS = 100;

/** Reads and stores the definitions that every partition has a copy of. */
export interface Templates {
  read(): Promise<unknown>;
  /** Resolves when they are durable. It may be repeated. */
  apply(template: unknown): Promise<void>;
}

/**
 * Waits until the earlier partitions know of this one, so that no list of buckets and no later definition leaves it
 * out. Their next leaders read the count when they start.
 * @param countOf asks a leader how many partitions it knows
 */
export async function introduceIfNew(
  leadership: PartitionLeadership,
  countOf: (partition: number) => Promise<number>,
  copyTemplate: () => Promise<void>,
): Promise<void> {
  const { partition } = leadership;
  const key = newPartitionKey(partition);
  if ((await leadership.transact([{ get: key }])).values[0]?.[0] === undefined) return;
  for (let other = 0; other < partition; other++) {
    while ((await countOf(other)) <= partition) await systemClock.sleep(COUNT_POLL_MS);
  }
  await copyTemplate();
  await leadership.transact([{ delete: key }]);
}
