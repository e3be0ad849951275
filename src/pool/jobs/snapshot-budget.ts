/** The budget of a snapshot schedule: its values, their stored form, and how a pool's space compares with them. */
import { DecodeError } from '../../base/data/bytes.js';
import { OperatingError, refuse } from '../../base/errors.js';
import { isUnlimited, plainText } from '../../base/values/number.js';
import { formatExactBytes, parseSize } from '../../base/values/size.js';

/** An amount is a share of the usable space ("15%"), a size ("512MiB"), or "none". The field names are stable. */
export interface SnapshotBudget {
  /** The most space that snapshots may take. With "auto" that is as much as is free. */
  readonly max_history: string;
  /** The least free space. */
  readonly min_free: string;
  /** The snapshots of this many days never give way. */
  readonly keep_days: number;
}

export type BudgetChange = { readonly [Field in keyof SnapshotBudget]?: SnapshotBudget[Field] | undefined };

const NONE = 'none';
const AUTO = 'auto';
export const KEEP_DAYS_MAX = 36_500;

/**
 * The budget of a new schedule. While more is free than history takes, the files can be rewritten as much again. The
 * floor is where the alert about low space ends.
 */
export const DEFAULT_BUDGET: SnapshotBudget = { max_history: AUTO, min_free: '15%', keep_days: 14 };
export const NO_BUDGET: SnapshotBudget = { ...DEFAULT_BUDGET, max_history: NONE, min_free: NONE };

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

/** Works like `parseAmount`, and also accepts "auto". */
export function parseHistoryLimit(text: string, name: string): string {
  return plainText(text).toLowerCase() === AUTO ? AUTO : parseAmount(text, name);
}

/** Returns a budget with the given fields validated and replaced. @throws OperatingError EINVAL */
export function changedBudget(present: SnapshotBudget, change: BudgetChange): SnapshotBudget {
  return {
    max_history: parseHistoryLimit(change.max_history ?? present.max_history, 'the limit on history'),
    min_free: parseAmount(change.min_free ?? present.min_free, 'the floor of free space'),
    keep_days: change.keep_days ?? present.keep_days,
  };
}

/** Returns the stored form: "max-history=auto min-free=15% keep-days=14". */
export function formatBudget(budget: SnapshotBudget): string {
  return `max-history=${budget.max_history} min-free=${budget.min_free} keep-days=${budget.keep_days}`;
}

/**
 * Release 0.6.0 has stored "rewrite-guard" in place of the days. Any other word may protect snapshots, so it is
 * refused.
 * @throws DecodeError
 */
export function parseBudget(text: string): SnapshotBudget {
  const stored = /^max-history=(\S+) min-free=(\S+) (?:keep-days=(\d{1,5})|rewrite-guard=(?:on|off))$/.exec(text);
  const [, history = '', free = '', days = DEFAULT_BUDGET.keep_days] = stored ?? [];
  try {
    return changedBudget(NO_BUDGET, { max_history: history, min_free: free, keep_days: Number(days) });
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

/** Converts an amount to bytes. Returns undefined for "none". */
export function bytesOfAmount(amount: string, { usableBytes, freeBytes, historyBytes }: SpaceUse): number | undefined {
  if (amount === NONE) return undefined;
  // Deleted history becomes free space, so the two are equal at half of their sum.
  if (amount === AUTO) return Math.floor((freeBytes + historyBytes) / 2);
  return amount.endsWith('%') ? Math.floor((usableBytes * parseFloat(amount)) / 100) : parseSize(amount);
}

/** Returns how much history must go to meet the budget. The pool is short of space if that is more than 0. */
export function excessBytes(budget: SnapshotBudget, use: SpaceUse): number {
  const overLimitBytes = use.historyBytes - (bytesOfAmount(budget.max_history, use) ?? Infinity);
  const underFloorBytes = (bytesOfAmount(budget.min_free, use) ?? 0) - use.freeBytes;
  return use.historyBytes > 0 ? Math.max(0, overLimitBytes, underFloorBytes) : 0;
}
