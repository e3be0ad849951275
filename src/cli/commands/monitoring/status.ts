/** `ostraka status` and `list`: show the disks, health and space of pools. */
import { asOperatingError } from '../../../base/errors.js';
import { plural } from '../../../base/plural.js';
import { formatCompressed } from '../../../base/values/compression.js';
import { formatMicroseconds } from '../../../base/values/duration.js';
import { formatBytes } from '../../../base/values/size.js';
import { readDefinition } from '../../../pool/config/pool-definition.js';
import { isJobActive } from '../../../engine/durability/jobs/progress.js';
import { LIMIT_NAMES, resolveLimits } from '../../../frontend/s3/api/load.js';
import { budgetConditionText } from '../../../admin/monitoring/api/budget-text.js';
import { clusterFigures, clusterProblems } from '../../../admin/monitoring/api/cluster-text.js';
import type { FrontEndReport } from '../../../admin/monitoring/api/front-end-report.js';
import type { S3Report } from '../../../admin/monitoring/api/server-report.js';
import { spaceText, spaceUseText } from '../../../admin/monitoring/api/space-text.js';
import { type StatusReport, parseJobReport, type JobReport } from '../../../admin/monitoring/api/status-report.js';
import type { ClusterStatus } from '../../../admin/monitoring/api/whole-cluster.js';
import { STALL_MS } from '../../../pool/process/loop-delay.js';
import { remoteCommand, type CommandSession } from '../../shared/command.js';
import { exitCodes, failsCheck } from '../../shared/exit-codes.js';
import { healthWord, allPools, fetchPoolStatus } from '../../shared/health.js';
import type { Output, Labelled } from '../../shared/output.js';
import { ignoreNoCluster } from '../../shared/partitions.js';
import { askDaemon } from '../../shared/with-pool.js';
import {
  uploadsText,
  classFields,
  printClassTable,
  printCopies,
  diskCells,
  scheduleText,
  countText,
} from '../reports.js';
import { formatSize, formatLevel, present, formatSince } from '../../shared/values.js';
import { describeJob, lastRunText } from '../../shared/watch-job.js';
import { withCluster } from '../whole-cluster.js';

export const status = remoteCommand('status', 'show the disks, health and space of a pool, or of all known pools', {
  clusterName: 'whole',
  takes: {
    '[NAME]': 'the pool',
    '-v, --verbose': 'also show the FUSE connection, and the count and latency of each operation',
    '--check': 'exit with a non-zero code unless every pool shown is healthy',
    '--json': 'print JSON with stable field names; an array unless a pool is named',
  },
  help: `
The disks are probed before the answer is given. Health is one of:
  good        no problem was found
  degraded    redundancy is reduced, or a fault needs attention
  endangered  some data is damaged or incomplete, but can be read
  failing     writes fail, or some data cannot be read
  unknown     the pool is not mounted, and its disks show no problem

With --check the exit code is 0 only if the health of every pool shown is good.
It is 7 for any other health, and if no pool is known.`,
  examples: ['photos', "photos --check >/dev/null || echo 'the pool needs attention'", 'photos --json | jq .problems'],
}).action(async ({ context, folders, output, remote }, { pool, verbose, check = false }) => {
  if (context.whole !== undefined) {
    const whole = await clusterStatus(context).catch(failsCheck(check));
    if (check && whole.health !== 'good') process.exitCode = exitCodes.found.code;
    else if (whole.partitions.some(({ error }) => error !== null)) process.exitCode = exitCodes.failed.code;
    return output.wantsJson ? output.json(whole) : printCluster(output, whole);
  }

  // With --check, a cluster or another machine that gives no answer counts as unhealthy.
  let mayBeDown = check && remote !== undefined;
  if (check && pool !== undefined && remote === undefined) {
    const definition = await readDefinition(folders, pool);
    mayBeDown = definition.cluster !== undefined;
  }
  const fetched =
    pool === undefined ? allPools(context, true) : fetchPoolStatus(context, pool).then((report) => [report]);
  const reports = await fetched.catch(failsCheck(mayBeDown));
  const ofClusters = pool === undefined ? await problemsOfClusters(context, reports) : [];
  const areAllGood = reports.length > 0 && ofClusters.length === 0 && reports.every(({ health }) => health === 'good');
  output.warnings(ofClusters);
  if (check && !areAllGood) process.exitCode ??= exitCodes.found.code;

  output.result(pool === undefined ? reports : reports[0]);
  if (output.wantsJson) return;
  if (reports.length === 0) output.paragraph(`No pools are defined. ${NO_POOLS}`);
  for (const [index, report] of reports.entries()) {
    if (index > 0) output.line();
    print(output, report);
    if (verbose) printFrontEnd(output, report.front_end);
  }
});

