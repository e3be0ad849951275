/** Tells whether a path of the daemon's machine leads back into the pool. */
import { isPoolMount, findMountOfPath, mountTable } from '../../frontend/fuse/mount-table.js';
import { clusterOfPartition, isClusterSource } from '../../pool/config/partition-name.js';
import type { OperationContext } from './operation-context.js';

/**
 * Returns whether a path is in the pool's mount or, in a cluster, in a mount of any partition. It does not touch the
 * path, and so follows no symbolic links.
 */
export async function isInOwnMount({ mount, cluster, name }: OperationContext, path: string): Promise<boolean> {
  const mounts = await mountTable();
  const found = findMountOfPath(mounts, path);
  if (cluster !== undefined) {
    return (
      found !== undefined &&
      isPoolMount(found) &&
      isClusterSource(clusterOfPartition(name, cluster.partition), found.source)
    );
  }
  const place = await mount?.place();
  return place !== undefined && found?.device === findMountOfPath(mounts, place)?.device;
}
