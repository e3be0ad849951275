/**
 * Chooses the disk that holds the state directory of a pool of `ostraka server`, and another one when that disk has
 * failed or left.
 */
import { mkdir, stat, statfs } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { systemClock } from '../../base/async/clock.js';
import { within } from '../../base/async/waiting.js';
import { orElse } from '../../base/errors.js';
import { MiB } from '../../base/limits.js';
import { isStoreAddress, withDirectory } from '../../data/disk/identity/disk-opener.js';
import { readSuperblock, STATE_DIRECTORY } from '../../data/disk/identity/superblock-file.js';
import { placeOpener } from '../../data/disk/places.js';
import { replacePrivateFile, type Folders } from './folders.js';
import { changeDefinition, dataPlaces, findDefinition } from './pool-definition.js';
import { ignoreAsUnknown, ignoreReportedElsewhere, ignoreUntilRetry } from '../../base/expected-errors.js';

/**
 * A disk with less free space does not get the state directory of a server, because the working replica must be able to
 * grow.
 */
const STATE_FREE_BYTES_MIN = 4 * MiB;
/**
 * A disk that takes longer than this to write a small file does not get the state directory of a server. One that has
 * spun down needs about ten seconds.
 */
const STATE_PROBE_MS = 20_000;
/** Each start writes this file, so its time tells which disk has the newest state. */
const MARK = 'in-use';

export const isOnDisk = (stateFolder: string): boolean => basename(stateFolder) === STATE_DIRECTORY;

/**
 * Returns the directories for one pool. It touches no disk, and leaves a damaged definition for its caller to report.
 */
export async function foldersOfPool(folders: Folders, name: string): Promise<Folders> {
  const server = (await findDefinition(folders, name).catch(ignoreReportedElsewhere))?.server;
  return server === undefined ? folders : { ...folders, state: server.stateFolder };
}

/** Returns the state directory that was used last on one of these disks, if any has one. */
export async function newestState(disks: readonly string[]): Promise<string | undefined> {
  const folders = disks.filter((disk) => !isStoreAddress(disk)).map((disk) => join(disk, STATE_DIRECTORY));
  const marks = await Promise.all(folders.map((folder) => stat(join(folder, MARK)).catch(ignoreAsUnknown)));
  const times = marks.map((mark) => mark?.mtimeMs ?? -Infinity);
  return marks.some(Boolean) ? folders[times.indexOf(Math.max(...times))] : undefined;
}

/** A bare mount point has no superblock, so nothing is written to it. */
async function claim(disk: string, poolId: string): Promise<boolean> {
  const { membership } = await withDirectory(placeOpener(), disk, readSuperblock);
  const { bavail, bsize } = await statfs(disk);
  if (membership.poolId !== poolId || bavail * bsize < STATE_FREE_BYTES_MIN) return false;
  await mkdir(join(disk, STATE_DIRECTORY), { mode: 0o700 }).catch((thrown: unknown) => {
    if ((thrown as NodeJS.ErrnoException).code !== 'EEXIST') throw thrown;
  });
  await replacePrivateFile(join(disk, STATE_DIRECTORY, MARK), '');
  return true;
}

/**
 * Works like `foldersOfPool`, before a daemon starts. If no disk will do, the directory stays, and opening the pool
 * reports the cause.
 */
export async function settleState(folders: Folders, name: string): Promise<Folders> {
  const definition = await findDefinition(folders, name).catch(ignoreReportedElsewhere);
  const present = definition?.server?.stateFolder;
  if (definition === undefined || present === undefined) return folders;
  const disks = isOnDisk(present) ? dataPlaces(definition.members).filter((disk) => !isStoreAddress(disk)) : [];
  for (const disk of disks.toSorted((a, b) => Number(b === dirname(present)) - Number(a === dirname(present)))) {
    const claimed = await within(systemClock, STATE_PROBE_MS, claim(disk, definition.poolId).catch(orElse(false)));
    if (claimed !== true) continue;
    const stateFolder = join(disk, STATE_DIRECTORY);
    if (stateFolder !== present) {
      await changeDefinition(folders, name, (now) => ({ ...now, server: { ...now.server, stateFolder } })).catch(
        ignoreUntilRetry,
      );
    }
    return { ...folders, state: stateFolder };
  }
  return { ...folders, state: present };
}
