/** Reports how a pool's history compares with the budget of its snapshot schedule. */
import { bytesOfAmount, isBudgetEnabled } from '../../../pool/jobs/snapshot-budget.js';
import type { SnapshotScheduler } from '../../../pool/jobs/snapshot-scheduler.js';
import type { BudgetStatus } from '../api/status-report.js';
import { ignoreAsUnknown } from '../../../base/expected-errors.js';

/**
 * Returns the state of the budget, or null if there is none. A budget that cannot be read makes the schedule's task
 * fail, which the health shows.
 */
export async function reportBudget(scheduler: SnapshotScheduler): Promise<BudgetStatus | null> {
  const budget = await scheduler.budget().catch(ignoreAsUnknown);
  if (budget === undefined || !isBudgetEnabled(budget) || scheduler.keeper === undefined) return null;
  const { usableBytes, historyBytes, state, guarded } = await scheduler.keeper.standing(budget);
  return {
    ...budget,
    max_history_bytes: bytesOfAmount(budget.max_history, usableBytes) ?? null,
    min_free_bytes: bytesOfAmount(budget.min_free, usableBytes) ?? null,
    history_bytes: historyBytes,
    state,
    guarded: [...guarded],
  };
}
