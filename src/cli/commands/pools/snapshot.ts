/** `ostraka snapshot`: takes, compares, restores, holds, schedules and deletes the snapshots of a pool. */
import { isNotHere } from '../../../admin/api/fan-out.js';
import type { ControlRequest, DaemonClient } from '../../../admin/operations.js';
import { taskPages } from '../../../admin/paging.js';
import { partFinder } from '../../../admin/snapshots/identity.js';
import type {
  DifferenceReport,
  RestoreFailure,
  RestoreOmission,
  DeletionState,
  ListedSnapshot,
} from '../../../admin/snapshots/reports.js';
import { systemClock } from '../../../base/async/clock.js';
import { asOperatingError, OperatingError } from '../../../base/errors.js';
import { plural } from '../../../base/plural.js';
import { formatBytes } from '../../../base/values/size.js';
import { JobCounters } from '../../../engine/durability/jobs/progress.js';
import type { RestoreProgress } from '../../../engine/namespace/api/snapshots.js';
import { noun, remoteCommand, type CommandSession } from '../../shared/command.js';
import { forPartitions, type Show } from '../../shared/each-partition.js';
import { exitCodes } from '../../shared/exit-codes.js';
import type { Output, Cell } from '../../shared/output.js';
import { parseUntil, poolPath } from '../../shared/parameters.js';
import { listMountViews } from '../../shared/path-on-pool.js';
import { formatTime, present } from '../../shared/values.js';
import { rollback } from './rollback.js';
import { exclude, find, include, versions } from './snapshot-history.js';
import { purge } from './snapshot-purge.js';
import { FAILURES_KEPT_MAX, ownName, restoreSession, sourcePath, targetPath } from './snapshot-paths.js';
import { snapshotSchedule } from './snapshot-schedule.js';

const SNAPSHOT = { '<POOL>': 'the pool', '<SNAPSHOT>': 'the snapshot' } as const;
/** A line about what snapshots lack names this many of them. --json has all. */
const NAMED_SNAPSHOTS_MAX = 3;
const HEADINGS = ['SNAPSHOT', 'TAKEN', 'FREES', 'BY', 'HELD UNTIL'];

