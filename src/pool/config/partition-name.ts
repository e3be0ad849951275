/** Derives the names of the pools and the mounts of a cluster from one another. */

interface NamedPool {
  readonly name: string;
  readonly cluster?: { readonly name: string; readonly partition: number } | undefined;
}

/** Returns the name of the pool that is a partition of a cluster. */
export function partitionName(cluster: string, partition: number): string {
  return partition === 0 ? cluster : `${cluster}.${partition}`;
}

/** Returns the names of a cluster's pools, in the order of their partitions. */
export function partitionNames({ name, partitions }: { readonly name: string; readonly partitions: number }): string[] {
  return Array.from({ length: partitions }, (_, number) => partitionName(name, number));
}

/** Returns the address of a partition in the store in which another has the address `other`. */
export function siblingAddress(other: string, partition: number): string {
  return other.replace(/partition-\d+(?=\?|$)/, `partition-${partition}`);
}

/** Reverses `partitionName`: returns the name of the cluster. */
export function clusterOfPartition(pool: string, partition: number): string {
  return partition === 0 ? pool : pool.slice(0, -`.${partition}`.length);
}

/** Returns the number at the end of a name, which is that of a partition if the pool is one. */
export function partitionSuffix(pool: string): number | undefined {
  const digits = /\.(\d+)$/.exec(pool)?.[1];
  return digits === undefined ? undefined : Number(digits);
}

/** Returns the source that the mount table shows for a mount on a node: NAME for the cluster, or else NAME.N. */
export function mountSource(
  { name, partition }: { readonly name: string; readonly partition: number },
  wholeCluster: boolean,
): string {
  return wholeCluster ? name : `${name}.${partition}`;
}

/** Returns the sources that a mount of this pool can have. Partition 0 also serves the mount of its cluster. */
export function mountSources({ name, cluster }: NamedPool): string[] {
  return cluster?.partition === 0 ? [name, `${name}.0`] : [name];
}

/** Returns whether a source in the mount table is a cluster or one of its partitions. */
export function isClusterSource(cluster: string, source: string): boolean {
  return source === cluster || source.replace(/\.\d+$/, '') === cluster;
}

/** Returns the name of the pool that is the store of a cluster's host. */
export const storePool = (cluster: string): string => `${cluster}-store`;

/** Reverses `storePool`. An ordinary pool may have such a name too. */
export const clusterOfStore = (pool: string): string | undefined => /^(.+)-store$/.exec(pool)?.[1];
