/**
 * Recognises that a job of the replica thread failed for lack of descriptors. SQLite reports that as SQLITE_CANTOPEN,
 * without the errno.
 */
import { closeSync, openSync } from 'node:fs';
import { isDescriptorShortage } from '../../../base/async/descriptors.js';
import { crashOnBug, OperatingError } from '../../../base/errors.js';

/**
 * A job has at most this many files open: two databases, each with its journal or its two write-ahead files, a
 * directory and a log.
 */
const JOB_DESCRIPTORS_MAX = 8;

function lacksDescriptors(): boolean {
  const opened: number[] = [];
  try {
    while (opened.length < JOB_DESCRIPTORS_MAX) opened.push(openSync('/', 'r'));
    return false;
  } catch (thrown) {
    crashOnBug(thrown);
    return isDescriptorShortage(thrown);
  } finally {
    for (const descriptor of opened) closeSync(descriptor);
  }
}

/**
 * Runs `job`.
 * @throws OperatingError EMFILE if no descriptor was free, which does not imply damage; otherwise the job's error
 */
export async function namingShortage<T>(job: () => Promise<T>, isRepeat = false): Promise<T> {
  try {
    return await job();
  } catch (cause) {
    const cannotOpen = String((cause as { code?: unknown } | null)?.code).startsWith('SQLITE_CANTOPEN');
    if (isDescriptorShortage(cause) || (cannotOpen && lacksDescriptors())) {
      throw new OperatingError('EMFILE', 'too many open files', { cause });
    }
    // Another thread may have closed files between the failure and the test.
    if (cannotOpen && !isRepeat) return namingShortage(job, true);
    throw cause;
  }
}
