/**
 * Names, finds and removes the files of a working replica. The name of a file tells whether it may be used after a
 * reboot.
 */
import { open, readdir, readFile, rename, rm } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { assert } from '../../../base/assert.js';
import { asOperatingError, OperatingError } from '../../../base/errors.js';

/**
 * Every commit to a file of this name is synced. Release 0.2.0 takes it for the file of another boot, and removes it.
 */
const SYNCED_NAME = 'working-synced.sqlite';

/** Returns the path of a working replica that is synced, and may therefore be used after a reboot. */
export const syncedPath = (directory: string): string => join(directory, SYNCED_NAME);

/** Returns true if the path is one that `syncedPath` returns. */
export const isSynced = (path: string): boolean => basename(path) === SYNCED_NAME;

/** Returns the path of a working replica that is not synced, and may be used only during this boot. */
export function unsyncedPath(directory: string, bootId: string): string {
  assert(/^[0-9a-zA-Z-]+$/.test(bootId), `not a boot id: ${bootId}`);
  return join(directory, `working-${bootId}.sqlite`);
}

/** Returns the kernel's id of this boot. */
export async function currentBootId(): Promise<string> {
  return (await readFile('/proc/sys/kernel/random/boot_id', 'utf8')).trim();
}

/**
 * Returns the paths of all files of working replicas. A database precedes its write-ahead file, without which it must
 * not remain.
 */
export async function workingFiles(directory: string): Promise<string[]> {
  const names = await readdir(directory).catch((thrown: unknown) => {
    if (asOperatingError(thrown).code !== 'ENOENT') throw thrown;
    return [];
  });
  return names.sort().flatMap((name) => (/^working-.*\.sqlite/.test(name) ? [join(directory, name)] : []));
}

/** Removes the files of all working replicas in a directory, except the one at `kept`. */
export async function removeWorkingFiles(directory: string, kept?: string): Promise<void> {
  const spared = kept === undefined ? [] : [kept, `${kept}-wal`, `${kept}-shm`];
  for (const path of await workingFiles(directory)) {
    if (!spared.includes(path)) await rm(path, { force: true });
  }
}

async function sync(path: string): Promise<void> {
  const handle = await open(path);
  await handle.sync().finally(() => handle.close());
}

/**
 * Makes room for a new replica at `path`. No power cut may bring the old write-ahead file back beside the new database.
 */
export async function clearPlace(path: string): Promise<void> {
  for (const suffix of ['', '-wal', '-shm', '.new', '.new-journal']) await rm(path + suffix, { force: true });
  if (isSynced(path)) await sync(dirname(path));
}

/**
 * Turns a closed file that was never synced into the synced one.
 * @throws OperatingError EBUSY if it still has a write-ahead file
 */
export async function makeSynced(path: string): Promise<void> {
  const directory = dirname(path);
  if ((await workingFiles(directory)).includes(`${path}-wal`)) {
    throw new OperatingError('EBUSY', 'the replica of the earlier release is still in use, or its disk is full', {
      path,
    });
  }
  await clearPlace(syncedPath(directory));
  await sync(path);
  await rename(path, syncedPath(directory));
  await sync(directory);
}