const clusterStatus = (session: CommandSession): Promise<ClusterStatus> =>
  withCluster(session, (client) => client.request({ verb: 'status-all' }));

/** Returns what is wrong with the clusters among these pools, beyond what the reports of their partitions say. */
async function problemsOfClusters(session: CommandSession, reports: readonly StatusReport[]): Promise<string[]> {
  const found: string[] = [];
  for (const name of new Set(reports.flatMap(({ cluster }) => cluster?.name ?? []))) {
    try {
      // The scope of a token may lack the operation.
      const whole = await askDaemon(session, name, { verb: 'status-all' }).catch(ignoreNoCluster);
      if (whole === undefined) continue;
      const partitions = whole.partitions.map((each) => ({
        ...each,
        problems: each.problems.filter(({ code }) => code === 'no-backup'),
      }));
      found.push(...clusterProblems({ ...whole, partitions }).map((problem) => `cluster "${name}": ${problem}`));
    } catch (thrown) {
      found.push(`cluster "${name}" was not checked: ${asOperatingError(thrown).message}`);
    }
  }
  return found;
}

function printCluster(output: Output, whole: ClusterStatus): void {
  const rows = whole.partitions.map(
    ({ pool, leader, health, used_bytes: used, objects, snapshots, disks_may_fail: survives }) => {
      return [pool, leader, formatSize(used), objects, snapshots, healthWord(output, health), survives];
    },
  );
  output.table(['PARTITION', 'LEADER', 'USED', 'OBJECTS', 'SNAPSHOTS', 'HEALTH', 'SURVIVES'], rows, [2, 3, 4, 6]);
  output.line();
  const saved = whole.partitions.reduce((sum, each) => sum + (each.dedup_saved_bytes ?? 0), 0);
  output.lines(clusterFigures(whole));
  if (saved > 0) output.line(`Shared data saves ${formatBytes(saved)}.`);
  for (const problem of clusterProblems(whole)) output.paragraph(output.colours.yellow(problem));
  output.line(`Health of all partitions and nodes: ${healthWord(output, whole.health)}.`);
}

export const list = remoteCommand('list', 'show the pools known on this machine, mounted or not', {
  takes: {},
  examples: [''],
}).action(async ({ context, folders, output }) => {
  const reports = await allPools(context, false);
  const pools = reports.map(({ pool, state, work, code, disks, mountpoint, s3, health }) => {
    const data = disks.filter(({ role }) => role === 'data');
    return { pool, state, work, code, disks: data.length, mountpoint, endpoint: s3?.endpoint ?? null, health };
  });
  const rows = pools.map((each) => [
    each.pool,
    workText(each),
    each.code,
    each.disks,
    each.mountpoint,
    healthWord(output, each.health),
  ]);
  output.result(pools);
  if (pools.length === 0) output.paragraph(`No pools are defined in ${folders.config}. ${NO_POOLS}`);
  else output.table(['POOL', 'STATE', 'CODE', 'DISKS', 'MOUNTED AT', 'HEALTH'], rows, [3]);
});

const NO_POOLS = 'Create one with "ostraka init", or add an existing one with "ostraka import".';

const workText = ({ state, work }: Pick<StatusReport, 'state' | 'work'>): string =>
  work === null ? state : `${state} (${work} running)`;

