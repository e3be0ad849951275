/** `ostraka snapshot`: creates, lists, holds and deletes the snapshots of a pool. Its other commands have files of their own. */
import type { Command } from 'commander';
import { taskPages } from '../../admin/paging.js';
import type { DeletionState, ListedSnapshot, SnapshotReport } from '../../admin/snapshots/reports.js';
import type { ControlClient } from '../../admin/socket/control-client.js';
import { systemClock } from '../../base/async/clock.js';
import { asOperatingError, OperatingError } from '../../base/errors.js';
import { plural } from '../../base/plural.js';
import { formatMoment, parseEnd } from '../../base/values/moment.js';
import { formatBytes } from '../../base/values/size.js';
import { Progress } from '../../durability/jobs/progress.js';
import type { Context } from '../shared/context.js';
import { progressView } from '../shared/progress.js';
import { withPool } from '../shared/with-pool.js';
import { addDiff, addRestore } from './snapshot-files.js';
import { addSchedule } from './snapshot-schedule.js';

const ABOUT = `
A snapshot is a read-only copy of the entire pool at one moment. It takes space
only for what is changed or deleted afterwards. Every user can browse it at
MOUNTPOINT/.ostraka/snapshots/SNAPSHOT, with the permissions of that moment.

The commands work whether the pool is mounted, served or not running.

Example:
  ostraka snapshot create photos monday
  ls /srv/photos/.ostraka/snapshots/monday
  ostraka snapshot restore photos monday /srv/photos/2024
`;

export function addSnapshot(program: Command, context: Context): void {
  const snapshot = program
    .command('snapshot')
    .description('keep, compare and restore earlier states of a pool')
    .addHelpText('after', ABOUT);
  for (const add of [addCreate, addList, addDiff, addRestore, addDelete, addHold, addSchedule]) add(snapshot, context);
}

const timeText = (seconds: number): string => formatMoment(seconds * 1000);

const CREATE_HELP = `
The snapshot includes every file that was closed or synced before the command.
It is durable when the command returns.

Examples:
  ostraka snapshot create photos
  ostraka snapshot create photos before-upgrade
`;

function addCreate(snapshot: Command, context: Context): void {
  snapshot
    .command('create')
    .description('take a snapshot')
    .argument('<POOL>', 'the pool')
    .argument('[SNAPSHOT]', 'its name; the default is the time in UTC, such as 2031-05-17T14-30-00Z')
    .option('--json', 'print JSON')
    .addHelpText('after', CREATE_HELP)
    .action(async (pool: string, name: string | undefined) => {
      const made = (await withPool(context, pool, 'snapshot create', (client) =>
        client.request({ verb: 'snapshot-create', name }),
      )) as SnapshotReport;
      context.output.line(`Created snapshot "${made.name}" of pool "${pool}".`);
      context.output.result({ pool, ...made });
    });
}

const LIST_HELP = `
FREES is the file data that deleting only this snapshot would free, before
redundancy. Data that several snapshots hold is counted for none of them.
"ostraka status" shows what they all hold together.

Example:
  ostraka snapshot list photos
`;

/** Returns all snapshots, oldest first. */
async function listSnapshots(client: ControlClient): Promise<ListedSnapshot[]> {
  const view = progressView();
  const progress = new Progress(systemClock);
  const found: ListedSnapshot[] = [];
  try {
    for await (const { items, state: total, done } of taskPages(client, { verb: 'snapshot-list', sizes: true })) {
      found.push(...items);
      progress.totalItems = total;
      progress.advance(0, items.length);
      const details = [`${found.length} of ${plural(total, 'snapshot')}`];
      if (!done) view.show({ label: 'counting', fraction: found.length / total, secondsLeft: progress.secondsLeft, details });
    }
  } finally {
    view.end();
  }
  return found;
}

