/**
 * Restores a cluster whose etcd is lost or was rolled back, for `ostraka recover`. The configuration is removed first
 * and written last, so no node can start in between.
 */
import { must } from '../../../base/assert.js';
import { systemClock, systemRandom } from '../../../base/async/clock.js';
import type { KeySlotList } from '../../../base/crypto/key-slot-format.js';
import type { PoolKeys } from '../../../base/crypto/pool-keys.js';
import { asOperatingError, isErrno, OperatingError } from '../../../base/errors.js';
import type { Log } from '../../../base/log.js';
import { textPrefixEnd, type KeyValueStore } from '../../api/key-value.js';
import { BUCKETS_PREFIX, CONFIG_KEY, newPartitionKey, ROLLBACK_KEY } from '../../api/keys.js';
import { partitionName, siblingAddress } from '../../../pool/config/partition-name.js';
import type { ConnectStore } from '../../log/checkpoint-objects.js';
import { findHead, forkedKey, logPoint, readLog } from '../../log/layout.js';
import { hasForked, lacksLogPoint } from '../../log/rollback-check.js';
import { BucketMap } from '../../partitions/bucket-map.js';
import { rebuiltMap } from '../../partitions/rebuilt-map.js';
import { createConfig } from '../../registry/changes.js';
import { namedLogEtcd } from '../../registry/log-etcds.js';
import { findRegistry } from '../../registry/registry.js';
import type { Folders } from '../../../pool/config/folders.js';
import { findDefinition, type PoolDefinition, dataPlaces } from '../../../pool/config/pool-definition.js';
import { connectS3 } from '../../../data/disk/s3/connect.js';
import type { RecoveryOptions } from '../../../pool/offline/recover-pool.js';
import { holdsPartition, partitionAddress, unpublished } from './create-partition.js';
import {
  chooseSource,
  reachedPoint,
  type IndexSource,
  type PartitionRecovery,
  type RolledBackLog,
} from './index-source.js';
import { takeLocalLock } from './local-lock.js';
import { partitionKeys } from './partition-keys.js';
import { recoverPartition, type RecoveredPartition } from './recover-partition.js';
import { saveReplica } from './save-replica.js';
import { blockPublicAccessAgain } from './shared-settings.js';
import { surveyPartition, type SurveyedPartition } from './survey-stores.js';

/** A restored etcd revives the leases in its snapshot, and expires them this much later than their time to live. */
const LEASE_MARGIN_MS = 5000;
const NODES_POLL_MS = 250;

export interface ClusterRecoveryOptions extends Pick<RecoveryOptions, 'progress'> {
  readonly folders: Folders;
  readonly name: string;
  /** The etcd that is to hold the cluster. */
  readonly kv: KeyValueStore;
  /**
   * Stores as they were given to `cluster init`. They are searched besides those that this machine's definitions name.
   */
  readonly disks: readonly string[];
  /** Returns the keys of partition 0. It is called only for an encrypted cluster. */
  readonly unlock: (definition: PoolDefinition, lists: readonly KeySlotList[]) => Promise<PoolKeys | undefined>;
  /** May refuse the stores of partition 0, if etcd has lost the cluster. */
  readonly checkStores?: ((found: SurveyedPartition) => Promise<void>) | undefined;
  readonly log: Log;
  /** The default connects to S3. */
  readonly connect?: ConnectStore | undefined;
}

/** How one partition will be recovered, and from which index. */
export interface PartitionPlan {
  readonly recovery: PartitionRecovery;
  readonly source: IndexSource;
  /** etcd still has the cluster, in an older state. */
  readonly rolledBack: boolean;
}

export interface RecoveredCluster {
  readonly partitions: readonly RecoveredPartition[];
  /** The buckets that a partition has although S3 reaches the one of that name in another partition. */
  readonly shadowed: readonly { readonly bucket: string; readonly partition: number }[];
}

async function survey(
  { folders, name, disks, connect = connectS3 }: ClusterRecoveryOptions,
  partition: number,
  more: readonly string[] = [],
): Promise<SurveyedPartition> {
  const known = await findDefinition(folders, partitionName(name, partition));
  const defined = known?.cluster === undefined ? [] : dataPlaces(known.members);
  const found = await surveyPartition(connect, [
    ...defined,
    ...more,
    ...disks.map((address) => partitionAddress(address, partition, 1)),
  ]);

  const { poolId, name: pool } = found.definition;
  if (found.place.cluster !== name || found.place.partition !== partition) {
    throw new OperatingError(
      'EINVAL',
      `the stores hold pool "${pool}" of cluster "${found.place.cluster}", not of "${name}"`,
    );
  }
  if (known !== undefined && known.poolId !== poolId) {
    throw new OperatingError('EEXIST', `this machine has another pool named "${pool}" than the stores`);
  }
  return found;
}

