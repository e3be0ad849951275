/**
 * Keeps the pool definitions of a cluster's partitions on this machine. etcd is authoritative, and the definitions
 * follow it.
 */
import { OperatingError } from '../../base/errors.js';
import type { KeyValueStore } from '../api/key-value.js';
import type { ClusterSettings } from '../../pool/config/cluster-settings.js';
import type { Folders } from '../../pool/config/folders.js';
import {
  addDefinition,
  changeDefinition,
  findDefinition,
  nameTaken,
  type PoolDefinition,
} from '../../pool/config/pool-definition.js';
import { readPartition } from './partition/read-partition.js';

/**
 * Checks that a definition on this machine is that of the wanted partition.
 * @throws OperatingError EEXIST if `present` is the definition of another pool
 */
export function checkSamePool(present: PoolDefinition, wanted: PoolDefinition): void {
  if (present.cluster === undefined) throw nameTaken(present.name);
  if (present.poolId === wanted.poolId) return;
  throw new OperatingError('EEXIST', `this machine belongs to an earlier cluster named "${present.cluster.name}"`, {
    hint: `Forget that one first: ostraka cluster leave ${present.cluster.name} --force`,
  });
}

/**
 * Creates or updates the definition of a partition, and returns it.
 * @throws OperatingError as `checkSamePool` and `readPartition`
 */
export async function updateDefinition(
  folders: Folders,
  kv: KeyValueStore,
  node: ClusterSettings,
  partition: number,
): Promise<PoolDefinition> {
  const { definition } = await readPartition(kv, node.name, partition);
  const cluster = { ...node, partition };
  if ((await findDefinition(folders, definition.name)) === undefined) {
    await addDefinition(folders, { ...definition, cluster });
  }
  return changeDefinition(folders, definition.name, (present) => {
    checkSamePool(present, definition);
    return { ...present, members: definition.members, cluster };
  });
}
