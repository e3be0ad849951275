/** Reads what a partition's superblocks say: its members and key slots, and its place in the cluster. */
import * as v from 'valibot';
import type { KeySlotList } from '../../../base/crypto/key-slot-format.js';
import { integer } from '../../../base/data/schemas.js';
import { isErrno, OperatingError } from '../../../base/errors.js';
import { formatCode } from '../../../base/values/code.js';
import type { KeyValueStore } from '../../api/key-value.js';
import type { ConnectStore } from '../../log/checkpoint-objects.js';
import { witnessAddress, WitnessClient, type GuardedWrite } from '../../etcd/witness-client.js';
import { withDirectory } from '../../../data/disk/identity/disk-opener.js';
import type { Membership } from '../../../data/disk/identity/membership.js';
import { readSuperblock } from '../../../data/disk/identity/superblock-file.js';
import { isEncryptedPool, type Superblock } from '../../../data/disk/identity/superblock.js';
import { objectOpener } from '../../../data/disk/object/object-opener.js';
import type { PoolDefinition } from '../../../pool/config/pool-definition.js';

/**
 * The settings in a partition's superblocks, from which a recovery describes the cluster. `partitions` lacks those that
 * were added later.
 */
const placeSchema = v.object({
  cluster: v.string(),
  partition: integer(0),
  partitions: integer(1),
  leaseSeconds: integer(1),
  logEtcd: v.optional(v.string()),
});

/** Where a partition belongs in its cluster, as its superblock records that. */
export type PartitionPlace = v.InferOutput<typeof placeSchema>;

/** A partition as its superblock describes it. */
export interface StoredPartition {
  /** The partition's pool definition. It lacks the field `cluster`, which belongs to a node. */
  readonly definition: PoolDefinition;
  readonly membership: Membership;
  readonly keySlots: KeySlotList | undefined;
  readonly place: PartitionPlace;
}

/**
 * Returns the partition that a superblock describes.
 * @throws OperatingError EINVAL if the disk does not belong to a cluster
 */
export function describePartition(superblock: Superblock): StoredPartition {
  const { membership, keySlots, settings } = superblock;
  const place = v.safeParse(placeSchema, settings);
  if (!place.success) {
    throw new OperatingError('EINVAL', `pool "${membership.poolName}" is not a partition of a cluster`);
  }

  const definition: PoolDefinition = {
    version: 1,
    name: membership.poolName,
    poolId: membership.poolId,
    code: formatCode(membership),
    members: membership.members.map(({ number, id, role, directory }) => ({ number, id, role, directory })),
    settings: {},
    lastMountpoint: null,
  };
  if (isEncryptedPool(superblock)) definition.encryption = {};
  return { definition, membership, keySlots, place: place.output };
}

/** Identifies a partition, and gives access to its keys in etcd. */
export interface PartitionInEtcd {
  readonly kv: KeyValueStore;
  /** The name of the cluster. */
  readonly name: string;
  readonly partition: number;
}

/**
 * Connects to the partition's witness in etcd, and with `stores` to any other address. Without `write` the witness is
 * read-only.
 */
export function withWitness(
  { kv, name, partition }: PartitionInEtcd,
  stores: ConnectStore,
  write?: GuardedWrite,
): ConnectStore {
  const witness = witnessAddress(name, partition);
  return (address) =>
    address === witness ? Promise.resolve(new WitnessClient(kv, name, partition, write)) : stores(address);
}

/** Reads a partition's description from etcd alone. @throws OperatingError ENOENT if etcd does not have it */
export async function readPartition(kv: KeyValueStore, name: string, partition: number): Promise<StoredPartition> {
  const witness = new WitnessClient(kv, name, partition);
  const opener = objectOpener(() => Promise.resolve(witness));
  try {
    const superblock = await withDirectory(opener, witness.address, readSuperblock);
    return describePartition(superblock);
  } catch (thrown) {
    if (!isErrno(thrown, 'ENOENT')) throw thrown;
    throw new OperatingError('ENOENT', `etcd has no partition ${partition} of cluster "${name}"`, {
      hint: `Check the etcd endpoints. If etcd has lost its data, run "ostraka recover ${name}".`,
    });
  }
}
