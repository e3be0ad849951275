/** Decides which of a mirror's locks hold against received changes (I12). */
import type { Time } from '../../base/async/clock.js';
import { INODE_COMPLIANCE, INODE_HIDDEN, INODE_LOCK_FLAGS, INODE_SOFT_RETENTION, type InodeRow } from '../../index/schema/inode-row.js';
import { LockError, protectionOf, toMs } from '../../namespace/api/locks.js';

/**
 * - `compliance`: a sender may have lifted any lock, except a retention in compliance mode.
 * - `all`: the changes discard what was written in this pool.
 * - `others`: like `all`, but `retained-files.ts` decides later about the files that are retained in compliance mode.
 * - `none`: the changes undo others that no reader has seen, or that later decision is enough.
 */
export type KeptLocks = 'all' | 'compliance' | 'others' | 'none';

/** Such a retention lets the mount change a current file, and a receiver then replaces the inode. */
const isSoft = ({ flags }: InodeRow): boolean => (flags & (INODE_SOFT_RETENTION | INODE_HIDDEN)) === INODE_SOFT_RETENTION;

export const isRetained = (file: InodeRow, now: Time): boolean => (file.flags & INODE_COMPLIANCE) !== 0 && file.lockedUntilMs > toMs(now);

export const isRetainedStrictly = (file: InodeRow, now: Time): boolean => isRetained(file, now) && !isSoft(file);

/** @param next the changed row, or undefined if the inode is destroyed @throws LockError */
export function checkLockKept(kept: KeptLocks, row: InodeRow, next: InodeRow | undefined, now: Time): void {
  if (kept === 'none' || (kept === 'others' && isRetainedStrictly(row, now))) return;
  if (
    isRetainedStrictly(row, now) &&
    (next === undefined || !isRetained(next, now) || next.lockedUntilMs < row.lockedUntilMs || isSoft(next))
  )
    throw new LockError(
      `the transfer would remove or unlock a file that is retained in compliance mode until ${new Date(row.lockedUntilMs).toISOString()}`,
      'Compare the clocks of both machines, or receive into another directory.',
    );
  const protection = kept !== 'compliance' ? protectionOf(row, toMs(now)) : undefined;
  const keepsLock = next !== undefined && (row.flags & ~next.flags & INODE_LOCK_FLAGS) === 0 && next.lockedUntilMs >= row.lockedUntilMs;
  if (protection !== undefined && !keepsLock)
    throw new LockError(
      `the transfer would remove or unlock a file that ${protection}`,
      'Lift the lock, or receive into another directory.',
    );
}