/** @throws OperatingError if no store has the partition, but one of them cannot tell */
async function wasAdded(
  options: ClusterRecoveryOptions,
  partition: number,
  addresses: readonly string[],
): Promise<boolean> {
  const { folders, name, connect = connectS3 } = options;
  const known = await findDefinition(folders, partitionName(name, partition));
  if (known?.cluster?.name === name) return true;
  const answers = await Promise.all(
    addresses.map((address) => holdsPartition(connect, address).catch(asOperatingError)),
  );
  if (answers.includes(true)) return true;
  for (const answer of answers) {
    if (answer instanceof OperatingError) throw answer;
  }
  return false;
}

/**
 * Every partition has the stores of partition 0, so those that were added later are looked for there.
 * @param partitionsInEtcd the number of partitions that etcd knows
 */
async function surveyAll(
  options: ClusterRecoveryOptions,
  first: SurveyedPartition,
  partitionsInEtcd: number,
): Promise<SurveyedPartition[]> {
  const readable = dataPlaces(first.membership.members).filter((address) => !first.missingAddresses.includes(address));
  const surveyed = [first];
  for (let partition = 1; ; partition++) {
    const addresses = readable
      .map((address) => siblingAddress(address, partition))
      .filter((address) => !readable.includes(address));
    const isKnown = partition < Math.max(partitionsInEtcd, first.place.partitions);
    const exists = isKnown || (await wasAdded(options, partition, addresses));
    if (!exists) return surveyed;
    surveyed.push(await survey(options, partition, addresses));
  }
}

/**
 * @throws OperatingError if the partition's log belongs into a further etcd that is unknown, or that another cluster
 * uses for it
 */
async function checkLogEtcd(kv: KeyValueStore, { place, definition }: SurveyedPartition): Promise<void> {
  const { partition, logEtcd } = place;
  if (logEtcd === undefined) return;
  const logEtcds = await kv.logEtcds?.all();
  const head = await findHead(namedLogEtcd(logEtcds, logEtcd).kv, partition);
  if (head !== undefined && head.poolId !== definition.poolId && head.epoch > 0) {
    throw new OperatingError(
      'EEXIST',
      `etcd "${logEtcd}" holds partition ${partition} of another cluster of this name`,
    );
  }
}

/** Returns what etcd has of a partition's log, and whether the stores or this machine know a point that it lacks. */
async function examineLog(
  options: ClusterRecoveryOptions,
  found: SurveyedPartition,
): Promise<(RolledBackLog & { lacks: boolean }) | undefined> {
  const { kv } = options;
  const { partition } = found.place;
  const reached = await reachedPoint({ ...options, found });
  const state = await readLog({ kv, partition, poolId: found.definition.poolId }).catch((thrown: unknown) => {
    if (!isErrno(thrown, 'ENOENT')) throw thrown;
  });
  if (state === undefined) return undefined;

  const lacks = reached !== undefined && lacksLogPoint(state, reached);
  const { succeeded: hasNoForkMark } = await kv.transact([{ key: forkedKey(partition), createRevision: 0 }], []);
  const forked = !hasNoForkMark || (lacks && hasForked(state, reached));
  return { head: logPoint(state.head.point), lacks, forked };
}

/**
 * Finds and verifies the newest index of each partition. It changes nothing, except that this machine's replicas may
 * catch up.
 * @throws OperatingError EALREADY if etcd has the cluster and was not rolled back; the errors of `surveyPartition` and
 * `chooseSource`
 */
