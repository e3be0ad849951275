/** `ostraka status`: shows the disks, health and space of a pool, as text or JSON. */
import type { Command } from 'commander';
import { poolStatus } from '../../admin/client/pool-status.js';
import { plural } from '../../base/plural.js';
import { formatCompressed } from '../../base/values/compression.js';
import { formatBytes } from '../../base/values/size.js';
import { readDefinition } from '../../config/pool-definition.js';
import { isActive } from '../../durability/jobs/progress.js';
import { RELEASED_JOB_FIELDS } from '../../monitoring/api/json.js';
import { jobOf, type JobReport, type StatusReport } from '../../monitoring/api/status-report.js';
import { classFields, printClassTable } from '../maintenance/class-status.js';
import { countText } from '../maintenance/heal.js';
import type { Context } from '../shared/context.js';
import { exitCodeOf, exitCodes, failsCheck } from '../shared/exit-codes.js';
import { healthWord } from '../shared/health.js';
import { formatLevel, type Output } from '../shared/output.js';
import { describeJob, formatSince, lastRunText, nowSeconds } from '../shared/watch-job.js';
import { printFrontEnd } from './front-end-status.js';
import { allPools } from './list.js';
import { s3Fields, uploadFields } from './s3-status.js';
import { scheduleText } from './snapshot-schedule.js';

const HELP = `
The disks are probed before the answer is given. Health is one of:
  good        no problem was found
  degraded    redundancy is reduced, or a fault needs attention
  endangered  some data is damaged or incomplete, but can be read
  failing     writes fail, or some data cannot be read
  unknown     the pool is not mounted, and its disks show no problem

With --check the exit code is 0 only if the health of every pool shown is good.
It is 7 for any other health, and if no pool is known.

Example:
  ostraka status photos
  ostraka status photos --check >/dev/null || echo 'the pool needs attention'
  ostraka status photos --json | jq .problems
`;

export function addStatus(program: Command, { folders, output }: Context): void {
  program
    .command('status')
    .description('show the disks, health and space of a pool, or of all known pools')
    .argument('[NAME]', 'the pool')
    .option('-v, --verbose', 'also show the FUSE connection, and the count and latency of each operation')
    .option('--check', 'exit with a non-zero code unless every pool shown is healthy')
    .option('--json', 'print JSON with stable field names; an array unless a pool is named')
    .addHelpText('after', HELP)
    .action(async (name: string | undefined, options: { json?: boolean; verbose?: boolean; check?: boolean }) => {
      const reports: StatusReport[] = [];
      if (name === undefined) {
        const { pools, failure } = await allPools({ folders, output });
        reports.push(...pools.map(({ report }) => report));
        // A monitor must not mistake a pool that could not be read for a healthy one.
        if (failure !== undefined) process.exitCode = exitCodeOf(failure);
      } else {
        const definition = await readDefinition(folders, name);
        reports.push(await poolStatus(folders, definition).catch(failsCheck(options.check === true && definition.cluster !== undefined)));
      }
      const healthy = reports.length > 0 && reports.every(({ health }) => health === 'good');
      if (options.check === true && !healthy) process.exitCode ??= exitCodes.found.code;
      if (options.json === true) output.json(name === undefined ? reports : reports[0], RELEASED_JOB_FIELDS);
      else if (reports.length === 0)
        output.paragraph('No pools are defined. Create one with "ostraka init", or add an existing one with "ostraka import".');
      else
        for (const [index, report] of reports.entries()) {
          if (index > 0) output.line();
          print(output, report);
          if (options.verbose === true) printFrontEnd(output, report.front_end);
        }
    });
}

/** A pool that neither compresses nor holds compressed data has no such line. */
function compressionFields({ compression }: StatusReport): [string, string][] {
  if (!compression || (compression.setting === 'off' && !compression.compressed_blobs)) return [];
  const { setting, content_bytes: content, stored_bytes: stored } = compression;
  return [['compression', content && stored ? `${setting}; ${formatCompressed(content, stored)}` : setting]];
}

