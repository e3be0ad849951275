/**
 * Tells a reader from a writer, by looking the caller's system call up in /proc. The kernel sends the same GETATTR before a write and
 * before a read or seek that reaches the end of a file, and the same READ for a read and for a write to a part of a page.
 */
import { readFile } from 'node:fs/promises';
import { orElse } from '../../../base/errors.js';

type Calls = Partial<Record<string, readonly number[]>>;

/** The numbers of lseek, read, readv, pread64, preadv and preadv2. */
const READING_CALLS: Calls = {
  x64: [8, 0, 19, 17, 295, 327],
  arm64: [62, 63, 65, 67, 69, 286],
};
/** The numbers of write, writev, pwrite64, pwritev and pwritev2. */
const WRITING_CALLS: Calls = {
  x64: [1, 20, 18, 296, 328],
  arm64: [64, 66, 68, 70, 287],
};
/** The thread may not have begun to wait for our reply yet. */
const ATTEMPTS_MAX = 100;

/** Returns false also if the daemon may not inspect the thread. */
async function isIn(calls: Calls, thread: number): Promise<boolean> {
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
    const state = await readFile(`/proc/${thread}/syscall`, 'latin1').catch(orElse(''));
    if (!state.startsWith('running')) return calls[process.arch]?.includes(parseInt(state)) === true;
  }
  return false;
}

export const isReading = (thread: number): Promise<boolean> => isIn(READING_CALLS, thread);

export const isWriting = (thread: number): Promise<boolean> => isIn(WRITING_CALLS, thread);
