/** The rules by which the locks of fcntl(2) and flock(2) conflict, and replace each other. */
import type { LockRequest } from '../../../frontend/api/shared-files.js';
import type { FileLock } from '../../../metadata/index/schema/mount-rows.js';

export const hasSameOwner = (a: FileLock, b: FileLock): boolean => a.owner === b.owner && a.isFlock === b.isFlock;

/** Returns true if two owners cannot have these locks at one time. */
export function conflicts(a: FileLock, b: FileLock): boolean {
  const overlap = a.start <= b.end && b.start <= a.end;
  return overlap && a.isFlock === b.isFlock && (a.isExclusive || b.isExclusive);
}

/** Returns the locks of one mount on a file after a request. It splits and joins ranges as Linux does. */
export function applyLockRequest(locks: readonly FileLock[], { unlocks, ...wanted }: LockRequest): FileLock[] {
  const result: FileLock[] = [];
  let { start, end } = wanted;
  for (const lock of locks) {
    const touches = hasSameOwner(lock, wanted) && lock.start <= wanted.end + 1n && wanted.start <= lock.end + 1n;
    if (!touches) {
      result.push(lock);
    } else if (!unlocks && lock.isExclusive === wanted.isExclusive) {
      if (lock.start < start) start = lock.start;
      if (lock.end > end) end = lock.end;
    } else {
      if (lock.start < wanted.start) result.push({ ...lock, end: wanted.start - 1n });
      if (lock.end > wanted.end) result.push({ ...lock, start: wanted.end + 1n });
    }
  }
  return unlocks ? result : [...result, { ...wanted, start, end }];
}
