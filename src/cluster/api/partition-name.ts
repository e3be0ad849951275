/** Returns the name of the pool that is a partition of a cluster. */
export function partitionName(cluster: string, partition: number): string {
  return partition === 0 ? cluster : `${cluster}.${partition}`;
}
