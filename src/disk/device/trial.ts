/**
 * Trials of disks. Of one that was late: it writes a little and syncs it. A file system that is frozen, and many a dying disk, read well and write never. Of
 * one that is to join: does its file system give back the space of what is deleted?
 */
import { Buffer } from 'node:buffer';
import { asOperatingError } from '../../base/errors.js';
import { KiB, TRIAL_BYTES } from '../../base/limits.js';
import type { DiskFile, OpenMode } from './disk.js';

/** In the disk's directory. Holds nothing; may be deleted at any time. */
export const TRIAL_FILE = 'ostraka.trial';

interface Tried {
  open(path: string, mode: OpenMode): Promise<DiskFile>;
  unlink(path: string): Promise<void>;
}

/** Resolves when the disk has written it; a full disk has nothing to prove. */
export async function tryWriting(disk: Tried): Promise<void> {
  try {
    await remove(disk);
    const file = await disk.open(TRIAL_FILE, { create: true, write: true });
    try {
      await file.write(0, [Buffer.alloc(TRIAL_BYTES)]);
      await file.sync();
    } finally {
      await file.close();
    }
    await remove(disk);
  } catch (thrown) {
    const error = asOperatingError(thrown);
    if (error.code !== 'ENOSPC' && error.code !== 'EDQUOT') throw error;
    await remove(disk);
  }
}

/** More than one block of any file system. */
const PART_BYTES = 256 * KiB;

/** Is a part of a file free again once it was punched out, as far as the file system tells? @throws OperatingError the disk cannot be written to */
export async function freesParts(disk: Tried): Promise<boolean> {
  await remove(disk);
  const file = await disk.open(TRIAL_FILE, { create: true, write: true });
  try {
    await file.write(0, [Buffer.alloc(2 * PART_BYTES, 'trial')]);
    await file.sync();
    await file.punch(0, PART_BYTES);
    return (await file.nextData(0)) >= PART_BYTES;
  } finally {
    await file.close();
    await remove(disk);
  }
}

async function remove(disk: Pick<Tried, 'unlink'>): Promise<void> {
  try {
    await disk.unlink(TRIAL_FILE);
  } catch (thrown) {
    if (asOperatingError(thrown).code !== 'ENOENT') throw thrown;
  }
}
