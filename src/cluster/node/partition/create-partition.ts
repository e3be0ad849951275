/**
 * Creates a partition for `ostraka cluster init` or `partition add`: its stores, its witness in etcd, and an empty log.
 */
import { must } from '../../../base/assert.js';
import { systemClock, systemRandom } from '../../../base/async/clock.js';
import type { KeySlot, KeySlotList } from '../../../base/crypto/key-slot-format.js';
import { createSlot, signSlots, type NewSlot } from '../../../base/crypto/key-slots.js';
import { KEY_BYTES, PoolKeys } from '../../../base/crypto/pool-keys.js';
import { newUuid, type Uuid } from '../../../base/data/ids.js';
import { isErrno, OperatingError, refuse } from '../../../base/errors.js';
import { POOL_DISKS_MAX } from '../../../base/limits.js';
import type { Code } from '../../../base/values/code.js';
import { textPrefixEnd, type RevisionCondition, type KeyValueStore } from '../../api/key-value.js';
import { CONFIG_KEY, partitionPrefix } from '../../api/keys.js';
import { partitionName } from '../../../pool/config/partition-name.js';
import { listPages, withStore, type ConnectStore } from '../../log/checkpoint-objects.js';
import { headKey, storedPoint, type Head } from '../../log/layout.js';
import { witnessAddress, type GuardedWrite } from '../../etcd/witness-client.js';
import { clusterExists } from '../../registry/changes.js';
import { encodeRegistryRecord } from '../../registry/records.js';
import { takeFence } from '../../registry/split-leadership.js';
import { withDirectory } from '../../../data/disk/identity/disk-opener.js';
import { initialiseDisks } from '../../../data/disk/identity/initialise-disks.js';
import type { PoolMember, Membership } from '../../../data/disk/identity/membership.js';
import { checkUnused, readSuperblock } from '../../../data/disk/identity/superblock-file.js';
import { SUPERBLOCK_FILE } from '../../../data/disk/identity/superblock.js';
import { clearMarks, isMarked } from '../../../data/disk/identity/unfinished.js';
import { CATALOG_PREFIX } from '../../../data/disk/object/catalog-format.js';
import { objectOpener, openObjectDirectory } from '../../../data/disk/object/object-opener.js';
import { subAddress } from '../../../data/disk/s3/address.js';
import { connectS3 } from '../../../data/disk/s3/connect.js';
import { originLogPoint } from '../../../metadata/quorum/api/log-point.js';
import { checkCodeFitsDisks } from '../../../pool/config/code.js';
import type { PoolDefinition } from '../../../pool/config/pool-definition.js';
import { partitionKeys, partitionSecret } from './partition-keys.js';
import { readPartition, withWitness, type PartitionInEtcd } from './read-partition.js';
import { ignoreAsUnknown, ignoreInCleanup } from '../../../base/expected-errors.js';

/** A partition, with the means to reach etcd and its stores. */
export interface PartitionStores extends PartitionInEtcd {
  /** The default connects to S3. */
  readonly connect?: ConnectStore | undefined;
}

/** The key slots of an encrypted cluster. The operator's keys unlock partition 0. Their slots are bound to its id. */
export interface ClusterSlots {
  readonly poolId: Uuid;
  readonly keySlots: KeySlotList;
}

/** The keys of an encrypted cluster, and its key slots. */
export interface ClusterEncryption {
  readonly clusterKeys: PoolKeys;
  readonly slots: ClusterSlots;
}

export interface NewPartition extends PartitionStores {
  readonly partitions: number;
  readonly leaseSeconds: number;
  /** The name of the further etcd that holds its log. */
  readonly logEtcd?: string | undefined;
  readonly code: Code;
  /** The cluster's stores. The partition gets a prefix of its own in each. */
  readonly disks: readonly { readonly address: string; readonly zone?: string | undefined }[];
  /** The keys of partition 0, if the cluster is encrypted. */
  readonly clusterKeys?: PoolKeys | undefined;
  readonly slots?: ClusterSlots | undefined;
}

/** Returns the address of a partition's own prefix in a store. */
export function partitionAddress(address: string, partition: number, partitions: number): string {
  return subAddress(address, `partition-${partition}`, partitions);
}

/**
 * Returns whether the address holds a partition. It does not if it is unused, or its creation was not finished.
 * @throws OperatingError ENOTEMPTY if it holds other objects
 */
