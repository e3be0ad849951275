/** `ostraka snapshot restore`: puts a path back, and says what that has replaced. */
import type { ControlRequest, DaemonClient } from '../../../admin/operations.js';
import { taskPages } from '../../../admin/paging.js';
import type { RestoreFailure, RestoreOmission, RestoreState } from '../../../admin/snapshots/reports.js';
import { systemClock } from '../../../base/async/clock.js';
import { asOperatingError, OperatingError } from '../../../base/errors.js';
import { plural } from '../../../base/plural.js';
import { formatBytes } from '../../../base/values/size.js';
import { remoteCommand } from '../../shared/command.js';
import { forPartitions, type Show } from '../../shared/each-partition.js';
import { exitCodes } from '../../shared/exit-codes.js';
import type { Output } from '../../shared/output.js';
import { poolPath } from '../../shared/parameters.js';
import { listMountViews } from '../../shared/path-on-pool.js';
import { restoreOptions, undoLines } from '../../shared/undo.js';
import { present } from '../../shared/values.js';
import { FAILURES_KEPT_MAX, ownName, restoreSession, sourcePath, targetPath } from './snapshot-paths.js';

export const restore = remoteCommand('restore', 'put a file or a tree from a snapshot back into the pool', {
  clusterName: 'whole',
  takes: {
    '<POOL>': 'the pool',
    '<SNAPSHOT>': 'the snapshot',
    '<PATH>': poolPath('the file or directory to restore'),
    '--to <PATH>': poolPath('a new path for it in the pool; the default is its old one'),
    ...restoreOptions('the default at the old path is always'),
    '--old-permissions': 'restore owners, modes, ACLs and policies even if they grant more than the present ones',
    '--undo': { about: 'put back only what the restore that took this snapshot has replaced', conflicts: ['to'] },
  },
  help: `
A restored file gets its contents, owner, mode, times and extended attributes
from the snapshot. No data is copied. It replaces the file at its path. Files
that the snapshot lacks are kept.

A snapshot named before-restore-TIME keeps the replaced files for 14 days, and
the command prints how to undo it. A file that cannot be kept, such as one in an
excluded directory, is not replaced. The path after --to must be new or an empty
directory, unless you give --overwrite.

At its old path, a tree also gets back its locks, deleted buckets and deleted
versions. Permissions that were tightened since stay so, and S3 grants that are
no longer in force stay off, unless you give --old-permissions. The command
lists all that it leaves out, which does not change the exit code.

A path may be in the mount, in the snapshot's directory under .ostraka, or start
at the pool's root. A relative path starts at the working directory if that
leads into the mount, and otherwise at the pool's root. / is the entire pool.

A path that cannot be restored, such as that of a locked file, is reported, and
the exit code is then 1. If the command is interrupted, run it again, and with
--to add --overwrite never.`,
  examples: ['photos monday /srv/photos/2024', 'photos monday 2024/a.jpg --to 2024/a-monday.jpg'],
}).action(async (session, { oldPermissions, undo, overwrite, dryRun, ...given }) => {
  const mounts = await listMountViews(session);
  const source = await sourcePath(given.path, mounts, given.snapshot);
  const target = given.to === undefined ? source : await targetPath(given.to, mounts, !session.remote);
  const reached = await restoreSession(session, source, target);
  const path = source.names;
  const to = target.names;
  const request = {
    verb: 'snapshot-restore',
    name: given.snapshot,
    path,
    to,
    oldPermissions,
    undo,
    omissions: true,
    overwrite,
    dryRun,
    copy: (given.to !== undefined && path.join('/') === to.join('/')) || undefined,
  } as const;
  const show: Show = async ({ context, output, pool }, client) => {
    const name = ownName(context, given.snapshot);
    const { failures, omissions, ...totals } = await follow(output, client, request);

    const top = mounts.find((mount) => mount.pool === pool)?.entry?.mountpoint;
    const destination = [top ?? '', ...to].join('/') || '/';
    output.line(`${dryRun ? 'Would restore' : 'Restored'} ${totalsText(totals).join(', ')}, at ${destination}.`);
    output.lines(undoLines(totals, dryRun === true));
    const isElsewhere = session.whole !== undefined && pool !== session.pool;
    if (isElsewhere && given.to !== undefined && target.home === undefined) {
      output.note(`Unless the copy is in a bucket, only a mount of ${pool} shows it.`);
    }
    output.result({
      pool,
      snapshot: name,
      path: `/${path.join('/')}`,
      to: `/${to.join('/')}`,
      dry_run: dryRun,
      ...totals,
      failures,
      omissions,
    });
    if (omissions.some(({ kind }) => kind === 'permissions' || kind === 's3-acl')) {
      output.warning('To get the permissions of the snapshot, repeat the command with --old-permissions.');
    }
    if (context.part !== undefined && omissions.some(({ kind }) => kind === 'part')) {
      output.warning('To get all keys in one place, create a bucket, and give --to /BUCKET.');
      process.exitCode ??= exitCodes.incomplete.code;
    }
    if (totals.failed > 0) {
      output.warning(`${plural(totals.failed, 'path')} ${dryRun ? 'cannot' : 'could not'} be restored.`);
      process.exitCode = exitCodes.failed.code;
    }
  };
  await forPartitions(reached, request, show);
});

