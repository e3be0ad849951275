/**
 * Restores one partition into an etcd that has lost it, or was rolled back.
 *
 *   source (index-source.ts) ─▶ witness and head in etcd, marked as recovering ─▶ lead, in an epoch above any in the
 *   stores
 *     ─▶ locate the blobs ─▶ checkpoint ─▶ clear the mark
 *
 * Nothing is freed, and an interrupted recovery can be repeated from the beginning.
 */
import { must } from '../../../base/assert.js';
import { systemClock } from '../../../base/async/clock.js';
import { newestAuthentic } from '../../../base/crypto/key-slots.js';
import type { BucketLayout } from '../../../base/data/bucket-layout.js';
import { EPOCH_MAX } from '../../../base/data/ids.js';
import { OperatingError } from '../../../base/errors.js';
import { CHANGE_STEP_ROWS } from '../../../base/limits.js';
import { textPrefixEnd } from '../../api/key-value.js';
import { leaderKey, newPartitionKey, partitionPrefix } from '../../api/keys.js';
import { seedOperations } from '../../log/checkpoint-record.js';
import { headKey, storedPoint, type Head } from '../../log/layout.js';
import { assignLogEtcd } from '../../registry/log-etcds.js';
import { encodeRegistryRecord } from '../../registry/records.js';
import { withDirectory } from '../../../data/disk/identity/disk-opener.js';
import { createSuperblock } from '../../../data/disk/identity/superblock-file.js';
import { objectOpener } from '../../../data/disk/object/object-opener.js';
import { relocate } from '../../../engine/durability/recover/relocate.js';
import { finishRestore, hasHadLoans } from '../../../engine/durability/recover/restore.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import { parseFreeKey, tableRange, TABLES } from '../../../metadata/index/schema/tables.js';
import { findBlobPaths, type RecoveryReport } from '../../../pool/offline/recover-pool.js';
import { EPOCHS_AWAY } from '../../../pool/offline/recovery-disks.js';
import { openPool } from '../../../pool/open-pool.js';
import type { Pool } from '../../../pool/pool.js';
import { unpublished, unpublishedLog } from './create-partition.js';
import type { IndexSource, PartitionRecovery } from './index-source.js';
import { takeOfflineLead } from './lead-offline.js';
import { withWitness } from './read-partition.js';

/** The outcome of a partition's recovery, with what is needed to rebuild the bucket map. */
export interface RecoveredPartition extends Omit<RecoveryReport, 'rows' | 'setAside'> {
  readonly buckets: readonly string[];
  /** The layouts of the buckets that have ever moved. */
  readonly layouts: readonly BucketLayout[];
}

interface Outcome extends RecoveredPartition {
  /** True if the partition has no bucket, and nothing but the root directory. */
  readonly isEmpty: boolean;
}

/** Writes the partition's witness and the head of its log, as if a leader had trimmed the whole log. */
async function seedEtcd({ found, kv, keys, connect }: PartitionRecovery, source: IndexSource): Promise<void> {
  const { superblocks, membership: before } = found;
  const { cluster: name, partition } = found.place;
  const { poolId } = before;
  // A store that is missing now may have seen later epochs.
  const seen = Math.max(found.epoch, source.point.epoch, source.missed?.epoch ?? 0);
  const farAhead = Math.min(seen + EPOCHS_AWAY, EPOCH_MAX - EPOCHS_AWAY);
  const epoch = Math.max(seen + 1, farAhead);

  const writeFirstEtcd = unpublished({ kv, name });
  await writeFirstEtcd([{ delete: leaderKey(partition) }, { delete: newPartitionKey(partition) }]);
  await assignLogEtcd(writeFirstEtcd, partition, found.place.logEtcd);
  const write = await unpublishedLog({ kv, name, partition });
  const prefix = partitionPrefix(partition);
  await write([{ delete: prefix, end: textPrefixEnd(prefix) }]);

  const witness = before.members.find(({ role }) => role === 'witness');
  if (witness === undefined || epoch >= EPOCH_MAX) {
    throw new OperatingError('EINVAL', `partition ${partition} has no witness or no epoch left`);
  }
  const allFeatures = superblocks.flatMap((each) => each.features ?? []);
  const features = [...new Set(allFeatures)].sort();
  const lists = superblocks.map(({ keySlots }) => keySlots);
  const opener = objectOpener(withWitness({ kv, name, partition }, connect, write));
  await withDirectory(opener, witness.directory, (directory) =>
    createSuperblock(directory, {
      ...must(superblocks[0], 'a store was found'),
      diskId: witness.id,
      diskNumber: witness.number,
      features,
      keySlots: keys === undefined ? undefined : newestAuthentic(keys, poolId, lists),
      membership: { ...before, epoch: epoch + 1, version: before.version + 1, recovering: true },
    }),
  );

  const head: Head = { poolId, point: storedPoint(source.point), epoch, logBytes: 0 };
  if (found.missing.length > before.m) head.missingStores = [...found.missingAddresses];
  const runs = source.kind === 'checkpoint' ? source.checkpoint?.runs : undefined;
  for (const operation of seedOperations(partition, runs ?? [])) await write([operation]);
  await write([{ put: headKey(partition), value: encodeRegistryRecord(head) }]);
}

/**
 * A shard may be found again in a place that a move had vacated. If none is, the search for stranded records frees the
 * place.
 */
async function keepVacatedPlaces({ index }: Pool): Promise<void> {
  for await (const rows of pages(index, tableRange(TABLES.free, CHANGE_STEP_ROWS), systemClock)) {
    await index.transact((tx) => {
      for (const { key } of rows) {
        if (parseFreeKey(key).serial !== 0) tx.delete(key);
      }
    });
  }
}

async function hasOnlyRoot({ index }: Pool): Promise<boolean> {
  const inodes = await index.scan(tableRange(TABLES.inode, 2));
  return inodes.length < 2;
}

async function reconcile(pool: Pool, progress: PartitionRecovery['progress']): Promise<Outcome> {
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
  const lostFiles = await findBlobPaths(index, systemClock, located.lostBlobs);

  await finishRestore(index, log.epoch, await hasHadLoans(diskSet));
  await external.checkpoint();
  const recovered = { ...diskSet.membership, epoch: log.epoch, recovering: undefined };
  await diskSet.changeMembership(recovered, () => external.confirm());

  const buckets = pool.namespace.objects.buckets.all();
  const layouts = buckets.flatMap(
    ({ directory }) => pool.namespace.metadataStore.splitBuckets.layoutOf(directory) ?? [],
  );
  const isEmpty = buckets.length === 0 && (await hasOnlyRoot(pool));
  return { ...located, lostFiles, layouts, isEmpty, buckets: buckets.map(({ name }) => name) };
}

/** Recovers a partition from the index in `source`. The cluster must have no configuration in etcd. */
export async function recoverPartition(options: PartitionRecovery, source: IndexSource): Promise<Outcome> {
  const { found, log, progress } = options;
  const { definition } = found;
  await seedEtcd(options, source);
  const lead = await takeOfflineLead({
    ...options,
    definition,
    place: { name: found.place.cluster, partition: found.place.partition },
  });
  try {
    // This machine may have no definition of the pool.
    const environment = { ...lead.environment, changeDefinition: () => Promise.resolve() };
    const quiet = (): void => undefined;
    const pool = await openPool({
      environment,
      definition,
      readOnly: true,
      restoring: true,
      log,
      progress: quiet,
      onInvalidate: quiet,
    });
    return await reconcile(pool, progress).finally(() => pool.close());
  } finally {
    await lead.release();
  }
}
