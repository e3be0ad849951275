/** `ostraka check`: verifies the consistency of a pool, like fsck, and repairs it on request. */
import type { Command } from 'commander';
import type { ControlClient } from '../../admin/socket/control-client.js';
import { plural } from '../../base/plural.js';
import { RELEASED_JOB_FIELDS } from '../../monitoring/api/json.js';
import type { ProblemCode } from '../../monitoring/api/status-report.js';
import type { CheckResult, FindingList, FindingReport } from '../../pool/jobs/check-job.js';
import type { Context } from '../shared/context.js';
import { exitCodes } from '../shared/exit-codes.js';
import { printHealth, requestHealth } from '../shared/health.js';
import { typedPaths, type Output } from '../shared/output.js';
import { requestJob, resultOf, watchJob } from '../shared/watch-job.js';
import { withPool } from '../shared/with-pool.js';
import { printMetadata } from './metadata-report.js';

interface CheckArguments {
  readonly repair?: boolean;
  readonly dryRun?: boolean;
  readonly data?: boolean;
  readonly quick?: boolean;
  readonly json?: boolean;
}

/** Problems with which the check could not examine the whole pool, or that no service of the pool resolves by itself. */
const FAILS_CHECK: ReadonlySet<ProblemCode> = new Set([
  'disks-missing',
  'disk-offline',
  'disk-failed',
  'disk-read-only',
  'too-few-disks',
  'read-only',
  'no-quorum',
  'sync-failed',
  'blobs-lost',
]);

const HELP = `
What is checked:
  - that every row of the index can be read
  - names, directories, link counts, and files that have lost their names
  - that each file's data is accounted for exactly once, and that no data in
    use is about to be freed
  - that every record the index points to is in its place on its disk
  - every replica, log and backup of the index, every superblock and every
    lineage record, each read from its disk
  A mounted pool stays in use, and is checked as it was at one moment.

What --repair does:
  The pool must be unmounted. Each repair is printed before it is made, and the
  pool is checked again at the end. No data is discarded: files that have lost
  their names appear in /lost+found, named by inode number. A fault with no
  unambiguous repair is reported and left alone. Missing shards are recorded,
  and heal rebuilds them at the next mount. In a cluster, stop all nodes first.

Exit codes:
  0  no faults were found
  7  faults remain, a disk is unavailable or read-only, or the pool is read-only
  8  faults were found, and all of them were repaired
  "ostraka --help" lists the others. Lack of space and shards that wait for heal
  are reported but do not change the exit code; "ostraka status --check" covers
  them too.

Example:
  ostraka check photos
  ostraka unmount photos && ostraka check photos --repair
`;

export function addCheck(program: Command, context: Context): void {
  program
    .command('check')
    .description('check the consistency of a pool, mounted or not (like fsck)')
    .argument('<NAME>', 'the pool')
    .option('--repair', 'repair the faults; the pool must not be mounted')
    .option('--dry-run', 'with --repair: show the repairs without making them')
    .option('--data', 'read and verify all data, not only the record headers')
    .option('--quick', 'check only the metadata; read no records')
    .option('--json', 'print JSON')
    .addHelpText('after', HELP)
    .action(async (name: string, options: CheckArguments) => {
      const code = await runCheck(context, name, options);
      if (code !== 0) process.exitCode = code;
    });
}

async function runCheck(context: Context, name: string, options: CheckArguments): Promise<number> {
  const { output } = context;
  const depth = options.data === true ? 'frames' : options.quick === true ? 'none' : 'headers';
  const willRepair = options.repair === true && options.dryRun !== true;
  return withPool(
    context,
    name,
    'check',
    async (client) => {
      await requestJob(client, 'check', 'start', { depth, repair: willRepair, says: willRepair });
      const between = willRepair ? repairPrinter(client, output, options.json === true) : undefined;
      const result = resultOf(await watchJob(client, 'check', between === undefined ? {} : { between })) as CheckResult;
      const found = await all(client, 'found');
      const repaired = await all(client, 'repaired');
      const left = willRepair ? await all(client, 'left') : found;
      const unverified = result.metadata?.unverified ?? 0;
      const summary = await requestHealth(client);
      if (options.json === true)
        output.json({ ...result, findings: found, repairs: repaired, findings_left: left, ...summary }, RELEASED_JOB_FIELDS);
      else {
        // Damaged metadata is printed with the other findings.
        if (result.metadata !== undefined) printMetadata(output, result.metadata, ['unverified']);
        if (result.total === 0 && unverified === 0 && summary.health === 'good')
          output.line(output.colours.green(`Pool "${name}" has no faults. Checked ${scopeOf(result)}.`));
        else {
          print(output, name, result, found, repaired, left, options);
          printHealth(output, summary);
        }
      }
      if (unverified > 0 || summary.problems.some(({ code }) => FAILS_CHECK.has(code))) return exitCodes.found.code;
      if (result.total === 0) return exitCodes.ok.code;
      return result.left === 0 ? exitCodes.repaired.code : exitCodes.found.code;
    },
    { quiet: true, repairs: willRepair },
  );
}

