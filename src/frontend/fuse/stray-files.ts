/**
 * Finds the files that programs have written into a bare mount point, and moves them to a new directory beside it, so
 * that the mount does not hide them. They stay on their file system, and a program that has one open continues there.
 */
import { Buffer } from 'node:buffer';
import { mkdtemp, open, readdir, rename, rmdir } from 'node:fs/promises';
import { basename, dirname, join, relative, sep } from 'node:path';
import { asOperatingError, orElse } from '../../base/errors.js';
import { findMountOfPath, mountTable, type MountEntry } from './mount-table.js';
import { ignoreAsUnknown, ignoreInCleanup } from '../../base/expected-errors.js';

/** A mount point with more directories than this is taken for one that is in use. */
const EMPTY_DIRECTORIES_MAX = 10_000;
const STRAY_INFIX = '.stray-';

/** Returns the directories of a tree that holds nothing else, parents first, or undefined if it holds a file. */
async function listEmptyTree(path: string): Promise<string[] | undefined> {
  const directories = [path];
  for (const directory of directories) {
    const listing = readdir(directory, { withFileTypes: true });
    // A subdirectory that cannot be read may hold files.
    const entries = directory === path ? await listing : await listing.catch(ignoreAsUnknown);
    if (entries === undefined) return undefined;
    for (const entry of entries) {
      if (!entry.isDirectory()) return undefined;
      directories.push(join(directory, entry.name));
      if (directories.length > EMPTY_DIRECTORIES_MAX) return undefined;
    }
  }
  return directories;
}

/**
 * Whether a directory holds anything but empty directories. Docker creates the directories of its volumes if they are
 * missing, and a mount hides nothing by covering those.
 */
export async function holdsFiles(path: string): Promise<boolean> {
  return (await listEmptyTree(path)) === undefined;
}

/** Returns a bind mount whose source is in the bare directory, also if a mount covers that directory. */
export async function findBindMountBelow(mountpoint: string): Promise<MountEntry | undefined> {
  const table = await mountTable();
  const holder = findMountOfPath(table, dirname(mountpoint));
  if (holder === undefined) return undefined;
  const inside = join(holder.root, relative(holder.mountpoint, mountpoint), sep);
  return table.find(({ device, root }) => device === holder.device && root.startsWith(inside));
}

/** Removes the directories in a mount point that holds no file, because a lock does not protect them. */
export async function removeEmptyDirectories(path: string): Promise<void> {
  const [, ...directories] = (await listEmptyTree(path)) ?? [];
  // The lock reports what is left.
  for (const directory of directories.reverse()) await rmdir(directory).catch(ignoreInCleanup);
}

/** @throws the first error, after all other entries were moved */
async function moveEntries(from: string, to: string): Promise<void> {
  const within = (directory: string, name: Buffer): Buffer => Buffer.concat([Buffer.from(`${directory}/`), name]);
  let firstError: Error | undefined;
  for (const name of await readdir(from, { encoding: 'buffer' })) {
    await rename(within(from, name), within(to, name)).catch((thrown: unknown) => {
      firstError ??= asOperatingError(thrown);
    });
  }
  if (firstError !== undefined) throw firstError;
}

async function syncDirectory(path: string): Promise<void> {
  const directory = await open(path);
  await directory.sync().finally(() => directory.close());
}

/** Files that were found in a bare mount point. */
export interface StrayFiles {
  /** For the operator. */
  readonly message: string;
  /** Some are still there. */
  readonly areHidden: boolean;
}

function describeStrayFiles(mountpoint: string, outcome: string): string {
  return `Files were written to ${mountpoint} while the pool was not mounted. They are not in the pool. ${outcome}`;
}

/**
 * Returns the report on stray files that could not be moved, and that the mount therefore hides.
 * @param code of the error that has kept them in place
 */
export function hiddenFiles(mountpoint: string, code: string): StrayFiles {
  const outcome = `Not all could be moved aside (${code}), so the mount hides them. Unmount the pool to see them.`;
  return { message: describeStrayFiles(mountpoint, outcome), areHidden: true };
}

/**
 * Moves the files away. Returns undefined if there are none. Only this user can enter the new directory.
 *
 * If a mount covers the directory, `bare` is a path that leads below it. The new directory's path begins with `beside`,
 * which must be on the same mount as `bare`.
 */
export async function moveStrayFiles(
  mountpoint: string,
  { bare = mountpoint, beside = mountpoint } = {},
): Promise<StrayFiles | undefined> {
  // The owner of a mount point need not be allowed to list it.
  const hasFiles = await holdsFiles(bare).catch(orElse(false));
  if (!hasFiles) return undefined;
  let folder: string | undefined;
  try {
    folder = await mkdtemp(`${beside}${STRAY_INFIX}`);
    await moveEntries(bare, folder);
    await syncDirectory(folder);
    const shown = join(dirname(mountpoint), basename(folder));
    const outcome = `They have been moved to ${shown}. Copy what you need, and remove that directory.`;
    return { message: describeStrayFiles(mountpoint, outcome), areHidden: false };
  } catch (thrown) {
    if (folder !== undefined) await rmdir(folder).catch(ignoreInCleanup);
    return hiddenFiles(mountpoint, asOperatingError(thrown).code);
  }
}

/** Returns the directories that `moveStrayFiles` has made for this mount point. */
export async function findStrayFolders(mountpoint: string): Promise<string[]> {
  const parent = dirname(mountpoint);
  const names = await readdir(parent).catch(orElse([]));
  return names.filter((name) => name.startsWith(basename(mountpoint) + STRAY_INFIX)).map((name) => join(parent, name));
}
