/** The operation on the snapshot schedule. */
import * as v from 'valibot';
import { must } from '../../base/assert.js';
import { about, flag, integer, text } from '../../base/data/schemas.js';
import { changedBudget } from '../../pool/jobs/snapshot-budget.js';
import { changedSchedule, PERIODS } from '../../pool/jobs/snapshot-schedule.js';
import { SCHEDULE_COUNT_MAX } from '../../pool/limits.js';
import { operation, scoped } from '../api/operation.js';
import { budgetChangeSchema, budgetSchema, scheduleReportSchema } from '../monitoring/api/status-report.js';
import { ignoreAsUnknown } from '../../base/expected-errors.js';

export const scheduleOperation = operation({
  name: 'snapshot-schedule',
  summary: 'Change the given counts of the snapshot schedule and its budget, and report them',
  access: 'console',
  changes: ({ counts, budget, dry_run: dryRun }) => dryRun !== true && (counts ?? budget) !== undefined,
  request: {
    counts: v.optional(v.strictObject(v.entriesFromList(PERIODS, v.optional(integer(0, SCHEDULE_COUNT_MAX))))),
    budget: budgetChangeSchema,
    dry_run: about('Changes nothing, and reports what would be.', v.optional(flag)),
    ...scoped,
  },
  plan: () => Promise.resolve({ fieldsFor: () => ({ partitions: 'one' }) }),
  route: {
    definition: 'new',
    otherwise: 'each',
    merge: (answers) => ({
      ...(answers.find(({ failure }) => failure !== null) ?? must(answers[0], 'a partition has answered')),
      expired: [...new Set(answers.flatMap(({ expired = [] }) => expired))],
    }),
  },
  answer: v.object({
    schedule: scheduleReportSchema,
    budget: about(
      'Without a schedule, it is the one that a new schedule would get. It is absent if it cannot be read.',
      v.optional(budgetSchema),
    ),
    expired: about('The snapshots that the new counts do not keep.', v.optional(v.array(text))),
    failure: about("Why the schedule's last round failed.", v.nullable(text)),
  }),
  audit: { fields: ['counts', 'budget'] },
  async run({ scheduler }, { counts, budget, dry_run: dryRun }) {
    const expired = counts && (await scheduler.expiringBy(counts)).map(({ name }) => name);
    if (dryRun === true) {
      const schedule = changedSchedule(await scheduler.schedule(), counts ?? {});
      return { schedule, budget: changedBudget(await scheduler.budget(), budget ?? {}), expired, failure: null };
    }
    if ((counts ?? budget) !== undefined) await scheduler.change(counts ?? {}, budget);
    return {
      expired,
      schedule: await scheduler.schedule(),
      budget: await scheduler.budget().catch(ignoreAsUnknown),
      failure: scheduler.task.failure?.message ?? null,
    };
  },
});
