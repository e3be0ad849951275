/** `ostraka recover`: makes a pool writable again after it has permanently lost most or all of its voters. */
import { writeFile } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import type { Command } from 'commander';
import { refuseMountedPool } from '../../admin/client/pool-status.js';
import { systemClock } from '../../base/async/clock.js';
import { descriptorLimit, learnDescriptorLimit } from '../../base/async/descriptors.js';
import { OperatingError } from '../../base/errors.js';
import { plural } from '../../base/plural.js';
import { formatBytes } from '../../base/values/size.js';
import type { Folders } from '../../config/folders.js';
import { readDefinition, type PoolDefinition } from '../../config/pool-definition.js';
import { Progress } from '../../durability/jobs/progress.js';
import {
  discardUnknownData,
  Recovery,
  type RecoveryPlan,
  type RecoveryReport,
  type RecoverySource,
  type RecoveryOptions,
} from '../../pool/offline/recover-pool.js';
import { checkDescriptorLimit } from '../../storage/segments/descriptor-budget.js';
import { unlockToOpen } from '../keys/unlock-pool.js';
import { audited } from '../shared/audited.js';
import type { Context } from '../shared/context.js';
import { hasUsed } from '../shared/locked-pool.js';
import { typedPaths, type Output } from '../shared/output.js';
import { progressView, type ProgressView } from '../shared/progress.js';

/** How many affected files are printed. The full list of lost files is written to a file. */
const SHOWN_FILES = 50;

export interface RecoverArguments {
  readonly fromSnapshot?: string;
  readonly discardUnknown?: boolean;
  readonly yes?: boolean;
}

const HELP = `
A pool accepts changes only with a majority of its voters. First try to bring
back the missing disks, which loses nothing. "ostraka status NAME" lists them.

If they are permanently lost, recover continues from the most up-to-date voter
that remains, or from an index backup if that is newer. If no voter remains,
--from-snapshot restores an index backup.

Without --yes, the command only reports what may be lost. With --yes, it creates
new voters, reads all disks to locate the data, and lists the files whose data
is gone. The pool then frees no older data and lets nothing expire, until you
accept the result with --discard-unknown.

Example:
  ostraka recover photos
  ostraka recover photos --yes
  ostraka recover photos --from-snapshot latest --yes
  ostraka check photos
  ostraka recover photos --discard-unknown --yes
`;

/** @param recoverCluster is asked first, and resolves with true if it has handled the command */
export function addRecover(
  program: Command,
  context: Context,
  recoverCluster: (name: string, options: RecoverArguments) => Promise<boolean>,
): Command {
  const { folders, output } = context;
  return program
    .command('recover')
    .description("make a pool writable again after the permanent loss of most of its voters, or of a cluster's etcd")
    .argument('<NAME>', 'the pool; it must not be mounted')
    .option('--from-snapshot <FILE|latest>', 'restore this index backup or export, or the newest backup on the disks')
    .option('--discard-unknown', 'accept an earlier recovery, and delete the data that it kept')
    .option('--yes', 'make the change; without this option, only show the plan')
    .option('--json', 'print JSON')
    .addHelpText('after', HELP)
    .action(async (name: string, options: RecoverArguments) => {
      if (await recoverCluster(name, options)) return;
      if (options.discardUnknown === true) {
        const definition = await takePool(folders, name, 'recover');
        if (await hasUsed(folders, name, 'locks'))
          output.warning('this data may include the content of locked files that the index has lost.');
        if (options.yes !== true) throw needsConfirmation('Data that belongs to no file would be deleted permanently.');
        const kept = await withAccess(context, definition, (access) =>
          audited(context, name, 'discard-unknown', {}, () => discardUnknownData({ ...access, progress: quiet })),
        );
        output.line(kept ? 'The data is discarded. Its space is freed after the next mount.' : 'There is no data to discard.');
        output.result({ pool: name, discarded: kept });
        return;
      }
      const { fromSnapshot } = options;
      const source: RecoverySource =
        fromSnapshot === undefined
          ? { kind: 'survivor' }
          : fromSnapshot === 'latest'
            ? { kind: 'latest' }
            : { kind: 'file', path: resolve(fromSnapshot) };
      await recoverFrom(context, name, source, options.yes === true);
    });
}

