/** Helpers for code that verifies what a disk holds, as opposed to what the kernel has cached of it. */
import type { Buffer } from 'node:buffer';
import { asOperatingError, type ErrnoName } from '../../../base/errors.js';
import type { Disk, DiskFile } from './disk.js';

/**
 * The errors that concern one file: it is unreadable, corrupt or gone. Any other error concerns the disk or this
 * machine.
 */
const DAMAGE: ReadonlySet<ErrnoName> = new Set(['EIO', 'EBADMSG', 'ENODATA', 'ENOENT']);

/** Returns the message of an error that means that a file is damaged. @throws any other error */
export function describeDamage(thrown: unknown): string {
  const error = asOperatingError(thrown);
  if (!DAMAGE.has(error.code)) throw error;
  return error.message;
}

/** The result of verifying a small file on a disk, with a function that repairs the file. */
export interface FileInspection {
  readonly damage: string | undefined;
  readonly rewrite: () => Promise<void>;
}

export async function withFile<T>(
  disk: Pick<Disk, 'open'>,
  path: string,
  use: (file: DiskFile) => Promise<T>,
): Promise<T> {
  const file = await disk.open(path);
  try {
    return await use(file);
  } finally {
    await file.close();
  }
}

/** Makes the next read of a file come from the media. */
export function dropCache(disk: Pick<Disk, 'open'>, path: string): Promise<void> {
  return withFile(disk, path, (file) => file.dropCache());
}

/** Reads a small file, up to `bytesMax`. */
export function readWhole(disk: Disk, path: string, bytesMax: number): Promise<Buffer> {
  return withFile(disk, path, (file) => file.read(0, bytesMax));
}
