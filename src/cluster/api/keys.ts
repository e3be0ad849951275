/**
 * The keys of a cluster in etcd, below `clusterPrefix`. ../README.md describes their values. The first etcd has all
 * shared keys. A further etcd is another etcd cluster, which holds only the logs of some partitions.
 */

export const clusterPrefix = (name: string): string => `/ostraka/${name}/`;

/**
 * The prefix of the registry, which holds the cluster's configuration, nodes and leaders. Every node watches this
 * range, which stays small.
 */
export const REGISTRY_PREFIX = 'registry/';
export const CONFIG_KEY = `${REGISTRY_PREFIX}config`;
/** The key that exists while the cluster is halted because etcd has gone back in time. */
export const ROLLBACK_KEY = `${REGISTRY_PREFIX}rollback`;
/** The key that says which nodes should hold the replicas of each partition. */
export const PLACEMENT_KEY = `${REGISTRY_PREFIX}placement`;
export const LOG_ETCDS_KEY = `${REGISTRY_PREFIX}etcds`;
export const NODES_PREFIX = `${REGISTRY_PREFIX}nodes/`;
/** The prefix of the keys of the running nodes. Each node's lease holds its key. */
export const ALIVE_PREFIX = `${REGISTRY_PREFIX}alive/`;
export const LEADERS_PREFIX = `${REGISTRY_PREFIX}leaders/`;
/** The prefix of the keys that name the node which the operator has chosen to lead a partition. */
export const PREFERRED_PREFIX = `${REGISTRY_PREFIX}preferred/`;
export const SETTINGS_PREFIX = `${REGISTRY_PREFIX}settings/`;

/** `cluster init` tries etcd with this key, and removes it again. */
export const TRIAL_KEY = 'trial';
/** A key that never has a value. */
export const UNUSED_KEY = 'unused';

/** The key of the list of hosts. It and the next four exist in a cluster that `cluster create` has made. */
export const HOSTS_KEY = 'hosts/list';
export const HOSTS_PREFIX = 'hosts/';
export const HOSTS_LOCK_KEY = 'hosts/lock';
export const HOSTS_KEY_SLOTS_KEY = 'hosts/key-slots';
export const HOST_STATES_PREFIX = 'hosts/states/';

export const BUCKETS_PREFIX = 'buckets/';

/** Returns the key that names a partition's leader. The key exists while a node holds the partition's lease. */
export const leaderKey = (partition: number): string => `${LEADERS_PREFIX}${partition}`;

/** Returns the prefix of a partition's own keys. Only the partition's leader writes below it. */
export const partitionPrefix = (partition: number): string => `partitions/${partition}/`;

/** Returns the key that exists from the addition of a partition until it is ready to serve. */
export const newPartitionKey = (partition: number): string => `${partitionPrefix(partition)}new`;
export const witnessPrefix = (partition: number): string => `${partitionPrefix(partition)}witness/`;

/** Returns the partition in whose etcd a key is. The shared keys are with partition 0, in the first etcd. */
export const partitionOfKey = (key: string): number => Number(/^partitions\/(\d+)\/(?!new$)/.exec(key)?.[1] ?? 0);

/** The key that announces a change of the accounts. It and the next three exist only in a further etcd. */
export const ACCOUNTS_NOTICE_KEY = 'accounts';
export const FENCES_PREFIX = 'fences/';
/** Returns the key of a partition's fence, which guards its log in place of the leader's key. */
export const fenceKey = (partition: number): string => `${FENCES_PREFIX}${partition}`;
/** Returns the key that notes the revision of the partition's `stampKey` beside its log. */
export const notedStampKey = (partition: number): string => `${partitionPrefix(partition)}stamp`;
/**
 * Returns the key that a leader writes with each change in the first etcd, so that a rollback of that etcd is noticed.
 * Only a partition whose log is in a further etcd has it.
 */
export const stampKey = (partition: number): string => `stamps/${partition}`;
