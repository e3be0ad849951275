/** Handles the requests of `ostraka lock`. */
import { systemClock } from '../../base/async/clock.js';
import { OperatingError } from '../../base/errors.js';
import { NO_DIRECTORY, NO_END } from '../../index/schema/lock-rows.js';
import { lockOf, protectionOf, toMs } from '../../namespace/api/locks.js';
import { isDirectory } from '../../namespace/api/modes.js';
import type { LockStep } from '../../namespace/locks/locker.js';
import { lockedBelowUntilMs } from '../../namespace/transactions/locked-entries.js';
import type { ControlRequest } from '../control-protocol.js';
import type { Pool } from '../../pool/pool.js';

type LockRequest = Extract<ControlRequest, { verb: `lock-${string}` }>;

/** The locks that are in force below a directory, or in a pool. */
export interface LocksBelow {
  readonly holds_locks: boolean;
  /** When the last of them ends. It is null if there are none, or if one has no end. */
  readonly holds_locks_until: string | null;
}

/** A lock as `ostraka lock --json` prints it. */
export interface LockReport extends LocksBelow {
  /** True if the file or directory itself cannot be removed now. */
  readonly locked: boolean;
  /** It is still shown after its end. */
  readonly retention: { readonly mode: 'governance' | 'compliance'; readonly until: string } | null;
  readonly legal_hold: boolean;
  readonly immutable: boolean;
  readonly append_only: boolean;
}

/** @throws OperatingError EPERM, ESTALE, ENOSPC, EROFS */
export async function handleLockRequest(pool: Pool, request: LockRequest): Promise<LockStep | LockReport | LocksBelow> {
  const { locker } = pool.namespace;
  switch (request.verb) {
    case 'lock-set':
      return locker.set(request.ino, request.name, request.lock);
    case 'lock-tree':
      return locker.continueTree(request.cursor, request.lock);
    case 'lock-show':
      return report(pool, request.ino);
    case 'lock-pool':
      return locksBelow(await lockedBelowUntilMs(pool.index, NO_DIRECTORY));
  }
}

async function report({ namespace }: Pool, ino: number): Promise<LockReport> {
  const row = await namespace.metadataStore.inode(ino);
  if (row === undefined) throw new OperatingError('ENOENT', 'the file was removed, or is one of those in .ostraka, which have no locks');
  const { retention, legalHold, immutable, appendOnly } = lockOf(row);
  return {
    locked: protectionOf(row, toMs(systemClock.now())) !== undefined,
    retention: retention === undefined ? null : { mode: retention.mode, until: new Date(retention.untilMs).toISOString() },
    legal_hold: legalHold,
    immutable,
    append_only: appendOnly,
    ...locksBelow(isDirectory(row.mode) ? await namespace.locker.lockedBelowUntilMs(ino) : 0),
  };
}

function locksBelow(untilMs: number): LocksBelow {
  const holds = untilMs > toMs(systemClock.now());
  return { holds_locks: holds, holds_locks_until: holds && untilMs !== NO_END ? new Date(untilMs).toISOString() : null };
}
