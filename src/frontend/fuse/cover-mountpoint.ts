/**
 * Puts a new mount in place without letting a program write into the bare directory on the way. The mount of a dead
 * daemon fails every access, so it stays until the new one is ready to replace it.
 *
 * The directory is locked from the exchange until the unmount. If root cannot lock it, the lowest dead mount stays
 * below the new one instead. fusermount3 needs the directory open for a few milliseconds. Whatever is found in it
 * afterwards is moved aside.
 */
import { constants, open, type FileHandle } from 'node:fs/promises';
import { orElse } from '../../base/errors.js';
import { belowMounts } from '../../base/native/native-fuse.js';
import { lockUntilUnmounted, withoutTemporaryLock, withoutUserLock } from './mountpoint-lock.js';
import { cleanStaleMount, isStaleMount, mayMount } from './stale-mount.js';
import { hiddenFiles, holdsFiles, moveStrayFiles, type StrayFiles } from './stray-files.js';
import { ignoreOptionalStep } from '../../base/expected-errors.js';

/** Is told about the files that were found in the bare mount point. */
export type StrayFilesHandler = (found: StrayFiles) => Promise<void>;

export interface CoverOptions {
  readonly mountpoint: string;
  /** The binding can mount on top of a dead mount. */
  readonly coversDeadMount: boolean;
  /** Handles the files in the bare mount point. Without it, files in the bare directory stay there. */
  readonly onStrayFiles?: StrayFilesHandler | undefined;
}

/** Calls `mount` once the mount point is ready for it. @throws OperatingError as `mount` does */
export async function coverMountpoint<T>(options: CoverOptions, mount: () => Promise<T>): Promise<T> {
  const { mountpoint, coversDeadMount, onStrayFiles } = options;
  if (!mayMount()) return coverAsUser(options, mount);

  if (await isStaleMount(mountpoint)) {
    const isLocked = await lockUntilUnmounted(mountpoint);
    await cleanStaleMount(mountpoint, { keepsLowest: coversDeadMount && !isLocked });
  }
  const mounted = await mount();
  if (onStrayFiles !== undefined) await moveCoveredFiles(mountpoint, onStrayFiles);
  return mounted;
}

/** Only a descriptor from before the mount leads a user to the directory below it. */
async function coverAsUser<T>({ mountpoint, onStrayFiles }: CoverOptions, mount: () => Promise<T>): Promise<T> {
  if ((await cleanStaleMount(mountpoint)) > 0) await lockUntilUnmounted(mountpoint);
  const bare = await open(mountpoint, constants.O_DIRECTORY).catch(ignoreOptionalStep);
  // The binding explains what is wrong with the mount point.
  if (bare === undefined) return mount();
  try {
    const mounted = await withoutUserLock(bare, mount);
    if (onStrayFiles !== undefined) await moveAsUser(mountpoint, bare, onStrayFiles);
    return mounted;
  } finally {
    await bare.close();
  }
}

async function moveAsUser(mountpoint: string, directory: FileHandle, onStrayFiles: StrayFilesHandler): Promise<void> {
  // The slash makes the path lead through the link.
  const bare = `/proc/self/fd/${directory.fd}/`;
  const hasFiles = (): Promise<boolean> => holdsFiles(bare).catch(orElse(false));
  if (!(await hasFiles())) return;
  const found = await withoutUserLock(directory, () => moveStrayFiles(mountpoint, { bare }));
  if (found === undefined) return;
  await onStrayFiles(found);
  // A program that has entered the directory could write there during the move.
  if (!found.areHidden && (await hasFiles())) await onStrayFiles(hiddenFiles(mountpoint, 'EBUSY'));
}

/**
 * Whether the directory below a mount holds files, which the mount hides. Returns false also for a process that cannot
 * look below mounts.
 */
export function coversFiles(mountpoint: string): Promise<boolean> {
  return belowMounts(mountpoint, holdsFiles).catch(orElse(false));
}

/** Moves aside the files that a mount hides. It does nothing for a process that cannot look below mounts. */
export async function moveCoveredFiles(mountpoint: string, onStrayFiles: StrayFilesHandler): Promise<void> {
  if (!(await coversFiles(mountpoint))) return;
  const move = (bare: string): Promise<StrayFiles | undefined> => moveStrayFiles(mountpoint, { bare, beside: bare });
  const found = await withoutTemporaryLock(mountpoint, () => belowMounts(mountpoint, move)).catch(ignoreOptionalStep);
  if (found !== undefined) await onStrayFiles(found);
}
