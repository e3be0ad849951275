/**
 * Tells a reader from a writer. The kernel sends the same GETATTR before a write and before a read or seek that reaches the end of a file.
 * Only the first must fail on a locked file, so the caller's system call is looked up in /proc.
 */
import { readFile } from 'node:fs/promises';
import { orElse } from '../../../base/errors.js';

/** The numbers of lseek, read, readv, pread64, preadv and preadv2. */
const READING_CALLS: Partial<Record<string, readonly number[]>> = {
  x64: [8, 0, 19, 17, 295, 327],
  arm64: [62, 63, 65, 67, 69, 286],
};
/** The thread may not have begun to wait for our reply yet. */
const ATTEMPTS_MAX = 100;

/** Returns false also if the daemon may not inspect the thread. */
export async function isReading(thread: number): Promise<boolean> {
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
    const state = await readFile(`/proc/${thread}/syscall`, 'latin1').catch(orElse(''));
    if (!state.startsWith('running')) return READING_CALLS[process.arch]?.includes(parseInt(state)) === true;
  }
  return false;
}
