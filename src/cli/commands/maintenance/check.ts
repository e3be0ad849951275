/** `ostraka check`: verifies the consistency of a pool, like fsck, and repairs it on request. */
import type { AnswerOf, DaemonClient } from '../../../admin/operations.js';
import { plural } from '../../../base/plural.js';
import {
  describeItem,
  PART_NAMES,
  type MetadataPart,
  type MetadataReport,
} from '../../../engine/durability/metadata/report.js';
import type { ProblemCode } from '../../../admin/monitoring/api/status-report.js';
import type { PoolCheckResult, FindingList } from '../../../pool/jobs/check-job.js';
import type { AuditState } from '../../../metadata/quorum/api/audit.js';
import { remoteCommand, type CommandSession } from '../../shared/command.js';
import { forPartitions, inEachPartition } from '../../shared/each-partition.js';
import { exitCodes } from '../../shared/exit-codes.js';
import { printHealth } from '../../shared/health.js';
import { typedPaths, type Output } from '../../shared/output.js';
import { POOL } from '../../shared/parameters.js';
import { jobRequest, requireJobResult, watchJob } from '../../shared/watch-job.js';

/**
 * Problems with which the check could not examine the whole pool, or that no service of the pool resolves by itself.
 */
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

export const check = remoteCommand('check', 'check the consistency of a pool, mounted or not (like fsck)', {
  clusterName: 'whole',
  takes: {
    ...POOL,
    '--repair': { about: 'repair the faults; the pool must not be mounted', local: true },
    '--dry-run': 'with --repair: show the repairs without making them',
    '--data': 'read and verify all data, not only the record headers',
    '--quick': 'check only the metadata; read no records',
  },
  help: `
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
  ostraka unmount photos && ostraka check photos --repair`,
}).action(async (session, { repair, dryRun, data, quick }) => {
  const repairs = repair === true && !dryRun;
  const request = jobRequest('check', { options: { depth: depthOf({ data, quick }), repair: repairs, says: repairs } });
  const examine = async ({ output, pool }: CommandSession, client: DaemonClient): Promise<number> => {
    await client.request(request);
    const printRepairs = repairs ? repairPrinter(client, output) : undefined;
    const result = requireJobResult(await watchJob(output, client, 'check', printRepairs));

    const found = await fetchFindings(client, 'found');
    const repaired = await fetchFindings(client, 'repaired');
    const left = repairs ? await fetchFindings(client, 'left') : found;
    const unverified = result.metadata?.unverified ?? 0;
    const { health, problems } = await client.request({ verb: 'status' });
    output.result({ ...result, findings: found, repairs: repaired, findings_left: left, health, problems });
    // Damaged metadata is printed with the other findings.
    if (result.metadata !== undefined) printMetadata(output, result.metadata, ['unverified']);
    if (result.total === 0 && unverified === 0 && health === 'good') {
      output.line(output.colours.green(`Pool "${pool}" has no faults. Checked ${scopeOf(result)}.`));
    } else {
      print(output, pool, result, { found, repaired, left }, mentionOf({ repair, dryRun }));
      printHealth(output, { health, problems });
    }
    if (unverified > 0 || problems.some(({ code }) => FAILS_CHECK.has(code))) return exitCodes.found.code;
    if (result.total === 0) return exitCodes.ok.code;
    return result.left === 0 ? exitCodes.repaired.code : exitCodes.found.code;
  };
  const show = async (own: CommandSession, client: DaemonClient): Promise<void> => {
    process.exitCode = await examine(own, client);
  };
  if (!repairs) return forPartitions(session, request, show, { quiet: true });
  return inEachPartition(session, (own) => own.open((client) => show(own, client), { quiet: true, repairs }));
});

type Finding = AnswerOf<'findings'>['findings'][number];
/**
 * How the repair of a finding is mentioned: not at all once it is made, as a possibility, or as the plan of a dry run.
 */
type Mention = 'none' | 'could' | 'would';

function mentionOf({ repair, dryRun }: { repair?: true; dryRun?: true }): Mention {
  if (!repair) return 'could';
  return dryRun ? 'would' : 'none';
}

/** Returns how much of each record the check reads. */
function depthOf({ data, quick }: { data?: true; quick?: true }): 'frames' | 'headers' | 'none' {
  if (data) return 'frames';
  return quick ? 'none' : 'headers';
}