export const snapshot = noun('snapshot', 'keep, compare and restore earlier states of a pool', {
  help: `
A snapshot is a read-only copy of the entire pool at one moment. It takes space
only for what is changed or deleted afterwards. Every user can browse it at
MOUNTPOINT/.ostraka/snapshots/SNAPSHOT, with the permissions of that moment.

The commands work whether the pool is mounted, served or not running.

The name of a cluster stands for all its partitions, and NAME.N for one. If
"ostraka cluster scope" says that the name means partition 0, add --all.

Example:
  ostraka snapshot create photos monday
  ls /srv/photos/.ostraka/snapshots/monday
  ostraka snapshot restore photos monday /srv/photos/2024`,
}).of([
  remoteCommand('create', 'take a snapshot', {
    clusterName: 'whole',
    takes: {
      '<POOL>': 'the pool',
      '[SNAPSHOT]': 'its name; the default is the time in UTC, such as 2031-05-17T14-30-00Z',
      '--complete': 'also keep the directories that are excluded from snapshots',
    },
    help: `
The snapshot includes every file that was closed or synced before the command.
It is durable when the command returns.

With --all, each partition takes a snapshot of the same name. They do not show
exactly the same moment, and if one partition fails, the others keep theirs.`,
    examples: ['photos', 'photos before-upgrade'],
  }).action((session, { snapshot: name, complete }) => {
    const request = { verb: 'snapshot-create', name, complete } as const;
    const show: Show = async ({ output, pool }, client) => {
      const created = await client.request(request);
      output.result({ pool, ...created });
      output.line(`Created snapshot "${created.name}" of pool "${pool}".`);
      if (created.excluded !== undefined) output.line(`It lacks the contents of ${created.excluded.join(', ')}.`);
    };
    return forPartitions(session, request, show, { isBrief: true });
  }),
  remoteCommand('list', 'list the snapshots, and the space that deleting each would free', {
    clusterName: 'whole',
    takes: { '<POOL>': 'the pool' },
    help: `
FREES is the file data that deleting only this snapshot would free, before
redundancy. Data that several snapshots hold is counted for none of them.
"ostraka status" shows what they all hold together.`,
  }).action(async ({ context, output, read, whole }) => {
    const all = whole !== undefined;
    const found = all ? await listAll(context) : await read((client) => listSnapshots(output, client));
    if (!all) {
      output.list(found, 'There are no snapshots. Take one with "ostraka snapshot create".', HEADINGS, rowOf, [2]);
    }
    output.lines(gapLines(found));
    if (found.some(({ freed_bytes: freed }) => freed === null)) {
      output.warning('the space of some snapshots could not be counted. Run "ostraka check".');
    }
  }),
  remoteCommand('diff', 'list what changed since a snapshot, or between two', {
    clusterName: 'whole',
    takes: { '<POOL>': 'the pool', '<A>': 'a snapshot', '[B]': 'a later snapshot; the default is the present state' },
    help: `
Each line starts with added, changed, removed or renamed. Paths start at the
pool's root, and a directory's ends with a slash. Applied in order, the lines
turn the earlier tree into the later one. A swap goes through a temporary name.

"changed" covers contents and attributes. A file that was renamed and changed
has two lines. The files in a renamed directory have none. A changed file with
hard links has a line for each name.`,
    examples: ['photos monday', 'photos monday tuesday | grep ^removed'],
  }).action((session, { a: from, b: to }) =>
    forPartitions(
      session,
      { verb: 'snapshot-diff', from, to },
      ({ output }, client) => diff(output, client, from, to),
      { quiet: true },
    ),
  ),
  remoteCommand('restore', 'put a file or a tree from a snapshot back into the pool', {
    clusterName: 'whole',
    takes: {
      ...SNAPSHOT,
      '<PATH>': poolPath('the file or directory to restore'),
      '--to <PATH>': poolPath('the path that it gets in the pool; the default is its old one'),
      '--old-permissions': 'restore owners, modes, ACLs and policies even if they grant more than the present ones',
    },
    help: `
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
the exit code is then 1. If the command is interrupted, run it again.`,
    examples: ['photos monday /srv/photos/2024', 'photos monday 2024/a.jpg --to 2024/a-monday.jpg'],
  }).action(async (session, { oldPermissions, ...given }) => {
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
      omissions: true,
    } as const;
    await forPartitions(reached, request, async ({ context, output, pool }, client) => {
      const name = ownName(context, given.snapshot);
      const { failures, omissions, ...totals } = await restore(output, client, request);

      const top = mounts.find((mount) => mount.pool === pool)?.entry?.mountpoint;
      const destination = [top ?? '', ...to].join('/') || '/';
      output.line(`Restored ${totalsText(totals).join(', ')}, at ${destination}.`);
      const isElsewhere = session.whole !== undefined && pool !== session.pool;
      if (isElsewhere && given.to !== undefined && target.home === undefined) {
        output.note(`Unless the copy is in a bucket, only a mount of ${pool} shows it.`);
      }
      output.result({
        pool,
        snapshot: name,
        path: `/${path.join('/')}`,
        to: `/${to.join('/')}`,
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
        output.warning(`${plural(totals.failed, 'path')} could not be restored.`);
        process.exitCode = exitCodes.failed.code;
      }
    });
  }),
  rollback,
  versions,
  find,
  exclude,
  include,
  purge,
  remoteCommand('delete', 'delete a snapshot, and free the space that only it holds', {
    clusterName: 'whole',
    takes: SNAPSHOT,
    help: `
The command returns when the snapshot's space is free. It works on a full pool.
If it is interrupted after the snapshot has disappeared, the daemon frees the
rest in the background, or at its next start.`,
    examples: ['photos monday'],
  }).action(async ({ context, output, pool, open, whole }, { snapshot: name }) => {
    if (whole !== undefined) {
      return whereFound(context, { verb: 'snapshot-delete', name }, 'is deleted', async (client, own) => {
        const deletion = await deleteSnapshot(own, client, name);
        return { freed_bytes: deletion.done_bytes };
      });
    }
    const { done_bytes: freed } = await open((client) => deleteSnapshot(output, client, name));
    output.line(`Deleted snapshot "${name}", which freed ${formatBytes(freed)}.`);
    output.result({ pool, name, freed_bytes: freed });
  }),
  remoteCommand('hold', 'prevent the deletion of a snapshot until a given time', {
    clusterName: 'whole',
    takes: {
      ...SNAPSHOT,
      '--until <TIME>': { about: 'the end of the hold, such as 2031-05-17 or 30d', required: true, parse: parseUntil },
    },
    help: `
Until that time, neither a command nor the schedule can delete the snapshot,
even if the pool is full. A hold can be extended, but NEVER shortened.

TIME is a date, a date and time, or a duration from now.`,
    examples: ['photos monday --until 30d', 'photos monday --until "2031-05-17 14:30"'],
  }).action(async ({ context, output, ask, whole }, { snapshot: name, until }) => {
    const request = { verb: 'snapshot-hold', name, until } as const;
    if (whole !== undefined) {
      return whereFound(context, request, `is held until ${formatTime(until)}`, (client) => client.request(request));
    }
    await ask(request);
    output.line(`Snapshot "${name}" is held until ${formatTime(until)}.`);
  }),
  snapshotSchedule,
]);

