/** `ostraka dedup`: starts, watches and controls the job that makes equal data share one copy. */
import type { FileReference } from '../../../admin/api/paths.js';
import type { DaemonClient } from '../../../admin/operations.js';
import { formatDuration } from '../../../base/values/duration.js';
import { formatBytes } from '../../../base/values/size.js';
import { isJobActive } from '../../../engine/durability/jobs/progress.js';
import { dedupSentences } from '../../../admin/monitoring/api/dedup-text.js';
import { remoteCommand, type CommandSession } from '../../shared/command.js';
import { forPartitions } from '../../shared/each-partition.js';
import type { Output } from '../../shared/output.js';
import { POOL, forEach } from '../../shared/parameters.js';
import { withPath } from '../../shared/path-on-pool.js';
import { formatSince, formatSize } from '../../shared/values.js';
import {
  controlJob,
  type JobOf,
  jobRequest,
  paceHelp,
  PRIORITY,
  RATE,
  shouldWaitForJob,
} from '../../shared/watch-job.js';
import type { OpenedPool } from '../../shared/with-pool.js';

const CONTROLS = ['pause', 'resume', 'cancel', 'status'];

/** A control acts on the run that exists, so the options of a start would have no effect. */
const control = (name: string, about: string): { about: string; conflicts: string[] } => ({
  about,
  conflicts: ['path', 'dryRun', 'rate', 'priority', ...CONTROLS.filter((other) => other !== name)],
});

export const dedup = remoteCommand('dedup', 'make equal data share one copy, and free the space of the others', {
  clusterName: 'whole',
  takes: {
    ...POOL,
    '--path <DIR>': {
      ...forEach('examine only this directory, given in the mount or from the root of the pool'),
      inPool: true,
    },
    '--dry-run': 'free nothing, and wait to report what a run would free',
    '--watch': 'show progress until the run ends, and report what it freed',
    ...RATE,
    ...PRIORITY,
    '--pause': control('pause', 'pause the run'),
    '--resume': control('resume', 'resume a paused run'),
    '--cancel': control('cancel', 'cancel the run; data that is shared stays so'),
    '--status': control('status', 'show the progress and the last runs without starting one'),
  },
  help: `
Finds equal files, and equal aligned ranges of 1 MiB, also in snapshots and old
versions. They are compared byte for byte, and then share one copy. Contents,
times, ETags and quotas do not change. Later runs read only new data. Like those
of df, the figures do not include parity.

On a running pool, the command starts the job and returns, unless --watch or
--dry-run is given. It opens a closed pool, and waits until the job ends. The
run fails if missing disks, damage or a full pool have left data unshared.

${paceHelp(10)}

Scrub and repairs go before it. It continues after an unmount or a crash.

"ostraka settings NAME dedup=on" deduplicates new data when the pool is idle.`,
  examples: ['photos --dry-run', 'photos --watch', 'photos --path /laptops --rate 50M', 'photos --status --watch'],
}).action(({ context }, { path: typed, dryRun, ...given }) => {
  const work = (
    { output, pool }: CommandSession,
    client: DaemonClient,
    opened: OpenedPool,
    path?: string,
  ): Promise<void> => {
    // A pool runs one such job at a time.
    const waits = dryRun === true || context.turn?.isLast === false || shouldWaitForJob(given, opened);
    const controls = { ...given, waits, follows: given.watch, options: { path, dryRun } };
    return controlJob(output, client, 'dedup', controls, (answer) => {
      printOutcome(output, answer, waits);
      if (given.status) {
        printHistory(output, answer);
      } else if (isJobActive(answer.job) && !given.pause) {
        output.line(`See what it frees with: ostraka dedup ${pool} --status --watch`);
      }
    });
  };
  const requestFor = ({ path }: FileReference) => jobRequest('dedup', { ...given, options: { path, dryRun } });
  if (typed === undefined) return forPartitions(context, requestFor({}), work);
  return withPath(context, context.pool, typed, requestFor, (found) =>
    work(found.session, found.client, found, found.path),
  );
});

/** @param waited the command ends with the job's error, which need not be printed twice */
function printOutcome(output: Output, { job }: JobOf<'dedup'>, waited: boolean): void {
  if (isJobActive(job)) return;
  if (job.result !== null) output.lines(dedupSentences(job.result));
  if (waited) return;
  if (job.state === 'idle') output.line('This pool has never been deduplicated.');
  if (job.state === 'cancelled') output.line('The last dedup was cancelled.');
  if (job.state === 'failed') output.paragraph(`The last dedup failed: ${job.message ?? ''}`);
}

function printHistory(output: Output, { history }: JobOf<'dedup'>): void {
  if (history.length === 0) return;
  const rows = history.map(({ startedAt, finishedAt, doneBytes, message, outcome, result }) => [
    formatSince(finishedAt),
    formatDuration(finishedAt - startedAt),
    formatBytes(result?.readBytes ?? doneBytes),
    formatSize(result === null || result.dryRun ? null : result.freedBytes),
    message ?? (result?.dryRun ? `dry run: would free ${formatBytes(result.freedBytes)}` : outcome),
  ]);
  output.line();
  output.table(['FINISHED', 'TOOK', 'READ', 'FREED', 'OUTCOME'], rows, [2, 3], 4);
}
