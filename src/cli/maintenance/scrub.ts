/** `ostraka scrub`: reads and verifies everything on a pool's disks, and has the damage repaired. */
import type { Command } from 'commander';
import { requestStatus } from '../../admin/client/pool-status.js';
import { reachDaemon } from '../../admin/socket/control-client.js';
import { systemClock } from '../../base/async/clock.js';
import { isErrno, orElse } from '../../base/errors.js';
import { plural } from '../../base/plural.js';
import { formatDuration } from '../../base/values/duration.js';
import { formatBytes } from '../../base/values/size.js';
import { readDefinition } from '../../config/pool-definition.js';
import { isActive, type JobRun } from '../../durability/jobs/progress.js';
import type { FullScrubResult } from '../../durability/metadata/full-scrub.js';
import type { ScrubResult } from '../../durability/scrub/scrub.js';
import { isWaitingMount } from '../../frontend/fuse/stale-mount.js';
import { RELEASED_JOB_FIELDS } from '../../monitoring/api/json.js';
import { jobReport } from '../../monitoring/api/status-report.js';
import type { JobAction, JobAnswer } from '../../pool/jobs/jobs.js';
import type { Context } from '../shared/context.js';
import { printHealth, requestHealth } from '../shared/health.js';
import { typedPaths, type Output } from '../shared/output.js';
import { rateOption } from '../shared/rate-option.js';
import { describeJob, formatSince, nowSeconds, refuseFailed, requestJob, watchJob } from '../shared/watch-job.js';
import { withPool } from '../shared/with-pool.js';
import { printMetadata } from './metadata-report.js';

/** The next daemon may have to copy the whole index first. */
const NEXT_DAEMON_LIMIT_MS = 600_000;
const NEXT_DAEMON_POLL_MS = 250;

const details = `
Scrub first verifies and repairs the pool's metadata on every disk: the
replicas, logs and backups of the index, the superblocks and the lineage
records.

It then reads every record in disk order, verifies its checksums, and compares
the disks with the index. A record that the index lists but the disk lacks is
missing. A record that the index does not list is left over. Damaged and missing
records are rebuilt from the other disks. A damaged record is kept in "damaged/"
on its disk for inspection. Nothing is deleted on suspicion.

Each record is also compared with its digest in the index. If a blob has no
digests, scrub compares its parity with its data, rewrites the shards that it
can identify as wrong, and stores the digests. If it cannot identify them, it
lists the files and fails until they are restored or deleted.

On an idle pool, scrub runs at the speed of the disks. While the pool is in use,
it runs 1 % of the time. Heal, drain and rebalance have priority over it. After
an unmount or a crash, it continues at the next mount.

On a mounted pool, the command starts the scrub and returns, unless --watch is
given. If the pool is not mounted, the command opens it and waits until the
scrub ends. If a scrub is already running, the command starts no second one, and
--rate changes its limit.

Examples:
  ostraka scrub photos                   start a scrub, or show its progress
  ostraka scrub photos --watch           also wait, with a progress bar
  ostraka scrub photos --rate 200M       read at most 200 MiB/s in total
  ostraka scrub photos --pause           pause until --resume, across unmounts
  ostraka scrub photos --status --json   show the progress and the last runs
`;

interface ScrubArguments {
  readonly watch?: boolean;
  readonly rate?: number;
  readonly pause?: boolean;
  readonly resume?: boolean;
  readonly cancel?: boolean;
  readonly status?: boolean;
  readonly ifLeader?: boolean;
  readonly json?: boolean;
}

/** Returns the job action that the options select. */
function actionOf(options: ScrubArguments): JobAction {
  if (options.pause === true) return 'pause';
  if (options.resume === true) return 'resume';
  if (options.cancel === true) return 'cancel';
  return options.status === true ? 'status' : 'start';
}

export function addScrub(program: Command, context: Context): void {
  program
    .command('scrub')
    .description('read and verify everything on the disks, and repair any damage')
    .argument('<NAME>', 'the pool')
    .option('--watch', 'show progress until the scrub ends')
    .addOption(rateOption())
    .option('--pause', 'pause the scrub')
    .option('--resume', 'resume a paused scrub')
    .option('--cancel', 'cancel the scrub; the next one starts from the beginning')
    .option('--status', 'show the progress and the last runs without starting a scrub')
    .option('--if-leader', "in a cluster: do nothing unless this machine leads the pool's partition")
    .option('--json', 'print JSON')
    .addHelpText('after', details)
    .action(async (name: string, options: ScrubArguments) => {
      const action = actionOf(options);
      const attempt = { watching: false };
      try {
        await runScrub(context, name, action, options, attempt);
      } catch (error) {
        // A scrub that finds the working replica damaged has the daemon replaced, and the next daemon continues the scrub.
        if (!attempt.watching || !isErrno(error, 'ECONNRESET') || !(await nextDaemon(context, name))) throw error;
        context.output.note('The daemon was replaced. The scrub continues.');
        await runScrub(context, name, 'status', { ...options, watch: true }, attempt);
      }
    });
}

