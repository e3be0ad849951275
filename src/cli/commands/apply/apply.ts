/** `ostraka apply`: brings the buckets, accounts and schedules of a pool to the state that a YAML file describes. */
import { refuse } from '../../../base/errors.js';
import { plural } from '../../../base/plural.js';
import { remoteCommand } from '../../shared/command.js';
import { exitCodes } from '../../shared/exit-codes.js';
import { POOL } from '../../shared/parameters.js';
import { applyConfig } from './apply-config.js';
import { readConfig } from './config-file.js';

export const apply = remoteCommand('apply', 'set up buckets, users, policies and schedules as a YAML file describes', {
  clusterName: 'whole',
  takes: {
    ...POOL,
    '<FILE>': 'the YAML file; - is standard input',
    '-n, --dry-run': 'change nothing, and list what would change',
  },
  help: `
The command checks the whole file, and then changes only what the file names.
A key or a user that was revoked stays so, and the exit code is then 10.
The sections are policies, groups, users, buckets, snapshots and settings:

  users:
    shop:
      keys:
        shop-key: { secret-file: shop.secret }
  buckets:
    uploads: { owner: shop, versioning: true, quota: { bytes: 50G } }
  snapshots: { hourly: 24, daily: 30 }

docs/reference/config-file.md lists all fields.`,
  examples: ['photos ostraka.yaml --dry-run', 'photos ostraka.yaml'],
}).action(async ({ output, pool, partitions, open }, { file, dryRun = false }) => {
  const config = await readConfig(output, file);
  const options = { dryRun, coversCluster: partitions === 'all' };
  const { error, ...applied } = await open((client) => applyConfig(output, client, config, options), { quiet: dryRun });
  output.warnings(applied.warnings);
  output.result({ pool, file, dry_run: dryRun, ...applied });
  if (error !== undefined) {
    refuse(
      error.code,
      `not all of the file was applied: ${error.message}`,
      'Remove the cause, and run the command again.',
    );
  }

  const changes = plural(applied.changes.length, 'change');
  if (dryRun) output.line(`Dry run: pool "${pool}" would get ${changes}.`);
  else if (applied.changes.length + applied.skipped.length > 0) output.line(`Made ${changes} to pool "${pool}".`);
  else output.line(`Pool "${pool}" already has all that the file describes.`);
  if (applied.skipped.length > 0) process.exitCode = exitCodes.incomplete.code;
});