/** Returns a function that prints the planned repairs. The daemon waits until they have been fetched before it makes them. */
function repairPrinter(client: ControlClient, output: Output, json: boolean): (pause: () => void) => Promise<void> {
  let printed = 0;
  return async (pause) => {
    const steps = await all(client, 'steps', printed);
    if (steps.length === 0) return;
    pause();
    printed += steps.length;
    for (const step of steps) {
      const text = `repairing ${step.code}: ${step.message}${where(step)}: ${step.repair ?? ''}`;
      if (json) output.note(text);
      else output.line(text);
    }
  };
}

/** Fetches one of the daemon's lists of findings, from index `first` to the end. */
async function all(client: ControlClient, list: FindingList, first = 0): Promise<FindingReport[]> {
  const findings: FindingReport[] = [];
  for (;;) {
    const page = (await client.request({ verb: 'findings', list, from: first + findings.length })) as {
      findings: FindingReport[];
      total: number;
    };
    findings.push(...page.findings);
    if (page.findings.length === 0 || first + findings.length >= page.total) return findings;
  }
}

function scopeOf({ rows, position, records }: CheckResult): string {
  return `${plural(rows, 'row')} of the index (log position ${position})${!records ? '' : `, ${plural(records.blobs, 'blob')} on the disks`}`;
}

function print(
  output: Output,
  name: string,
  result: CheckResult,
  found: readonly FindingReport[],
  repaired: readonly FindingReport[],
  left: readonly FindingReport[],
  options: CheckArguments,
): void {
  const { colours } = output;
  const scope = scopeOf(result);
  if (result.total === 0) {
    output.line(`Checked ${scope}. The check found no new fault, but the pool has problems:`);
    return;
  }
  const repairRequested = options.repair === true;
  for (const finding of found)
    printFinding(output, finding, repairRequested && options.dryRun === true ? 'would' : repairRequested ? 'none' : 'could');
  if (result.total > found.length) output.line(`… and ${result.total - found.length} more.`);
  if (repaired.length > 0) {
    output.line();
    output.line(colours.bold('Repaired:'));
    for (const finding of repaired) output.line(`  ${finding.message}${where(finding)}: ${finding.repair ?? ''}.`);
  }
  output.line();
  output.line(`Checked ${scope}. Faults: ${result.total} found, ${plural(result.repaired, 'repair')} made, ${result.left} left.`);
  if (repairRequested && options.dryRun !== true && left.length > 0) {
    output.line(colours.red('These faults remain and need your attention:'));
    for (const finding of left) printFinding(output, finding, 'none');
  }
  if (!repairRequested && found.some(({ repair }) => repair !== undefined))
    output.line(`To make these repairs, run: ostraka unmount ${name}; ostraka check ${name} --repair`);
}

function printFinding(output: Output, finding: FindingReport, repair: 'none' | 'could' | 'would'): void {
  const { colours } = output;
  const word = finding.severity === 'error' ? colours.red('error') : colours.yellow('warning');
  output.line(`${word} ${finding.code}: ${finding.message}${where(finding)}`);
  if (repair === 'none') return;
  if (finding.repair === undefined) output.line('    cannot be repaired automatically');
  else output.line(`    ${repair === 'would' ? 'planned repair' : 'repair'}: ${finding.repair}`);
}

function where({ paths }: FindingReport): string {
  return paths.length === 0 ? '' : ` (${typedPaths(paths).join(', ')})`;
}
