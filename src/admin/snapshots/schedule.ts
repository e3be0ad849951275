/** The operation on the snapshot schedule. */
import * as v from 'valibot';
import { must } from '../../base/assert.js';
import { about, integer, text } from '../../base/data/schemas.js';
import { PERIODS } from '../../pool/jobs/snapshot-schedule.js';
import { SCHEDULE_COUNT_MAX } from '../../pool/limits.js';
import { operation, scoped } from '../api/operation.js';
import { budgetChangeSchema, budgetSchema, scheduleReportSchema } from '../monitoring/api/status-report.js';
import { ignoreAsUnknown } from '../../base/expected-errors.js';

export const scheduleOperation = operation({
  name: 'snapshot-schedule',
  summary: 'Change the given counts of the snapshot schedule and its budget, and report them',
  access: 'console',
  changes: ({ counts, budget }) => counts !== undefined || budget !== undefined,
  request: {
    counts: v.optional(v.strictObject(v.entriesFromList(PERIODS, v.optional(integer(0, SCHEDULE_COUNT_MAX))))),
    budget: budgetChangeSchema,
    ...scoped,
  },
  plan: () => Promise.resolve({ fieldsFor: () => ({ partitions: 'one' }) }),
  route: {
    definition: 'new',
    otherwise: 'each',
    merge: (answers) => answers.find(({ failure }) => failure !== null) ?? must(answers[0], 'a partition has answered'),
  },
  answer: v.object({
    schedule: scheduleReportSchema,
    budget: about(
      'Without a schedule, it is the one that a new schedule would get. It is absent if it cannot be read.',
      v.optional(budgetSchema),
    ),
    failure: about("Why the schedule's last round failed.", v.nullable(text)),
  }),
  audit: { fields: ['counts', 'budget'] },
  async run({ scheduler }, { counts, budget }) {
    if (counts !== undefined || budget !== undefined) await scheduler.change(counts ?? {}, budget);
    return {
      schedule: await scheduler.schedule(),
      budget: await scheduler.budget().catch(ignoreAsUnknown),
      failure: scheduler.task.failure?.message ?? null,
    };
  },
});
