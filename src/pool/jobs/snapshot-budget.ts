/** The budget of a snapshot schedule: its values, their stored form, and how a pool's space compares with them. */
import { DecodeError } from '../../base/data/bytes.js';
import { OperatingError, refuse } from '../../base/errors.js';
import { isUnlimited, plainText } from '../../base/values/number.js';
import { formatExactBytes, parseSize } from '../../base/values/size.js';
import { BUDGET_NEAR_FREE_SHARE, BUDGET_NEAR_HISTORY_SHARE } from '../limits.js';

/** An amount is a share of the usable space ("15%"), a size ("512MiB"), or "none". The field names are stable. */
export interface SnapshotBudget {
  /** The most space that snapshots may take. */
  readonly max_history: string;
  /** The free space below which snapshots give way. */
  readonly min_free: string;
  /** The state before a sudden rewrite of most data stays for a while. */
  readonly rewrite_guard: boolean;
}

export type BudgetChange = { readonly [Field in keyof SnapshotBudget]?: SnapshotBudget[Field] | undefined };

const NONE = 'none';

/**
 * The budget of a new schedule. The floor is where the alert about low space ends, so history alone does not raise that
 * alert.
 */
export const DEFAULT_BUDGET: SnapshotBudget = { max_history: '50%', min_free: '15%', rewrite_guard: true };
export const NO_BUDGET: SnapshotBudget = { max_history: NONE, min_free: NONE, rewrite_guard: true };

export const isBudgetEnabled = (budget: SnapshotBudget): boolean =>
  budget.max_history !== NONE || budget.min_free !== NONE;

/**
 * Returns the stored form of an amount. A number needs its unit, because "20" would be taken for bytes where percent
 * was meant, and that limit would delete nearly all history.
 * @throws OperatingError EINVAL
 */
export function parseAmount(text: string, name: string): string {
  const plain = plainText(text);
  if (isUnlimited(plain) || /^off$/i.test(plain)) return NONE;
  const percent = Number(/^(\d{1,2}(?:\.\d{1,2})?) ?%$/.exec(plain)?.[1] ?? 0);
  if (percent > 0) return `${percent}%`;
  const bytes = /[a-z]$/i.test(plain) ? (parseSize(plain) ?? 0) : 0;
  if (bytes > 0) return formatExactBytes(bytes).replace(/\d$/, '$&B');
  return refuse(
    'EINVAL',
    `"${text}" is not a valid value for ${name}`,
    'Give a share of the pool below 100%, such as 20%, a size with its unit, such as 500G, or none.',
  );
}

/** Returns a budget with the given fields validated and replaced. @throws OperatingError EINVAL */
export function changedBudget(present: SnapshotBudget, change: BudgetChange): SnapshotBudget {
  return {
    max_history: parseAmount(change.max_history ?? present.max_history, 'the limit on history'),
    min_free: parseAmount(change.min_free ?? present.min_free, 'the floor of free space'),
    rewrite_guard: change.rewrite_guard ?? present.rewrite_guard,
  };
}

/** Returns the stored form: "max-history=50% min-free=15% rewrite-guard=on". */
export function formatBudget(budget: SnapshotBudget): string {
  const guard = budget.rewrite_guard ? 'on' : 'off';
  return `max-history=${budget.max_history} min-free=${budget.min_free} rewrite-guard=${guard}`;
}

/** A word that this release does not know may protect snapshots, so it is refused. @throws DecodeError */
export function parseBudget(text: string): SnapshotBudget {
  const [, history, free, guard] = /^max-history=(\S+) min-free=(\S+) rewrite-guard=(on|off)$/.exec(text) ?? [];
  const stored = { max_history: history ?? '', min_free: free ?? '', rewrite_guard: guard === 'on' };
  try {
    return changedBudget(NO_BUDGET, stored);
  } catch (thrown) {
    if (!(thrown instanceof OperatingError)) throw thrown;
    throw new DecodeError("the schedule's stored budget is damaged, or a newer release wrote it");
  }
}

/** The space of a pool in the terms of df. */
export interface SpaceUse {
  readonly usableBytes: number;
  /** The free space, including the reclaimable space. */
  readonly freeBytes: number;
  readonly historyBytes: number;
}

/** Converts a size, or a share of the usable space, to bytes. Returns undefined for "none". */
export function bytesOfAmount(amount: string, usableBytes: number): number | undefined {
  if (amount === NONE) return undefined;
  return amount.endsWith('%') ? Math.floor((usableBytes * parseFloat(amount)) / 100) : parseSize(amount);
}

/** How much history must go for each part of the budget. A negative figure is the room that is left. */
export interface Excess {
  readonly overLimitBytes: number;
  readonly underFloorBytes: number;
}

export function budgetExcess(budget: SnapshotBudget, { usableBytes, freeBytes, historyBytes }: SpaceUse): Excess {
  const limitBytes = bytesOfAmount(budget.max_history, usableBytes) ?? Infinity;
  const floorBytes = bytesOfAmount(budget.min_free, usableBytes) ?? -Infinity;
  return { overLimitBytes: historyBytes - limitBytes, underFloorBytes: floorBytes - freeBytes };
}

/** Returns true if the budget is exceeded, or a little more history would exceed it. */
export function isNearBudget(budget: SnapshotBudget, use: SpaceUse): boolean {
  const limitBytes = bytesOfAmount(budget.max_history, use.usableBytes) ?? Infinity;
  const aboveFloorBytes = -budgetExcess(budget, use).underFloorBytes;
  const isNearLimit = use.historyBytes > BUDGET_NEAR_HISTORY_SHARE * limitBytes;
  return isNearLimit || aboveFloorBytes < BUDGET_NEAR_FREE_SHARE * use.usableBytes;
}
