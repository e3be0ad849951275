/** `ostraka snapshot diff` and `ostraka snapshot restore`. Both print as they go, so their memory does not grow with the number of files. */
import type { Command } from 'commander';
import type { ControlRequest } from '../../admin/operations.js';
import { taskPages } from '../../admin/paging.js';
import type { DifferenceReport, RestoreFailure, RestoreOmission } from '../../admin/snapshots/reports.js';
import type { ControlClient } from '../../admin/socket/control-client.js';
import { systemClock } from '../../base/async/clock.js';
import { asOperatingError, OperatingError } from '../../base/errors.js';
import { plural } from '../../base/plural.js';
import { formatBytes } from '../../base/values/size.js';
import { readDefinition } from '../../config/pool-definition.js';
import type { StatusReport } from '../../monitoring/api/status-report.js';
import type { RestoreProgress } from '../../namespace/api/snapshots.js';
import type { Context } from '../shared/context.js';
import { exitCodes } from '../shared/exit-codes.js';
import type { Output } from '../shared/output.js';
import { progressView } from '../shared/progress.js';
import { withPool } from '../shared/with-pool.js';
import { sourceNames, targetNames } from './snapshot-paths.js';

/** The most failures, and the most omissions, in the JSON document. Standard error has them all. */
const FAILURES_KEPT_MAX = 1000;

const DIFF_HELP = `
Each line starts with added, changed, removed or renamed. Paths start at the
pool's root, and a directory's ends with a slash. Applied in order, the lines
turn the earlier tree into the later one. A swap goes through a temporary name.

"changed" covers contents and attributes. A file that was renamed and changed
has two lines. The files in a renamed directory have none. A changed file with
hard links has a line for each name.

Examples:
  ostraka snapshot diff photos monday
  ostraka snapshot diff photos monday tuesday | grep ^removed
`;

export function addDiff(snapshot: Command, context: Context): void {
  snapshot
    .command('diff')
    .description('list what changed since a snapshot, or between two')
    .argument('<POOL>', 'the pool')
    .argument('<A>', 'a snapshot')
    .argument('[B]', 'a later snapshot; the default is the present state')
    .option('--json', 'print JSON')
    .addHelpText('after', DIFF_HELP)
    .action((pool: string, from: string, to: string | undefined) =>
      withPool(context, pool, 'snapshot diff', (client) => diff(context.output, client, from, to), { quiet: true }),
    );
}

function differenceLine({ change, type, path, from }: DifferenceReport): string {
  const shown = (text: string): string => (type === 'directory' && text !== '/' ? `${text}/` : text);
  return `${change.padEnd(7)}  ${from === null ? '' : `${shown(from)} -> `}${shown(path)}`;
}

async function diff(output: Output, client: ControlClient, from: string, to: string | undefined): Promise<void> {
  const view = progressView();
  let count = 0;
  try {
    for await (const { items, done } of taskPages(client, { verb: 'snapshot-diff', from, to })) {
      if (items.length > 0 || done) view.end();
      if (output.wantsJson) output.jsonItems(items, count, done);
      else for (const item of items) output.line(differenceLine(item));
      count += items.length;
      if (output.readerGone) return;
      await output.drained();
      if (!done) view.show({ label: 'diff', fraction: undefined, secondsLeft: null, details: [plural(count, 'difference')] });
    }
  } catch (thrown) {
    const { code, message, hint } = asOperatingError(thrown);
    throw count === 0 ? thrown : new OperatingError(code, `the diff is incomplete: ${message}`, { hint });
  } finally {
    view.end();
  }
}

const RESTORE_HELP = `
A restored file gets its contents, owner, mode, times and extended attributes
from the snapshot. No data is copied. It REPLACES the file at its path. Files
that the snapshot lacks are kept. To keep both versions, use --to.

At its old path, a tree also gets back its locks, deleted buckets and deleted
versions. Permissions that were tightened since stay so, and S3 grants that are
no longer in force stay off, unless you give --old-permissions. The command
lists all that it leaves out, which does not change the exit code.

A path may be in the mount, in the snapshot's directory under .ostraka, or start
at the pool's root. A relative path starts at the working directory if that
leads into the mount, and otherwise at the pool's root. / is the entire pool.

A path that cannot be restored, such as that of a locked file, is reported, and
the exit code is then 1. If the command is interrupted, run it again.

Examples:
  ostraka snapshot restore photos monday /srv/photos/2024
  ostraka snapshot restore photos monday 2024/a.jpg --to 2024/a-monday.jpg
`;

