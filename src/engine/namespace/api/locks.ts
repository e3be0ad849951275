/**
 * Locks on files (I12): the retention periods and legal holds of S3's Object Lock, and the attributes `i` and `a` of
 * chattr(1). This file has the rules. `transactions/lock-guard.ts` applies them to every transaction.
 */
import type { Time } from '../../../base/async/clock.js';
import { OperatingError } from '../../../base/errors.js';
import { type InodeRow, INODE_SOFT_RETENTION } from '../../../metadata/index/schema/inode-row.js';
import {
  changedInode,
  INODE_APPEND_ONLY,
  INODE_COMPLIANCE,
  INODE_IMMUTABLE,
  INODE_LEGAL_HOLD,
  INODE_LOCK_FLAGS,
} from '../../../metadata/index/schema/inode-row.js';
import { S_ISGID, S_ISUID } from './modes.js';

export interface Retention {
  /**
   * A caller with the bypass can shorten or lift a retention in governance mode. No caller can do that in compliance
   * mode.
   */
  readonly mode: 'governance' | 'compliance';
  /** In milliseconds since 1970. */
  readonly untilMs: number;
}

export interface Lock {
  /** The retention, if any. It stays after its end, as in S3, but has no effect then. */
  readonly retention: Retention | undefined;
  readonly legalHold: boolean;
  readonly immutable: boolean;
  readonly appendOnly: boolean;
}

/** The parts of a lock to change. A part that is undefined stays as it is. */
export interface LockChange {
  /** Null removes the retention. */
  readonly retention?: Retention | null | undefined;
  readonly legalHold?: boolean | undefined;
  readonly immutable?: boolean | undefined;
  readonly appendOnly?: boolean | undefined;
  /**
   * Allows a retention in governance mode to be shortened, removed or changed to compliance mode. The caller checks the
   * permission.
   */
  readonly bypassGovernance?: boolean | undefined;
}

/** The refusal of a change by a lock. Its errno is EPERM, which S3 calls AccessDenied. */
export class LockError extends OperatingError {
  constructor(message: string, hint?: string) {
    super('EPERM', message, { hint });
  }
}

/**
 * A time by which a lock may end. It comes from `ClockWatch`, so that no caller judges a lock by a clock that is in
 * doubt.
 */
export type TrustedMs = 0 | (number & { readonly isTrusted: true });

/** Converts a time to milliseconds since 1970. */
export const toMs = ({ seconds, nanoseconds }: Time): number => seconds * 1000 + Math.floor(nanoseconds / 1e6);

/** Returns the end of the retention that locks the file itself, or 0. See INODE_SOFT_RETENTION. */
export const fileLockedUntilMs = (row: InodeRow): number =>
  (row.flags & INODE_SOFT_RETENTION) === 0 ? row.lockedUntilMs : 0;

/** Returns false if the file has no part of a lock, not even a retention that has ended. */
export const hasLock = (row: InodeRow): boolean =>
  (row.flags & INODE_LOCK_FLAGS & ~INODE_COMPLIANCE) !== 0 || fileLockedUntilMs(row) !== 0;

/** Returns true if the change may forbid something that was allowed. */
export function addsLock({ retention, legalHold, immutable, appendOnly }: LockChange): boolean {
  return Boolean(retention) || legalHold === true || immutable === true || appendOnly === true;
}

export function inodeLock({ flags, lockedUntilMs: untilMs }: InodeRow): Lock {
  return {
    retention:
      untilMs === 0 ? undefined : { mode: (flags & INODE_COMPLIANCE) === 0 ? 'governance' : 'compliance', untilMs },
    legalHold: (flags & INODE_LEGAL_HOLD) !== 0,
    immutable: (flags & INODE_IMMUTABLE) !== 0,
    appendOnly: (flags & INODE_APPEND_ONLY) !== 0,
  };
}

function retained({ mode, untilMs }: Retention): string {
  return `is retained in ${mode} mode until ${new Date(untilMs).toISOString()}`;
}

/** Returns what keeps the inode from being removed, such as "is under a legal hold", or undefined if nothing does. */
export function explainProtection(row: InodeRow, nowMs: TrustedMs, bypassGovernance = false): string | undefined {
  if (!hasLock(row) || row.links === 0) return undefined;
  const { retention, legalHold, immutable, appendOnly } = inodeLock(row);
  if (
    retention !== undefined &&
    fileLockedUntilMs(row) > nowMs &&
    !(bypassGovernance && retention.mode === 'governance')
  ) {
    return retained(retention);
  }
  if (legalHold) return 'is under a legal hold';
  if (immutable) return 'is immutable';
  return appendOnly ? 'is append-only' : undefined;
}

/** Returns true if a lock forbids even appending to the file. */
export function isSealed(row: InodeRow, nowMs: TrustedMs): boolean {
  return row.links > 0 && (fileLockedUntilMs(row) > nowMs || (row.flags & (INODE_LEGAL_HOLD | INODE_IMMUTABLE)) !== 0);
}

/** Returns true if the new mode is the old one, perhaps without set-id bits. */
export const onlyLosesSetIds = (old: number, mode: number): boolean =>
  (mode & ~old) === 0 && ((old ^ mode) & ~(S_ISUID | S_ISGID)) === 0;

/**
 * Checks that no lock protects a file.
 * @throws LockError unless the inode may be removed or replaced
 */
export function checkRemovable(row: InodeRow, nowMs: TrustedMs, bypassGovernance = false): void {
  const protection = explainProtection(row, nowMs, bypassGovernance);
  if (protection !== undefined) throw new LockError(`the file ${protection}`);
}

/**
 * Checks a change of a file's retention.
 * @throws LockError unless S3's rules allow `next` to replace `old`
 */
export function checkRetention(
  old: Retention | undefined,
  next: Retention | undefined,
  nowMs: TrustedMs,
  bypassGovernance: boolean,
): void {
  if (old === undefined || old.untilMs <= nowMs) return;
  if (next?.mode === old.mode && next.untilMs >= old.untilMs) return;
  if (old.mode === 'compliance') throw new LockError(`the file ${retained(old)}, which can only be extended`);
  if (!bypassGovernance) {
    throw new LockError(`the file ${retained(old)}, which can only be extended without the governance bypass`);
  }
}

/**
 * Returns the row with the changed lock, or the same row if nothing changes.
 * @throws LockError
 */
export function withLock(row: InodeRow, change: LockChange, nowMs: TrustedMs): InodeRow {
  const old = inodeLock(row);
  const retention = change.retention === undefined ? old.retention : (change.retention ?? undefined);
  checkRetention(old.retention, retention, nowMs, change.bypassGovernance === true);
  const flags =
    (row.flags & ~(INODE_LOCK_FLAGS | (change.retention === undefined ? 0 : INODE_SOFT_RETENTION))) |
    (retention?.mode === 'compliance' ? INODE_COMPLIANCE : 0) |
    ((change.legalHold ?? old.legalHold) ? INODE_LEGAL_HOLD : 0) |
    ((change.immutable ?? old.immutable) ? INODE_IMMUTABLE : 0) |
    ((change.appendOnly ?? old.appendOnly) ? INODE_APPEND_ONLY : 0);
  const lockedUntilMs = retention?.untilMs ?? 0;
  return flags === row.flags && lockedUntilMs === row.lockedUntilMs ? row : changedInode(row, { flags, lockedUntilMs });
}
