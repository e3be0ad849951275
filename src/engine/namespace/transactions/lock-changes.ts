/** Changes locks inside a transaction, and records the exceptions that `lock-guard.ts` grants to that transaction. */
import type { Time } from '../../../base/async/clock.js';
import {
  changedInode,
  type InodeRow,
  INODE_APPEND_ONLY,
  INODE_IMMUTABLE,
} from '../../../metadata/index/schema/inode-row.js';
import { withLock, type LockChange, explainProtection } from '../api/locks.js';
import type { MetadataTransaction } from './metadata-transaction.js';

/**
 * One thing that a transaction may do to an inode although its lock forbids it.
 * - `governance`: a retention in governance mode does not count, so the transaction may shorten it or remove the file.
 * - `tags`: the S3 tags of a file under retention or a legal hold may change.
 * - `versioning`: a file under retention or a legal hold may lose its name by becoming an older version (INODE_HIDDEN),
 *   and get it back.
 */
export type LockException = 'governance' | 'tags' | 'versioning';

/**
 * - `layout`: the transaction rewrites extents without changing any content, as the packer does.
 * - `repair`: `check --repair` corrects rows that contradict each other. It discards no data, and has its own rules for
 *   locked entries.
 * - `replica`: the transaction applies received changes to a mirror, and may therefore write there. The sender has
 *   enforced the locks. A move between partitions has this exemption too.
 * - `own-key`: the transaction changes a key of a split bucket that belongs to this partition. All locks still apply.
 */
type LockExemption = 'layout' | 'repair' | 'replica' | 'own-key';

const exceptions = new WeakMap<MetadataTransaction, Set<string>>();

/** Lets this transaction do one thing that the inode's lock forbids. */
export function allowDespiteLock(change: MetadataTransaction, ino: number, exception: LockException): void {
  exceptions.set(change, (exceptions.get(change) ?? new Set<string>()).add(`${exception} ${ino}`));
}

/** Grants this transaction an exception for all inodes. */
export function exemptFromLocks(change: MetadataTransaction, exemption: LockExemption): void {
  exceptions.set(change, (exceptions.get(change) ?? new Set<string>()).add(exemption));
}

/** Returns true if `exemptFromLocks` has granted the transaction this exemption. */
export function isExempt(change: MetadataTransaction, exemption: LockExemption): boolean {
  return exceptions.get(change)?.has(exemption) === true;
}

/** Returns true if `allowDespiteLock` has granted the transaction this exception for the inode. */
export function isAllowed(change: MetadataTransaction, ino: number, exception: LockException): boolean {
  return exceptions.get(change)?.has(`${exception} ${ino}`) === true;
}

/** Returns true if neither its own lock nor that of its parent forbids the removal of an empty directory. */
export async function mayRemoveDirectory(change: MetadataTransaction, row: InodeRow): Promise<boolean> {
  const { flags = 0 } = (await change.inode(row.parent)) ?? {};
  return (
    explainProtection(row, change.clockWatch.trustedMs) === undefined &&
    (flags & (INODE_IMMUTABLE | INODE_APPEND_ONLY)) === 0
  );
}

/**
 * Writes the inode with its changed lock, and returns the new row. The pool must have the feature `locks` or gain it in
 * this transaction (`ObjectChanges.first`). The lock applies from the next transaction on, so this one may still give
 * the inode its name and content.
 * @param row the inode as this transaction sees it
 * @throws LockError if the rules for retention forbid the change
 */
export function changeLock(change: MetadataTransaction, row: InodeRow, lock: LockChange, now: Time): InodeRow {
  const locked = withLock(row, lock, change.clockWatch.trustedMs);
  if (locked === row) return row;
  if (lock.bypassGovernance === true) allowDespiteLock(change, row.ino, 'governance');
  const changed = changedInode(locked, { ctime: now });
  change.putInode(changed);
  return changed;
}