function print(output: Output, report: StatusReport): void {
  const { colours } = output;
  const mark = (text: string, fine: boolean): string => (fine ? colours.green(text) : colours.red(text));
  const fields: [string, string][] = [
    ['pool', colours.bold(report.pool)],
    ['state', report.state === 'mounted' ? `mounted at ${report.mountpoint ?? '?'}` : stateText(report)],
  ];
  fields.push(['health', report.health === 'unknown' ? 'unknown (the pool is not open)' : healthWord(output, report.health)]);
  const { cluster } = report;
  if (cluster !== undefined)
    fields.push([
      'cluster',
      `${cluster.name}, partition ${cluster.partition} of ${cluster.partitions}, led by ${cluster.leader ?? 'no node'}`,
    ]);
  fields.push(['code', report.code]);
  if (report.encrypted === true) fields.push(['encrypted', 'yes']);
  const { s3 = null } = report;
  if (s3 !== null) fields.push(...s3Fields(s3));
  const { console: web = null } = report;
  if (web !== null)
    fields.push(['console', web.url ?? `enabled for ${web.listen}, not running${web.error === null ? '' : `: ${web.error}`}`]);
  if (report.log !== null) {
    fields.push(
      [
        'space',
        `${formatBytes(report.used_bytes)} used, ${formatBytes(report.free_bytes)} free of ${formatBytes(report.usable_bytes)} usable`,
      ],
      ...compressionFields(report),
      ...snapshotFields(report),
      ...uploadFields(report),
      ...classFields(report),
      ['objects', String(report.objects)],
      ['endangered', endangeredText(output, report)],
      ['counted', lastCountText(report)],
      ['log', `position ${report.log.position}, durable to ${report.log.durable_position}, epoch ${report.log.epoch}`],
      ['daemon', `process ${report.daemon_pid ?? '?'}`],
    );
  }
  for (const [label, text] of fields) output.field(label, text);
  printJobs(output, report.jobs);
  for (const message of report.messages) output.field('', colours.yellow(message));
  output.line();
  if (report.classes && report.classes.length > 1) {
    printClassTable(output, report.classes);
    output.line();
  }
  const hasGroups = report.disks.some(({ group }) => group);
  output.table(
    ['#', 'DISK', 'STATE', 'USED', 'SHARDS', 'FREE', 'LEVEL', 'ERRORS', 'VOTER', 'ZONE', ...(hasGroups ? ['GROUP'] : [])],
    report.disks.map((disk) => {
      const voter = report.voters.find(({ path }) => path === disk.path);
      // The witness of a cluster is in etcd, whose space "ostraka cluster status" shows.
      const there = disk.present && !disk.path.startsWith('etcd://');
      return [
        String(disk.number),
        disk.role === 'witness' ? `${disk.path} (witness)` : disk.path,
        mark(disk.state, disk.state === 'online'),
        there && disk.role === 'data' && report.log !== null ? formatBytes(disk.used_bytes) : '-',
        disk.shard_bytes === null ? '-' : formatBytes(disk.shard_bytes),
        there ? formatBytes(disk.free_bytes) : '-',
        formatLevel(disk.level),
        disk.errors === 0 ? '0' : colours.red(String(disk.errors)),
        voter === undefined ? '-' : voter.state === 'unknown' ? 'yes' : mark(voter.state, voter.state === 'online'),
        disk.zone ?? '-',
        ...(hasGroups ? [disk.group ?? '-'] : []),
      ];
    }),
    [0, 3, 4, 5, 6, 7],
  );
  const unreported = report.disks.filter(({ reason }) => reason !== null && !report.messages.some((message) => message.includes(reason)));
  const footer = [
    ...unreported.map(({ path, reason }) => `${path}: ${reason ?? ''}`),
    ...report.warnings.map((warning) => `${colours.yellow('warning:')} ${warning}`),
  ];
  if (footer.length > 0) output.line();
  for (const line of footer) output.paragraph(line);
}

function snapshotFields({ snapshots = null }: StatusReport): [string, string][] {
  if (snapshots === null) return [];
  const { count, bytes, deleting, schedule } = snapshots;
  const fields: [string, string][] = [];
  const deleted = deleting === 0 ? '' : `; ${deleting} being deleted`;
  if (count + deleting > 0) fields.push(['snapshots', `${count}, holding ${formatBytes(bytes)} of changed and deleted data${deleted}`]);
  if (schedule !== null) fields.push(['schedule', `${scheduleText(schedule)} snapshots`]);
  return fields;
}

function hasMissingDisks({ problems }: StatusReport): boolean {
  return problems.some(({ code }) => code === 'disks-missing');
}

function endangeredText({ colours }: Output, report: StatusReport): string {
  if (report.endangered_blobs > 0) return colours.red(`${plural(report.endangered_blobs, 'blob lacks', 'blobs lack')} shards`);
  return hasMissingDisks(report) ? colours.red('every blob with a shard on an unavailable disk') : 'nothing';
}

function lastCountText(report: StatusReport): string {
  const count = report.last_count;
  if (count === null) return 'not yet ("ostraka heal" counts all blobs)';
  const { whole, blobs, endangered_blobs: endangeredBlobs, out_blobs: outBlobs, damaged_rows: damagedRows, counted_at: countedAt } = count;
  // An old count must not contradict what is known now.
  if (whole && report.health !== 'good') return `${plural(blobs, 'blob')}, ${formatSince(countedAt, nowSeconds())}`;
  return countText({ whole, blobs, endangeredBlobs, outBlobs, damagedRows, countedAt });
}

/** Prints the active and failed jobs, and the outcome of the last scrub. */
function printJobs(output: Output, jobs: readonly JobReport[]): void {
  for (const job of jobs) {
    const active = isActive(job);
    if (active) output.field(job.kind, describeJob(jobOf(job)));
    else if (job.kind === 'scrub') output.field(job.kind, lastRunText(job));
    else if (job.state === 'failed') output.field(job.kind, output.colours.yellow(`failed: ${job.message ?? ''}`));
  }
}

function stateText(report: StatusReport): string {
  if (report.state === 'served') return 'served without a mount';
  if (report.state === 'read-only' && report.mountpoint === null) return 'read-only, served without a mount';
  if (report.state === 'read-only') return `read-only, mounted at ${report.mountpoint ?? '?'}`;
  if (report.state === 'dead') return `its daemon died; the mount at ${report.mountpoint ?? '?'} is cleaned up by the next "ostraka mount"`;
  return report.work === null ? report.state : `${report.state} (${report.work} running)`;
}
