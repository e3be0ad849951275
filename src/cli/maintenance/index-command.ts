/** `ostraka index`: exports and imports a pool's index, and writes index backups (the verb `snapshot`). */
import { open, rm, type FileHandle } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { pipeline } from 'node:stream/promises';
import type { Command } from 'commander';
import { asOperatingError, ignoreFailure, OperatingError } from '../../base/errors.js';
import { plural } from '../../base/plural.js';
import { formatBytes } from '../../base/values/size.js';
import type { ControlClient } from '../../admin/socket/control-client.js';
import { readDefinition } from '../../config/pool-definition.js';
import type { ExportResult, BackupResult } from '../../pool/jobs/backup-job.js';
import type { Context } from '../shared/context.js';
import { refuseLockedPool } from '../shared/locked-pool.js';
import { recoverFrom } from './recover.js';
import { requestJob, resultOf, watchJob } from '../shared/watch-job.js';
import { withPool } from '../shared/with-pool.js';

const CHECKPOINT = 'checkpoint:';
/** The signals that interrupt an export. */
const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;

export function addIndex(program: Command, context: Context): void {
  const command = program.command('index').description('export, import or back up the index of a pool');
  command.addHelpText('after', '\nExample:\n  ostraka index export photos /backup/photos.ostraka\n');
  command
    .command('export')
    .description('write a consistent copy of the index to a file or to standard output; the pool may be mounted')
    .argument('<NAME>', 'the pool')
    .argument('[FILE]', 'the output file; - means standard output', '-')
    .option('--json', 'print JSON')
    .addHelpText(
      'after',
      `
An export holds names, attributes and the small files that are still stored in
the index. All other file data stays on the disks. An export is binary, and is
not written to a terminal. --json needs FILE.

Example:
  ostraka index export photos /backup/photos.ostraka
  ostraka index export photos | ssh other "cat > photos.ostraka"
`,
    )
    .action((name: string, file: string) =>
      file === '-' ? exportToStandardOutput(context, name) : exportToFile(context, name, resolve(file)),
    );
  command
    .command('import')
    .description('replace the index of a pool with an export; the pool must not be mounted')
    .argument('<NAME>', 'the pool')
    .argument('<FILE>', 'an export or an index backup; for a partition of a cluster also checkpoint:NAME')
    .option('--yes', 'make the change; without this option, only show the plan')
    .option('--ignore-locks', 'import even if the pool has locked files or held snapshots, which the export may lack')
    .option('--json', 'print JSON')
    .addHelpText(
      'after',
      `
The command first backs up the current index. It then reads all disks to locate
the data, and lists the files whose data no longer exists. For a partition of a
cluster, the FILE "checkpoint:" lists the checkpoints in its stores.

Example:
  ostraka index import photos /backup/photos.ostraka --yes
`,
    )
    .action(async (name: string, file: string, options: { yes?: boolean; ignoreLocks?: boolean }) => {
      if (options.yes === true && options.ignoreLocks !== true) await refuseLockedPool(context, name, 'index import');
      const restore = (path: string): Promise<void> => recoverFrom(context, name, { kind: 'import', path }, options.yes === true);
      const definition = await readDefinition(context.folders, name);
      if (definition.cluster === undefined || !file.startsWith(CHECKPOINT)) return restore(resolve(file));
      const { withCheckpointFile } = await import('../../node/partition/checkpoint-file.js');
      return withCheckpointFile(context.folders, definition, file.slice(CHECKPOINT.length), restore);
    });
  command
    .command('snapshot')
    .description('write an index backup to the disks now; by default this happens once a day')
    .argument('<NAME>', 'the pool')
    .option('--json', 'print JSON')
    .addHelpText(
      'after',
      `
The settings index-backup-interval and index-backup-keep control automatic
backups. An index backup does not preserve old versions of files.

Example:
  ostraka index snapshot photos
`,
    )
    .action((name: string) => backUpIndex(context, name));
}

async function exportToFile(context: Context, name: string, path: string): Promise<void> {
  const result = await withPool(
    context,
    name,
    'index export',
    async (client) => {
      await requestJob(client, 'export', 'start', { path });
      return resultOf(await watchJob(client, 'export')) as ExportResult;
    },
    { quiet: true },
  );
  const { rows, bytes, position } = result;
  context.output.line(`Exported ${plural(rows, 'row')}, as of log position ${position}, to ${path} (${formatBytes(bytes)}).`);
  context.output.result({ pool: name, path, position, rows, bytes });
}

/** The daemon writes a temporary file, which is unlinked before it is read. It therefore disappears however this process ends. */
async function exportToStandardOutput(context: Context, name: string): Promise<void> {
  const hint = `Give a file name, as in: ostraka index export ${name} ${name}.ostraka`;
  if (context.output.wantsJson) throw new OperatingError('EINVAL', 'standard output cannot take both the export and JSON', { hint });
  context.output.refuseBinaryOnTerminal(hint);
  const path = join(context.folders.state, `export-${name}-${process.pid}.ostraka`);
  const exported = await withPool(context, name, 'index export', (client) => exportAndUnlink(client, path), { quiet: true });
  try {
    await pipeline(exported.createReadStream(), process.stdout, { end: false });
  } catch (error) {
    const { code, message } = asOperatingError(error);
    throw new OperatingError(code, `the export could not be written completely to standard output: ${message}`);
  }
}

/** A signal cancels the export, because the daemon would otherwise finish it and leave the file behind. */
async function exportAndUnlink(client: ControlClient, path: string): Promise<FileHandle> {
  let interrupted = false;
  const cancel = (): void => {
    interrupted = true;
    requestJob(client, 'export', 'cancel').catch(ignoreFailure);
  };
  for (const signal of SIGNALS) process.once(signal, cancel);
  try {
    await requestJob(client, 'export', 'start', { path });
    const answer = await watchJob(client, 'export');
    if (interrupted) throw new OperatingError('ECANCELED', 'export was cancelled');
    resultOf(answer);
    return await open(path);
  } catch (error) {
    throw asOperatingError(error, { path });
  } finally {
    await rm(path, { force: true });
    for (const signal of SIGNALS) process.off(signal, cancel);
  }
}

async function backUpIndex(context: Context, name: string): Promise<void> {
  const result = await withPool(
    context,
    name,
    'index snapshot',
    async (client) => {
      await requestJob(client, 'snapshot', 'start');
      return resultOf(await watchJob(client, 'snapshot')) as BackupResult;
    },
    { quiet: true },
  );
  context.output.line(
    `Wrote index backup ${result.name} (${plural(result.rows, 'row')}, ${formatBytes(result.bytes)}) to ${result.disks.join(', ')}.`,
  );
  context.output.result({ pool: name, ...result });
}
