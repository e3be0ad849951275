/** Decides which of a mirror's locks hold against received changes (I12). */
import {
  INODE_COMPLIANCE,
  INODE_HIDDEN,
  INODE_LOCK_FLAGS,
  INODE_SOFT_RETENTION,
  type InodeRow,
} from '../../../metadata/index/schema/inode-row.js';
import { LockError, explainProtection, type TrustedMs } from '../../namespace/api/locks.js';

/**
 * Which locks of a mirror's files hold against the changes that are applied.
 * - `compliance`: a sender may have lifted any lock, except a retention in compliance mode.
 * - `all`: the changes discard what was written in this pool.
 * - `others`: like `all`, but `retained-files.ts` decides later about the files that are retained in compliance mode.
 * - `none`: the changes undo others that no reader has seen, or that later decision is enough.
 */
export type KeptLocks = 'all' | 'compliance' | 'others' | 'none';

/**
 * Returns true if a visible inode has a soft retention. Such a retention lets the mount change a current file, and a
 * receiver then replaces the inode.
 */
const isSoft = ({ flags }: InodeRow): boolean =>
  (flags & (INODE_SOFT_RETENTION | INODE_HIDDEN)) === INODE_SOFT_RETENTION;

/** Returns true if the file is under a retention in compliance mode that has not ended. */
export const isRetained = (file: InodeRow, nowMs: TrustedMs): boolean =>
  (file.flags & INODE_COMPLIANCE) !== 0 && file.lockedUntilMs > nowMs;

/** Works like `isRetained`, but ignores a soft retention, which lets the mount change the current file. */
export const isRetainedStrictly = (file: InodeRow, nowMs: TrustedMs): boolean =>
  isRetained(file, nowMs) && !isSoft(file);

/**
 * Checks that a received change neither removes nor weakens a lock that must be kept.
 * @param next the changed row, or undefined if the inode is destroyed
 * @throws LockError
 */
export function checkLockKept(kept: KeptLocks, row: InodeRow, next: InodeRow | undefined, nowMs: TrustedMs): void {
  if (kept === 'none' || (kept === 'others' && isRetainedStrictly(row, nowMs))) return;
  if (
    isRetainedStrictly(row, nowMs) &&
    (next === undefined || !isRetained(next, nowMs) || next.lockedUntilMs < row.lockedUntilMs || isSoft(next))
  ) {
    throw new LockError(
      `the transfer would remove or unlock a file that is retained in compliance mode until ${new Date(row.lockedUntilMs).toISOString()}`,
      'Compare the clocks of both machines, or receive into another directory.',
    );
  }
  const protection = kept !== 'compliance' ? explainProtection(row, nowMs) : undefined;
  const keepsLock =
    next !== undefined && (row.flags & ~next.flags & INODE_LOCK_FLAGS) === 0 && next.lockedUntilMs >= row.lockedUntilMs;
  if (protection !== undefined && !keepsLock) {
    throw new LockError(
      `the transfer would remove or unlock a file that ${protection}`,
      'Lift the lock, or receive into another directory.',
    );
  }
}
