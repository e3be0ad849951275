/** `ostraka backup`: runs, checks and removes backups, and promotes mirrors. */
import { changeSentences } from '../../../copies/backup/common/damage-text.js';
import type { DaemonClient, ControlRequest } from '../../../admin/operations.js';
import { must } from '../../../base/assert.js';
import { plural } from '../../../base/plural.js';
import { formatBytes } from '../../../base/values/size.js';
import type { BackupRunResult } from '../../../copies/backup/common/results.js';
import { heldText } from '../../../engine/namespace/api/lifecycle.js';
import { noun, remoteCommand, type CommandSession } from '../../shared/command.js';
import { forPartitions } from '../../shared/each-partition.js';
import { exitCodes, refusesTransfer } from '../../shared/exit-codes.js';
import type { Output } from '../../shared/output.js';
import { needsConfirmation } from '../../shared/parameters.js';
import { formatTime, present } from '../../shared/values.js';
import { add } from './add.js';
import { find, ls } from './browse.js';
import { extract } from './extract.js';
import { changeKey, testKey } from './keys.js';
import { list } from './list.js';
import { existingPath } from './places.js';
import { restore } from './restore.js';
import { set } from './set.js';
import { sheet } from './sheet.js';
import { serve } from './streams.js';
import { incompleteLines, awaitTransferOutcome, progressBar, reportIncomplete } from './transfers.js';
import { heldAccessText } from '../../../engine/namespace/api/held-access.js';

const BACKUP = { '<POOL>': 'the pool', '<BACKUP>': 'the backup' } as const;

function reportGaps(output: Output, pool: string, { incomplete, absent_paths: absent = [] }: BackupRunResult): void {
  if (absent.length > 0) {
    output.warning(
      `the pool has no directory ${absent.join(', ')} any more. The others are copied. No point expires until you ` +
        'bring it back, or give the present directories to "ostraka backup set --path".',
    );
    process.exitCode = exitCodes.incomplete.code;
  }
  if (incomplete === undefined || incomplete.count === absent.length) return;
  const paths = incomplete.paths.filter((path) => !absent.includes(path));
  reportIncomplete(
    output,
    { count: incomplete.count - absent.length, paths },
    `All other files are copied. Put the data back or delete the files; see "ostraka lost list ${pool}", also with --given-up.`,
  );
}

const run = remoteCommand('run', 'run a backup now', {
  clusterName: 'whole',
  takes: {
    ...BACKUP,
    '--force': "over ssh, replace the other directory's own files or changes; a snapshot there keeps them",
  },
  help: `
A run takes a snapshot, and sends what has changed since the last run. If it is
interrupted, the next run continues where it stopped. It then verifies the copy,
reads a share of the backup back, and sends again what is missing. The exit code
is 10 if the copy lacks files, which the command names.`,
  examples: ['photos vault'],
}).action((session, { backup: name, force = false }) => {
  const request = { verb: 'backup-run', name, force } as const;
  return forPartitions(session, request, (own, client) => showRun(own, client, request));
});

async function showRun(
  { output, pool }: CommandSession,
  client: DaemonClient,
  request: ControlRequest<'backup-run'>,
): Promise<void> {
  const { name } = request;
  await client.request(request);
  const { ran } = await awaitTransferOutcome(client, progressBar(output)).catch(refusesTransfer(['ESTALE', 'EXDEV']));
  const result = must(ran, 'a finished backup has a result');
  const {
    at,
    sent_bytes: sent,
    is_full: isFull,
    resumed,
    expired_points: expired,
    repaired_objects: repaired = 0,
  } = result;
  const extent = isFull ? 'after reading all files' : 'only the changes';
  const details = present(
    `sent ${formatBytes(sent)}`,
    resumed ? 'continuing an interrupted transfer' : extent,
    expired > 0 && `${plural(expired, 'older point')} expired`,
    repaired > 0 && `${plural(repaired, 'object')} repaired`,
  );
  output.warnings(result.notes);
  output.line(`Backup "${name}" has the state of ${formatTime(at)}: ${details.join(', ')}.`);
  reportGaps(output, pool, result);
  output.result({ pool, name, ...result });
}

const check = remoteCommand('check', 'prove that a backup restores', {
  clusterName: 'whole',
  takes: {
    ...BACKUP,
    '--latest': 'in a repository, check only the newest point',
    '--quick': 'in a repository, read the lists of files, but not their data',
  },
  help: `
From a repository, the pool fetches and verifies all that each point needs,
and repairs what parity and second copies allow. Over ssh, the other machine
reads its newest state completely. The exit code is 7 if something would not
restore. The status then shows that, and the next run sends the data again.`,
  examples: ['photos cloud'],
}).action((session, { backup: name, latest = false, quick = false }) => {
  const request = { verb: 'backup-check', name, latest, quick } as const;
  return forPartitions(session, request, (own, client) => showCheck(own, client, request));
});

