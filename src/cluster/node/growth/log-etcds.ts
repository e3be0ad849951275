/** What `ostraka cluster etcd` does. It also works on a first etcd that has lost the cluster, to prepare a recovery. */
import { must } from '../../../base/assert.js';
import { autoClose } from '../../../base/auto-close.js';
import { refuse } from '../../../base/errors.js';
import { textPrefixEnd, type KeyValueStore } from '../../api/key-value.js';
import { CONFIG_KEY, FENCES_PREFIX } from '../../api/keys.js';
import type { PartitionLeadership } from '../../api/leadership.js';
import { LOG_ETCDS_MAX, findLogEtcd } from '../../api/log-etcds.js';
import { changeLogEtcds, namedLogEtcd } from '../../registry/log-etcds.js';
import { findRegistry } from '../../registry/registry.js';
import { tryEtcd } from './etcd-trial.js';

/** A further etcd, as the operator describes it. */
export interface WantedEtcd {
  readonly name: string;
  readonly endpoints: readonly string[];
  /** True if this etcd replaces one whose data is lost. */
  readonly lost: boolean;
}

function unguarded(kv: KeyValueStore): PartitionLeadership['transact'] {
  return (operations, conditions = []) => kv.transact(conditions, operations);
}

/**
 * Adds an etcd for logs, or changes its members, and returns warnings.
 * @throws OperatingError EINVAL if the members belong to the wrong etcd; the errors of `tryEtcd`
 */
export async function setLogEtcd(kv: KeyValueStore, { name, endpoints, lost }: WantedEtcd): Promise<string[]> {
  const registry = await findRegistry(kv);
  const published = registry?.config.partitions ?? 0;
  using client = autoClose(must(kv.logEtcds, 'the etcd client belongs to a cluster').connect(endpoints));
  const { values } = await client.transact(
    [],
    [{ get: CONFIG_KEY }, { get: FENCES_PREFIX, end: textPrefixEnd(FENCES_PREFIX) }],
  );
  const [configs = [], fences = []] = values;
  const held = fences.map(({ key }) => Number(key.slice(FENCES_PREFIX.length)));
  const isFirstEtcd = configs.length > 0 && held.length === 0;
  if (isFirstEtcd && !lost) {
    refuse('EINVAL', 'these members belong to the first etcd of a cluster of this name');
  }

  const warnings = await tryEtcd(client);
  await changeLogEtcds(unguarded(kv), (records) => {
    const known = records.find((each) => each.name === name);
    if (known === undefined && records.length >= LOG_ETCDS_MAX) {
      refuse('ENOSPC', `a cluster has at most ${LOG_ETCDS_MAX} further etcds`);
    }

    const lacking = known?.partitions.find((each) => each < published && !held.includes(each));
    if (lacking !== undefined && !lost) {
      refuse(
        'EINVAL',
        `these members lack the log of partition ${lacking}`,
        `If etcd "${name}" is lost for good, add --lost.`,
      );
    }

    // A recovery can use the logs of partitions that the first etcd has forgotten.
    const forgotten = held.filter((each) => each >= published && findLogEtcd(records, each) === undefined);
    const record = {
      ...known,
      name,
      endpoints: [...endpoints],
      partitions: [...(known?.partitions ?? []), ...forgotten],
    };
    if (known === undefined) return [...records, record];
    return records.map((each) => (each === known ? record : each));
  });
  return warnings;
}

/**
 * Removes a further etcd from the cluster's list.
 * @throws OperatingError EBUSY if a partition of the cluster has its log there, or is being created there
 */
export async function removeLogEtcd(kv: KeyValueStore, name: string): Promise<void> {
  const exists = (await findRegistry(kv)) !== undefined;
  await changeLogEtcds(unguarded(kv), (records) => {
    const [used] = namedLogEtcd(records, name).partitions;
    if (used !== undefined && exists) refuse('EBUSY', `etcd "${name}" holds the log of partition ${used}`);
    return records.filter((each) => each.name !== name);
  });
}
