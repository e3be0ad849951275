/** `ostraka heal`: rebuilds missing and damaged shards, and reports whether all blobs are intact. */
import type { Command } from 'commander';
import { plural } from '../../base/plural.js';
import { isActive } from '../../durability/jobs/progress.js';
import type { HealResult } from '../../durability/repair/heal.js';
import { RELEASED_JOB_FIELDS } from '../../monitoring/api/json.js';
import { jobReport } from '../../monitoring/api/status-report.js';
import type { JobAnswer } from '../../pool/jobs/jobs.js';
import type { Context } from '../shared/context.js';
import { printHealth, requestHealth, type HealthSummary } from '../shared/health.js';
import type { Output } from '../shared/output.js';
import { describeJob, formatSince, nowSeconds, refuseFailed, requestJob, watchJob } from '../shared/watch-job.js';
import { withPool } from '../shared/with-pool.js';
import { removeRebuiltDisks } from './rebuilt-disks.js';

const details = `
Rebuilds missing or damaged shards from the other shards of their blobs,
starting with the most endangered blobs. A mounted pool does this automatically
as soon as the disks allow. This command starts it now and reports its progress.

At the end, heal counts all blobs. It succeeds only if every shard is in its
place on a disk that is online. Otherwise it reports what is missing and exits
with an error. "ostraka status" shows when the blobs were last counted.

While the pool is in use, heal runs 20 % of the time. Blobs with no redundancy
left are rebuilt at full speed.

If the pool is not mounted, the command opens it and waits until heal ends.

Example:
  ostraka heal photos --watch
`;

interface HealArguments {
  readonly watch?: boolean;
  readonly cancel?: boolean;
  readonly json?: boolean;
}

export function addHeal(program: Command, context: Context): void {
  program
    .command('heal')
    .description('rebuild missing or damaged shards, and confirm that all blobs are intact')
    .argument('<NAME>', 'the pool')
    .option('--watch', 'show progress until the heal ends')
    .option('--cancel', 'cancel the running heal; it starts again when a disk returns')
    .option('--json', 'print JSON')
    .addHelpText('after', details)
    .action(async (name: string, options: HealArguments) => {
      const { output } = context;
      await withPool(context, name, 'heal', async (client, { unmounted }) => {
        if (options.cancel === true) {
          report(output, await requestJob(client, 'heal', 'cancel'), await requestHealth(client), options.json === true);
          return;
        }
        const started = await requestJob(client, 'heal', 'start');
        // Without a mount, the job runs only while this command keeps the pool open.
        const stays = options.watch === true || unmounted;
        const answer = stays ? await watchJob(client, 'heal') : started;
        if (stays && answer.job.state === 'done') for (const line of await removeRebuiltDisks(client, output)) output.line(line);
        report(output, answer, await requestHealth(client), options.json === true);
        if (stays) refuseFailed(answer);
      });
    });
}

function report(output: Output, { job, history }: JobAnswer, summary: HealthSummary, asJson: boolean): void {
  if (asJson) {
    output.json({ job: jobReport(job), history, ...summary }, RELEASED_JOB_FIELDS);
    return;
  }
  if (isActive(job)) output.line(`heal: ${describeJob(job)}`);
  else if (job.state === 'cancelled') output.line('The heal was cancelled.');
  // While a heal runs, `result` is that of the previous one.
  const found = isActive(job) ? null : (job.result as HealResult | null);
  if (found !== null) output.line(countText(found));
  printHealth(output, summary);
}

/** "All 12345 blobs are intact, counted 3 min ago." */
export function countText(
  found: Pick<HealResult, 'whole' | 'blobs' | 'endangeredBlobs' | 'outBlobs' | 'damagedRows' | 'countedAt'>,
): string {
  const when = `counted ${formatSince(found.countedAt, nowSeconds())}`;
  if (found.whole) return `${found.blobs === 1 ? '' : 'All '}${plural(found.blobs, 'blob is', 'blobs are')} intact, ${when}.`;
  const lacking = [
    found.endangeredBlobs > 0 ? `${plural(found.endangeredBlobs, 'lacks', 'lack')} shards` : '',
    found.outBlobs > 0 ? `${plural(found.outBlobs, 'has', 'have')} shards on offline disks` : '',
    found.damagedRows > 0 ? `${plural(found.damagedRows, 'has', 'have')} a damaged row in the index` : '',
  ].filter((part) => part !== '');
  return `Of ${plural(found.blobs, 'blob')}, ${lacking.join(', ')}; ${when}.`;
}