export function holdsPartition(connect: ConnectStore, address: string): Promise<boolean> {
  return withDirectory(objectOpener(connect), address, async (directory) => {
    const names = await directory.list('');
    if (names.includes(SUPERBLOCK_FILE)) return !(await isMarked(directory));
    await checkUnused(directory);
    return false;
  });
}

/** Deletes the catalog of a store. A partition that was never opened has nothing else in a store. */
export function eraseCatalog(connect: ConnectStore, address: string): Promise<void> {
  return withStore(connect, address, async (client) => {
    for await (const { objects } of listPages(client, CATALOG_PREFIX)) {
      for (const { key } of objects) await client.delete([key]);
    }
  });
}

/** Writes only while the cluster has no configuration. No node can run without one. */
export function unpublished({ kv, name }: Pick<PartitionInEtcd, 'kv' | 'name'>): GuardedWrite {
  return guardedBy(kv, { key: CONFIG_KEY, createRevision: 0 }, () => clusterExists(name));
}

function guardedBy(kv: KeyValueStore, guard: RevisionCondition, refusal: () => OperatingError): GuardedWrite {
  return async (operations, conditions = []) => {
    const outcome = await kv.transact([guard, ...conditions], operations);
    if (outcome.succeeded) return outcome;
    // etcd does not say which of the conditions has failed.
    const guardAlone = await kv.transact([guard], []);
    if (!guardAlone.succeeded) throw refusal();
    return outcome;
  };
}

/** Works like `unpublished` for the keys of one partition, which may be in a further etcd. */
export async function unpublishedLog({ kv, name, partition }: PartitionInEtcd): Promise<GuardedWrite> {
  const write = unpublished({ kv, name });
  const own = await kv.logEtcds?.of(partition);
  if (own === undefined) return write;
  const guard = await takeFence(own, partition, newUuid(systemRandom), () => write([]));
  return guardedBy(
    own,
    guard,
    () => new OperatingError('EBUSY', `another process has taken over partition ${partition}`),
  );
}

function formMembership({ name, partition, partitions, code, disks, slots }: NewPartition): Membership {
  const member = (
    number: number,
    role: PoolMember['role'],
    directory: string,
    zone: string | undefined,
  ): PoolMember => ({
    number,
    role,
    directory,
    zone,
    id: newUuid(systemRandom),
    state: 'active',
    voter: role === 'witness',
  });
  const stores = disks.map(({ address, zone }, index) =>
    member(index + 1, 'data', partitionAddress(address, partition, partitions), zone),
  );
  // The witness is written first, so that it names every store that an interrupted attempt has touched.
  const members = [member(disks.length + 1, 'witness', witnessAddress(name, partition), undefined), ...stores];
  const poolName = partitionName(name, partition);
  return {
    epoch: 0,
    version: 1,
    poolId: partition === 0 && slots !== undefined ? slots.poolId : newUuid(systemRandom),
    poolName,
    k: code.k,
    m: code.m,
    lastNumber: members.length,
    members,
  };
}

type PlacedPartition = Omit<NewPartition, 'code' | 'disks'>;

async function formKeySlots(
  { clusterKeys, partition, slots }: PlacedPartition,
  poolId: Uuid,
): Promise<KeySlotList | undefined> {
  if (clusterKeys === undefined) return undefined;
  if (partition === 0) return must(slots, 'an encrypted cluster has key slots').keySlots;
  const keys = must(partitionKeys(clusterKeys, partition), 'the cluster is encrypted');
  return slotsFor(keys, poolId, [{ kind: 'key-file', secret: partitionSecret(clusterKeys, partition) }]);
}

/** Makes a cluster's master key, and a slot for each of the operator's keys. */
export async function newEncryption(
  secrets: readonly Omit<NewSlot, 'number'>[],
  clusterKeys = new PoolKeys(systemRandom.bytes(KEY_BYTES)),
): Promise<ClusterEncryption> {
  const poolId = newUuid(systemRandom);
  return { clusterKeys, slots: { poolId, keySlots: await slotsFor(clusterKeys, poolId, secrets) } };
}

async function slotsFor(
  keys: PoolKeys,
  poolId: Uuid,
  wanted: readonly Omit<NewSlot, 'number'>[],
): Promise<KeySlotList> {
  const slots: KeySlot[] = [];
  for (const secret of wanted) {
    const numbered = { ...secret, number: slots.length + 1 };
    const slot = await createSlot({ clock: systemClock, random: systemRandom }, keys, poolId, numbered);
    slots.push(slot);
  }
  return signSlots(keys, poolId, { epoch: 0, version: 1, lastNumber: slots.length, slots });
}