interface PartitionList {
  readonly pool: string;
  readonly partition: number;
  readonly snapshots: readonly ListedSnapshot[];
}

/** Returns a warning if a partition has no part of a snapshot that was taken in its time. */
function lackingIn({ pool, partition, snapshots }: PartitionList, lists: readonly PartitionList[]): string[] {
  const findPart = partFinder(snapshots);
  const isLacking = (other: ListedSnapshot): boolean =>
    partition < (other.cluster?.partitions ?? 0) && findPart(other) === undefined;
  const lacking = lists.flatMap((each) => each.snapshots.filter(isLacking));
  const names = new Set(lacking.map(({ name }) => name));
  return names.size === 0 ? [] : [`pool "${pool}" has no part of these snapshots: ${[...names].join(', ')}`];
}

async function listAll(session: CommandSession): Promise<ListedSnapshot[]> {
  const lists: PartitionList[] = [];
  const collect: Show = async ({ output, pool, part }, client) => {
    const snapshots = await listSnapshots(output, client);
    output.result({ snapshots });
    lists.push({ pool, partition: part?.partition ?? 0, snapshots });
  };
  await forPartitions(session, { verb: 'snapshot-list', sizes: true }, collect, { isBrief: true });
  const rows = lists.flatMap(({ pool, snapshots }) => snapshots.map((each) => [pool, ...rowOf(each)]));
  session.output.table(['POOL', ...HEADINGS], rows, [3]);
  session.output.warnings(lists.flatMap((own) => lackingIn(own, lists)));
  return lists.flatMap(({ snapshots }) => snapshots);
}

/**
 * Changes a snapshot in the partitions that have it. One that was added later has none, and a command that failed can
 * be repeated.
 */
async function whereFound(
  session: CommandSession,
  request: ControlRequest<'snapshot-delete' | 'snapshot-hold'>,
  outcome: string,
  work: (client: DaemonClient, output: Output) => Promise<object>,
): Promise<void> {
  let wasFound = false;
  const show: Show = async ({ output, pool, part }, client) => {
    const own = part?.fields?.name;
    const name = typeof own === 'string' ? own : request.name;
    const result = await work(client, output).catch((thrown: unknown) => {
      if (!isNotHere(asOperatingError(thrown))) throw thrown;
    });
    const found = result !== undefined;
    wasFound ||= found;
    output.result({ name, found, ...result });
    output.line(`Snapshot "${name}" of pool "${pool}" ${found ? outcome : 'does not exist'}.`);
  };
  await forPartitions(session, request, show, { isBrief: true, showsAbsent: true });
  if (!wasFound) process.exitCode ??= exitCodes.missing.code;
}

function rowOf(listed: ListedSnapshot): Cell[] {
  const { name, created_at: created, freed_bytes: freed, scheduled, held_until: held, base_of: backup } = listed;
  const taker = scheduled ? 'schedule' : 'command';
  return [
    name,
    formatTime(created),
    freed === null ? '?' : formatBytes(freed),
    backup === undefined ? taker : `backup ${backup} (base)`,
    held === null ? null : formatTime(held),
  ];
}

/** Returns a line for each path that some snapshots lack on purpose. */
function gapLines(snapshots: readonly ListedSnapshot[]): string[] {
  const lacking = new Map<string, string[]>();
  for (const { name, excluded = [], purges = [] } of snapshots) {
    const gaps = excluded.map((path) => `The contents of ${path} are excluded`);
    for (const { path, at, state } of purges) {
      const verb = { running: 'is being purged', done: 'was purged', incomplete: 'was purged in part' }[state];
      gaps.push(path === null ? `An unknown path ${verb}` : `${path} ${verb} (${formatTime(at)})`);
    }
    for (const gap of gaps) lacking.set(gap, [...(lacking.get(gap) ?? []), name]);
  }
  return [...lacking].map(([gap, names]) => {
    const range = `${plural(names.length, 'snapshot')}, "${names[0] ?? ''}" to "${names.at(-1) ?? ''}"`;
    return `${gap} from ${names.length > NAMED_SNAPSHOTS_MAX ? range : `"${names.join('", "')}"`}.`;
  });
}