const quiet = (): void => undefined;

/**
 * Prepares for opening the pool's disks in this process.
 * @throws OperatingError EBUSY if the pool is mounted or open for another command
 */
async function takePool(folders: Folders, name: string, verb: string): Promise<PoolDefinition> {
  const definition = await readDefinition(folders, name);
  await refuseMountedPool(folders, definition);
  // Other commands that find the disks locked show this title.
  process.title = `ostraka ${verb} ${name}`;
  return definition;
}

type Access = Omit<RecoveryOptions, 'source' | 'progress'>;

/** Unlocks the pool. If it is a partition of a cluster, this process leads it during `work`. */
async function withAccess<T>(context: Context, definition: PoolDefinition, work: (access: Access) => Promise<T>): Promise<T> {
  const { folders } = context;
  const keys = await unlockToOpen(context, definition);
  if (definition.cluster === undefined) return work({ folders, definition, keys, log: quiet });
  const lead = await (await import('../../node/partition/lead-offline.js')).leadDefinedPartition(folders, definition, keys, quiet);
  return work({ folders, definition, keys, log: quiet, environment: lead.environment }).finally(() => lead.release());
}

export function needsConfirmation(what: string): OperatingError {
  return new OperatingError('EALREADY', `${what} Nothing was changed.`, { hint: 'To proceed, run the command again with --yes.' });
}

/** Plans a recovery and prints the plan. With `yes` it also carries it out. `index import` uses this too. */
export async function recoverFrom(context: Context, name: string, source: RecoverySource, yes: boolean): Promise<void> {
  const definition = await takePool(context.folders, name, source.kind === 'import' ? 'index import' : 'recover');
  await learnDescriptorLimit();
  checkDescriptorLimit(descriptorLimit(), definition.members.length);
  await withAccess(context, definition, (access) => recoverWith(context, access, source, yes));
}

async function recoverWith(context: Context, access: Access, source: RecoverySource, yes: boolean): Promise<void> {
  const { folders, output } = context;
  const { definition, keys } = access;
  const { name } = definition;
  const view = progressView();
  const recovery = new Recovery({ ...access, source, progress: stepPrinter(output, view) });
  const plan = await recovery.plan();
  printPlan(output, plan);
  for (const warning of plan.warnings) output.warning(`${warning}.`);
  if (await hasUsed(folders, name, 'locks'))
    output.warning('locks that were set after that position are lost, and so are newer locked files.');
  if (await hasUsed(folders, name, 'snapshots')) output.warning('snapshots and holds that were made after that position are lost.');
  if (!yes) {
    await recovery.forget();
    output.result(recoveryDocument(name, plan, undefined));
    throw needsConfirmation('This is only the plan.');
  }
  // Reading a large index takes minutes, and the pool may have been mounted in the meantime.
  await refuseMountedPool(folders, await readDefinition(folders, name));
  const report = await audited(context, name, source.kind === 'import' ? 'index-import' : 'recover', { source }, async (started) => {
    await started();
    return recovery.carryOut();
  }).finally(() => {
    view.end();
  });
  await recovery.forget();
  await printReport(output, name, report, keys === undefined ? join(folders.state, `recover-${name}-lost-files.txt`) : undefined);
  output.result(recoveryDocument(name, plan, report));
}

/** @param report undefined if the plan was not carried out */
function recoveryDocument(pool: string, plan: RecoveryPlan, report: RecoveryReport | undefined): unknown {
  const { from, about, rows, voters, newVoters, givenUp, givenUpPaths, warnings } = plan;
  const { created, position, epoch } = about;
  return {
    pool,
    plan: {
      source: from,
      created,
      position,
      epoch,
      rows,
      voters,
      newVoters,
      discardedChanges: givenUp,
      affectedFiles: typedPaths(givenUpPaths),
      warnings,
    },
    result: report === undefined ? null : { ...report, lostFiles: typedPaths(report.lostFiles) },
  };
}

export function stepPrinter(output: Output, view: ProgressView): RecoveryOptions['progress'] {
  let [last, counters] = ['', new Progress(systemClock)];
  return (step, work) => {
    const begins = step !== last;
    if (begins) {
      view.end();
      [last, counters] = [step, new Progress(systemClock)];
    }
    if (work === undefined) {
      if (begins) output.note(step);
      return;
    }
    counters.doneItems = work.done;
    counters.totalItems = Math.max(work.total, work.done, 1);
    view.show({ label: step, fraction: work.done / counters.totalItems, secondsLeft: counters.secondsLeft, details: [] });
  };
}

