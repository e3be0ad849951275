/** `ostraka index`: the metadata of a pool as a portable stream, and snapshots of it on the disks. */
import { open, rm, type FileHandle } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { pipeline } from 'node:stream/promises';
import type { Command } from 'commander';
import { asOperatingError, ignoreFailure, OperatingError } from '../../base/errors.js';
import type { ControlClient } from '../../daemon/client/control-client.js';
import type { ExportResult, BackupResult } from '../../daemon/jobs/backup-job.js';
import type { Context } from '../shared/context.js';
import { formatBytes } from '../shared/output.js';
import { recoverFrom } from './recover.js';
import { requestJob, resultOf, watchJob } from '../shared/watch-job.js';
import { withPool } from '../shared/with-pool.js';

/** What ends a command from outside. */
const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;

export function addIndex(program: Command, context: Context): void {
  const command = program.command('index').description("export, import or snapshot a pool's metadata");
  command
    .command('export')
    .description('write all metadata, as it is at one moment, to a file or to standard output; mounted or not')
    .argument('<NAME>', 'the pool')
    .argument('[FILE]', 'where to; - is standard output', '-')
    .addHelpText(
      'after',
      '\nHolds names, attributes and small files; the data of larger files stays on the disks.\n\nExample:\n  ostraka index export photos /backup/photos.ostraka\n  ostraka index export photos | ssh other "cat > photos.ostraka"\n',
    )
    .action((name: string, file: string) =>
      file === '-' ? exportToStandardOutput(context, name) : exportToFile(context, name, resolve(file)),
    );
  command
    .command('import')
    .description("put an export in the place of a pool's metadata; the pool must not be mounted")
    .argument('<NAME>', 'the pool')
    .argument('<FILE>', 'an export or a snapshot')
    .option('--yes', 'do it; without, it only says what would be done')
    .addHelpText(
      'after',
      '\nThe data is found again by reading all disks; files of which data is gone since are named. A snapshot of the\npresent metadata is taken before.\n\nExample:\n  ostraka index import photos /backup/photos.ostraka --yes\n',
    )
    .action((name: string, file: string, options: { yes?: boolean }) =>
      recoverFrom(context, name, { kind: 'import', path: resolve(file) }, options.yes === true),
    );
  command
    .command('snapshot')
    .description('put a snapshot of the metadata on the disks now; one is taken every day by itself')
    .argument('<NAME>', 'the pool')
    .addHelpText('after', '\nSee the settings snapshot-interval and snapshot-keep.\n\nExample:\n  ostraka index snapshot photos\n')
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
  context.output.line(`${rows} rows, as of log position ${position}, are in ${path} (${formatBytes(bytes)}).`);
}

/** The daemon writes a file, which has lost its name before anybody reads it: however this process ends, nothing stays. */
async function exportToStandardOutput(context: Context, name: string): Promise<void> {
  const path = join(context.folders.state, `export-${name}-${process.pid}.ostraka`);
  const exported = await withPool(context, name, 'index export', (client) => exportAndUnlink(client, path), { quiet: true });
  try {
    await pipeline(exported.createReadStream(), process.stdout, { end: false });
  } catch (error) {
    const { code, message } = asOperatingError(error);
    throw new OperatingError(code, `standard output did not take the whole export: ${message}`);
  }
}

/** A signal cancels the export, which the daemon would finish otherwise. */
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
  context.output.line(`${result.name} (${result.rows} rows, ${formatBytes(result.bytes)}) is on ${result.disks.join(', ')}.`);
}
