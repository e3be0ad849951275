/**
 * Tells Ostraka's files from all others, and removes them, for `destroy`. A file is ours only if it is a regular file
 * with one of our names in one of our directories. Every path is resolved below an open directory, and no symbolic link
 * is followed.
 *
 * A new kind of file on a disk must be added to `DISK_LAYOUT`, or `destroy` leaves it behind.
 */
import { posix } from 'node:path';
import { asOperatingError, isErrno, type ErrnoName } from '../../base/errors.js';
import type { OpenDiskDirectory } from '../../data/disk/places.js';

/** The names of our files in a directory, and of our directories in it. */
export interface OwnFileLayout {
  readonly files?: RegExp;
  readonly directories?: readonly (readonly [name: RegExp, layout: OwnFileLayout])[];
}

const VOTER_LAYOUT: OwnFileLayout = {
  files: /^(promise-\d{7}|(mark|log)-\d{7}-\d{5,}|promise\.new|trial)$/,
  directories: [[/^replica$/, { files: /^replica\.sqlite(\.new)?(-journal|-wal|-shm)?$/ }]],
};

/** The state directory of a server: its own files, the audit log, the event history and the working replica. */
const STATE_LAYOUT: OwnFileLayout = {
  files: /^in-use(\.new)?$|\.(log(\.1)?|offline)$/,
  directories: [
    [/\.(audit|events)$/, { files: /./ }],
    [/^working$/, { directories: [[/./, { directories: [[/^[\da-f]{32}$/, { files: /^working-/ }]] }]] }],
  ],
};

/** Everything on a disk or witness except its identity and its lock, which go last. */
export const DISK_LAYOUT: OwnFileLayout = {
  files: /^ostraka\.(superblock\.new|share2?(\.new)?|lineage|reserve|trial|unfinished)$/,
  directories: [
    [/^quorum(-before-\d+(-\d+)?)?$/, VOTER_LAYOUT],
    [/^ostraka\.state$/, STATE_LAYOUT],
    [/^segments$/, { files: /^[1-9]\d*-\d+\.seg$/ }],
    [/^snapshots$/, { files: /^INDEX-\d{8}T\d{6}Z-\d+\.ostraka((\.\d+)?\.new)?$/ }],
    [/^damaged$/, { files: /^\d+(-\d+){4}\.record$/ }],
  ],
};

/** The entries of a directory, divided into Ostraka's files, its directories, and all others. */
export interface OwnFileListing {
  /** The paths that have one of our file names. */
  readonly files: string[];
  /** Our directories, each after those in it. */
  readonly directories: string[];
  readonly others: string[];
}

/** The name belongs to something of another type, such as a symbolic link or a device. */
const OTHER_TYPE: ReadonlySet<ErrnoName> = new Set(['ELOOP', 'EISDIR', 'ENOTDIR', 'EINVAL']);

/** Lists a directory and our directories below it. It changes nothing. */
export async function listOwn(root: OpenDiskDirectory, layout: OwnFileLayout): Promise<OwnFileListing> {
  const listing: OwnFileListing = { files: [], directories: [], others: [] };
  const visit = async (folder: string, { files, directories = [] }: OwnFileLayout): Promise<void> => {
    for (const name of (await root.list(folder)).sort()) {
      const path = posix.join(folder, name);
      const below = directories.find(([pattern]) => pattern.test(name))?.[1];
      if (below === undefined) {
        (files?.test(name) === true ? listing.files : listing.others).push(path);
      } else {
        try {
          await visit(path, below);
          listing.directories.push(path);
        } catch (error) {
          if (!OTHER_TYPE.has(asOperatingError(error).code)) throw error;
          listing.others.push(path);
        }
      }
    }
  };
  await visit('', layout);
  return listing;
}

/** Removes a regular file. Resolves with false, and removes nothing, if the name belongs to something else. */
export async function removeRegular(root: OpenDiskDirectory, path: string): Promise<boolean> {
  try {
    // Opening checks the type first, and refuses all but regular files.
    const opened = await root.open(path);
    await opened.close();
    await root.unlink(path);
  } catch (error) {
    if (OTHER_TYPE.has(asOperatingError(error).code)) return false;
    if (!isErrno(error, 'ENOENT')) throw error;
  }
  return true;
}

/**
 * Durably removes the listed files, and the listed directories that are then empty.
 * @param done is called for each file, with whether it was removed
 */
export async function removeOwn(
  root: OpenDiskDirectory,
  listing: OwnFileListing,
  done?: (path: string, removed: boolean) => void,
): Promise<void> {
  for (const path of listing.files) {
    const removed = await removeRegular(root, path);
    done?.(path, removed);
  }
  for (const path of listing.directories) {
    await syncIfPossible(root, path);
    await root.removeDirectory(path).catch((error: unknown) => {
      // EBUSY means that it is a mount point.
      if (!['ENOTEMPTY', 'EEXIST', 'EBUSY'].includes(asOperatingError(error).code)) throw error;
    });
  }
  await syncIfPossible(root, '');
}

/** The state directory may be on a file system that cannot sync a directory, such as 9p. */
async function syncIfPossible(root: OpenDiskDirectory, path: string): Promise<void> {
  await root.syncDirectory(path).catch((error: unknown) => {
    if (!isErrno(error, 'EINVAL')) throw error;
  });
}
