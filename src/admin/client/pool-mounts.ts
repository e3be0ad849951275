/** Finds where a pool, or any part of its cluster, is mounted on this machine or was last mounted. */
import { autoClose } from '../../base/auto-close.js';
import { ignoreCodes } from '../../base/expected-errors.js';
import { isPoolMount, mountTable, type MountEntry } from '../../frontend/fuse/mount-table.js';
import type { Folders } from '../../pool/config/folders.js';
import { type LastMount, readLastNodeMount } from '../../pool/config/last-mount.js';
import { mountSources } from '../../pool/config/partition-name.js';
import { definedPartitions, type PoolDefinition } from '../../pool/config/pool-definition.js';
import { reachDaemon } from '../socket/control-client.js';
import { nodeMountpoint } from './node-mount-client.js';

export interface PoolMount extends LastMount {
  /** The pool whose root the mount shows. For the mount of a cluster, that is partition 0. */
  readonly pool: string;
  /** The entry of the mount table. Undefined if the pool is no longer mounted. */
  readonly entry: MountEntry | undefined;
  /** Present for a mount on a node. With `isWhole`, it also shows the buckets of the other partitions. */
  readonly cluster?: { readonly name: string; readonly partition: number; readonly isWhole: boolean };
}

/**
 * Prefers the present mount to the last one. They differ if a parent directory was renamed.
 * @param entries the mounts with the pool's source, which may be bind mounts or those of another user's pool
 * @param ask asks the process that serves the mount
 */
async function findMount(
  pool: string,
  last: LastMount | undefined,
  entries: readonly MountEntry[],
  ask: () => Promise<string | null | undefined>,
): Promise<PoolMount | undefined> {
  const entryAt = (path: string | null | undefined) => entries.findLast(({ mountpoint }) => mountpoint === path);
  let entry = entryAt(last?.mountpoint);
  if (entry === undefined && entries.length > 0) entry = entryAt(await ask());
  const found = entry ?? last;
  return found && { pool, mountpoint: found.mountpoint, source: found.source, entry };
}

async function askDaemon(folders: Folders, definition: PoolDefinition): Promise<string | null | undefined> {
  using client = autoClose(await reachDaemon(folders, definition));
  const status = await client?.request({ verb: 'status' }).catch(ignoreCodes('ECONNRESET'));
  return status?.mountpoint;
}

/** Returns at most one mount for a pool, and one for each partition of a cluster. It does not open the pool. */
export async function listPoolMounts(folders: Folders, definition: PoolDefinition): Promise<PoolMount[]> {
  const table = await mountTable();
  const entriesOf = (sources: readonly string[]): MountEntry[] =>
    table.filter((mount) => isPoolMount(mount) && sources.includes(mount.source));
  if (definition.cluster === undefined) {
    const { name, lastMountpoint } = definition;
    const last = lastMountpoint === null ? undefined : { mountpoint: lastMountpoint, source: name };
    const found = await findMount(name, last, entriesOf([name]), () => askDaemon(folders, definition));
    return found === undefined ? [] : [found];
  }

  const { name } = definition.cluster;
  const pools = await definedPartitions(folders, name);
  const mounts: PoolMount[] = [];
  for (const [partition, pool] of pools.entries()) {
    const last = await readLastNodeMount(folders, pool);
    const entries = entriesOf(mountSources({ name: pool, cluster: { name, partition } }));
    const found = await findMount(pool, last, entries, () => nodeMountpoint(folders, pool));
    if (found !== undefined) mounts.push({ ...found, cluster: { name, partition, isWhole: found.source === name } });
  }
  const isCovered = ({ entry, mountpoint }: PoolMount): boolean =>
    entry === undefined && mounts.some((other) => other.entry?.mountpoint === mountpoint);
  return mounts.filter((mount) => !isCovered(mount));
}
