/**
 * Restores one partition into an etcd that has lost it.
 *
 *   choose and verify the source ─▶ witness and head in etcd, marked as recovering ─▶ lead, in an epoch above any in the stores
 *     ─▶ locate the blobs ─▶ checkpoint ─▶ clear the mark
 *
 * Nothing but superseded checkpoints is freed, and an interrupted recovery can be repeated from the beginning.
 */
import { must } from '../../base/assert.js';
import { systemClock } from '../../base/async/clock.js';
import { newestAuthentic } from '../../base/crypto/key-slots.js';
import { EPOCH_MAX } from '../../base/data/ids.js';
import { asOperatingError, OperatingError } from '../../base/errors.js';
import { CHANGE_STEP_ROWS } from '../../base/limits.js';
import { prefixEnd } from '../../cluster/api/key-value.js';
import { leaderKey, partitionPrefix } from '../../cluster/api/keys.js';
import { readCheckpoint, type ConnectStore } from '../../cluster/log/checkpoint-objects.js';
import { checkpointsKey, headKey, logPoint, storedPoint, type Checkpoint, type Head } from '../../cluster/log/layout.js';
import { encodeRecord } from '../../cluster/registry/records.js';
import { withDirectory } from '../../disk/identity/disk-opener.js';
import { createSuperblock } from '../../disk/identity/superblock-file.js';
import { objectOpener } from '../../disk/object/object-opener.js';
import { relocate } from '../../durability/recover/relocate.js';
import { finishRestore } from '../../durability/recover/restore.js';
import { ExportReader } from '../../index/export.js';
import { pages } from '../../index/kv/pages.js';
import { parseFreeKey, tableRange, TABLES } from '../../index/schema/tables.js';
import { compareAdvance, originPoint } from '../../quorum/api/point.js';
import type { LogPoint } from '../../quorum/api/state-machine.js';
import { filesOfBlobs, type RecoveryOptions, type RecoveryReport } from '../offline/recover-pool.js';
import { EPOCHS_AWAY } from '../offline/recovery-disks.js';
import { checkKeys } from '../pool/key-check.js';
import { openPool } from '../pool/open-pool.js';
import type { Pool } from '../pool/pool.js';
import { unpublished } from './create-partition.js';
import { ciphersOf, openPartitionReplica, type PartitionOnNode } from './follow.js';
import { takeOfflineLead } from './lead-offline.js';
import { takeLocalLock } from './local-lock.js';
import { withWitness } from './read-partition.js';
import type { SurveyedPartition } from './survey-stores.js';

export interface PartitionRecovery extends Pick<PartitionOnNode, 'folders' | 'kv' | 'keys' | 'log'>, Pick<RecoveryOptions, 'progress'> {
  readonly found: SurveyedPartition;
  readonly connect: ConnectStore;
}

/** Where a partition's index comes from. */
export interface IndexSource {
  /** `replica` is this machine's working replica, and `empty` means that the partition has never had a checkpoint. */
  readonly kind: 'checkpoint' | 'replica' | 'empty';
  readonly point: LogPoint;
  /** The newest intact checkpoint. */
  readonly checkpoint: Checkpoint | undefined;
  /** Describes the newer checkpoints, and a newer replica, that are damaged. */
  readonly damaged: readonly string[];
}

export interface RecoveredPartition extends Omit<RecoveryReport, 'rows' | 'setAside'> {
  readonly buckets: readonly string[];
}

/** Finds the newest intact index. @throws OperatingError EIO if there is none, although the partition has or may have a checkpoint */
export async function chooseSource(options: PartitionRecovery): Promise<IndexSource> {
  const { found, keys, connect } = options;
  checkKeys(found.definition, found.superblocks, keys);
  const damaged: string[] = [];
  let checkpoint: Checkpoint | undefined;
  for (const candidate of found.checkpoints) {
    try {
      const reader = await ExportReader.open(readCheckpoint(connect, candidate), `checkpoint ${candidate.name}`, ciphersOf(keys).export);
      await reader.verify(systemClock);
      checkpoint = candidate;
      break;
    } catch (thrown) {
      damaged.push(asOperatingError(thrown).message);
    }
  }
  const point = checkpoint === undefined ? originPoint : logPoint(checkpoint.point);
  const newer = await newerReplica(options, point, damaged);
  if (newer !== undefined) return { kind: 'replica', point: newer, checkpoint, damaged };
  if (checkpoint !== undefined) return { kind: 'checkpoint', point, checkpoint, damaged };
  const obstacles = [...damaged, ...found.missing];
  if (obstacles.length === 0 || found.epoch === 0) return { kind: 'empty', point, checkpoint, damaged };
  throw new OperatingError('EIO', `partition ${found.place.partition} has no usable checkpoint (${obstacles.join('; ')})`, {
    hint: 'Bring back its stores, or run the command on a node that has not been rebooted, and so still has a replica.',
  });
}

