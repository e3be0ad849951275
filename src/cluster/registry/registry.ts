/** Reads the whole registry of a cluster at one revision. */
import { OperatingError } from '../../base/errors.js';
import { ClusterError } from '../../frontend/s3/api/partition.js';
import { textPrefixEnd, type KeyValueStore, type LogEtcdRecord, type StoredValue } from '../api/key-value.js';
import {
  ALIVE_PREFIX,
  CONFIG_KEY,
  LEADERS_PREFIX,
  LOG_ETCDS_KEY,
  NODES_PREFIX,
  PLACEMENT_KEY,
  PREFERRED_PREFIX,
  REGISTRY_PREFIX,
  ROLLBACK_KEY,
  SETTINGS_PREFIX,
} from '../api/keys.js';
import { decodeLogEtcds } from '../api/log-etcds.js';
import {
  aliveSchema,
  CONFIG_VERSION,
  configSchema,
  decodeRegistryRecord,
  leaderSchema,
  nodeSchema,
  placementSchema,
  preferredSchema,
  rollbackSchema,
  type AliveRecord,
  type ClusterConfig,
  type LeaderRecord,
  type NodeRecord,
  type RollbackRecord,
} from './records.js';

/** The record of a partition's leader, with the revision that identifies its leadership. */
export interface Leader extends LeaderRecord {
  /** The revision that created the leader's key. It identifies the leadership. */
  readonly revision: number;
}

/** A cluster's configuration, nodes and leaders, as etcd has them at one revision. */
export interface ClusterRegistry {
  readonly revision: number;
  /** The revision that created the cluster, or that of its last recovery. */
  readonly createRevision: number;
  readonly config: ClusterConfig;
  /** By name, in the order of the names. */
  readonly nodes: ReadonlyMap<string, NodeRecord>;
  readonly alive: ReadonlyMap<string, AliveRecord>;
  readonly leaders: ReadonlyMap<number, Leader>;
  /** The node that the operator chose for a partition. */
  readonly preferred: ReadonlyMap<number, string>;
  /**
   * The stored placement of the replicas, which `listReplicaHolders` interprets. Its revision is 0 until a node has
   * written it.
   */
  readonly placement: { readonly holders: readonly (readonly string[])[]; readonly revision: number };
  /** Settings that all nodes share, by name. The registry does not interpret them. */
  readonly settings: ReadonlyMap<string, StoredValue>;
  readonly logEtcds?: readonly LogEtcdRecord[];
  /** Present while the cluster is halted. */
  readonly rollback?: RollbackRecord | undefined;
}

/**
 * Reads the registry. Returns undefined if etcd holds no such cluster.
 * @throws OperatingError EBADMSG, and the errors of `KeyValueStore`
 */
export async function findRegistry(kv: KeyValueStore): Promise<ClusterRegistry | undefined> {
  const { revision, values } = await kv.transact([], [{ get: REGISTRY_PREFIX, end: textPrefixEnd(REGISTRY_PREFIX) }]);
  const [all = []] = values;
  const stored = all.find(({ key }) => key === CONFIG_KEY);
  if (stored === undefined) return undefined;
  const config = decodeRegistryRecord(configSchema, stored);
  if (config.version > CONFIG_VERSION.severalEtcds) {
    throw new OperatingError('ENOTSUP', `cluster "${config.name}" needs a newer version of Ostraka`, {
      hint: 'Upgrade this machine.',
    });
  }
  const below = (prefix: string): [string, StoredValue][] =>
    all.filter(({ key }) => key.startsWith(prefix)).map((value) => [value.key.slice(prefix.length), value]);
  const leader = (value: StoredValue): Leader => ({
    ...decodeRegistryRecord(leaderSchema, value),
    revision: value.createRevision,
  });
  const rollback = all.find(({ key }) => key === ROLLBACK_KEY);
  const placement = all.find(({ key }) => key === PLACEMENT_KEY);
  return {
    revision,
    createRevision: stored.createRevision,
    config,
    nodes: new Map(below(NODES_PREFIX).map(([name, value]) => [name, decodeRegistryRecord(nodeSchema, value)])),
    alive: new Map(below(ALIVE_PREFIX).map(([name, value]) => [name, decodeRegistryRecord(aliveSchema, value)])),
    leaders: new Map(below(LEADERS_PREFIX).map(([number, value]) => [Number(number), leader(value)])),
    preferred: new Map(
      below(PREFERRED_PREFIX).map(([number, value]) => [
        Number(number),
        decodeRegistryRecord(preferredSchema, value).node,
      ]),
    ),
    placement: {
      holders: placement ? decodeRegistryRecord(placementSchema, placement).holders : [],
      revision: placement?.modRevision ?? 0,
    },
    settings: new Map(below(SETTINGS_PREFIX)),
    logEtcds: decodeLogEtcds(all.find(({ key }) => key === LOG_ETCDS_KEY)),
    rollback: rollback && decodeRegistryRecord(rollbackSchema, rollback),
  };
}

/**
 * Reads the registry of a cluster that must exist.
 * @throws OperatingError ENOENT if etcd holds no such cluster; otherwise as `findRegistry`
 */
export async function readRegistry(kv: KeyValueStore): Promise<ClusterRegistry> {
  const registry = await findRegistry(kv);
  if (registry !== undefined) return registry;
  const summary = 'etcd holds no cluster of this name';
  throw new ClusterError('ENOENT', summary, {
    summary,
    hint: 'Check the name and the endpoints. "ostraka cluster init" creates a cluster, and "ostraka recover" restores one after the loss of etcd.',
  });
}

/** Returns the numbers of all partitions. */
export function listPartitions({ partitions }: Pick<ClusterConfig, 'partitions'>): number[] {
  return Array.from({ length: partitions }, (_, number) => number);
}
