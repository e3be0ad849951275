/** Changes the list of a cluster's further etcds, and the partitions that each holds. */
import { Buffer } from 'node:buffer';
import { refuse } from '../../base/errors.js';
import type { LogEtcdRecord } from '../api/key-value.js';
import { LOG_ETCDS_KEY } from '../api/keys.js';
import type { PartitionLeadership } from '../api/leadership.js';
import { decodeLogEtcds, findLogEtcd } from '../api/log-etcds.js';
import { encodeRegistryRecord } from './records.js';
import { listPartitions, type ClusterRegistry } from './registry.js';

/**
 * Changes the list of further etcds atomically.
 * @param change may be called again if another command changes the list at the same time
 */
export async function changeLogEtcds(
  transact: PartitionLeadership['transact'],
  change: (records: readonly LogEtcdRecord[]) => readonly LogEtcdRecord[],
): Promise<void> {
  for (;;) {
    const stored = (await transact([{ get: LOG_ETCDS_KEY }])).values[0]?.[0];
    const value = encodeRegistryRecord(change(decodeLogEtcds(stored)));
    if (value.equals(stored?.value ?? Buffer.from('[]'))) return;
    if (
      (await transact([{ put: LOG_ETCDS_KEY, value }], [{ key: LOG_ETCDS_KEY, modRevision: stored?.modRevision ?? 0 }]))
        .succeeded
    ) {
      return;
    }
  }
}

/** Returns the further etcd with this name. @throws OperatingError ENOENT */
export function namedLogEtcd<Named extends LogEtcdRecord>(records: readonly Named[] | undefined, name: string): Named {
  const hint = `Give its members with "ostraka cluster etcd set NAME ${name} --members URL,...".`;
  return (
    records?.find((each) => each.name === name) ?? refuse('ENOENT', `the cluster has no etcd named "${name}"`, hint)
  );
}

/** Decides where a partition that is not published has its log. @param name undefined for the first etcd */
export function assignLogEtcd(
  transact: PartitionLeadership['transact'],
  partition: number,
  name: string | undefined,
): Promise<void> {
  return changeLogEtcds(transact, (records) => {
    const chosen = name === undefined ? undefined : namedLogEtcd(records, name);
    return records.map((each) => ({
      ...each,
      partitions: [...each.partitions.filter((other) => other !== partition), ...(each === chosen ? [partition] : [])],
    }));
  });
}

/** Counts the partitions that have their logs in the same etcd as this one, including itself. */
export function partitionsSharing(
  { config, logEtcds }: Pick<ClusterRegistry, 'config' | 'logEtcds'>,
  partition: number,
): number {
  const own = findLogEtcd(logEtcds, partition);
  return 1 + listPartitions(config).filter((each) => each !== partition && findLogEtcd(logEtcds, each) === own).length;
}