function stateText(report: StatusReport): string {
  const { state, mountpoint } = report;
  if (state === 'mounted') return `mounted at ${mountpoint ?? '?'}`;
  if (state === 'served') return 'served without a mount';
  if (state === 'read-only') {
    return mountpoint === null ? 'read-only, served without a mount' : `read-only, mounted at ${mountpoint}`;
  }
  if (state === 'dead') {
    return `its daemon died; the mount at ${mountpoint ?? '?'} is cleaned up by the next "ostraka mount"`;
  }
  return workText(report);
}

function notRunningText(listen: string, error: string | null = null): string {
  const text = `enabled for ${listen}, not running`;
  return error === null ? text : `${text}: ${error}`;
}

function print(output: Output, report: StatusReport): void {
  const { colours } = output;
  const { cluster, s3, console: web, log, classes, messages } = report;
  output.fields({
    pool: colours.bold(report.pool),
    state: stateText(report),
    health: report.health === 'unknown' ? 'unknown (the pool is not open)' : healthWord(output, report.health),
    cluster:
      cluster &&
      `${cluster.name}, partition ${cluster.partition} of ${cluster.partitions}, led by ${cluster.leader ?? 'no node'}`,
    code: report.code,
    encrypted: report.encrypted && 'yes',
  });
  if (s3) output.fields(s3Fields(s3));
  if (web) output.field('console', web.url ?? notRunningText(web.listen, web.error));
  if (log !== null) {
    output.fields({
      space: spaceText(report.used_bytes, report.space_unknown === true ? undefined : report),
      usage: report.space && spaceUseText(report.space, report.space_unknown),
      compression: compressionText(report),
      dedup: dedupText(report),
      ...snapshotFields(report),
      quotas: quotasText(report),
      uploads: uploadsText(report.uploads),
      ...classFields(report),
      objects: String(report.objects),
      endangered: endangeredText(output, report),
      counted: lastCountText(report),
      log: `position ${log.position}, durable to ${log.durable_position}, epoch ${log.epoch}`,
      daemon: `process ${report.daemon_pid ?? '?'}`,
    });
  }
  printCopies(output, report);
  printJobs(output, report.jobs);
  for (const message of messages) output.field('', colours.yellow(message));
  output.line();
  if (classes && classes.length > 1) {
    printClassTable(output, classes);
    output.line();
  }
  printDisks(output, report);
  // The problem of an offline disk has shown its reason already.
  const explained = report.problems.filter(({ code }) => code === 'disk-offline').map(({ disk }) => disk);
  const unreported = report.disks.filter(({ number, reason }) => reason !== null && !explained.includes(number));
  const footer = [
    ...unreported.map(({ path, reason }) => `${path}: ${reason ?? ''}`),
    ...report.warnings.map((warning) => `${colours.yellow('warning:')} ${warning}`),
  ];
  if (footer.length > 0) output.line();
  for (const line of footer) output.paragraph(line);
}

function voteText({ colours }: Output, state: string | undefined): string | undefined {
  if (state === undefined) return undefined;
  if (state === 'unknown') return 'yes';
  return state === 'online' ? colours.green(state) : colours.red(state);
}

function printDisks(output: Output, { disks, voters, log }: StatusReport): void {
  const hasGroups = disks.some(({ group }) => group);
  const rows = disks.map((disk) => {
    const { path, state, errors, hasSpace } = diskCells(output, disk);
    const voter = voters.find((each) => each.path === disk.path)?.state;
    const vote = voteText(output, voter);
    const used = hasSpace && disk.role === 'data' && log !== null ? disk.used_bytes : null;
    const sizes = [used, disk.shard_bytes, hasSpace && disk.size_unknown !== true ? disk.free_bytes : null].map(
      formatSize,
    );
    const row = [disk.number, path, state, ...sizes, formatLevel(disk.level), errors, vote, disk.zone];
    return hasGroups ? [...row, disk.group] : row;
  });
  const head = ['#', 'DISK', 'STATE', 'USED', 'SHARDS', 'FREE', 'LEVEL', 'ERRORS', 'VOTER', 'ZONE'];
  if (hasGroups) head.push('GROUP');
  output.table(head, rows, [0, 3, 4, 5, 6, 7]);
}