export function addRestore(snapshot: Command, context: Context): void {
  const { folders, output } = context;
  snapshot
    .command('restore')
    .description('put a file or a tree from a snapshot back into the pool')
    .argument('<POOL>', 'the pool')
    .argument('<SNAPSHOT>', 'the snapshot')
    .argument('<PATH>', 'the file or directory to restore')
    .option('--to <PATH>', 'the path that it gets in the pool; the default is its old one')
    .option('--old-permissions', 'restore owners, modes, ACLs and policies even if they grant more than the present ones')
    .option('--json', 'print JSON')
    .addHelpText('after', RESTORE_HELP)
    .action((pool: string, name: string, text: string, options: { to?: string; oldPermissions?: boolean }) =>
      withPool(context, pool, 'snapshot restore', async (client) => {
        const status = (await client.request({ verb: 'status' })) as StatusReport;
        const mountpoint = status.mountpoint ?? (await readDefinition(folders, pool)).lastMountpoint ?? undefined;
        const path = await sourceNames(text, mountpoint, name);
        const to = options.to === undefined ? path : await targetNames(options.to, mountpoint);
        const request = { verb: 'snapshot-restore', name, path, to, oldPermissions: options.oldPermissions, omissions: true } as const;
        const { failures, omissions, ...totals } = await restore(output, client, request);
        output.line(`Restored ${totalsText(totals).join(', ')}, at ${[status.mountpoint ?? '', ...to].join('/') || '/'}.`);
        output.result({ pool, snapshot: name, path: `/${path.join('/')}`, to: `/${to.join('/')}`, ...totals, failures, omissions });
        if (omissions.some(({ kind }) => kind === 'permissions' || kind === 's3-acl'))
          output.warning('To get the permissions of the snapshot, repeat the command with --old-permissions.');
        if (totals.failed === 0) return;
        output.warning(`${plural(totals.failed, 'path')} could not be restored.`);
        process.exitCode = exitCodes.failed.code;
      }),
    );
}

function totalsText({ files, bytes, unchanged, versions, omitted }: RestoreProgress): string[] {
  return [
    `${plural(files, 'file')} (${formatBytes(bytes)})`,
    ...(versions > 0 ? [plural(versions, 'older version')] : []),
    ...(unchanged > 0 ? [`${unchanged} unchanged`] : []),
    ...(omitted > 0 ? [`with ${plural(omitted, 'omission')}`] : []),
  ];
}

async function restore(
  output: Output,
  client: ControlClient,
  request: Extract<ControlRequest, { verb: 'snapshot-restore' }>,
): Promise<RestoreProgress & { failures: RestoreFailure[]; omissions: RestoreOmission[] }> {
  const view = progressView();
  const startMs = systemClock.monotonicMs();
  const failures: RestoreFailure[] = [];
  const omissions: RestoreOmission[] = [];
  let totals: RestoreProgress = { files: 0, bytes: 0, unchanged: 0, failed: 0, versions: 0, omitted: 0 };
  try {
    for await (const { items, state, done } of taskPages(client, request)) {
      totals = state;
      if (items.length > 0) view.end();
      for (const item of items) {
        output.warning(`${item.path}: ${item.reason}`);
        const kept: RestoreFailure[] = 'kind' in item ? omissions : failures;
        if (kept.length < FAILURES_KEPT_MAX) kept.push(item);
      }
      const rate = Math.round(((state.files + state.unchanged) * 1000) / (systemClock.monotonicMs() - startMs));
      if (!done)
        view.show({ label: 'restore', fraction: undefined, secondsLeft: null, details: [...totalsText(state), `${rate} files/s`] });
    }
  } catch (thrown) {
    const { code, message, path, hint } = asOperatingError(thrown);
    if (code === 'ENOENT' && hint === undefined && totals.files === 0)
      throw new OperatingError(code, message, { path: `/${request.path.join('/')}`, hint: "That is the path from the pool's root." });
    if ((code === 'EISDIR' || code === 'ENOTDIR') && hint === undefined && totals.files === 0)
      throw new OperatingError(code, message, {
        path: `/${request.to.join('/')}`,
        hint: 'Give another path with --to, including the last name.',
      });
    if (totals.files === 0) throw thrown;
    throw new OperatingError(code, `the restore is incomplete: ${message}`, {
      path,
      hint: `${hint ?? ''} The files restored so far stay. Run the command again to restore the rest.`.trim(),
    });
  } finally {
    view.end();
  }
  return { ...totals, failures, omissions };
}
