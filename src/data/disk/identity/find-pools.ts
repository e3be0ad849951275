/**
 * Finds the pools that the disks in given directories belong to, for `import` and for the messages of `init` and
 * `mount`. It only reads.
 */
import type { OperatingError } from '../../../base/errors.js';
import { asOperatingError } from '../../../base/errors.js';
import type { DiskNumber, Uuid } from '../../../base/data/ids.js';
import { forEachBounded, withDirectory, type DiskOpener } from './disk-opener.js';
import { compareMemberships, type PoolMember, type Membership } from './membership.js';
import { readSuperblock } from './superblock-file.js';
import type { PermanentSettings, Superblock } from './superblock.js';
import { directoryError } from '../device/disk-error.js';

export interface FoundPool {
  /** The newest membership on any of the disks, updated with the directories in which members were found. */
  readonly membership: Membership;
  readonly settings: PermanentSettings;
  /** Where members were found. */
  readonly found: ReadonlyMap<DiskNumber, string>;
  readonly missing: readonly PoolMember[];
  /** The superblocks of all its directories, including duplicates and former members. */
  readonly superblocks: readonly Superblock[];
}

export interface FoundPools {
  readonly pools: readonly FoundPool[];
  /**
   * The unusable directories, each with the reason: it holds no disk, a damaged one, a duplicate or a former member.
   */
  readonly failures: readonly { readonly directory: string; readonly error: OperatingError }[];
}

/** Reads the superblocks in `directories`. Problems with a directory are returned in `failures` and never thrown. */
export async function findPools(opener: DiskOpener, directories: readonly string[]): Promise<FoundPools> {
  const failures: { directory: string; error: OperatingError }[] = [];
  const byPool = new Map<Uuid, { directory: string; superblock: Superblock }[]>();
  await forEachBounded([...new Set(directories)], async (directory) => {
    try {
      const superblock = await withDirectory(opener, directory, readSuperblock);
      const others = byPool.get(superblock.membership.poolId);
      if (others) others.push({ directory, superblock });
      else byPool.set(superblock.membership.poolId, [{ directory, superblock }]);
    } catch (thrown) {
      failures.push({ directory, error: asOperatingError(thrown, { disk: directory }) });
    }
  });
  const pools: FoundPool[] = [];
  for (const disks of byPool.values()) {
    const [newest] = disks.toSorted((a, b) => compareMemberships(b.superblock.membership, a.superblock.membership));
    if (!newest) continue;
    const { membership, settings } = newest.superblock;
    const found = new Map<DiskNumber, string>();
    const inOrder = disks.toSorted((a, b) => directories.indexOf(a.directory) - directories.indexOf(b.directory));
    for (const { directory, superblock } of inOrder) {
      const problem = notUsable(membership, superblock, found);
      if (problem === undefined) {
        found.set(superblock.diskNumber, directory);
      } else {
        failures.push({
          directory,
          error: directoryError('ESTALE', directory, problem),
        });
      }
    }
    const members = membership.members.map((member) => ({
      ...member,
      directory: found.get(member.number) ?? member.directory,
    }));
    const missing = members.filter((member) => !found.has(member.number));
    pools.push({
      membership: { ...membership, members },
      settings,
      found,
      missing,
      superblocks: disks.map((disk) => disk.superblock),
    });
  }
  return { pools, failures };
}

function notUsable(
  membership: Membership,
  disk: Superblock,
  found: ReadonlyMap<DiskNumber, string>,
): string | undefined {
  const member = membership.members.find((each) => each.number === disk.diskNumber && each.id === disk.diskId);
  if (!member) return `is no longer a disk of pool "${membership.poolName}"`;
  const other = found.get(disk.diskNumber);
  return other === undefined ? undefined : `is the same disk as ${other}: one of them is a copy`;
}
