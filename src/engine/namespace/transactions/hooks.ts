/** The hooks that run between the body of every transaction and its commit, so that no operation can bypass one. */
import type { Awaitable } from '../../../base/async/awaitable.js';
import type { KeyReports } from './key-reports.js';
import type { MetadataTransaction } from './metadata-transaction.js';

/** The hooks that need other components of the namespace, which install them. */
export interface InstalledHooks {
  keepVersions(change: MetadataTransaction, unlinked: Set<number>): Awaitable<void>;
  guardLocks(change: MetadataTransaction): Awaitable<void>;
  guardMirrors(change: MetadataTransaction): Awaitable<void>;
  followPreallocations(change: MetadataTransaction): void;
  raiseEvents(change: MetadataTransaction, reports: KeyReports): Awaitable<void>;
}

/**
 * A hook sees what the body and the hooks above it wrote, and throws to refuse the transaction. Each stands below all
 * that it must see.
 */
const HOOKS: readonly ((change: MetadataTransaction, installed: InstalledHooks) => Awaitable<void>)[] = [
  // The hooks below add only what follows from the body, and no version is copied for a change that this one refuses.
  (change, installed) => change.mirrorKeys && installed.guardMirrors(change),
  // Keeping a version changes inodes, names and content as an operation does, and all other hooks must see that.
  (change, installed) => change.unlinked && installed.keepVersions(change, change.unlinked),
  // A locked file is refused with EPERM before a quota can fail with EDQUOT. No later hook changes an inode, a name or
  // content (I12).
  (change, installed) => change.writtenKeys && installed.guardLocks(change),
  // The next five hooks do not depend on each other.
  (change, installed) => installed.followPreallocations(change),
  (change) => change.classWatch?.finish(),
  (change) => (change.usesQuotas ? change.chargeQuotas() : undefined),
  (change) => (change.usesOwnerQuotas ? change.ownerQuotas.finish(change) : undefined),
  (change) => change.settleReferences(),
  // The hook above tells this one which blobs are gone.
  (change) => change.usageIfUsed?.finish(),
  // An event names the version that the hooks above have given a file, and takes its number from the counters.
  (change, installed) => change.reports && installed.raiseEvents(change, change.reports),
  // The hooks above compare each inode with its old row, which this one replaces.
  (change) => change.putCollectedRows(),
  // A snapshot needs the old value of every row that is written, so no hook may write a row after this one.
  (change) => change.saveOldRows(),
];

/**
 * Runs the hooks once the body has ended, and returns the body's result. It makes no promise and no closure unless
 * something waits.
 */
export function withHooks<T>(
  change: MetadataTransaction,
  installed: InstalledHooks,
  result: Awaitable<T>,
  first = 0,
): Awaitable<T> {
  if (result instanceof Promise) return resume(change, installed, result, result, first);
  for (let next = first; next < HOOKS.length;) {
    const done = HOOKS[next++]?.(change, installed);
    if (done instanceof Promise) return resume(change, installed, done, result, next);
  }
  return result;
}

async function resume<T>(
  change: MetadataTransaction,
  installed: InstalledHooks,
  waiting: Promise<unknown>,
  result: Awaitable<T>,
  next: number,
): Promise<T> {
  await waiting;
  return withHooks(change, installed, await result, next);
}
