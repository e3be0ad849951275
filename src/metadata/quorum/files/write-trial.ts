/**
 * Tests whether a voter's disk accepts writes again after it was full or read-only. The trial reads nothing and leaves
 * no file.
 */
import { Buffer } from 'node:buffer';
import { asOperatingError, type ErrnoName } from '../../../base/errors.js';
import type { Disk } from '../../../data/disk/device/disk.js';
import { BLOCK_BYTES, voterPath } from '../format/voter-format.js';
import { LOG_PREALLOCATE_BYTES } from '../limits.js';
import { closeQuietly } from './voter-reader.js';
import { ignoreInCleanup } from '../../../base/expected-errors.js';

/** The errors of a disk that works but is full or read-only. */
export const refusals: ReadonlySet<ErrnoName> = new Set(['ENOSPC', 'EDQUOT', 'EROFS']);

const TRIAL_FILE = voterPath('trial');

/**
 * Whether the disk has room for the start of a log file. Other faults are ignored here, and show when the voter is
 * brought up.
 */
export async function acceptsWrites(disk: Disk): Promise<boolean> {
  try {
    await disk.unlink(TRIAL_FILE).catch(ignoreInCleanup);
    const file = await disk.open(TRIAL_FILE, { create: true, write: true });
    try {
      // The file has no name from here on, so a crash leaves nothing of it.
      await disk.unlink(TRIAL_FILE);
      await file.preallocate(0, LOG_PREALLOCATE_BYTES);
      await file.write(0, [Buffer.alloc(BLOCK_BYTES)]);
    } finally {
      await closeQuietly(file);
    }
    return true;
  } catch (thrown) {
    return !refusals.has(asOperatingError(thrown).code);
  }
}
