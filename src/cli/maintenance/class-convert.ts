/** `ostraka class convert`: starts, shows and controls the job that converts data to its storage class. */
import type { Command } from 'commander';
import type { ControlClient } from '../../admin/socket/control-client.js';
import { OperatingError } from '../../base/errors.js';
import { plural } from '../../base/plural.js';
import { formatBytes } from '../../base/values/size.js';
import { isActive } from '../../durability/jobs/progress.js';
import type { ConvertResult } from '../../durability/repair/convert.js';
import { RELEASED_JOB_FIELDS } from '../../monitoring/api/json.js';
import { jobReport } from '../../monitoring/api/status-report.js';
import type { JobAnswer } from '../../pool/jobs/jobs.js';
import type { Context } from '../shared/context.js';
import type { Output } from '../shared/output.js';
import { rateOption } from '../shared/rate-option.js';
import { describeJob, lastRunText, refuseFailed, requestJob, watchJob } from '../shared/watch-job.js';
import { withPool } from '../shared/with-pool.js';

const HELP = `
The conversion starts by itself after a change of class, and continues after an
unmount or a crash. This command also searches the whole pool for data that does
not match its class.

Contents, times, ETags and version ids do not change, and snapshots and copies
in one class still share their data. While the pool is in use, the job runs 10 %
of the time. It stops while a class lacks disks or is nearly full, and is tried
again later.

A paused conversion stays paused until it is resumed. A cancelled one starts
again after a day, or with the next change made with "ostraka class".

If the pool is not mounted, the command opens it and waits for the end.

Example:
  ostraka class convert photos --watch
  ostraka class convert photos --rate 50M
  ostraka class convert photos --pause
`;

const CONTROLS = ['status', 'pause', 'resume', 'cancel'] as const;

type ConvertArguments = Partial<Record<(typeof CONTROLS)[number] | 'watch' | 'json', boolean>> & { readonly rate?: number };

export function addConvert(parent: Command, context: Context): void {
  const { output } = context;
  parent
    .command('convert')
    .description('rewrite the data that does not match its storage class')
    .argument('<NAME>', 'the pool')
    .option('--watch', 'show progress until the conversion ends')
    .addOption(rateOption())
    .option('--status', 'only show the current or last conversion')
    .option('--pause', 'pause the conversion')
    .option('--resume', 'resume a paused conversion')
    .option('--cancel', 'cancel the conversion; data that was converted stays so')
    .option('--json', 'print JSON')
    .addHelpText('after', HELP)
    .action(async (name: string, options: ConvertArguments) => {
      const [action = 'start', other] = CONTROLS.filter((control) => options[control] === true);
      if (other !== undefined) throw new OperatingError('EINVAL', `--${action} and --${other} exclude each other`);
      await withPool(context, name, 'class convert', async (client, { unmounted }) => {
        // A daemon of an earlier version refuses this request, and says what to do.
        await client.request({ verb: 'class-show', ino: 1 });
        const wasActive = isActive((await requestJob(client, 'convert', 'status')).job);
        if (!wasActive && (action === 'pause' || action === 'resume'))
          throw new OperatingError('ENOENT', 'no conversion is running', { hint: `Start one with: ostraka class convert ${name}` });
        if (action === 'start' && !wasActive) await client.request({ verb: 'class-search' });
        const rate = options.rate === undefined ? {} : { rate: options.rate === 0 ? null : options.rate };
        let answer = await requestJob(client, 'convert', action, action === 'start' ? rate : undefined);
        const runs = action === 'start' || action === 'resume';
        const stays = runs ? options.watch === true || unmounted : action === 'status' && options.watch === true;
        if (stays) answer = await watchJob(client, 'convert');
        if (options.json === true) output.json({ job: jobReport(answer.job), history: answer.history }, RELEASED_JOB_FIELDS);
        else print(output, answer);
        if (stays) refuseFailed(answer);
      });
    });
}

function print(output: Output, { job }: JobAnswer): void {
  const result = job.result as ConvertResult | null;
  if (isActive(job)) output.line(`convert: ${describeJob(job)}`);
  else if (job.state === 'idle') output.line('Nothing has been converted yet.');
  else if (job.state !== 'done' || result === null) output.line(`convert: ${lastRunText(jobReport(job))}`);
  else if (result.bytes === 0) output.line('All data matches its class.');
  else output.line(`All data matches its class; ${formatBytes(result.bytes)} of ${plural(result.files, 'file')} were converted.`);
}

/**
 * Follows up a change that has left data to convert. Returns true if that data still waits.
 * @param waits shows the progress until the conversion has ended, unless it is paused
 */
export async function followConversion(output: Output, client: ControlClient, pool: string, waits: boolean): Promise<boolean> {
  const isPaused = (await requestJob(client, 'convert', 'status')).job.state === 'paused';
  if (isPaused) output.line(`The conversion of existing data is paused. Resume it with: ostraka class convert ${pool} --resume`);
  else if (!waits) output.line(`Existing data is converted in the background. Watch it with: ostraka class convert ${pool} --watch`);
  else {
    const answer = await watchJob(client, 'convert');
    refuseFailed(answer);
    print(output, answer);
  }
  return isPaused || !waits;
}
