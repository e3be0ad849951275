/** Words the budget of the snapshot schedule for the command, the console and the alerts. */
import { formatBytes } from '../../../base/values/readable.js';
import type { GivenWay } from '../../../pool/jobs/snapshot-budget-keeper.js';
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
  if (limit !== 'none') conditions.push(`history takes more than ${amountText(limit)}`);
  if (floor !== 'none') conditions.push(`less than ${amountText(floor)} is free`);
  return conditions.join(' or ');
}

/** Returns the sentence that says when scheduled snapshots are deleted early. */
export function budgetSentence(budget: SnapshotBudget): string {
  const condition = budgetConditionText(budget);
  if (condition === '') return 'The schedule has no budget, so its snapshots can fill the pool.';
  const unguarded = budget.rewrite_guard ? '' : ', even after a sudden rewrite';
  return `They give way when ${condition}${unguarded}.`;
}

/** Returns what the operator should know about a budget that is nearly used up, or cannot be met. */
export function budgetWarning({ pool, snapshots, free_bytes: freeBytes }: StatusReport): string | undefined {
  const budget = snapshots?.budget;
  if (!budget || budget.state === 'within') return undefined;
  const figures = `Snapshots take ${formatBytes(budget.history_bytes)}, and ${formatBytes(freeBytes)} is free.`;
  if (budget.state === 'near') {
    return (
      `History is near its budget. ${figures} When ${budgetConditionText(budget)}, the schedule deletes snapshots ` +
      `that its counts would keep. Hold those that you need, add a disk, or see "ostraka snapshot schedule ${pool}".`
    );
  }
  const names = budget.guarded.map((name) => `"${name}"`).join(', ');
  const guard = names === '' ? '' : ` Most data was rewritten or deleted after ${names}, so check your files first.`;
  return (
    `The budget of the snapshot schedule cannot be met, because files and protected snapshots take the space. ` +
    `${figures}${guard} Delete files or snapshots, or add a disk. See "ostraka du ${pool}".`
  );
}

const CAUSES: Readonly<Record<GivenWay['cause'], string>> = {
  'max-history': 'history took more than its limit',
  'min-free': 'too little space was free',
  write: 'a write needed the space',
};

/** Returns the sentence about a snapshot that the schedule has deleted early to meet its budget. */
export function givenWayText({ name, cause }: GivenWay): string {
  return `The schedule deleted snapshot "${name}" early, because ${CAUSES[cause]}.`;
}
