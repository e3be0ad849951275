/** `ostraka snapshot schedule`: shows, sets and ends the schedule by which the daemon takes and deletes snapshots. */
import type { Command } from 'commander';
import type { AnswerOf } from '../../admin/operations.js';
import { OperatingError } from '../../base/errors.js';
import { isUnlimited, parseCount } from '../../base/values/number.js';
import { activePeriods, NO_SCHEDULE, PERIODS, type Period, type Schedule } from '../../pool/jobs/snapshot-schedule.js';
import { SCHEDULE_COUNT_MAX } from '../../pool/limits.js';
import type { Context } from '../shared/context.js';
import { exitCodes } from '../shared/exit-codes.js';
import { withPool } from '../shared/with-pool.js';

const UNITS: Readonly<Record<Period, string>> = { hourly: 'hours', daily: 'days', weekly: 'weeks', monthly: 'months', yearly: 'years' };

const HELP = `
Without options, the command shows the schedule. A count that is not given stays
unchanged, and 0 ends that kind of period.

While the pool is mounted or served, the daemon takes a snapshot at the start of
each period (in UTC), or as soon afterwards as it runs. The first is taken at
once. One snapshot can serve several periods. Only periods that have a snapshot
count, so downtime deletes nothing.

The schedule deletes only snapshots that it took, and never a held one. Lowering
a count deletes snapshots at once. --off keeps them all.

Examples:
  ostraka snapshot schedule photos --hourly 24 --daily 30 --monthly 12
  ostraka snapshot schedule photos --off
`;

type Arguments = Partial<Record<Period, string>> & { readonly off?: boolean };

/** "24 hourly, 30 daily" */
export function scheduleText(schedule: Schedule): string {
  return activePeriods(schedule)
    .map((period) => `${schedule[period]} ${period}`)
    .join(', ');
}

/** @throws OperatingError EINVAL */
function countOf(period: Period, text: string): number {
  const count = isUnlimited(text) ? undefined : parseCount(text);
  if (count !== undefined && count <= SCHEDULE_COUNT_MAX) return count;
  throw new OperatingError('EINVAL', `"${text}" is not a valid value for --${period}`, {
    hint: `Give the number of snapshots to keep, from 0 to ${SCHEDULE_COUNT_MAX}.`,
  });
}

/** Returns undefined if nothing is to change. @throws OperatingError EINVAL */
function countsOf(options: Arguments): Partial<Schedule> | undefined {
  const given = PERIODS.flatMap((period) => (options[period] === undefined ? [] : [[period, countOf(period, options[period])] as const]));
  if (options.off !== true) return given.length === 0 ? undefined : Object.fromEntries(given);
  if (given.length > 0) throw new OperatingError('EINVAL', '--off cannot be combined with a count');
  return NO_SCHEDULE;
}

export function addSchedule(snapshot: Command, context: Context): void {
  const { output } = context;
  const command = snapshot.command('schedule').description('take and delete snapshots automatically').argument('<POOL>', 'the pool');
  for (const period of PERIODS) command.option(`--${period} <NUMBER>`, `keep a snapshot for each of this many ${UNITS[period]}`);
  command
    .option('--off', 'end the schedule, and keep its snapshots')
    .option('--json', 'print JSON')
    .addHelpText('after', HELP)
    .action(async (pool: string, options: Arguments) => {
      const counts = countsOf(options);
      const { schedule, failure, unmounted } = await withPool(
        context,
        pool,
        'snapshot schedule',
        async (client, opened) => ({
          ...opened,
          ...((await client.request({ verb: 'snapshot-schedule', counts })) as AnswerOf<'snapshot-schedule'>),
        }),
        { quiet: counts === undefined },
      );
      const text = scheduleText(schedule);
      output.line(text === '' ? `Pool "${pool}" has no snapshot schedule.` : `Pool "${pool}" keeps ${text} snapshots.`);
      output.result({ pool, ...schedule });
      if (text !== '' && unmounted) output.note('The schedule runs only while the pool is mounted or served.');
      if (failure === null) return;
      output.warning(`the schedule failed, and will be retried: ${failure}`);
      if (counts !== undefined) process.exitCode = exitCodes.failed.code;
    });
}
