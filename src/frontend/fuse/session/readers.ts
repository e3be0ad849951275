/**
 * Tells a reader from a writer, by looking the caller's system call up in /proc. The kernel sends the same GETATTR
 * before a write and before a read or seek that reaches the end of a file, and the same READ for a read and for a write
 * to a part of a page.
 */
import { constants, readFile } from 'node:fs/promises';
import { orElse } from '../../../base/errors.js';

type Calls = Partial<Record<string, readonly number[]>>;

/** The numbers of lseek, read, readv, pread64, preadv and preadv2. */
const READING_CALLS: Calls = {
  x64: [8, 0, 19, 17, 295, 327],
  arm64: [62, 63, 65, 67, 69, 286],
};
/** The numbers of write, pwrite64, writev, pwritev and pwritev2. */
const WRITING_CALLS: Calls = {
  x64: [1, 18, 20, 296, 328],
  arm64: [64, 68, 66, 70, 287],
};
/** The thread may not have begun to wait for our reply yet. */
const ATTEMPTS_MAX = 100;

/** A call that writes to a file. */
export interface WriteCall {
  /** The bytes of the file that it writes. Undefined if it appends, or if its arguments do not tell. */
  readonly range: { readonly start: number; readonly end: number } | undefined;
}

/**
 * Returns the number and the arguments of the call in which a thread waits, or nothing if the daemon may not inspect
 * it.
 */
async function callOf(thread: number): Promise<number[]> {
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
    const state = await readFile(`/proc/${thread}/syscall`, 'latin1').catch(orElse('unknown'));
    if (!state.startsWith('running')) return state.trim().split(' ').map(Number);
  }
  return [];
}

export async function isReading(thread: number): Promise<boolean> {
  const [call = NaN] = await callOf(thread);
  return READING_CALLS[process.arch]?.includes(call) === true;
}

async function positionOf(thread: number, descriptor: number): Promise<number> {
  const text = await readFile(`/proc/${thread}/fdinfo/${descriptor}`, 'latin1').catch(orElse(''));
  return Number(/^pos:\s*(\d+)/.exec(text)?.[1]);
}

/**
 * Returns the write that a thread is making. Returns undefined unless the thread is known to be writing.
 * @param flags the flags of its descriptor, as for open(2)
 */
export async function inspectWriteCall(thread: number, flags: number): Promise<WriteCall | undefined> {
  const [call = NaN, descriptor = NaN, , bytes = NaN, offset = NaN] = await callOf(thread);
  const calls = WRITING_CALLS[process.arch] ?? [];
  if (!calls.includes(call)) return undefined;
  const [write, pwrite] = calls;
  if ((flags & constants.O_APPEND) !== 0 || (call !== write && call !== pwrite)) return { range: undefined };
  const start = call === write ? await positionOf(thread, descriptor) : offset;
  return { range: Number.isNaN(start) ? undefined : { start, end: start + bytes } };
}
