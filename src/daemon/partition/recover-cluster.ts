/** Restores a cluster whose etcd is lost, for `ostraka recover`. The configuration is written last, so no node can start before that. */
import { Buffer } from 'node:buffer';
import { must } from '../../base/assert.js';
import { systemRandom } from '../../base/async/clock.js';
import type { KeySlotList } from '../../base/crypto/key-slot-format.js';
import type { PoolKeys } from '../../base/crypto/pool-keys.js';
import { OperatingError } from '../../base/errors.js';
import type { Log } from '../../base/log.js';
import { prefixEnd, type KeyValueStore } from '../../cluster/api/key-value.js';
import { BUCKETS_PREFIX, CONFIG_KEY } from '../../cluster/api/keys.js';
import { partitionName } from '../../cluster/api/partition-name.js';
import type { ConnectStore } from '../../cluster/log/checkpoint-objects.js';
import { BucketMap } from '../../cluster/partitions/bucket-map.js';
import { createConfig } from '../../cluster/registry/changes.js';
import { connectS3 } from '../../disk/s3/connect.js';
import type { Folders } from '../config/folders.js';
import { findDefinition, type PoolDefinition } from '../config/pool-definition.js';
import type { RecoveryOptions } from '../offline/recover-pool.js';
import { partitionAddress, unpublished } from './create-partition.js';
import { partitionKeys } from './partition-keys.js';
import { chooseSource, recoverPartition, type IndexSource, type PartitionRecovery, type RecoveredPartition } from './recover-partition.js';
import { surveyPartition, type SurveyedPartition } from './survey-stores.js';

export interface ClusterRecoveryOptions extends Pick<RecoveryOptions, 'progress'> {
  readonly folders: Folders;
  readonly name: string;
  /** The etcd that is to hold the cluster. */
  readonly kv: KeyValueStore;
  /** Stores as they were given to `cluster init`. They are searched besides those that this machine's definitions name. */
  readonly disks: readonly string[];
  /** Returns the keys of partition 0. It is called only for an encrypted cluster. */
  readonly unlock: (definition: PoolDefinition, lists: readonly KeySlotList[]) => Promise<PoolKeys | undefined>;
  readonly log: Log;
  /** The default connects to S3. */
  readonly connect?: ConnectStore | undefined;
}

export interface PartitionPlan {
  readonly recovery: PartitionRecovery;
  readonly source: IndexSource;
}

export interface RecoveredCluster {
  readonly partitions: readonly RecoveredPartition[];
  /** The buckets that a partition has although S3 reaches the one of that name in another partition. */
  readonly shadowed: readonly { readonly bucket: string; readonly partition: number }[];
}

async function survey(
  { folders, name, disks, connect = connectS3 }: ClusterRecoveryOptions,
  partition: number,
): Promise<SurveyedPartition> {
  const known = await findDefinition(folders, partitionName(name, partition));
  const defined = known?.cluster === undefined ? [] : known.members.filter(({ role }) => role === 'data').map(({ directory }) => directory);
  const found = await surveyPartition(connect, [...defined, ...disks.map((address) => partitionAddress(address, partition, 1))]);
  const { poolId, name: pool } = found.definition;
  if (found.place.cluster !== name || found.place.partition !== partition)
    throw new OperatingError('EINVAL', `the stores hold pool "${pool}" of cluster "${found.place.cluster}", not of "${name}"`);
  if (known !== undefined && known.poolId !== poolId)
    throw new OperatingError('EEXIST', `this machine has another pool named "${pool}" than the stores`);
  return found;
}

/**
 * Finds and verifies the newest index of each partition, and changes nothing.
 * @throws OperatingError EALREADY if etcd has the cluster; the errors of `surveyPartition` and `chooseSource`
 */
export async function planClusterRecovery(options: ClusterRecoveryOptions): Promise<PartitionPlan[]> {
  const { folders, name, kv, log, progress, connect = connectS3 } = options;
  if (!(await kv.transact([{ key: CONFIG_KEY, createRevision: 0 }], [])).succeeded)
    throw new OperatingError('EALREADY', `etcd has cluster "${name}", so it needs no recovery`, {
      hint: `See "ostraka cluster status ${name}". To restore the cluster into another etcd, give that with --etcd.`,
    });
  progress('Looking for checkpoints in the stores…');
  const first = await survey(options, 0);
  const known = await findDefinition(folders, name);
  const encryption = known?.encryption ?? first.definition.encryption;
  const lists = first.superblocks.flatMap(({ keySlots }) => keySlots ?? []);
  const clusterKeys = await options.unlock({ ...first.definition, encryption }, lists);
  const plans: PartitionPlan[] = [];
  for (let partition = 0; partition < first.place.partitions; partition++) {
    progress(`Verifying the index of partition ${partition}…`);
    const found = partition === 0 ? first : await survey(options, partition);
    const recovery = { folders, kv, log, progress, connect, found, keys: partitionKeys(clusterKeys, partition) };
    plans.push({ recovery, source: await chooseSource(recovery) });
  }
  return plans;
}

/** Carries out the plan. After a failure, the whole recovery can be repeated. */
export async function recoverCluster(plans: readonly PartitionPlan[]): Promise<RecoveredCluster> {
  const { kv, keys, found, progress } = must(plans[0], 'a cluster has a partition').recovery;
  const { cluster: name, partitions: count, leaseSeconds } = found.place;
  const write = unpublished({ kv, name });
  const map = new BucketMap({ kv, partitions: count, masterKey: keys?.exportMaster() });
  await write([{ delete: BUCKETS_PREFIX, end: prefixEnd(BUCKETS_PREFIX) }]);
  const partitions: RecoveredPartition[] = [];
  const shadowed: { bucket: string; partition: number }[] = [];
  for (const [partition, { recovery, source }] of plans.entries()) {
    progress(`Restoring partition ${partition}…`);
    const recovered = await recoverPartition(recovery, source);
    partitions.push(recovered);
    for (const bucket of recovered.buckets) {
      const key = map.keyOf(bucket);
      if (key === undefined) continue;
      // The indexes are of different times, so a bucket that was deleted and created again can be in two of them.
      const { succeeded } = await write([{ put: key, value: Buffer.from(String(partition)) }], [{ key, createRevision: 0 }]);
      if (!succeeded) shadowed.push({ bucket, partition });
    }
  }
  await createConfig(kv, { name, partitions: count, leaseSeconds, encrypted: keys !== undefined }, systemRandom);
  return { partitions, shadowed };
}
