/** The keys of a cluster in etcd, below `clusterPrefix`. ../README.md describes their values. */

export const clusterPrefix = (name: string): string => `/ostraka/${name}/`;

/** Every node watches this range, which stays small. */
export const REGISTRY_PREFIX = 'registry/';
export const CONFIG_KEY = `${REGISTRY_PREFIX}config`;
/** The key exists while the cluster is halted because etcd has gone back in time. */
export const ROLLBACK_KEY = `${REGISTRY_PREFIX}rollback`;
export const PLACEMENT_KEY = `${REGISTRY_PREFIX}placement`;
export const LOG_ETCDS_KEY = `${REGISTRY_PREFIX}etcds`;
export const NODES_PREFIX = `${REGISTRY_PREFIX}nodes/`;
export const ALIVE_PREFIX = `${REGISTRY_PREFIX}alive/`;
export const LEADERS_PREFIX = `${REGISTRY_PREFIX}leaders/`;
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

/** The key exists while a node holds the partition's lease. */
export const leaderKey = (partition: number): string => `${LEADERS_PREFIX}${partition}`;

/** Only the partition's leader writes below this prefix. */
export const partitionPrefix = (partition: number): string => `partitions/${partition}/`;

/** The key exists from the addition of a partition until it is ready to serve. */
export const newPartitionKey = (partition: number): string => `${partitionPrefix(partition)}new`;
export const witnessPrefix = (partition: number): string => `${partitionPrefix(partition)}witness/`;

/** Returns the partition in whose etcd a key is. The shared keys are with partition 0, in the first etcd. */
export const partitionOfKey = (key: string): number => Number(/^partitions\/(\d+)\/(?!new$)/.exec(key)?.[1] ?? 0);

/** The key that announces a change of the accounts. It and the next three exist only in a further etcd. */
export const ACCOUNTS_NOTICE_KEY = 'accounts';
export const FENCES_PREFIX = 'fences/';
export const fenceKey = (partition: number): string => `${FENCES_PREFIX}${partition}`;
export const notedStampKey = (partition: number): string => `${partitionPrefix(partition)}stamp`;
/** The first etcd has this key for a partition whose log is in a further one. */
export const stampKey = (partition: number): string => `stamps/${partition}`;
