/**
 * Checks the directories and stores that are to become disks or witnesses, before they are initialised. `init` and
 * `disk add` use it.
 */
import { constants } from 'node:fs';
import { access, realpath, stat, statfs } from 'node:fs/promises';
import { autoClose } from '../../base/auto-close.js';
import { OperatingError, asOperatingError } from '../../base/errors.js';
import { MiB } from '../../base/limits.js';
import { openNativeDirectory } from '../../data/disk/device/native-disk.js';
import { freesParts } from '../../data/disk/device/trial.js';
import { isPoolMount, sourceOfDevice } from '../../frontend/fuse/mount-table.js';
import { TMPFS_MAGIC } from '../config/folders.js';
import { isStoreAddress } from '../../data/disk/identity/disk-opener.js';
import { resolvePlace } from '../../data/disk/places.js';
import { refuseOverlap } from './store-disks.js';

/** A disk with less free space could not even start a segment and a log. */
const DISK_FREE_BYTES_MIN = 32 * MiB;
const WITNESS_FREE_BYTES_MIN = 16 * MiB;

/** A directory that passed its own checks. */
export interface CandidateDirectory {
  /** Absolute, as the operator named it, or the address of a store. */
  readonly directory: string;
  readonly role: 'data' | 'witness';
  /** A store has neither. */
  readonly device: number | undefined;
  readonly inode: number | undefined;
  /** As `Capacity.fileSystem` names it. */
  readonly fileSystem: string | undefined;
  /**
   * False if a test has shown that the directory's file system cannot free part of a file. A dry run makes no test, nor
   * does a store or a witness need one.
   */
  readonly freesParts: boolean;
  /** True if the directory is on tmpfs, and does not survive a reboot. */
  readonly inMemory: boolean;
}

/** Whether the store can be reached and is empty shows when it is initialised. */
function storeCandidate(address: string, role: 'data' | 'witness'): CandidateDirectory {
  if (role === 'witness') {
    throw new OperatingError('EINVAL', 'a store cannot be a witness, because it holds no vote', {
      disk: address,
      hint: 'Give a small directory on a local device.',
    });
  }
  return {
    directory: address,
    role,
    device: undefined,
    inode: undefined,
    fileSystem: undefined,
    freesParts: true,
    inMemory: false,
  };
}

/**
 * Checks that the path is a writable directory with enough free space, and is not inside a pool. A dry run makes no
 * trial write.
 */
export async function checkCandidate(
  path: string,
  role: 'data' | 'witness',
  dryRun = false,
): Promise<CandidateDirectory> {
  const directory = resolvePlace(path);
  if (isStoreAddress(directory)) return storeCandidate(directory, role);
  const word = role === 'data' ? 'disk' : 'witness';
  const where = { disk: directory };
  try {
    const found = await stat(directory);
    if (!found.isDirectory()) {
      throw new OperatingError('ENOTDIR', `${word} ${directory} is not a directory`, {
        ...where,
        hint: 'Give the directory on which the disk is mounted.',
      });
    }
    // A daemon that wrote through its own mount, even by way of another pool, would deadlock.
    const pool = await sourceOfDevice(isPoolMount, found.dev);
    if (pool !== undefined) {
      throw new OperatingError('EINVAL', `${word} ${directory} is in the mounted pool "${pool}", not on a disk`, {
        ...where,
        hint: 'Give a directory that is not inside a pool.',
      });
    }
    await access(directory, constants.R_OK | constants.W_OK | constants.X_OK);
    const space = await statfs(directory);
    const needed = role === 'data' ? DISK_FREE_BYTES_MIN : WITNESS_FREE_BYTES_MIN;
    if (space.bavail * space.bsize < needed) {
      throw new OperatingError('ENOSPC', `${word} ${directory} is full: it has less than ${needed / MiB} MiB free`, {
        ...where,
        hint: 'Free some space on it, or give another disk.',
      });
    }
    return {
      directory,
      role,
      device: found.dev,
      inode: found.ino,
      fileSystem: await fileSystemOf(directory),
      freesParts: dryRun || role === 'witness' || (await tryParts(directory)),
      inMemory: space.type === TMPFS_MAGIC,
    };
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === 'ENOENT' && !(error instanceof OperatingError)) {
      throw new OperatingError('ENOENT', `${word} ${directory} does not exist`, {
        ...where,
        hint: 'Mount the disk, or create the directory first.',
      });
    }
    if (code === 'EACCES' && !(error instanceof OperatingError)) {
      throw new OperatingError('EACCES', `${word} ${directory} cannot be read and written by this user`, {
        ...where,
        hint: "Change the directory's owner with chown, or run the command as root.",
      });
    }
    throw asOperatingError(error, where);
  }
}