export async function planClusterRecovery(options: ClusterRecoveryOptions): Promise<PartitionPlan[]> {
  const { folders, name, kv, log, progress, connect = connectS3 } = options;
  const registry = await findRegistry(kv);
  progress('Looking for checkpoints in the stores…');
  const first = await survey(options, 0);
  if (registry === undefined) await options.checkStores?.(first);
  const surveyed = await surveyAll(options, first, registry?.config.partitions ?? 0);
  for (const found of surveyed) await checkLogEtcd(kv, found);

  // A further etcd keeps its logs when the first one is lost.
  const logs = await Promise.all(
    surveyed.map(async (found) => {
      const mayHaveLog = registry !== undefined || found.place.logEtcd !== undefined;
      return mayHaveLog ? examineLog(options, found) : undefined;
    }),
  );
  const isIntact =
    registry?.config.partitions === surveyed.length &&
    registry.rollback === undefined &&
    logs.every((each) => each?.lacks === false);
  if (isIntact) {
    throw new OperatingError(
      'EALREADY',
      `etcd has cluster "${name}" with all that is known of it, so it needs no recovery`,
      {
        hint: `See "ostraka cluster status ${name}". To restore the cluster into another etcd, give that with --etcd.`,
      },
    );
  }

  const known = await findDefinition(folders, name);
  const encryption = known?.encryption ?? first.definition.encryption;
  const lists = first.superblocks.map(({ keySlots }) => keySlots).filter((list) => list !== undefined);
  const clusterKeys = await options.unlock({ ...first.definition, encryption }, lists);

  const plans: PartitionPlan[] = [];
  for (const [partition, found] of surveyed.entries()) {
    progress(`Verifying the index of partition ${partition}…`);
    const recovery = { folders, kv, log, progress, connect, found, keys: partitionKeys(clusterKeys, partition) };
    const source = await chooseSource(recovery, logs[partition]);
    plans.push({ recovery, source, rolledBack: registry !== undefined });
  }
  return plans;
}

/** @throws OperatingError EBUSY if a node is running */
async function awaitStoppedNodes({ kv, found, progress }: PartitionRecovery): Promise<void> {
  const { cluster, leaseSeconds } = found.place;
  progress('Checking that all nodes have stopped…');
  const endMs = systemClock.monotonicMs() + leaseSeconds * 1000 + LEASE_MARGIN_MS;
  for (;;) {
    const registry = await findRegistry(kv);
    const running = registry === undefined ? [] : [...registry.alive.keys()];
    if (running.length === 0) return;
    if (systemClock.monotonicMs() > endMs) {
      throw new OperatingError('EBUSY', `nodes of cluster "${cluster}" are running`, {
        hint: `Run "ostraka stop ${cluster}" on these nodes: ${running.join(', ')}`,
      });
    }
    await systemClock.sleep(NODES_POLL_MS);
  }
}

/** Gives the stores all that only etcd has of the indexes, because the recovery erases the logs. */
async function saveLogs(plans: readonly PartitionPlan[]): Promise<void> {
  for (const { recovery, source } of plans) {
    if (source.kind !== 'etcd') continue;
    const { definition, missingAddresses } = recovery.found;
    const lock = await takeLocalLock(recovery.folders, definition.name, 'replica');
    await saveReplica({ ...recovery, definition }, undefined, missingAddresses).finally(() => lock.close());
  }
}

/** Carries out the plan. After a failure, the whole recovery can be repeated. */
export async function recoverCluster(plans: readonly PartitionPlan[]): Promise<RecoveredCluster> {
  const first = must(plans[0], 'a cluster has a partition');
  const { kv, keys, found, progress } = first.recovery;
  if (first.rolledBack) await awaitStoppedNodes(first.recovery);
  await saveLogs(plans);
  // The cluster's nodes and settings stay.
  if (first.rolledBack) await kv.transact([], [{ delete: CONFIG_KEY }, { delete: ROLLBACK_KEY }]);

  const { cluster: name, leaseSeconds } = found.place;
  const write = unpublished({ kv, name });
  const map = new BucketMap({ kv, masterKey: keys?.exportMaster() });
  await write([{ delete: ROLLBACK_KEY }, { delete: BUCKETS_PREFIX, end: textPrefixEnd(BUCKETS_PREFIX) }]);

  const partitions: RecoveredPartition[] = [];
  for (const [partition, { recovery, source }] of plans.entries()) {
    progress(`Restoring partition ${partition}…`);
    const { isEmpty, ...recovered } = await recoverPartition(recovery, source);
    partitions.push(recovered);
    // The index of an added partition may be from before it had copied the definitions of partition 0.
    if (partition >= found.place.partitions && isEmpty) {
      await write([{ put: newPartitionKey(partition), value: new Uint8Array(0) }]);
    }
  }

  const { layouts, shadowed } = rebuiltMap(partitions);
  for (const layout of layouts) {
    const key = map.keyOf(layout.name);
    if (key !== undefined) await write([{ put: key, value: map.encode(layout) }]);
  }

  await blockPublicAccessAgain(kv);
  const wasUpgraded = found.superblocks.some(({ features }) => features?.includes('incremental-checkpoints'));
  const nodesLostSeconds = first.rolledBack || wasUpgraded ? undefined : systemClock.now().seconds;
  await createConfig(
    kv,
    { name, partitions: plans.length, leaseSeconds, encrypted: keys !== undefined, nodesLostSeconds },
    systemRandom,
  );
  return { partitions, shadowed };
}
