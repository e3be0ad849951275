/** The keys of a cluster in etcd, below `clusterPrefix`. ../README.md describes their values. */

export const clusterPrefix = (name: string): string => `/ostraka/${name}/`;

export const CONFIG_KEY = 'config';
export const NODES_PREFIX = 'nodes/';
export const ALIVE_PREFIX = 'alive/';
export const LEADERS_PREFIX = 'leaders/';
export const MOVES_PREFIX = 'moves/';
export const BUCKETS_PREFIX = 'buckets/';

/** The key exists while a node holds the partition's lease. */
export const leaderKey = (partition: number): string => `${LEADERS_PREFIX}${partition}`;

/** Only the partition's leader writes below this prefix. */
export const partitionPrefix = (partition: number): string => `partitions/${partition}/`;
