/** Tests whether a voter's disk takes writes again after it was full or read-only. The trial reads nothing and leaves nothing. */
import { Buffer } from 'node:buffer';
import { asOperatingError, ignoreFailure, type ErrnoName } from '../../base/errors.js';
import type { Disk } from '../../disk/device/disk.js';
import { BLOCK_BYTES, voterPath } from '../format/voter-format.js';
import { LOG_PREALLOCATE_BYTES } from '../limits.js';
import { closeQuietly } from './voter-reader.js';

/** The errors of a disk that works but takes no more. */
export const refusals: ReadonlySet<ErrnoName> = new Set(['ENOSPC', 'EDQUOT', 'EROFS']);

const TRIAL_FILE = voterPath('trial');

/** Would the disk take the beginning of a log file? Any other fault shows when the voter is brought up. */
export async function takesMore(disk: Disk): Promise<boolean> {
  try {
    await disk.unlink(TRIAL_FILE).catch(ignoreFailure);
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