/**
 * Returns a function that prints the planned repairs. The daemon waits until they have been fetched before it makes
 * them.
 */
function repairPrinter(client: DaemonClient, output: Output): () => Promise<void> {
  let printed = 0;
  return async () => {
    const steps = await fetchFindings(client, 'steps', printed);
    printed += steps.length;
    for (const step of steps) {
      output.remark(`repairing ${step.code}: ${step.message}${where(step)}: ${step.repair ?? ''}`);
    }
  };
}

/** Fetches one of the daemon's lists of findings, from index `first` to the end. */
async function fetchFindings(client: DaemonClient, list: FindingList, first = 0): Promise<Finding[]> {
  const findings: Finding[] = [];
  for (;;) {
    const page = await client.request({ verb: 'findings', list, from: first + findings.length });
    findings.push(...page.findings);
    if (page.findings.length === 0 || first + findings.length >= page.total) return findings;
  }
}

function scopeOf({ rows, position, records }: PoolCheckResult): string {
  const index = `${plural(rows, 'row')} of the index (log position ${position})`;
  return records ? `${index}, ${plural(records.blobs, 'blob')} on the disks` : index;
}

function print(
  output: Output,
  name: string,
  result: PoolCheckResult,
  lists: Record<Exclude<FindingList, 'steps'>, Finding[]>,
  mention: Mention,
): void {
  const { colours } = output;
  const { found, repaired, left } = lists;
  const scope = scopeOf(result);
  if (result.total === 0) {
    return output.line(`Checked ${scope}. The check found no new fault, but the pool has problems:`);
  }
  for (const finding of found) printFinding(output, finding, mention);
  if (result.total > found.length) output.line(`… and ${result.total - found.length} more.`);
  if (repaired.length > 0) output.lines(['', colours.bold('Repaired:')]);
  for (const finding of repaired) output.line(`  ${finding.message}${where(finding)}: ${finding.repair ?? ''}.`);
  output.line();
  output.line(
    `Checked ${scope}. Faults: ${result.total} found, ${plural(result.repaired, 'repair')} made, ${result.left} left.`,
  );
  if (mention === 'none' && left.length > 0) {
    output.line(colours.red('These faults remain and need your attention:'));
    for (const finding of left) printFinding(output, finding, 'none');
  }
  if (mention === 'could' && found.some(({ repair }) => repair !== undefined)) {
    output.line(`To make these repairs, run: ostraka unmount ${name}; ostraka check ${name} --repair`);
  }
}

function printFinding(output: Output, finding: Finding, repair: Mention): void {
  const { colours } = output;
  const word = finding.severity === 'error' ? colours.red('error') : colours.yellow('warning');
  output.line(`${word} ${finding.code}: ${finding.message}${where(finding)}`);
  if (repair === 'none') return;
  if (finding.repair === undefined) output.line('    cannot be repaired automatically');
  else output.line(`    ${repair === 'would' ? 'planned repair' : 'repair'}: ${finding.repair}`);
}

function where({ paths }: Finding): string {
  return paths.length === 0 ? '' : ` (${typedPaths(paths).join(', ')})`;
}

/**
 * For example "Metadata verified: 5 index replicas, 1 working replica, 5 logs, 6 superblocks, 6 lineage records, 3
 * index backups."
 */
function verifiedText({ verified }: MetadataReport): string {
  const parts = (Object.keys(PART_NAMES) as MetadataPart[]).map((part) => plural(verified[part], PART_NAMES[part]));
  return `Metadata verified: ${parts.join(', ')}.`;
}

/**
 * Prints the totals and the problems that scrub or check found in the pool's metadata.
 * @param states only problems in these states are listed
 */
export function printMetadata(
  output: Output,
  report: MetadataReport,
  states: readonly Exclude<AuditState, 'verified'>[],
): void {
  const { colours } = output;
  output.line(verifiedText(report));
  const shown = report.problems.filter(({ state }) => state !== 'verified' && states.includes(state));
  for (const item of shown) {
    const text = describeItem(item).replace(/^./, (first) => first.toUpperCase());
    output.line(item.state === 'repaired' ? colours.yellow(text) : colours.red(text));
  }
  const more = states.reduce((sum, state) => sum + report[state], 0) - shown.length;
  if (more > 0) output.line(`The daemon's log lists ${more} more.`);
}
