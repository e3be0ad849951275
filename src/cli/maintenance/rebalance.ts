/** `ostraka rebalance`: makes the disks of a pool about equally full. */
import type { Command } from 'commander';
import { plural } from '../../base/plural.js';
import { formatBytes } from '../../base/values/size.js';
import { isActive } from '../../durability/jobs/progress.js';
import type { RebalanceResult } from '../../durability/repair/rebalance.js';
import { RELEASED_JOB_FIELDS } from '../../monitoring/api/json.js';
import { jobReport } from '../../monitoring/api/status-report.js';
import type { JobAction, JobAnswer } from '../../pool/jobs/jobs.js';
import type { Context } from '../shared/context.js';
import type { Output } from '../shared/output.js';
import { rateOption } from '../shared/rate-option.js';
import { describeJob, refuseFailed, requestJob, watchJob } from '../shared/watch-job.js';
import { withPool } from '../shared/with-pool.js';

const details = `
New data always favours the emptier disks. This command also moves existing data
from fuller to emptier disks, until their fill levels differ by less than 5
percentage points. Run it after "ostraka disk add", for example.

Zones are respected, and redundancy is never reduced. The code and the zones may
limit what can move, as when there are only as many disks as shards. The command
then moves what it can and reports the levels.

While the pool is in use, the rebalance runs 1 % of the time. Heal and drain
have priority over it. It continues after an unmount or a crash. If the pool is
not mounted, the command opens it and waits until the rebalance ends.

Examples:
  ostraka rebalance photos --watch
  ostraka rebalance photos --rate 50M
  ostraka rebalance photos --cancel
`;

interface RebalanceArguments {
  readonly watch?: boolean;
  readonly rate?: number;
  readonly pause?: boolean;
  readonly resume?: boolean;
  readonly cancel?: boolean;
  readonly json?: boolean;
}

function actionOf(options: RebalanceArguments): JobAction {
  if (options.pause === true) return 'pause';
  if (options.resume === true) return 'resume';
  return options.cancel === true ? 'cancel' : 'start';
}

export function addRebalance(program: Command, context: Context): void {
  program
    .command('rebalance')
    .description('move data until the disks are about equally full')
    .argument('<NAME>', 'the pool')
    .option('--watch', 'show progress until the rebalance ends')
    .addOption(rateOption())
    .option('--pause', 'pause the rebalance')
    .option('--resume', 'resume a paused rebalance')
    .option('--cancel', 'cancel the rebalance; data that was moved stays where it is')
    .option('--json', 'print JSON')
    .addHelpText('after', details)
    .action(async (name: string, options: RebalanceArguments) => {
      const { output } = context;
      const action = actionOf(options);
      await withPool(context, name, 'rebalance', async (client, { unmounted }) => {
        const rate = options.rate === undefined ? {} : { rate: options.rate === 0 ? null : options.rate };
        let answer = await requestJob(client, 'rebalance', action, action === 'start' ? rate : undefined);
        const stays = (action === 'start' || action === 'resume') && (options.watch === true || unmounted);
        if (stays) answer = await watchJob(client, 'rebalance');
        if (options.json === true) output.json({ job: jobReport(answer.job), history: answer.history }, RELEASED_JOB_FIELDS);
        else print(output, answer);
        if (stays) refuseFailed(answer);
      });
    });
}

function print(output: Output, { job }: JobAnswer): void {
  if (isActive(job)) {
    output.line(`rebalance: ${describeJob(job)}`);
    return;
  }
  if (job.state === 'cancelled') output.line('The rebalance was cancelled.');
  const found = job.result as RebalanceResult | null;
  if (found === null) return;
  const even = found.even ? 'The disks are balanced' : 'The disks are as balanced as the code and the zones allow';
  output.line(`${even}; ${formatBytes(found.movedBytes)} in ${plural(found.movedShards, 'shard was', 'shards were')} moved.`);
  const percent = (level: number): string => `${(level * 100).toFixed(1)} %`;
  output.table(
    ['DISK', 'BEFORE', 'NOW'],
    found.levels.map(({ disk, before, after }) => [String(disk), percent(before), percent(after)]),
    [0, 1, 2],
  );
}
