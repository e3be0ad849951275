/** Words the budget of the snapshot schedule for the command, the console and the alerts. */
import { plural } from '../../../base/plural.js';
import { formatBytes } from '../../../base/values/readable.js';
import type { GivingWay } from '../../../pool/jobs/snapshot-budget-keeper.js';
import type { SnapshotBudget } from '../../../pool/jobs/snapshot-budget.js';
import type { StatusReport } from './status-report.js';

/** Returns a stored amount as it is shown and typed, such as "500GiB" for "512000MiB". */
export function amountText(amount: string): string {
  const mebibytes = Number(/^(\d+)MiB$/.exec(amount)?.[1]);
  if (mebibytes % 2 ** 20 === 0) return `${mebibytes / 2 ** 20}TiB`;
  return mebibytes % 2 ** 10 === 0 ? `${mebibytes / 2 ** 10}GiB` : amount;
}

/** Returns "history takes more than 50% or less than 15% is free", or nothing for a budget that is off. */
export function budgetConditionText({ max_history: limit, min_free: floor }: SnapshotBudget): string {
  const conditions: string[] = [];
  if (limit !== 'none') conditions.push(`history takes more than ${limit === 'auto' ? 'is free' : amountText(limit)}`);
  if (floor !== 'none') conditions.push(`less than ${amountText(floor)} is free`);
  return conditions.join(' or ');
}

/** Returns the sentence that says when scheduled snapshots are deleted early. */
export function budgetSentence(budget: SnapshotBudget): string {
  const condition = budgetConditionText(budget);
  if (condition === '') return 'The schedule has no budget, so its snapshots can fill the pool.';
  return `Those older than ${plural(budget.keep_days, 'day')} give way when ${condition}, a day after an alert.`;
}

/** Returns the alert about the snapshots that will give way. */
export function announcementText(pool: string, { names, at }: GivingWay): string {
  const time = `${new Date(1000 * at).toISOString().slice(0, 16).replace('T', ' ')} UTC`;
  return (
    `The pool is short of space, so the schedule will delete ${plural(names.length, 'old snapshot')} from ${time}: ` +
    `${names.join(', ')}. To keep them, hold them, delete files, add a disk, or see "ostraka snapshot schedule ${pool}".`
  );
}

/** Returns what the operator should know about a pool that is short of space, if no snapshot can give way. */
export function budgetWarning({ pool, snapshots, free_bytes: freeBytes }: StatusReport): string | undefined {
  const budget = snapshots?.budget;
  if (budget?.state !== 'exceeded') return undefined;
  return (
    `Snapshots take ${formatBytes(budget.history_bytes)}, and ${formatBytes(freeBytes)} is free, but none can give way ` +
    `now, so writes may fail. If many files have changed, check them first. "ostraka snapshot list ${pool}" shows what ` +
    `deleting each snapshot frees, and "ostraka du ${pool}" what takes the space. You can also add a disk.`
  );
}