function totalsText({ files, bytes, unchanged, versions, omitted }: RestoreState): string[] {
  return present(
    `${plural(files, 'file')} (${formatBytes(bytes)})`,
    versions > 0 && plural(versions, 'older version'),
    unchanged > 0 && `${unchanged} unchanged`,
    omitted > 0 && `with ${plural(omitted, 'omission')}`,
  );
}

async function follow(
  output: Output,
  client: DaemonClient,
  request: ControlRequest<'snapshot-restore'>,
): Promise<RestoreState & { failures: RestoreFailure[]; omissions: RestoreOmission[]; replacements?: string[] }> {
  const startMs = systemClock.monotonicMs();
  const failures: RestoreFailure[] = [];
  const omissions: RestoreOmission[] = [];
  const replacements: string[] = [];
  let totals: RestoreState = { files: 0, bytes: 0, unchanged: 0, failed: 0, versions: 0, omitted: 0 };
  try {
    for await (const { items, state, done } of taskPages(client, request)) {
      totals = state;
      for (const item of items) {
        if ('replaced' in item) {
          output.line(`replace  ${item.path}`);
          if (replacements.length < FAILURES_KEPT_MAX) replacements.push(item.path);
          continue;
        }
        output.warning(`${item.path}: ${item.reason}`);
        const kept: RestoreFailure[] = 'kind' in item ? omissions : failures;
        if (kept.length < FAILURES_KEPT_MAX) kept.push(item);
      }
      const rate = Math.round(((state.files + state.unchanged) * 1000) / (systemClock.monotonicMs() - startMs));
      if (!done) output.progress('restore', { details: [...totalsText(state), `${rate} files/s`] });
    }
  } catch (thrown) {
    const { code, message, path, hint, subcode } = asOperatingError(thrown);
    if (code === 'ENOENT' && hint === undefined && totals.files === 0) {
      throw new OperatingError(code, message, {
        path: `/${request.path.join('/')}`,
        hint: "That is the path from the pool's root.",
        subcode,
      });
    }
    if ((code === 'EISDIR' || code === 'ENOTDIR') && hint === undefined && totals.files === 0) {
      throw new OperatingError(code, message, {
        path: `/${request.to.join('/')}`,
        hint: 'Give another path with --to, including the last name.',
      });
    }
    if (totals.files === 0 || request.dryRun === true) throw thrown;
    // A daemon that was killed has not named the undo snapshot.
    const unnamed = totals.undo?.filter(({ snapshot }) => hint?.includes(snapshot) !== true) ?? [];
    const waysBack = unnamed.map(({ snapshot }) => `Snapshot "${snapshot}" keeps the replaced files.`);
    const isNewPlace = request.overwrite === undefined && request.path.join('/') !== request.to.join('/');
    const again = `Run the command again${isNewPlace ? ' with --overwrite never' : ''} to restore the rest.`;
    throw new OperatingError(code, `the restore is incomplete: ${message}`, {
      path,
      hint: present(hint, ...waysBack, 'The files restored so far stay.', again).join(' '),
    });
  }
  return { ...totals, failures, omissions, ...(request.dryRun === true && { replacements }) };
}
