/** `ostraka snapshot`: takes, compares, restores, holds, schedules and deletes the snapshots of a pool. */
import { isNotHere } from '../../../admin/api/fan-out.js';
import type { ControlRequest, DaemonClient } from '../../../admin/operations.js';
import { taskPages } from '../../../admin/paging.js';
import { partFinder } from '../../../admin/snapshots/identity.js';
import type { DifferenceReport, DeletionState, ListedSnapshot } from '../../../admin/snapshots/reports.js';
import { systemClock } from '../../../base/async/clock.js';
import { asOperatingError, OperatingError } from '../../../base/errors.js';
import { plural } from '../../../base/plural.js';
import { formatBytes } from '../../../base/values/size.js';
import { JobCounters } from '../../../engine/durability/jobs/progress.js';
import { noun, remoteCommand, type CommandSession } from '../../shared/command.js';
import { forPartitions, type Show } from '../../shared/each-partition.js';
import { exitCodes } from '../../shared/exit-codes.js';
import type { Output, Cell } from '../../shared/output.js';
import { parseUntil } from '../../shared/parameters.js';
import { formatTime } from '../../shared/values.js';
import { rollback } from './rollback.js';
import { exclude, find, include, versions } from './snapshot-history.js';
import { purge } from './snapshot-purge.js';
import { restore } from './snapshot-restore.js';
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

The name of a cluster stands for all its partitions, and NAME.N for one.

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

In a cluster, each partition takes a snapshot of the same name. They do not show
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
"ostraka status" shows what they all hold together.

A snapshot that is BY "undo" has the state before a restore or a rollback, and
expires after 14 days unless it is held.`,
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
  restore,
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
  const command = listed.expires_at === undefined ? 'command' : 'undo';
  const taker = scheduled ? 'schedule' : command;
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
    for (const gap of gaps) lacking.getOrInsert(gap, []).push(name);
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
