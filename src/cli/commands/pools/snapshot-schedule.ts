/** `ostraka snapshot schedule`: shows and changes the snapshot schedule of a pool. */
import { budgetSentence } from '../../../admin/monitoring/api/budget-text.js';
import type { AnswerOf } from '../../../admin/operations.js';
import { refuse } from '../../../base/errors.js';
import { plural } from '../../../base/plural.js';
import { parseCount } from '../../../base/values/number.js';
import {
  type BudgetChange,
  DEFAULT_BUDGET,
  KEEP_DAYS_MAX,
  parseAmount,
  parseHistoryLimit,
} from '../../../pool/jobs/snapshot-budget.js';
import { NO_SCHEDULE, PERIODS, type ScheduleChange } from '../../../pool/jobs/snapshot-schedule.js';
import { SCHEDULE_COUNT_MAX } from '../../../pool/limits.js';
import { remoteCommand, type CommandSession } from '../../shared/command.js';
import { forPartitions, type Show } from '../../shared/each-partition.js';
import { exitCodes } from '../../shared/exit-codes.js';
import type { Output } from '../../shared/output.js';
import { refuseValue } from '../../shared/parameters.js';
import { scheduleText } from '../reports.js';

interface Change {
  readonly counts: ScheduleChange | undefined;
  readonly budget: BudgetChange | undefined;
  readonly dry_run?: boolean;
}

const isChange = ({ counts, budget, dry_run: dryRun }: Change): boolean =>
  dryRun !== true && (counts ?? budget) !== undefined;

const keeps = (unit: string) => ({ about: `keep a snapshot for each of this many ${unit}`, parse: parseKept });

export const snapshotSchedule = remoteCommand('schedule', 'take and delete snapshots automatically', {
  clusterName: 'whole',
  takes: {
    '<POOL>': 'the pool',
    '--hourly <NUMBER>': keeps('hours'),
    '--daily <NUMBER>': keeps('days'),
    '--weekly <NUMBER>': keeps('weeks'),
    '--monthly <NUMBER>': keeps('months'),
    '--yearly <NUMBER>': keeps('years'),
    '--max-history <AMOUNT>': {
      about: `the most space that snapshots may take, auto or none (new schedules: ${DEFAULT_BUDGET.max_history})`,
      parse: parseHistoryLimit,
    },
    '--min-free <AMOUNT>': {
      about: `the space to keep free, or none (new schedules: ${DEFAULT_BUDGET.min_free})`,
      parse: parseAmount,
    },
    '--keep-days <DAYS>': {
      about: `the snapshots of this many days never give way (default: ${DEFAULT_BUDGET.keep_days})`,
      parse: parseKeepDays,
    },
    '--off': 'end the schedule, and keep its snapshots',
    '--dry-run': 'show the new schedule and what it would delete, and change nothing',
  },
  help: `
Without options, the command shows the schedule. A count that is not given stays
unchanged, and 0 ends that kind of period.

While the pool is mounted or served, the daemon takes a snapshot at the start of
each period (in UTC), or as soon afterwards as it runs. The first is taken at
once. One snapshot can serve several periods. Only periods that have a snapshot
count, so downtime deletes nothing. A snapshot that would equal the last one is
skipped, and the last one serves its periods too.

The schedule deletes only snapshots that it took, and never a held one. Lowering
a count deletes snapshots at once. --off keeps them all.

--max-history and --min-free are the budget. AMOUNT is a share of the pool, such
as 20%, or a size, such as 500G. With auto, history may take as much as is free.
Snapshots older than --keep-days give way when the budget has been exceeded for
a day, and an alert names them first. No write deletes a snapshot.`,
  examples: ['photos --hourly 24 --daily 30 --monthly 12', 'photos --max-history 2T --min-free 10%', 'photos --off'],
}).action(async ({ context, output, pool, open }, given) => {
  const wanted = PERIODS.flatMap((period) => (given[period] === undefined ? [] : [[period, given[period]] as const]));
  if (given.off && wanted.length > 0) refuse('EINVAL', '--off cannot be combined with a count');
  let counts: ScheduleChange | undefined;
  if (given.off) counts = NO_SCHEDULE;
  else if (wanted.length > 0) counts = Object.fromEntries(wanted);
  const parts = { max_history: given.maxHistory, min_free: given.minFree, keep_days: given.keepDays };
  const budget = Object.values(parts).some((part) => part !== undefined) ? parts : undefined;
  const change = { counts, budget, ...(given.dryRun && { dry_run: true }) };
  if (context.whole !== undefined) return scheduleAll(context, change);

  const request = { verb: 'snapshot-schedule', ...change } as const;
  const { answer, unmounted } = await open(
    async (client, opened) => ({ ...opened, answer: await client.request(request) }),
    { quiet: request },
  );
  printSchedule(output, pool, answer, change);
  output.result({ pool, ...answer.schedule, budget: answer.budget, expired: answer.expired });
  if (scheduleText(answer.schedule) !== '' && unmounted) {
    output.note('The schedule runs only while the pool is mounted or served.');
  }
});

function printSchedule(output: Output, pool: string, answer: AnswerOf<'snapshot-schedule'>, change: Change): void {
  const { schedule, budget, expired = [], failure } = answer;
  const isDryRun = change.dry_run === true;
  const text = scheduleText(schedule);
  const [has, keep, deletes] = isDryRun ? ['would have', 'would keep', 'would delete'] : ['has', 'keeps', 'deletes'];
  output.line(
    text === '' ? `Pool "${pool}" ${has} no snapshot schedule.` : `Pool "${pool}" ${keep} ${text} snapshots.`,
  );
  if (expired.length > 0) {
    output.line(`That ${deletes} ${plural(expired.length, 'snapshot')} for good: ${expired.join(', ')}`);
  }
  if (text !== '' && budget !== undefined) output.line(budgetSentence(budget));
  if (text === '' && change.budget !== undefined) output.note('The budget applies once the pool has a schedule.');
  if (failure === null) return;
  output.warning(`the schedule failed, and will be retried: ${failure}`);
  if (isChange(change)) process.exitCode = exitCodes.failed.code;
}

async function scheduleAll(session: CommandSession, change: Change): Promise<void> {
  // The default comes first, so that a partition that is added meanwhile gets the change in one way or the other.
  if (isChange(change)) {
    await session.send({ verb: 'snapshot-schedule-default', counts: change.counts ?? {}, budget: change.budget });
  }
  const request = { verb: 'snapshot-schedule', ...change } as const;
  const show: Show = async ({ output, pool }, client) => {
    const answer = await client.request(request);
    output.result({ ...answer.schedule, budget: answer.budget, expired: answer.expired, failure: answer.failure });
    printSchedule(output, pool, answer, change);
  };
  await forPartitions(session, request, show, { isBrief: true });
}

function parseKept(text: string, option: string): number {
  const count = parseCount(text) ?? Infinity;
  return count <= SCHEDULE_COUNT_MAX
    ? count
    : refuseValue(option, text, `Give the number of snapshots to keep, from 0 to ${SCHEDULE_COUNT_MAX}.`);
}

function parseKeepDays(text: string, option: string): number {
  const days = parseCount(text) ?? Infinity;
  return days <= KEEP_DAYS_MAX ? days : refuseValue(option, text, `Give a number of days, from 0 to ${KEEP_DAYS_MAX}.`);
}