/** Writes the superblocks, which stay marked as unfinished, and the head of an empty log. */
export async function writePartition(
  options: PlacedPartition,
  membership: Membership,
  write: GuardedWrite,
): Promise<void> {
  const { name, partition, partitions, leaseSeconds, logEtcd, connect = connectS3 } = options;
  const { poolId } = membership;
  const place = { cluster: name, partition, partitions, leaseSeconds };
  await initialiseDisks({
    opener: objectOpener(withWitness(options, connect, write)),
    membership,
    settings: logEtcd === undefined ? place : { ...place, logEtcd },
    created: new Date(systemClock.now().seconds * 1000).toISOString(),
    keySlots: await formKeySlots(options, poolId),
  });
  const head: Head = { poolId, point: storedPoint(originLogPoint), epoch: 0, logBytes: 0 };
  await write([{ put: headKey(partition), value: encodeRegistryRecord(head) }]);
}

/**
 * Creates a partition of a cluster that has no configuration yet, and resolves with its definition. It first removes
 * what an interrupted attempt has left, and after a failure what it has created.
 * @throws OperatingError EEXIST if the cluster exists, or a store is already a disk; the error of a store or of etcd
 */
export async function createPartition(options: NewPartition): Promise<PoolDefinition> {
  const { kv, name, partition, code, disks, connect = connectS3 } = options;
  if (disks.length >= POOL_DISKS_MAX) refuse('EINVAL', `a cluster has at most ${POOL_DISKS_MAX - 1} stores`);
  const zones = disks.map(({ zone }) => zone);
  checkCodeFitsDisks(code, zones);

  const written = formMembership(options);
  const write = unpublished(options);
  const opener = objectOpener(withWitness(options, connect, write));
  await abandonPartition(options);
  try {
    await writePartition(options, written, write);
    await clearMarks(opener, written);
    const { definition } = await readPartition(kv, name, partition);
    return definition;
  } catch (error) {
    await abandonPartition(options).catch(ignoreInCleanup);
    // A store whose superblock was removed again may still have an empty catalog.
    for (const { role, directory } of written.members) {
      if (role === 'data') await eraseIfEmpty(connect, directory).catch(ignoreInCleanup);
    }
    throw error;
  }
}

async function eraseIfEmpty(connect: ConnectStore, address: string): Promise<void> {
  const directory = await openObjectDirectory(await connect(address));
  await directory.erase().finally(() => directory.close());
}

/**
 * Removes a partition that was never opened from etcd and from its stores.
 * @throws OperatingError EEXIST if the cluster exists, or the partition was in use
 */
export async function abandonPartition(options: PartitionStores): Promise<void> {
  const { kv, name, partition, connect = connectS3 } = options;
  const write = unpublished(options);
  const prefix = partitionPrefix(partition);
  const { values } = await write([{ get: headKey(partition) }]);
  const head = values[0]?.[0];
  const found = await readPartition(kv, name, partition).catch((thrown: unknown) => {
    if (!isErrno(thrown, 'ENOENT')) throw thrown;
  });
  // Only a leader writes the head again, and only a recovery writes a witness with a later epoch.
  const wasLed = head?.modRevision !== head?.createRevision;
  const wasRecovered = (found?.membership.epoch ?? 0) > 0;
  if (wasLed || wasRecovered) {
    throw new OperatingError('EEXIST', `etcd holds partition ${partition} of an earlier cluster "${name}"`, {
      hint: `Finish its recovery with "ostraka recover ${name}", or choose another name.`,
    });
  }

  for (const { role, directory } of found?.membership.members ?? []) {
    if (role !== 'data') continue;
    const superblock = await withDirectory(objectOpener(connect), directory, readSuperblock).catch(ignoreAsUnknown);
    // A leader adds features to the superblocks of a partition that it opens.
    const wasOpened = superblock?.features?.includes('lineage') === true;
    const isOwn = superblock?.membership.poolId === found?.membership.poolId;
    if (isOwn && !wasOpened) await eraseCatalog(connect, directory);
  }
  await write([{ delete: prefix, end: textPrefixEnd(prefix) }]);
}