/** Every leader began with all durable entries, so a replica that is further than a checkpoint continues it. */
async function newerReplica(options: PartitionRecovery, than: LogPoint, damaged: string[]): Promise<LogPoint | undefined> {
  const { definition } = options.found;
  const lock = await takeLocalLock(options.folders, definition.name, 'replica');
  try {
    const replica = await openPartitionReplica({ ...options, definition }, () => undefined);
    try {
      const { point } = replica;
      if (point === undefined || point.epoch === 0 || compareAdvance(point, than) <= 0) return undefined;
      const damage = await replica.verify(() => Promise.resolve());
      if (damage !== undefined) damaged.push(`this machine's replica is damaged: ${damage}`);
      return damage === undefined ? point : undefined;
    } finally {
      await replica.close();
    }
  } finally {
    await lock.close();
  }
}

/** Writes the partition's witness and the head of its log, as if a leader had trimmed the whole log. */
async function seedEtcd({ found, kv, keys, connect }: PartitionRecovery, source: IndexSource): Promise<void> {
  const { superblocks, membership: before } = found;
  const { cluster: name, partition } = found.place;
  const { poolId } = before;
  // A store that is missing now may have seen later epochs.
  const seen = Math.max(found.epoch, source.point.epoch);
  const epoch = Math.max(seen, Math.min(seen + EPOCHS_AWAY, EPOCH_MAX - EPOCHS_AWAY));
  const write = unpublished({ kv, name });
  const prefix = partitionPrefix(partition);
  await write([{ delete: leaderKey(partition) }, { delete: prefix, end: prefixEnd(prefix) }]);
  const witness = before.members.find(({ role }) => role === 'witness');
  if (witness === undefined || epoch >= EPOCH_MAX)
    throw new OperatingError('EINVAL', `partition ${partition} has no witness or no epoch left`);
  const features = [...new Set(superblocks.flatMap((each) => each.features ?? []))].sort();
  const lists = superblocks.map(({ keySlots }) => keySlots);
  await withDirectory(objectOpener(withWitness({ kv, name, partition }, connect, write)), witness.directory, (directory) =>
    createSuperblock(directory, {
      ...must(superblocks[0], 'a store was found'),
      ...{ diskId: witness.id, diskNumber: witness.number, features, keySlots: keys && newestAuthentic(keys, poolId, lists) },
      membership: { ...before, epoch: epoch + 1, version: before.version + 1, recovering: true },
    }),
  );
  const head: Head = { poolId, point: storedPoint(source.point), epoch, logBytes: 0 };
  const checkpoint = source.kind === 'checkpoint' ? source.checkpoint : null;
  await write([
    { put: headKey(partition), value: encodeRecord(head) },
    { put: checkpointsKey(partition), value: encodeRecord({ base: checkpoint, newest: checkpoint }) },
  ]);
}

/** A shard may be found again in a place that a move had vacated. If none is, the search for stranded records frees the place. */
async function keepVacatedPlaces({ index }: Pool): Promise<void> {
  for await (const rows of pages(index, tableRange(TABLES.free, CHANGE_STEP_ROWS), systemClock))
    await index.transact((tx) => {
      for (const { key } of rows) if (parseFreeKey(key).serial !== 0) tx.delete(key);
    });
}

async function reconcile(pool: Pool, progress: PartitionRecovery['progress']): Promise<RecoveredPartition> {
  const { index, storage, diskSet, log } = pool;
  const external = must(log.external, 'the log is on etcd');
  await keepVacatedPlaces(pool);
  const located = await relocate({
    index,
    storage,
    diskSet,
    clock: systemClock,
    progress: (done, total) => progress('Locating data', { done, total }),
  });
  const lostFiles = await filesOfBlobs(index, systemClock, located.lostBlobs);
  await finishRestore(index, log.epoch);
  await external.checkpoint();
  await diskSet.changeMembership({ ...diskSet.membership, epoch: log.epoch, recovering: undefined }, () => external.confirm());
  return { ...located, lostFiles, buckets: pool.namespace.objects.buckets.all().map(({ name }) => name) };
}

/** The cluster must have no configuration in etcd. */
export async function recoverPartition(options: PartitionRecovery, source: IndexSource): Promise<RecoveredPartition> {
  const { found, log, progress } = options;
  const { definition } = found;
  await seedEtcd(options, source);
  const lead = await takeOfflineLead({ ...options, definition, place: { name: found.place.cluster, partition: found.place.partition } });
  try {
    // This machine may have no definition of the pool.
    const environment = { ...lead.environment, changeDefinition: () => Promise.resolve() };
    const quiet = (): void => undefined;
    const pool = await openPool({ environment, definition, readOnly: true, restoring: true, log, progress: quiet, onInvalidate: quiet });
    return await reconcile(pool, progress).finally(() => pool.close());
  } finally {
    await lead.release();
  }
}