const countsText = (counts: readonly (readonly [string, number])[]): string | false =>
  counts.length > 0 && counts.map(([name, count]) => `${name.replaceAll('_', '-')} ${count}`).join(', ');

function workersText({ wanted, pids, replaced }: NonNullable<S3Report['workers']>): string {
  const running = pids.length === wanted ? `${wanted} running` : `${pids.length} of ${wanted} running`;
  return replaced === 0 ? running : `${running}; ${replaced} replaced after a crash or a hang, which the log explains`;
}

/** Returns the lines of the status that describe the S3 server. Limits that have their defaults are left out. */
export function s3Fields({
  endpoint,
  listen,
  compat,
  limits,
  trusted_proxies: proxies,
  load,
  website,
  workers,
}: S3Report): Labelled {
  const defaults = resolveLimits();
  const changedLimits = LIMIT_NAMES.filter((name) => limits[name] !== defaults[name]);
  return {
    s3: endpoint ?? notRunningText(listen),
    websites: website && (website.sites ?? notRunningText(website.listen, website.error)),
    's3 compat': compat,
    's3 limits': countsText(changedLimits.map((name) => [name, limits[name]])),
    's3 proxies': proxies.length > 0 && proxies.join(', '),
    's3 load': load && `${plural(load.connections, 'connection')}, ${plural(load.requests, 'request')} in flight`,
    's3 workers': workers && workersText(workers),
    's3 refused': load && countsText(Object.entries(load.refusals).filter(([, count]) => count > 0)),
  };
}

/** A pool that neither compresses nor holds compressed data has no such line. */
function compressionText({ compression }: StatusReport): string | undefined {
  if (!compression || (compression.setting === 'off' && !compression.compressed_blobs)) return undefined;
  const { setting, content_bytes: content, stored_bytes: stored } = compression;
  return content && stored ? `${setting}; ${formatCompressed(content, stored)}` : setting;
}

/** The job shares the line of the setting and the saving. A pool that has none of them has no such line. */
function dedupText({ dedup, jobs }: StatusReport): string | undefined {
  const { enabled = false, saved_bytes: saved = null, counted_at: countedAt = null } = dedup ?? {};
  const job = jobs.find(({ kind }) => kind === 'dedup');
  const parts = present(
    saved !== null &&
      countedAt !== null &&
      `shared data saves ${formatBytes(saved)}, counted ${formatSince(countedAt)}`,
    job !== undefined && isJobActive(job) && `current run: ${describeJob(parseJobReport(job))}`,
    job?.state === 'failed' && `the last run failed: ${job.message ?? ''}`,
  );
  if (!enabled && parts.length === 0) return undefined;
  return [enabled ? 'on' : 'off', ...parts].join('; ');
}

function quotasText({ quotas, pool }: StatusReport): string | undefined {
  if (quotas === undefined || quotas.nearly_full === 0) return undefined;
  return `${quotas.nearly_full} of ${quotas.count} full or nearly full; see "ostraka quota list ${pool}"`;
}

const BUDGET_STATES = { within: '', near: '; some will within a day', exceeded: '; none can now' } as const;

function snapshotFields({ snapshots }: StatusReport): Labelled {
  const { count = 0, bytes = 0, deleting = 0, schedule, budget } = snapshots ?? {};
  const deleted = deleting === 0 ? '' : `; ${deleting} being deleted`;
  return {
    snapshots: count + deleting > 0 && `${count}, holding ${formatBytes(bytes)} of changed and deleted data${deleted}`,
    schedule: schedule && `${scheduleText(schedule)} snapshots`,
    budget: budget && `old snapshots give way when ${budgetConditionText(budget)}${BUDGET_STATES[budget.state]}`,
  };
}