/** Returns all snapshots, oldest first. */
async function listSnapshots(output: Output, client: DaemonClient): Promise<ListedSnapshot[]> {
  const progress = new JobCounters(systemClock);
  const found: ListedSnapshot[] = [];
  for await (const { items, state: total, done } of taskPages(client, { verb: 'snapshot-list', sizes: true })) {
    found.push(...items);
    progress.totalItems = total;
    progress.advance(0, items.length);
    const details = [`${found.length} of ${plural(total, 'snapshot')}`];
    if (!done) {
      output.progress('counting', { fraction: found.length / total, secondsLeft: progress.secondsLeft, details });
    }
  }
  return found;
}

async function deleteSnapshot(output: Output, client: DaemonClient, name: string): Promise<DeletionState> {
  const progress = new JobCounters(systemClock);
  let last: DeletionState = { deleted: false, done_bytes: 0, total_bytes: null };
  try {
    for await (const { state, done } of taskPages(client, { verb: 'snapshot-delete', name })) {
      progress.totalBytes = state.total_bytes ?? 0;
      progress.advance(Math.max(0, state.done_bytes - progress.doneBytes));
      last = state;
      const { doneBytes, totalBytes, secondsLeft } = progress;
      const fraction = totalBytes === 0 ? undefined : Math.min(1, doneBytes / totalBytes);
      const details = [state.deleted ? `${formatBytes(doneBytes)} freed` : 'counting its space'];
      if (!done) output.progress('delete', { fraction, secondsLeft, details });
    }
  } catch (thrown) {
    const { code, message } = asOperatingError(thrown);
    if (!last.deleted) throw thrown;
    throw new OperatingError(code, `snapshot "${name}" is deleted, but its space is not free yet: ${message}`, {
      hint: 'The daemon continues the work. "ostraka status" shows whether it is done.',
    });
  }
  if (last.base_of !== undefined) {
    output.warning(
      `this was a base of backup "${last.base_of}". Its next run may read all files again, and over ssh send them too.`,
    );
  }
  return last;
}

function differenceLine({ change, type, path, from }: DifferenceReport): string {
  const shown = (text: string): string => (type === 'directory' && text !== '/' ? `${text}/` : text);
  const paths = from === null ? shown(path) : `${shown(from)} -> ${shown(path)}`;
  return `${change.padEnd(7)}  ${paths}`;
}

/** Prints as it goes, so that its memory does not grow with the number of files. */
async function diff(output: Output, client: DaemonClient, from: string, to: string | undefined): Promise<void> {
  let count = 0;
  try {
    for await (const { items, state, done } of taskPages(client, { verb: 'snapshot-diff', from, to })) {
      if (done && state !== null) output.warning(`not compared, because excluded: ${state.excluded.join(', ')}`);
      output.jsonItems(items, count, done);
      output.lines(items.map(differenceLine));
      count += items.length;
      if (output.readerGone) return;
      await output.drained();
      if (!done) output.progress('diff', { details: [plural(count, 'difference')] });
    }
  } catch (thrown) {
    const { code, message, hint } = asOperatingError(thrown);
    throw count === 0 ? thrown : new OperatingError(code, `the diff is incomplete: ${message}`, { hint });
  }
}

function totalsText({ files, bytes, unchanged, versions, omitted }: RestoreProgress): string[] {
  return present(
    `${plural(files, 'file')} (${formatBytes(bytes)})`,
    versions > 0 && plural(versions, 'older version'),
    unchanged > 0 && `${unchanged} unchanged`,
    omitted > 0 && `with ${plural(omitted, 'omission')}`,
  );
}

async function restore(
  output: Output,
  client: DaemonClient,
  request: ControlRequest<'snapshot-restore'>,
): Promise<RestoreProgress & { failures: RestoreFailure[]; omissions: RestoreOmission[] }> {
  const startMs = systemClock.monotonicMs();
  const failures: RestoreFailure[] = [];
  const omissions: RestoreOmission[] = [];
  let totals: RestoreProgress = { files: 0, bytes: 0, unchanged: 0, failed: 0, versions: 0, omitted: 0 };
  try {
    for await (const { items, state, done } of taskPages(client, request)) {
      totals = state;
      for (const item of items) {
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
    if (totals.files === 0) throw thrown;
    throw new OperatingError(code, `the restore is incomplete: ${message}`, {
      path,
      hint: `${hint ?? ''} The files restored so far stay. Run the command again to restore the rest.`.trim(),
    });
  }
  return { ...totals, failures, omissions };
}
