/**
 * Finds and opens the disks of a defined pool. Disks from another history of the pool do not affect its membership, and
 * stay closed.
 */
import { OperatingError } from '../base/errors.js';
import type { Uuid } from '../base/data/ids.js';
import { MEMBERSHIP_TRIES_MAX } from '../base/limits.js';
import type { Log } from '../base/log.js';
import { plural } from '../base/plural.js';
import type { DiskOpener } from '../data/disk/identity/disk-opener.js';
import type { DiskSet } from '../data/disk/disk-set.js';
import { findPools, type FoundPool } from '../data/disk/identity/find-pools.js';
import type { Membership } from '../data/disk/identity/membership.js';
import { openWatchedDiskSet } from '../data/disk/watched-disk-set.js';
import { Lineage } from '../metadata/quorum/lineage/lineage.js';
import type { CreationEnvironment } from './creation-environment.js';
import type { PoolDefinition } from './config/pool-definition.js';
import { checkKeys } from './key-check.js';

/** The open disks of a pool. */
export interface PoolDisks {
  readonly diskSet: DiskSet;
  /** The gate of the disk set. The log records its leadership through it. */
  readonly lineage: Lineage;
}

/** Returns the directories whose disks belong to another history of the pool, each with the reason. It only reads. */
export async function findForeignDisks(
  opener: DiskOpener,
  poolId: Uuid,
  directories: readonly string[],
  lineage = new Lineage(),
): Promise<Map<string, OperatingError>> {
  await lineage.survey(opener, poolId, directories);
  const foreign = new Map<string, OperatingError>();
  for (const directory of directories) {
    const refusal = lineage.refusal(directory);
    if (refusal !== undefined) foreign.set(directory, refusal);
  }
  return foreign;
}

/**
 * Returns the superblocks of the pool's own history, and their newest membership. Members are searched for in the
 * definition's directories, because the directory that a superblock records may hold the disk from which this one was
 * copied.
 * @throws OperatingError ENXIO if no disk is found; ENOTSUP if a disk needs a newer release
 */
export async function findOwnPool(
  opener: DiskOpener,
  definition: PoolDefinition,
  lineage = new Lineage(),
): Promise<Pick<FoundPool, 'membership' | 'superblocks'>> {
  const directories = definition.members.map(({ directory }) => directory);
  const foreign = await findForeignDisks(opener, definition.poolId, directories, lineage);
  const own = directories.filter((directory) => !foreign.has(directory));
  const { pools, failures } = await findPools(opener, own);
  // The other disks may not have been marked yet, and the pool would be misread through them.
  for (const { error } of failures) {
    if (error.code === 'ENOTSUP') throw error;
  }
  const found = pools.find(({ membership }) => membership.poolId === definition.poolId);
  if (found !== undefined) {
    const { membership, superblocks } = found;
    const members = membership.members.map((member) => {
      const known = found.found.has(member.number) ? undefined : definition.members.find(({ id }) => id === member.id);
      return { ...member, directory: known?.directory ?? member.directory };
    });
    return { membership: { ...membership, members }, superblocks };
  }
  throw new OperatingError(
    'ENXIO',
    `no disk of pool "${definition.name}" can be found (${plural(directories.length, 'directory', 'directories')} searched)`,
    {
      path: directories[0],
      hint: `Mount them. If they have moved, import the pool again: ostraka import --disk DIR…${failures[0] === undefined ? '' : ` (${failures[0].error.message})`}`,
    },
  );
}

/**
 * Locks the pool's disks and watches them until the disk set is closed.
 * @param wanted a membership to put in force, for a recovery; by default the one on the disks
 * @throws OperatingError as `findOwnPool` and `checkKeys`; EBUSY if another process owns a disk.
 */
export async function openPoolDisks(
  { opener, clock, random, keys }: Pick<CreationEnvironment, 'opener' | 'clock' | 'random' | 'keys'>,
  definition: PoolDefinition,
  log: Log,
  wanted?: Membership,
): Promise<PoolDisks> {
  const lineage = new Lineage();
  const searchDirectories = definition.members.map(({ directory }) => directory);
  for (let tries = 0; ; tries++) {
    const { membership: found, superblocks } = await findOwnPool(opener, definition, lineage);
    checkKeys(definition, superblocks, keys);
    const diskSet = await openWatchedDiskSet({
      opener,
      clock,
      membership: wanted ?? found,
      searchDirectories,
      gate: lineage,
      log,
    });
    // Disks that could not be read at first may have outvoted one that is open by now. If that keeps happening, the
    // pool opens read-only.
    if (!lineage.admittedForeign || tries >= MEMBERSHIP_TRIES_MAX) {
      lineage.attach(diskSet, random);
      return { diskSet, lineage };
    }
    await diskSet.close();
    lineage.forgetEntered();
  }
}
