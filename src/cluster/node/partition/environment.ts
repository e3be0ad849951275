/**
 * The environment in which a partition's leader opens its pool: the log and the witness are in etcd, and all disks are
 * fenced stores.
 */
import { must } from '../../../base/assert.js';
import { systemClock } from '../../../base/async/clock.js';
import { OperatingError } from '../../../base/errors.js';
import { timeoutFactor } from '../../../pool/config/etcd-settings.js';
import type { PartitionLeadership } from '../../api/leadership.js';
import { openEtcdLog, type FullEtcdHandler } from '../../log/etcd-log.js';
import { fencedStores, responsiveStores } from '../../log/guarded-stores.js';
import { HighWaterMarks } from '../../log/high-water-marks.js';
import { LOGS_BYTES_MAX } from '../../log/limits.js';
import type { RestorableReplica } from '../../log/restore.js';
import { allNodesKnow, checkNodesKnow } from '../../registry/node-features.js';
import { findRegistry } from '../../registry/registry.js';
import { dataPlaces } from '../../../pool/config/pool-definition.js';
import { NativeStripeIo } from '../../../data/disk/device/native-stripe.js';
import { MixedStripeIo } from '../../../data/disk/object/mixed-stripe.js';
import { objectOpener } from '../../../data/disk/object/object-opener.js';
import { connectS3 } from '../../../data/disk/s3/connect.js';
import { nativeEnvironment, type NodeFeatures, type PoolEnvironment } from '../../../pool/environment.js';
import type { Journal, OpenQuorumLog } from '../../../metadata/quorum/api/quorum-log.js';
import { createPartitionCiphers, openPartitionReplica, openSeenPoint, type PartitionOnNode } from './follow.js';
import { readPartition, withWitness } from './read-partition.js';

export interface PartitionEnvironmentOptions extends PartitionOnNode {
  readonly leadership: PartitionLeadership;
  /** Called if the working replica fails. The next leader or follower builds a new one. */
  readonly workingFailed?: (() => void) | undefined;
  readonly whenFull?: FullEtcdHandler | undefined;
  /** The default is the partition's share of LOGS_BYTES_MAX. */
  readonly logBytesMax?: (() => number) | undefined;
}

/** The next leader is usually on another machine, so a journal in this one's memory could save nothing. */
const NO_JOURNAL: Journal = {
  capacityBytes: 0,
  freeBytes: () => 0,
  append: () => undefined,
  trim: () => undefined,
  recover: () => [],
  reset: () => undefined,
  close: () => undefined,
};

/** A cluster has no registry while it is created or recovered. */
function featuresOfNodes(kv: PartitionOnNode['kv']): NodeFeatures {
  return {
    know: async (feature) => {
      const registry = await findRegistry(kv);
      return registry === undefined || allNodesKnow(registry, feature, systemClock.now().seconds);
    },
    check: async (feature) => {
      const registry = await findRegistry(kv);
      if (registry !== undefined) checkNodesKnow(registry, feature);
    },
  };
}

/**
 * Returns the environment for one leadership.
 * @throws OperatingError ENOENT if etcd does not have the partition; the errors of `HighWaterMarks.check`
 */
export async function partitionEnvironment(options: PartitionEnvironmentOptions): Promise<PoolEnvironment> {
  const { folders, definition, kv, leadership, keys, log, workingFailed, whenFull } = options;
  const connectStore = options.connect ?? connectS3;
  const { name, partition } = must(options.place ?? definition.cluster, 'the pool is a partition');
  const { poolId } = definition;
  const { membership, place } = await readPartition(kv, name, partition);
  if (membership.poolId !== poolId) {
    throw new OperatingError('ENOENT', `etcd holds another pool as partition ${partition} of "${name}"`);
  }
  const { clock, random, chunkCodec, replicas, owner, changeDefinition } = nativeEnvironment(folders, definition, log, {
    keys,
  });

  // The definition may still name stores that have left.
  const stores = dataPlaces([...membership.members, ...definition.members]);
  const addresses = [...new Set(stores)];
  const active = membership.members.filter(({ role, state }) => role === 'data' && state !== 'failed').length;
  const needed = Math.max(1, active - membership.m);
  const spare = addresses.length - needed;
  const responsive = responsiveStores(connectStore, addresses, spare, clock);
  const fenced = fencedStores(responsive, leadership, clock);

  const seen = await openSeenPoint(options);
  const source = { kv, leadership, partition, poolId, clock, seen };
  const marks = await HighWaterMarks.check({ ...source, addresses, membership, connect: fenced });
  const { connect } = marks;
  const opener = objectOpener(
    withWitness({ kv, name, partition }, connect, (...request) => leadership.transact(...request)),
  );

  const { logBytesMax = () => LOGS_BYTES_MAX / place.partitions } = options;
  const logEtcd = await kv.logEtcds?.of(partition);
  const nodes = featuresOfNodes(kv);
  let replica: RestorableReplica | undefined;
  const openQuorumLog: OpenQuorumLog = (quorum) =>
    openEtcdLog(quorum, {
      ...source,
      connect,
      marks,
      whenFull,
      logBytesMax,
      logEtcd,
      log,
      ciphers: createPartitionCiphers(keys),
      timeoutFactor: definition.cluster === undefined ? undefined : timeoutFactor(definition.cluster.etcd),
      replica: must(replica, 'the working replica is opened before the log'),
      disks: must(quorum.disks, 'a pool passes its disks to the log'),
    });

  return {
    clock,
    random,
    keys,
    opener,
    replicas,
    owner,
    ...(chunkCodec && { chunkCodec }),
    ...(changeDefinition && { changeDefinition }),
    stripeIo: new MixedStripeIo(new NativeStripeIo(definition.code)),
    makeWitness: undefined,
    nodes,
    openWorkingReplica: async () => {
      replica = await openPartitionReplica(options, workingFailed);
      return replica;
    },
    openJournal: () => Promise.resolve(NO_JOURNAL),
    removeJournal: () => Promise.resolve(),
    layers: { openQuorumLog },
  };
}
