/** `ostraka apply`: brings the buckets, accounts and schedules of a pool to the state that a YAML file describes. */
import type { ApplyMode } from '../../../admin/apply/entries.js';
import type { DaemonClient } from '../../../admin/operations.js';
import { refuse } from '../../../base/errors.js';
import { plural } from '../../../base/plural.js';
import { remoteCommand, type CommandSession } from '../../shared/command.js';
import { exitCodes } from '../../shared/exit-codes.js';
import { POOL } from '../../shared/parameters.js';
import { applyConfig, type ApplyReport } from './apply-config.js';
import { readConfig } from './config-file.js';

async function partitionMeant({ partitions }: CommandSession, client: DaemonClient): Promise<ApplyMode['partition']> {
  if (partitions === 'all') return 'all';
  const { cluster } = await client.request({ verb: 'status' });
  return cluster?.partition;
}

function summarise(
  pool: string,
  { changes, skipped, failed, mistakes, left_over: leftOver }: ApplyReport,
  dryRun: boolean,
): string {
  const count = plural(changes.length, 'change');
  const rest =
    leftOver.length === 0
      ? ''
      : ` ${plural(leftOver.length, 'entry is', 'entries are')} left over, which --prune removes.`;
  if (dryRun) return `Dry run: pool "${pool}" would get ${count}.${rest}`;
  if (changes.length + skipped.length + failed.length + mistakes.length > 0) {
    return `Made ${count} to pool "${pool}".${rest}`;
  }
  return `Pool "${pool}" already has all that the file describes.${rest}`;
}

export const apply = remoteCommand('apply', 'set up buckets, users, policies and schedules as a YAML file describes', {
  clusterName: 'whole',
  takes: {
    ...POOL,
    '<FILE>': 'the YAML file; - is standard input',
    '-n, --dry-run': 'change nothing, and list what would change',
    '--check': 'like --dry-run, and exit with 7 if the pool differs from the file',
    '--prune': 'remove what the file has managed and no longer has',
    '--no-prune': 'only name that, even if the file says "prune: true"',
  },
  help: `
The command compares the file with the pool, and with what the file said when it
was last applied. It undoes changes that were made by other means, and names
what has left the file. Pruning removes that, but never deletes an object.

A file with a mistake changes nothing. A secret that a command has revoked stays
revoked, and the exit code is then 10. The sections are policies, groups, users,
buckets, snapshots and settings:

  prune: true
  users:
    shop:
      keys:
        shop-key: { secret-file: shop.secret }
  buckets:
    uploads: { owner: shop, versioning: true, quota: { bytes: 50G } }
  snapshots: { hourly: 24, daily: 30 }

docs/reference/config-file.md lists all fields.`,
  examples: ['photos ostraka.yaml --dry-run', 'photos ostraka.yaml --prune'],
}).action(async (session, { file, check = false, prune, ...given }) => {
  const { output, pool, open } = session;
  const dryRun = check || given.dryRun === true;
  const config = await readConfig(output, file);
  const work = async (client: DaemonClient) => {
    const partition = await partitionMeant(session, client);
    return applyConfig(output, client, config, { dryRun, partition, ...(prune !== undefined && { prune }) });
  };
  const { error, report } = await open(work, { quiet: dryRun });
  output.warnings(report.warnings);
  output.result({ pool, file, dry_run: dryRun, ...report });
  output.line(summarise(pool, report, dryRun));
  if (error !== undefined) {
    const amount = report.changes.length === 0 ? 'none' : 'not all';
    const outcome = `${amount} of the file ${dryRun ? 'can be' : 'was'} applied`;
    refuse(error.code, `${outcome}: ${error.message}`, 'Remove the cause, and run the command again.');
  }

  const differences = [report.changes, report.skipped, report.left_over, report.kept].flat();
  if (check && differences.length > 0) process.exitCode = exitCodes.found.code;
  else if (report.skipped.length > 0) process.exitCode = exitCodes.incomplete.code;
});