function addList(snapshot: Command, context: Context): void {
  const { output } = context;
  snapshot
    .command('list')
    .description('list the snapshots, and the space that deleting each would free')
    .argument('<POOL>', 'the pool')
    .option('--json', 'print JSON')
    .addHelpText('after', LIST_HELP)
    .action(async (pool: string) => {
      const found = await withPool(context, pool, 'snapshot list', (client) => listSnapshots(client), { quiet: true });
      output.result(found);
      if (found.length === 0) output.line('There are no snapshots. Take one with "ostraka snapshot create".');
      else
        output.table(
          ['SNAPSHOT', 'TAKEN', 'FREES', 'BY', 'HELD UNTIL'],
          found.map(({ name, created_at: created, freed_bytes: freed, scheduled, held_until: held }) => [
            name,
            timeText(created),
            freed === null ? '?' : formatBytes(freed),
            scheduled ? 'schedule' : 'command',
            held === null ? '-' : timeText(held),
          ]),
          [2],
        );
      if (found.some(({ freed_bytes: freed }) => freed === null))
        output.warning('the space of some snapshots could not be counted. Run "ostraka check".');
    });
}

const DELETE_HELP = `
The command returns when the snapshot's space is free. It works on a full pool.
If it is interrupted after the snapshot has disappeared, the daemon frees the
rest in the background, or at its next start.

Example:
  ostraka snapshot delete photos monday
`;

async function deleteSnapshot(client: ControlClient, name: string): Promise<DeletionState> {
  const view = progressView();
  const progress = new Progress(systemClock);
  let last: DeletionState = { deleted: false, done_bytes: 0, total_bytes: null };
  try {
    for await (const { state, done } of taskPages(client, { verb: 'snapshot-delete', name })) {
      progress.totalBytes = state.total_bytes ?? 0;
      progress.advance(Math.max(0, state.done_bytes - progress.doneBytes));
      last = state;
      const { doneBytes, totalBytes, secondsLeft } = progress;
      const fraction = totalBytes === 0 ? undefined : Math.min(1, doneBytes / totalBytes);
      const details = [state.deleted ? `${formatBytes(doneBytes)} freed` : 'counting its space'];
      if (!done) view.show({ label: 'delete', fraction, secondsLeft, details });
    }
  } catch (thrown) {
    const { code, message } = asOperatingError(thrown);
    if (!last.deleted) throw thrown;
    throw new OperatingError(code, `snapshot "${name}" is deleted, but its space is not free yet: ${message}`, {
      hint: 'The daemon continues the work. "ostraka status" shows whether it is done.',
    });
  } finally {
    view.end();
  }
  return last;
}

function addDelete(snapshot: Command, context: Context): void {
  snapshot
    .command('delete')
    .description('delete a snapshot, and free the space that only it holds')
    .argument('<POOL>', 'the pool')
    .argument('<SNAPSHOT>', 'the snapshot')
    .option('--json', 'print JSON')
    .addHelpText('after', DELETE_HELP)
    .action(async (pool: string, name: string) => {
      const { done_bytes: freed } = await withPool(context, pool, 'snapshot delete', (client) => deleteSnapshot(client, name));
      context.output.line(`Deleted snapshot "${name}", which freed ${formatBytes(freed)}.`);
      context.output.result({ pool, name, freed_bytes: freed });
    });
}

const HOLD_HELP = `
Until that time, neither a command nor the schedule can delete the snapshot,
even if the pool is full. A hold can be extended, but NEVER shortened.

TIME is a date, a date and time, or a duration from now.

Examples:
  ostraka snapshot hold photos monday --until 30d
  ostraka snapshot hold photos monday --until "2031-05-17 14:30"
`;

function addHold(snapshot: Command, context: Context): void {
  snapshot
    .command('hold')
    .description('prevent the deletion of a snapshot until a given time')
    .argument('<POOL>', 'the pool')
    .argument('<SNAPSHOT>', 'the snapshot')
    .requiredOption('--until <TIME>', 'the end of the hold, such as 2031-05-17 or 30d')
    .option('--json', 'print JSON')
    .addHelpText('after', HOLD_HELP)
    .action(async (pool: string, name: string, options: { until: string }) => {
      const until = Math.ceil(parseEnd(options.until, systemClock.now().seconds * 1000) / 1000);
      const held = (await withPool(context, pool, 'snapshot hold', (client) =>
        client.request({ verb: 'snapshot-hold', name, until }),
      )) as SnapshotReport;
      context.output.line(`Snapshot "${name}" is held until ${timeText(until)}.`);
      context.output.result({ pool, ...held });
    });
}