function printPlan(output: Output, { from, about, rows, voters, newVoters, givenUp, givenUpPaths }: RecoveryPlan): void {
  output.line(
    `The index comes from ${from}: ${plural(rows, 'row')}, dated ${about.created}, log position ${about.position} of epoch ${about.epoch}.`,
  );
  output.line('Current voters:');
  for (const voter of voters) output.line(`  ${voter}`);
  output.line('What may be lost:');
  output.line('  - all changes after that position: newer files will be missing, and deleted files will reappear;');
  output.line('  - data that has been freed since then: the affected files are listed at the end, and reading them fails with EIO.');
  if (givenUp > 0) {
    output.line(
      `${plural(givenUp, 'known change')} will be discarded, starting with one that needs data from the missing disks. This affects:`,
    );
    for (const path of typedPaths(givenUpPaths.slice(0, SHOWN_FILES))) output.line(`  ${path}`);
    if (givenUpPaths.length > SHOWN_FILES) output.line(`  and ${givenUpPaths.length - SHOWN_FILES} more`);
  }
  if (newVoters) {
    output.line('The available disks become the new voters. If the missing disks return, connect them together with the others.');
    output.line('Never mount the pool from those disks alone: they would continue the old history.');
  }
  output.line('Data that belongs to no file is kept, and nothing expires, until you accept the result with --discard-unknown.');
}

/** @param listPath receives the names of the lost files. An encrypted pool has no such file (I13), so all names are printed. */
async function printReport(output: Output, name: string, report: RecoveryReport, listPath: string | undefined): Promise<void> {
  const { colours } = output;
  output.line();
  output.line(colours.green(`Pool "${name}" can be mounted again.`));
  output.line(
    `Restored ${plural(report.rows, 'row')}. Found ${plural(report.blobs, 'blob')} and ${plural(report.records, 'record')} on the disks; ${plural(report.movedShards, 'shard')} had moved.`,
  );
  await printLosses(output, name, report, listPath);
  output.line(`Until you accept this state, deleting older files frees no space: ostraka recover ${name} --discard-unknown --yes`);
}

/** Prints what a recovery could not restore. */
export async function printLosses(
  output: Output,
  name: string,
  report: Omit<RecoveryReport, 'rows' | 'setAside'> & Partial<Pick<RecoveryReport, 'setAside'>>,
  listPath: string | undefined,
): Promise<void> {
  const { colours } = output;
  if (report.endangeredBlobs > 0)
    output.line(`${plural(report.endangeredBlobs, 'blob lacks', 'blobs lack')} shards; heal rebuilds them when the pool is mounted.`);
  if (report.waitingBlobs > 0) output.line(`${plural(report.waitingBlobs, 'blob')} cannot be read until more disks are back.`);
  if (report.unknownBlobs > 0)
    output.line(
      `Data that is newer than that index belongs to no file: about ${plural(report.unknownBlobs, 'blob')} (${formatBytes(report.unknownBytes)}). It is kept. To delete it, run: ostraka recover ${name} --discard-unknown --yes`,
    );
  if (report.setAside !== undefined && report.setAside.length > 0)
    output.line(`The old logs are kept at ${report.setAside.join(', ')}. Delete them once you have checked your files.`);
  if (report.lostBlobCount === 0) {
    output.line('No file has lost data.');
    return;
  }
  const paths = typedPaths(report.lostFiles);
  output.line(
    colours.red(
      `${plural(paths.length, 'file has', 'files have')} lost data (${plural(report.lostBlobCount, 'blob')}); reading it fails with EIO:`,
    ),
  );
  for (const path of listPath === undefined ? paths : paths.slice(0, SHOWN_FILES)) output.line(`  ${path}`);
  if (listPath === undefined) return;
  await writeFile(listPath, report.lostFiles.map((path) => `/${path}\n`).join(''), { mode: 0o600, encoding: 'latin1' });
  output.line(`All of them are listed in ${listPath}`);
}
