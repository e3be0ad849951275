/** `ostraka index`: exports, imports and places a pool's index, and writes index backups (the verb `snapshot`). */
import { open, rm, type FileHandle } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { pipeline } from 'node:stream/promises';
import type { DaemonClient } from '../../../admin/operations.js';
import { asOperatingError, refuse } from '../../../base/errors.js';
import { plural } from '../../../base/plural.js';
import { formatBytes } from '../../../base/values/size.js';
import { readDefinition } from '../../../pool/config/pool-definition.js';
import { STOP_SIGNALS } from '../../../pool/process/stop-signals.js';
import { noun, command, remoteCommand, type CommandSession } from '../../shared/command.js';
import { forPartitions, type Show } from '../../shared/each-partition.js';
import { refuseLockedPool } from '../../shared/locked-pool.js';
import type { Output } from '../../shared/output.js';
import { POOL } from '../../shared/parameters.js';
import { ticking } from '../../shared/progress.js';
import { jobRequest, requestJob, requireJobResult, watchJob } from '../../shared/watch-job.js';
import { runRecovery } from './recover.js';
import { ignoreInCleanup } from '../../../base/expected-errors.js';

const PROGRESS_MS = 500;
const CHECKPOINT = 'checkpoint:';

export const index = noun('index', 'export, import, back up or place the index of a pool', {
  examples: ['export photos /backup/photos.ostraka'],
}).of([
  command('export', 'write a consistent copy of the index to a file or to standard output; the pool may be mounted', {
    clusterName: 'refused',
    takes: { ...POOL, '[FILE]': { about: 'the output file; - means standard output', default: '-' } },
    help: `
An export holds names, attributes and the small files that are still stored in
the index. All other file data stays on the disks. An export is binary, and is
not written to a terminal. --json needs FILE.`,
    examples: ['photos /backup/photos.ostraka', 'photos | ssh other "cat > photos.ostraka"'],
  }).action(async ({ context, output, pool, read }, { file }) => {
    if (file === '-') return exportToStandardOutput(context);
    const path = resolve(file);
    const { rows, bytes, position } = await read(async (client) => {
      await requestJob(client, 'export', 'start', { path });
      return requireJobResult(await watchJob(output, client, 'export'));
    });
    output.line(`Exported ${plural(rows, 'row')}, as of log position ${position}, to ${path} (${formatBytes(bytes)}).`);
    output.result({ pool, path, position, rows, bytes });
  }),
  command('import', 'replace the index of a pool with an export; the pool must not be mounted', {
    clusterName: 'refused',
    takes: {
      ...POOL,
      '<FILE>': 'an export or an index backup; for a partition of a cluster also checkpoint:NAME',
      '--yes': 'make the change; without this option, only show the plan',
      '--ignore-locks': 'import even if the pool has locked files or held snapshots, which the export may lack',
    },
    help: `
The command first backs up the current index. It then reads all disks to locate
the data, and lists the files whose data no longer exists. For a partition of a
cluster, the FILE "checkpoint:" lists the checkpoints in its stores.`,
    examples: ['photos /backup/photos.ostraka --yes'],
  }).action(async ({ context, folders, pool }, { file, yes = false, ignoreLocks }) => {
    if (yes && !ignoreLocks) await refuseLockedPool(context, pool, 'index import');
    const definition = await readDefinition(folders, pool);
    if (definition.cluster === undefined || !file.startsWith(CHECKPOINT)) {
      return runRecovery(context, { kind: 'import', path: resolve(file) }, yes);
    }
    const { findCheckpoint } = await import('../../../cluster/node/partition/checkpoint-file.js');
    return runRecovery(context, await findCheckpoint(folders, definition, file.slice(CHECKPOINT.length)), yes);
  }),
  remoteCommand('backup', 'write an index backup to the disks now; by default this happens once a day', {
    clusterName: 'whole',
    takes: POOL,
    help: `
The settings index-backup-interval and index-backup-keep control automatic
index backups. An index backup does not preserve old versions of files.`,
  }).action((session) => {
    const request = jobRequest('snapshot', {});
    const show: Show = async ({ output, pool }, client) => {
      await client.request(request);
      const result = requireJobResult(await watchJob(output, client, 'snapshot'));
      const { name, rows, bytes, disks } = result;
      output.line(`Wrote index backup ${name} (${plural(rows, 'row')}, ${formatBytes(bytes)}) to ${disks.join(', ')}.`);
      output.result({ pool, ...result });
    };
    return forPartitions(session, request, show, { quiet: true });
  }),
  remoteCommand('place', 'move the voters, which hold the index, to a group of disks', {
    clusterName: 'whole',
    takes: {
      ...POOL,
      '--disks <GROUP>': {
        about: 'the group (see "ostraka disk group"), or all',
        repetition: 'refused',
        required: true,
      },
    },
    help: `
Every change is written to the voters. If they are on SSDs, a write to a class
on those SSDs lets all other disks sleep. The pool stays in use meanwhile.

An index with a parity of M has 2M + 1 voters. If the group has 2M disks, a
witness on the system disk takes the last vote. The command refuses a group on
which the index would survive fewer lost disks or zones. It ends by writing an
index backup to the other disks.`,
    examples: ['photos --disks ssd', 'photos --disks all'],
  }).action(async ({ output, open }, { disks }) => {
    const tick = (): void => output.progress('index place', { message: 'copying the index to its new voters' });
    const answer = await open((client) =>
      ticking(PROGRESS_MS, client.request({ verb: 'index-place', group: disks }), tick),
    );
    output.line(`The index is on ${answer.voters.join(', ')}.`);
    if (answer.group === null) output.line('From now on, any disk may take a vote.');
    output.result(answer);
  }),
]);

/**
 * The daemon writes a temporary file, which is unlinked before it is read. It therefore disappears however this process
 * ends.
 */
async function exportToStandardOutput({ folders, output, pool: name, read }: CommandSession): Promise<void> {
  const hint = `Give a file name, as in: ostraka index export ${name} ${name}.ostraka`;
  if (output.wantsJson) refuse('EINVAL', 'standard output cannot take both the export and JSON', hint);
  output.refuseBinaryOnTerminal(hint);
  const path = join(folders.state, `export-${name}-${process.pid}.ostraka`);
  const exported = await read((client) => exportAndUnlink(output, client, path));
  try {
    await pipeline(exported.createReadStream(), process.stdout, { end: false });
  } catch (error) {
    const { code, message } = asOperatingError(error);
    refuse(code, `the export could not be written completely to standard output: ${message}`);
  }
}

/** A signal cancels the export, because the daemon would otherwise finish it and leave the file behind. */
async function exportAndUnlink(output: Output, client: DaemonClient, path: string): Promise<FileHandle> {
  let interrupted = false;
  const cancel = (): void => {
    interrupted = true;
    requestJob(client, 'export', 'cancel').catch(ignoreInCleanup);
  };
  for (const signal of STOP_SIGNALS) process.once(signal, cancel);
  try {
    await requestJob(client, 'export', 'start', { path });
    const answer = await watchJob(output, client, 'export');
    if (interrupted) refuse('ECANCELED', 'export was cancelled');
    requireJobResult(answer);
    return await open(path);
  } catch (error) {
    throw asOperatingError(error, { path });
  } finally {
    await rm(path, { force: true });
    for (const signal of STOP_SIGNALS) process.off(signal, cancel);
  }
}