async function fileSystemOf(path: string): Promise<string | undefined> {
  await using directory = autoClose(await openNativeDirectory(path));
  return (await directory.capacity()).fileSystem;
}

/** Errors are ignored here, because initialising the disk reports them. */
async function tryParts(path: string): Promise<boolean> {
  try {
    await using directory = autoClose(await openNativeDirectory(path));
    return await freesParts(directory);
  } catch (error) {
    asOperatingError(error);
    return true;
  }
}

/** Returns warnings about the candidates' file systems. */
export function fileSystemWarnings(
  candidates: readonly Pick<CandidateDirectory, 'directory' | 'freesParts' | 'inMemory'>[],
): string[] {
  const named = (chosen: (candidate: (typeof candidates)[number]) => boolean): string =>
    candidates
      .filter(chosen)
      .map(({ directory }) => directory)
      .join(', ');
  const warnings: string[] = [];
  const inMemory = named((candidate) => candidate.inMemory);
  if (inMemory !== '') {
    warnings.push(`these disks are in memory (tmpfs), and lose all their data at a reboot: ${inMemory}.`);
  }
  const keeping = named(({ freesParts }) => !freesParts);
  if (keeping !== '') {
    warnings.push(
      `the file system of ${keeping} cannot free part of a file, so deleting a file frees its space only when most data written at the same time is deleted too. Use ext4, xfs or btrfs.`,
    );
  }
  return warnings;
}

/**
 * Refuses a directory that lies inside one of `others`, on the same file system. It would fail with that disk, and be
 * deleted with it.
 * @throws OperatingError EINVAL
 */
export async function refuseNested(directory: string, others: readonly string[]): Promise<void> {
  if (isStoreAddress(directory)) return;
  const real = await realpath(directory);
  const { dev } = await stat(real);
  // Only the directories above it are examined, because another disk may hang.
  const above = others.filter((other) => [directory, real].some((path) => path.startsWith(`${other}/`)));
  for (const other of above) {
    if ((await stat(other)).dev !== dev) continue;
    throw new OperatingError('EINVAL', `${directory} lies inside ${other}, which is a disk of the pool`, {
      disk: directory,
      hint: 'Give the directory on which another disk is mounted.',
    });
  }
}

/** Refuses a directory that is given twice. It compares device and inode, to see through links and bind mounts. */
export function refuseTwice(candidates: readonly CandidateDirectory[]): void {
  const seen = new Map<string, CandidateDirectory>();
  for (const each of candidates) {
    if (isStoreAddress(each.directory)) {
      refuseOverlap(
        each.directory,
        [...seen.values()].map(({ directory }) => directory),
      );
    }
    const key = each.device === undefined ? each.directory : `${each.device}:${each.inode ?? 0}`;
    const before = seen.get(key);
    if (before !== undefined) {
      const names = before.directory === each.directory ? each.directory : `${before.directory} and ${each.directory}`;
      throw new OperatingError('EINVAL', `the same directory is given twice: ${names}`, {
        disk: each.directory,
        hint: 'Give each disk once.',
      });
    }
    seen.set(key, each);
  }
}
