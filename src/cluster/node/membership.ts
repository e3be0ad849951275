/** What the commands `ostraka cluster init`, `join` and `leave` do. None of it needs a running node. */
import { rm } from 'node:fs/promises';
import { systemRandom } from '../../base/async/clock.js';
import { autoClose } from '../../base/auto-close.js';
import { newUuid } from '../../base/data/ids.js';
import { OperatingError } from '../../base/errors.js';
import { ignoreCodes, ignoreInCleanup } from '../../base/expected-errors.js';
import type { EtcdSettings } from '../../pool/config/etcd-settings.js';
import type { KeyValueStore } from '../api/key-value.js';
import { PARTITIONS_MAX } from '../../pool/config/limits.js';
import { partitionName, partitionNames } from '../../pool/config/partition-name.js';
import { clusterExists, createConfig, registerNode } from '../registry/changes.js';
import type { NodeRecord } from '../registry/records.js';
import { findRegistry, listPartitions, readRegistry } from '../registry/registry.js';
import type { ClusterSettings } from '../../pool/config/cluster-settings.js';
import { poolPaths, type Folders } from '../../pool/config/folders.js';
import { checkPoolName, definedPools, definitionPath, findDefinition } from '../../pool/config/pool-definition.js';
import { OPTIONAL_FEATURES } from '../../data/disk/identity/features.js';
import { tryStores } from '../../pool/members/store-disks.js';
import { checkEtcdVersion, tryEtcd } from './growth/etcd-trial.js';
import { abandonPartition, type ClusterEncryption, createPartition } from './partition/create-partition.js';
import { takeLocalLock } from './partition/local-lock.js';
import { readPartition } from './partition/read-partition.js';
import { checkSamePool, updateDefinition } from './definitions.js';

type PartitionOptions = Parameters<typeof createPartition>[0];

export interface NewCluster extends Pick<PartitionOptions, 'name' | 'partitions' | 'leaseSeconds' | 'code' | 'disks'> {
  /** Present for an encrypted cluster. It is called once etcd has answered, because it may ask for a passphrase. */
  readonly encryption?: (() => Promise<ClusterEncryption>) | undefined;
  readonly progress: (partition: number) => void;
}

/**
 * Creates the partitions, and then publishes the cluster. After a failure the stores can be used for another attempt.
 * @returns warnings about etcd and the stores
 */
export async function createCluster(kv: KeyValueStore, wanted: NewCluster): Promise<string[]> {
  const { name, partitions, leaseSeconds, code, disks, progress } = wanted;
  checkPoolName(name);
  checkPoolName(partitionName(name, partitions - 1));
  if ((await findRegistry(kv)) !== undefined) throw clusterExists(name);

  const warnings = await tryEtcd(kv);
  const encryption = await wanted.encryption?.();
  const storeWarnings = await tryStores(disks.map(({ address }) => address));
  warnings.push(...storeWarnings);

  const created: number[] = [];
  try {
    for (const partition of listPartitions(wanted)) {
      progress(partition);
      await createPartition({ kv, name, partition, partitions, leaseSeconds, code, disks, ...encryption });
      created.push(partition);
    }
  } catch (error) {
    for (const partition of created) await abandonPartition({ kv, name, partition }).catch(ignoreInCleanup);
    throw error;
  }

  await createConfig(kv, { name, partitions, leaseSeconds, encrypted: encryption !== undefined }, systemRandom);
  return warnings;
}

export interface NewNode extends Omit<NodeRecord, 'id' | 'features'> {
  readonly cluster: string;
  readonly etcd: EtcdSettings;
  readonly name: string;
  readonly listen: ClusterSettings['node']['listen'];
}

/**
 * Registers this machine as a node, and writes the definitions of the partitions. It may be repeated, to change the
 * node's addresses.
 */
export async function joinCluster(folders: Folders, kv: KeyValueStore, wanted: NewNode): Promise<void> {
  const { cluster, etcd, name, listen, ...address } = wanted;
  const { config } = await readRegistry(kv);
  await checkEtcdVersion(kv);
  for (const partition of listPartitions(config)) {
    const present = await findDefinition(folders, partitionName(cluster, partition));
    if (present === undefined) continue;
    const { definition } = await readPartition(kv, cluster, partition);
    checkSamePool(present, definition);
  }

  await withStoppedNode(folders, cluster, async () => {
    const definition = await findDefinition(folders, cluster);
    const earlier = definition?.cluster?.node;
    if (earlier !== undefined && earlier.name !== name) {
      throw new OperatingError('EEXIST', `this machine has already joined as node "${earlier.name}"`, {
        hint: `Give --node ${earlier.name}, or leave first: ostraka cluster leave ${cluster}`,
      });
    }

    const id = earlier?.id ?? newUuid(systemRandom);
    await registerNode(kv, name, { id, ...address, features: [...OPTIONAL_FEATURES] });
    const settings = { name: cluster, partition: 0, etcd, node: { name, id, listen } };
    for (const partition of listPartitions(config)) await updateDefinition(folders, kv, settings, partition);
  });
}

/**
 * Removes a cluster's definitions and replicas from this machine. Its logs stay, because each node has audit records of
 * its own.
 */
export async function forgetCluster(folders: Folders, cluster: string, keepsReplicas: boolean): Promise<void> {
  await withStoppedNode(folders, cluster, async () => {
    const possibleNames = partitionNames({ name: cluster, partitions: PARTITIONS_MAX });
    const pools = await definedPools(folders);
    // The definition of partition 0 goes last, so that an interrupted command can be repeated.
    for (const pool of pools.toReversed()) {
      if (!possibleNames.includes(pool)) continue;
      // A damaged definition stays, because it may be that of another pool.
      const definition = await findDefinition(folders, pool).catch(ignoreCodes('EINVAL'));
      if (definition?.cluster?.name !== cluster) continue;
      if (!keepsReplicas) await rm(poolPaths(folders, pool).working, { recursive: true, force: true });
      await rm(poolPaths(folders, pool).lastMount, { force: true });
      await rm(definitionPath(folders, pool));
    }
  });
}

async function withStoppedNode(folders: Folders, cluster: string, action: () => Promise<void>): Promise<void> {
  await using _lock = autoClose(await takeLocalLock(folders, cluster, 'node'));
  await action();
}
