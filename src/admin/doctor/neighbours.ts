/**
 * Finds the other pools of this machine that have a disk on a file system of this pool. It compares by the mount table,
 * because a call to a dead disk can hang.
 */
import type { DiskNumber } from '../../base/data/ids.js';
import { isStoreAddress } from '../../data/disk/identity/disk-opener.js';
import { findMountOfPath, mountTable } from '../../frontend/fuse/mount-table.js';
import { pathResolver } from '../../frontend/fuse/physical-path.js';
import type { Folders } from '../../pool/config/folders.js';
import { definedPools, readDefinition, type PoolDefinition } from '../../pool/config/pool-definition.js';
import { ignoreAsUnknown } from '../../base/expected-errors.js';

/** The other pools of this machine that share a file system with this one. */
export interface Neighbours {
  /** The names of the other pools, sorted. */
  readonly pools: readonly string[];
  /** The device number of the file system, for each disk that shares one with them. */
  readonly sharedDisks: ReadonlyMap<DiskNumber, string>;
}

type Members = readonly Pick<PoolDefinition['members'][number], 'number' | 'role' | 'directory'>[];

/** Returns the device number of the file system of each data disk that is a directory. */
type FileSystemFinder = (members: Members) => Promise<Map<DiskNumber, string>>;

async function fileSystemFinder(): Promise<FileSystemFinder> {
  const table = await mountTable();
  const physical = await pathResolver();
  return async (members) => {
    const devices = new Map<DiskNumber, string>();
    for (const { number, role, directory } of members) {
      if (role !== 'data' || isStoreAddress(directory)) continue;
      const { path } = await physical(directory);
      const mount = findMountOfPath(table, path);
      if (mount !== undefined) devices.set(number, mount.device);
    }
    return devices;
  };
}

/**
 * Finds the pools that share a file system with these members.
 * @param members those of the pool with this id
 */
export async function findNeighbours(folders: Folders, poolId: string, members: Members): Promise<Neighbours> {
  const others: PoolDefinition[] = [];
  for (const name of await definedPools(folders)) {
    // A pool whose definition cannot be read does not run, so it rebuilds nothing.
    const definition = await readDefinition(folders, name).catch(ignoreAsUnknown);
    if (definition !== undefined && definition.poolId !== poolId) others.push(definition);
  }

  const pools: string[] = [];
  const sharedDisks = new Map<DiskNumber, string>();
  if (others.length === 0) return { pools, sharedDisks };
  const fileSystemsOf = await fileSystemFinder();
  const own = await fileSystemsOf(members);
  for (const other of others) {
    const theirs = await fileSystemsOf(other.members);
    const devices = new Set(theirs.values());
    const shared = [...own].filter(([, device]) => devices.has(device));
    if (shared.length > 0) pools.push(other.name);
    for (const [disk, device] of shared) sharedDisks.set(disk, device);
  }
  return { pools, sharedDisks };
}