function endangeredText({ colours }: Output, { endangered_blobs: blobs, problems }: StatusReport): string {
  if (blobs > 0) return colours.red(`${plural(blobs, 'blob lacks', 'blobs lack')} shards`);
  return problems.some(({ code }) => code === 'disks-missing')
    ? colours.red('every blob with a shard on an unavailable disk')
    : 'nothing';
}

function lastCountText(report: StatusReport): string {
  const count = report.last_count;
  if (count === null) return 'not yet ("ostraka heal" counts all blobs)';
  const {
    whole,
    blobs,
    endangered_blobs: endangeredBlobs,
    out_blobs: outBlobs,
    damaged_rows: damagedRows,
    counted_at: countedAt,
  } = count;
  // An old count must not contradict what is known now.
  if (whole && report.health !== 'good') return `${plural(blobs, 'blob')}, ${formatSince(countedAt)}`;
  return countText({ whole, blobs, endangeredBlobs, outBlobs, damagedRows, countedAt });
}

/** Prints the active and failed jobs, and the outcome of the last scrub. */
function printJobs(output: Output, jobs: readonly JobReport[]): void {
  for (const job of jobs.filter(({ kind }) => kind !== 'dedup')) {
    if (isJobActive(job)) output.field(job.kind, describeJob(parseJobReport(job)));
    else if (job.kind === 'scrub') output.field(job.kind, lastRunText(job));
    else if (job.state === 'failed') output.field(job.kind, output.colours.yellow(`failed: ${job.message ?? ''}`));
  }
}

const BARS = ' ▁▂▃▄▅▆▇█';

/**
 * Draws a histogram in one line, with a character for each power of two from 1 µs. A non-empty bucket is always
 * visible.
 */
export function histogramText(histogram: readonly number[]): string {
  const most = Math.max(...histogram, 1);
  const bars = histogram.map((count) => {
    if (count === 0) return BARS[0];
    const height = Math.round((count / most) * (BARS.length - 1));
    return BARS[Math.max(1, height)];
  });
  return bars.join('');
}

/** Prints what `--verbose` adds: the FUSE connection, and the count and latency of each operation. */
function printFrontEnd(output: Output, frontEnd: FrontEndReport | null): void {
  output.line();
  if (frontEnd === null) return output.line('Not mounted: no requests are served.');
  const {
    binding,
    protocol,
    flags,
    flags_left: unused,
    requests,
    under_way: underWay,
    failures,
    loop_stalls: stalls,
  } = frontEnd;
  const refused = frontEnd.refused_replies + frontEnd.refused_notifications;
  const others = `${plural(frontEnd.interrupts, 'interrupt')}; ${plural(frontEnd.open_files, 'open file')}`;
  output.fields({
    binding,
    protocol: protocol && `FUSE ${protocol} (the kernel supports ${frontEnd.kernel_protocol ?? 'an unknown version'})`,
    flags: flags.join(', '),
    'not used': unused.length > 0 && unused.join(', '),
    requests: `${requests}, ${underWay} in progress, ${failures} failed, ${others}`,
    stalls: stalls && `${stalls.count} of over ${STALL_MS} ms in the event loop, ${stalls.own} caused by its own work`,
    refused: refused > 0 && output.colours.red(`${plural(refused, 'message')} to the kernel, which is a bug`),
  });
  output.line();
  const loopDelay = { ...frontEnd.loop_delay, operation: 'event loop delay', failures: null };
  const rows = [...frontEnd.operations, loopDelay].map((each) => {
    const durations = [each.p50_us, each.p99_us, each.max_us].map(formatMicroseconds);
    return [each.operation, each.count, each.failures, ...durations, histogramText(each.histogram)];
  });
  output.table(
    ['OPERATION', 'COUNT', 'FAILED', 'P50', 'P99', 'LONGEST', 'HISTOGRAM (1, 2, 4 … µs)'],
    rows,
    [1, 2, 3, 4, 5],
  );
}
