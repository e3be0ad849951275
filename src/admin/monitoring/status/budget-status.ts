/** Reports how a pool's history compares with the budget of its snapshot schedule. */
import { bytesOfAmount, excessBytes, isBudgetEnabled } from '../../../pool/jobs/snapshot-budget.js';
import type { SnapshotScheduler } from '../../../pool/jobs/snapshot-scheduler.js';
import type { BudgetStatus } from '../api/status-report.js';
import { ignoreAsUnknown } from '../../../base/expected-errors.js';

/**
 * Returns the state of the budget, or null if there is none. A budget that cannot be read makes the schedule's task
 * fail, which the health shows.
 */
export async function reportBudget(scheduler: SnapshotScheduler): Promise<BudgetStatus | null> {
  const { keeper } = scheduler;
  const budget = await scheduler.budget().catch(ignoreAsUnknown);
  if (budget === undefined || !isBudgetEnabled(budget) || keeper === undefined) return null;
  await scheduler.notes.load();
  const use = await keeper.use();
  const { announced } = keeper;
  let state: BudgetStatus['state'] = 'within';
  if (excessBytes(budget, use) > 0) state = announced === undefined ? 'exceeded' : 'near';
  return {
    ...budget,
    max_history_bytes: bytesOfAmount(budget.max_history, use) ?? null,
    min_free_bytes: bytesOfAmount(budget.min_free, use) ?? null,
    history_bytes: use.historyBytes,
    state,
    ...(state === 'near' && announced !== undefined && { giving_way: { ...announced, names: [...announced.names] } }),
  };
}
