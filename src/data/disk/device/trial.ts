/**
 * Trial writes that test a disk. A disk that timed out must write and sync a file before it returns, because frozen
 * file systems and many dying disks read well but never finish a write. A disk that joins a pool is tested for hole
 * punching.
 */
import { Buffer } from 'node:buffer';
import { asOperatingError } from '../../../base/errors.js';
import { KiB, TRIAL_BYTES } from '../../../base/limits.js';
import type { DiskFile, OpenMode } from './disk.js';

/** The file's name in the disk's directory. It holds no useful data and may be deleted at any time. */
export const TRIAL_FILE = 'ostraka.trial';

interface Tried {
  open(path: string, mode: OpenMode): Promise<DiskFile>;
  unlink(path: string): Promise<void>;
  tryWriting?(): Promise<void>;
}

/** Writes, syncs and deletes a trial file. A full disk passes the test. */
export async function tryWriting(disk: Tried): Promise<void> {
  try {
    if (disk.tryWriting) return await disk.tryWriting();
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

/** Whether the file system reports a punched range as a hole. @throws OperatingError if the disk cannot be written. */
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