/** @param attempt `watching` is set once the command waits for the end of the scrub */
async function runScrub(
  context: Context,
  name: string,
  action: JobAction,
  options: ScrubArguments,
  attempt: { watching: boolean },
): Promise<void> {
  const { output } = context;
  await withPool(context, name, 'scrub', async (client, { unmounted }) => {
    const cluster = options.ifLeader === true && !attempt.watching ? (await requestStatus(client)).cluster : undefined;
    if (cluster !== undefined && cluster.leader !== cluster.node) {
      output.line(`Another node leads pool "${name}", so nothing was done.`);
      output.result({ job: null, leader: cluster.leader });
      return;
    }
    const rate = options.rate === undefined ? {} : { rate: options.rate === 0 ? null : options.rate };
    let answer = await requestJob(client, 'scrub', action, action === 'start' ? rate : undefined);
    attempt.watching ||= (action === 'start' || action === 'resume') && (options.watch === true || unmounted);
    if (attempt.watching || (options.watch === true && isActive(answer.job))) answer = await watchJob(client, 'scrub');
    const summary = await requestHealth(client);
    if (options.json === true) output.json({ job: jobReport(answer.job), history: answer.history, ...summary }, RELEASED_JOB_FIELDS);
    else {
      print(output, answer, !(await hidesNames(context, name)));
      output.line();
      printHealth(output, summary);
    }
    if (attempt.watching) refuseFailed(answer);
  });
}

/** Waits while the pool's mount waits for its next daemon. Resolves true if one answers. */
async function nextDaemon({ folders }: Context, name: string): Promise<boolean> {
  const definition = await readDefinition(folders, name);
  const { lastMountpoint } = definition;
  const endMs = systemClock.monotonicMs() + NEXT_DAEMON_LIMIT_MS;
  for (let waiting = true; waiting && systemClock.monotonicMs() < endMs;) {
    await systemClock.sleep(NEXT_DAEMON_POLL_MS);
    waiting = lastMountpoint !== null && (await isWaitingMount(lastMountpoint, name).catch(orElse(false)));
    const client = await reachDaemon(folders, definition);
    client?.close();
    if (client !== undefined) return true;
  }
  return false;
}

/** The output of the scheduled scrub goes to the systemd journal, which must not hold the names in an encrypted pool (I13). */
async function hidesNames({ folders }: Context, name: string): Promise<boolean> {
  return (
    process.env.JOURNAL_STREAM !== undefined && !process.stdout.isTTY && (await readDefinition(folders, name)).encryption !== undefined
  );
}

function print(output: Output, { job, history }: JobAnswer, showsNames: boolean): void {
  if (isActive(job)) output.line(`scrub: ${describeJob(job)}`);
  else if (job.state === 'idle') output.line('This pool has never been scrubbed.');
  else if (job.result !== null) printResult(output, job.result as FullScrubResult, job.state === 'done', showsNames);
  else output.line(`The last scrub ${job.state === 'failed' ? `failed: ${job.message ?? ''}` : 'was cancelled.'}`);
  if (history.length === 0) return;
  output.line();
  output.table(
    ['FINISHED', 'TOOK', 'READ', 'RECORDS', 'BAD', 'MISSING', 'REPAIRED', 'LEFT OVER', 'OUTCOME'],
    history.map((run) => historyRow(run)),
    [2, 3, 4, 5, 6, 7],
    8,
  );
}

function historyRow(run: JobRun): string[] {
  const found = run.result as ScrubResult | null;
  const count = (of: (result: ScrubResult) => number): string => (found === null ? '-' : String(of(found)));
  return [
    formatSince(run.finishedAt, nowSeconds()),
    formatDuration(run.finishedAt - run.startedAt),
    formatBytes(run.doneBytes),
    String(run.doneItems),
    count(({ badRecords }) => badRecords),
    count(({ missingRecords }) => missingRecords),
    count(({ repairedRecords }) => repairedRecords),
    count(({ unreferencedRecords }) => unreferencedRecords),
    run.message ?? run.outcome,
  ];
}

/** @param clean the scrub read everything and left no damage */
function printResult(output: Output, found: FullScrubResult, clean: boolean, showsNames: boolean): void {
  const { colours } = output;
  if (found.metadata !== undefined) printMetadata(output, found.metadata, ['damaged', 'unverified', 'repaired']);
  output.line(
    `${plural(found.disks, 'disk')} read: ${formatBytes(found.bytes)} in ${plural(found.records, 'record')} of ${plural(found.segments, 'segment')}, every frame verified.`,
  );
  const damaged = found.badRecords + found.missingRecords;
  if (damaged === 0)
    output.line(clean ? colours.green('No record is damaged or missing.') : 'The records that were read match their checksums.');
  else {
    const text = `${plural(found.badRecords, 'record was', 'records were')} damaged and ${found.missingRecords} missing; ${plural(found.repairedRecords, 'is', 'are')} repaired.`;
    output.line(found.repairedRecords >= damaged ? colours.yellow(text) : colours.red(text));
  }
  // The result of a scrub by an earlier version has no such fields.
  if (found.comparedBlobs > 0)
    output.line(
      `Parity was compared with data in ${plural(found.comparedBlobs, 'blob')} without digests; ${plural(found.wrongShards, 'shard was', 'shards were')} identified as wrong.`,
    );
  if (found.inconsistentBlobs > 0) {
    output.line(
      colours.red(
        `In ${plural(found.inconsistentBlobs, 'blob')} parity and data disagree beyond repair. These files may have wrong content:`,
      ),
    );
    for (const path of showsNames ? typedPaths(found.inconsistentFiles) : ['(not shown, because the pool is encrypted)'])
      output.line(`  ${path}`);
    output.line('"ostraka check" lists all such files. Reading the affected parts fails with EIO.');
    output.line('Restore the files from a backup, or delete them. To copy them as they are, mount the pool with "-o salvage".');
  }
  if (found.unreferencedRecords > 0)
    output.line(
      `${plural(found.unreferencedRecords, 'record belongs', 'records belong')} to no file. The space is freed once the daemon has confirmed that.`,
    );
  if (found.strayBytes > 0)
    output.line(`${formatBytes(found.strayBytes)} could not be parsed as records: damaged data, or writes torn by a power cut.`);
  for (const { disk, reason } of found.skippedDisks) output.line(colours.red(`Disk ${disk} was skipped: ${reason}`));
}