async function showCheck(
  { output, pool }: CommandSession,
  client: DaemonClient,
  request: ControlRequest<'backup-check'>,
): Promise<void> {
  const { name, quick } = request;
  await client.request(request);
  const { checked } = await awaitTransferOutcome(client, progressBar(output));
  const {
    points,
    read_bytes: bytes,
    problems,
    damaged_points: damaged = [],
    repaired_objects: repaired = 0,
    notes = [],
  } = must(checked, 'a finished check has a result');
  const success = quick ? 'has all its objects, whose data was not read' : 'restores';
  const verdict = problems.length > 0 ? `has ${plural(problems.length, 'problem')}` : success;
  output.warnings(notes);
  output.lines(problems);
  for (const { point, incomplete } of damaged) {
    if (incomplete !== undefined) output.lines([`Point ${point} lacks data of:`, ...incompleteLines(incomplete)]);
  }
  if (repaired > 0) output.line(`Repaired ${plural(repaired, 'object')} in the repository.`);
  output.line(
    `Backup "${name}" ${verdict}. The check covered ${plural(points, 'point')} and read ${formatBytes(bytes)}.`,
  );
  output.result({ pool, name, ...checked });
  if (problems.length > 0) process.exitCode = exitCodes.found.code;
}

const forget = remoteCommand('forget', "remove points in time from a backup's repository", {
  clusterName: 'refused',
  takes: {
    ...BACKUP,
    '[POINT...]': 'points as "ostraka backup list" names them',
    '--damaged': 'all points that do not restore completely',
    '--last-copy': 'also remove a point that holds the last copy of some files',
    '--yes': 'make the change',
  },
  help: `
A damaged point still restores its other files, and this command gives those up.
It frees their space at once. Without --last-copy, a point stays unless a later
intact point of the same pool holds its directories, with no other exclusions.`,
  examples: ['photos cloud 17 19 --yes', 'photos cloud --damaged --yes'],
}).action(
  async ({ output, pool, open, usage }, { backup: name, point: points = [], damaged = false, lastCopy, yes }) => {
    if ((points.length === 0) !== damaged) usage('give either points or --damaged');
    if (!yes) throw needsConfirmation('The files that only these points have would be deleted permanently.');
    const { forgot } = await open(async (client) => {
      await client.request({ verb: 'backup-forget', name, points: damaged ? 'damaged' : points, lastCopy });
      return awaitTransferOutcome(client, progressBar(output));
    });
    const result = must(forgot, 'a finished removal has a result');
    output.warnings(result.notes);
    output.line(`Removed ${plural(result.removed_points, 'point')} from backup "${name}".`);
    output.result({ pool, name, ...result });
    if (result.removed_points < new Set(points).size) process.exitCode = exitCodes.refused.code;
  },
);

const confirm = remoteCommand('confirm', 'accept that most files have changed, or that points have vanished', {
  clusterName: 'whole',
  takes: BACKUP,
  help: `
If most files of a backup or of a top folder vanish or change, the backup raises
an alert. Its points, and the pool's snapshots from before, then do not expire.
Restore what you miss, and run the backup, before you confirm. Otherwise the
return of the files may raise another alert.

The command also ends the alert about points that something else has removed.`,
  examples: ['photos cloud'],
}).action((session, { backup: name }) => {
  const request = { verb: 'backup-confirm', name } as const;
  return forPartitions(session, request, async ({ output, pool }, client) => {
    const answer = await client.request(request);
    const { confirmed } = answer;
    output.result({ pool, ...answer });
    output.lines(changeSentences(name, answer.mass_change));
    output.line(
      confirmed
        ? `The change is confirmed. The next run of backup "${name}" lets its points expire again.`
        : `Backup "${name}" has no change to confirm.`,
    );
  });
});

const remove = remoteCommand('remove', 'stop making a backup, and keep what its destination has', {
  clusterName: 'whole',
  takes: { ...BACKUP, '--keep-snapshots': "keep the backup's snapshot in this pool, as the base of later transfers" },
  examples: ['photos vault'],
}).action(async ({ output, ask }, { backup: name, keepSnapshots = false }) => {
  const { snapshots_left: left } = await ask({ verb: 'backup-remove', name, keepSnapshots });
  output.line(`Removed backup "${name}". Its destination is unchanged.`);
  if (left.length > 0) output.line(`These snapshots stay: ${left.join(', ')}.`);
});

const promote = remoteCommand('promote', 'make a received copy writable', {
  clusterName: 'first',
  takes: { '<POOL>': 'the pool', '<DIR>': 'the mirror' },
  help: `
The source's backups to this directory fail from then on. To send its changes
back, define a backup from it to the source's directory.`,
  examples: ['tank photos'],
}).action(async (named, { dir }) => {
  const { session, path } = await existingPath(named, dir);
  const { held = [], held_access: closed = [] } = await session.open((client) =>
    client.request({ verb: 'backup-promote', path }),
  );
  session.output.warnings(held.map((bucket) => `The ${heldText(bucket)}.`));
  session.output.warnings(closed.map(heldAccessText));
  session.output.line(`${path} is writable now.`);
  session.output.result({ pool: session.pool, path });
});

export const backup = noun('backup', "keep a copy in another machine's pool, an S3 store or a directory", {
  help: `
A backup copies a pool or a directory, and afterwards only what has changed. It
keeps points in time. The commands work whether the pool is mounted, served or
not running, but a schedule needs a running pool.

Example:
  ostraka backup add photos vault --to ssh://vault/tank/photos --every 1h
  ostraka backup run photos vault
  ostraka backup restore photos --from vault --into old --at yesterday`,
}).of([
  add,
  set,
  run,
  list,
  check,
  ls,
  find,
  restore,
  extract,
  sheet,
  testKey,
  changeKey,
  forget,
  confirm,
  remove,
  promote,
  serve,
]);
