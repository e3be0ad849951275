/** The operations on backups, mirrors and streams. */
import * as v from 'valibot';
import { about, count, flag, integer, text, texts } from '../../base/data/schemas.js';
import { refuse } from '../../base/errors.js';
import { copiesReportSchema, massChangeSchema } from '../../copies/backup/common/backup-report.js';
import { keepSchema } from '../../copies/backup/common/definitions.js';
import { pointReportSchema } from '../../copies/backup/common/results.js';
import { stored } from '../../copies/backup/common/backup-context.js';
import { operation, scoped } from '../api/operation.js';
import { spelledInPool } from '../api/spelled-paths.js';
import { browseOperations } from './browsing.js';
import { splitBackupPath, needWritable, off, path, transfer } from './fields.js';
import { keyOperations } from './key-operations.js';
import { restoreOperations } from './restore.js';
import { setUpOperations } from './set-up.js';
import { bytes, exchangedSchema, TransferTask } from './transfer-task.js';

/** The points of one answer. Their longest names fit in a line. */
const POINTS_MAX = 2000;

const streams = () => import('../../copies/backup/streams.js');

const definitionOperations = [
  operation({
    name: 'backup-list',
    summary: 'List the backups and the mirrors',
    route: 'each',
    access: 'console',
    changes: false,
    request: {},
    answer: copiesReportSchema,
    run: ({ backups }) => backups.reports(),
  }),
  ...setUpOperations,
  ...keyOperations,
  ...browseOperations,
  operation({
    name: 'backup-remove',
    summary: 'Remove a backup and its snapshots, and leave its destination as it is',
    access: 'console',
    changes: true,
    request: { name: text, keepSnapshots: off, ...scoped },
    answer: v.object({
      name: text,
      snapshots_left: about('The snapshots that were kept, or cannot be deleted now.', texts),
    }),
    audit: { fields: ['name', 'keepSnapshots'] },
    route: {
      definition: 'existing',
      merge: (answers, { name }) => ({
        name,
        snapshots_left: [...new Set(answers.flatMap((each) => each.snapshots_left))],
      }),
    },
    run: async ({ backups }, { name, keepSnapshots }) => ({
      name,
      snapshots_left: await backups.perform(undefined, (work) => backups.remove(name, keepSnapshots, work)),
    }),
  }),
  operation({
    name: 'backup-confirm',
    summary: 'Accept a change of most files, so that points and snapshots expire again, and vanished points',
    route: 'each',
    access: 'console-or-named',
    changes: true,
    request: { name: text },
    answer: v.object({
      name: text,
      confirmed: about('False if no such change was waiting.', flag),
      mass_change: about('The change of files that is now confirmed.', v.optional(massChangeSchema)),
    }),
    audit: { fields: ['name'], answer: ['confirmed'] },
    async run(context, { name }, { connection }) {
      const { backups } = context;
      needWritable(context);
      const { massChange } = await backups.definitions.get(name);
      const confirmed = await backups.perform(connection, (work) => backups.confirm(name, work));
      return { name, confirmed, mass_change: massChange?.report };
    },
  }),
  operation({
    name: 'backup-points',
    summary: "List the points in time at a backup's destination, oldest first",
    route: 'each',
    access: 'console',
    changes: false,
    request: { name: text, from: about('The number of points to skip.', v.optional(integer(0), 0)) },
    answer: v.object({
      items: v.array(pointReportSchema),
      next: about('The `from` of the next page.', v.nullable(count)),
    }),
    async run({ backups }, { name, from }, { connection }) {
      const { target, damage } = await backups.definitions.get(name);
      const { listPoints } = await import('../../copies/backup/restore/points/list-points.js');
      const { withDoubts } = await import('../../copies/backup/restore/points/choose-point.js');
      const { points } = await backups.perform(connection, (work) =>
        backups.withDestination(target, undefined, work, (opened) => listPoints(opened)),
      );
      const all = withDoubts(
        points.map((each) => ({ ...each, damaged: damage?.points.includes(each.point) === true })),
      );
      const items = all.slice(from, from + POINTS_MAX);
      return { items, next: all.length > from + POINTS_MAX ? from + POINTS_MAX : null };
    },
  }),
];

const transferOperations = [
  operation({
    name: 'backup-run',
    summary: 'Run a backup now',
    route: 'each',
    mark: ({ outcome }) => outcome?.ran?.bucket_map,
    access: 'console',
    changes: true,
    request: {
      name: text,
      force: about("The other pool's directory loses its own changes, which a snapshot keeps.", off),
    },
    ...transfer,
    audit: { fields: ['name', 'force'], answer: ['outcome'] },
    run: (context, { name, force }, { connection }) =>
      TransferTask.begin(context, connection, async (work) => ({ ran: await context.backups.run(name, force, work) })),
  }),
  operation({
    name: 'backup-check',
    summary: "Read a backup's copy, to prove that it restores",
    route: 'each',
    access: 'console',
    changes: true,
    request: {
      name: text,
      latest: about('Checks only the newest point.', off),
      quick: about('Reads no file data from a repository.', off),
    },
    ...transfer,
    audit: { fields: ['name'], answer: ['outcome'] },
    run: (context, { name, ...how }, { connection }) =>
      TransferTask.begin(context, connection, async (work) => ({
        checked: await context.backups.check(name, how, work),
      })),
  }),
  operation({
    name: 'backup-forget',
    summary: "Remove points in time from a backup's repository",
    route: 'each',
    access: 'named',
    changes: true,
    request: {
      name: text,
      points: about(
        'The numbers of the points to remove, or `damaged` for those that do not restore completely.',
        v.union([texts, v.literal('damaged')]),
      ),
      lastCopy: about('Also removes the points that may hold the last copy of some files.', v.optional(flag)),
    },
    ...transfer,
    audit: { fields: ['name', 'points', 'lastCopy'], answer: ['outcome'] },
    run: (context, { name, points, lastCopy }, { connection }) =>
      TransferTask.begin(context, connection, async (work) => {
        const { expired, notes } = await context.backups.forget(name, points, work, lastCopy);
        return { forgot: { removed_points: expired, notes } };
      }),
  }),
  ...restoreOperations,
  operation({
    name: 'backup-more',
    summary: 'Fetch the progress or the outcome of a run, a check or a restore',
    route: 'one',
    access: 'console',
    changes: false,
    request: {
      incomplete: about('Returns an outcome that lacks some files, which is otherwise an error.', v.optional(flag)),
    },
    ...transfer,
    run: (_context, { incomplete = false }, { connection }) => TransferTask.of(connection).page(incomplete),
  }),
  operation({
    name: 'backup-promote',
    summary: 'Make a mirror writable',
    route: 'one',
    access: 'token',
    changes: true,
    request: { path },
    answer: v.object({
      held: about('The buckets whose lifecycle rules now wait for `lifecycle-confirm`.', v.optional(v.array(text))),
      held_access: about('The buckets whose grants wait for `release` of `bucket-set`.', v.optional(v.array(text))),
    }),
    audit: { fields: ['path'] },
    async run({ pool }, request) {
      const { lifecycle, access } = await pool.namespace.mirrors.promote(stored(splitBackupPath(request.path)));
      return { held: lifecycle, held_access: access };
    },
  }),
  operation({
    name: 'receive-abort',
    summary: "Discard a directory's interrupted transfer",
    route: 'one',
    access: 'console',
    changes: true,
    request: { into: path },
    answer: v.object({ aborted: about('False if there was none.', flag) }),
    audit: { fields: ['into'], answer: ['aborted'] },
    run: async ({ pool }, { into }) => ({ aborted: await pool.namespace.mirrors.abort(stored(splitBackupPath(into))) }),
  }),
  operation({
    name: 'receive-token',
    summary: "Return the token with which a sender resumes a directory's interrupted transfer",
    route: 'one',
    access: 'token',
    changes: false,
    request: { into: path },
    answer: v.object({ resume: v.nullable(text) }),
    async run({ backups }, { into }) {
      const { resumeToken } = await streams();
      const token = await resumeToken(backups.backupContext, splitBackupPath(into));
      return { resume: token ?? null };
    },
  }),
];

const streamOperations = [
  operation({
    name: 'send',
    summary: 'Write a snapshot as a stream',
    route: 'one',
    access: 'socket',
    changes: true,
    request: {
      snapshot: v.optional(text),
      since: v.optional(text),
      path: v.optional(path, '/'),
      resume: v.optional(text),
      accounts: off,
      plain: off,
    },
    ...transfer,
    audit: { fields: ['snapshot', 'since', 'path', 'accounts'], answer: ['outcome'] },
    async run(context, { snapshot, since, resume, accounts, plain, ...request }, { connection }) {
      const { backupContext } = context.backups;
      const { resumed, sendStream, withoutSnapshot } = await streams();
      const named = (name: string) =>
        context.pool.namespace.snapshots.get(name) ??
        refuse('ENOENT', `there is no snapshot "${name}"`, '"ostraka snapshot list POOL" shows the snapshots.');
      const top = await spelledInPool(context.pool, splitBackupPath(request.path));
      const fromStart = () => ({
        snapshot: snapshot === undefined ? withoutSnapshot(backupContext) : named(snapshot),
        since: since === undefined ? since : named(since),
        path: top,
      });
      const sending = resume === undefined ? fromStart() : await resumed(backupContext, resume);
      return TransferTask.begin(context, connection, async (work, { output }) => ({
        sent: await sendStream(backupContext, { ...sending, accounts, plain }, output, work),
      }));
    },
  }),
  operation({
    name: 'receive',
    summary: 'Apply a stream to a mirror',
    route: 'one',
    access: 'socket',
    changes: true,
    request: { into: path, force: off, accounts: off, bytes: v.optional(integer(0)) },
    ...transfer,
    audit: { fields: ['into', 'force', 'accounts'], answer: ['outcome'] },
    async run(context, request, { connection }) {
      const options = { ...request, into: splitBackupPath(request.into) };
      const { receive } = await streams();
      return TransferTask.begin(context, connection, async (work, { input }) => ({
        received: await receive(context.backups.backupContext, options, input, work),
      }));
    },
  }),
  operation({
    name: 'backup-serve',
    summary: 'Serve a session of another pool',
    route: 'one',
    access: 'socket',
    changes: true,
    request: {
      pool: text,
      into: v.optional(path),
      keep: v.optional(keepSchema),
      accounts: off,
      client: v.optional(text),
    },
    ...transfer,
    audit: { fields: ['pool', 'into', 'keep', 'accounts', 'client'], answer: ['outcome'] },
    async run(context, request, { connection }) {
      const options = {
        ...request,
        confinedTo: request.into === undefined ? undefined : splitBackupPath(request.into),
      };
      const { ServedSession } = await import('../../copies/backup/serve.js');
      return TransferTask.begin(context, connection, async (work, pipes) => ({
        served: await new ServedSession(context.backups.backupContext, options, pipes, work).run(),
      }));
    },
  }),
  operation({
    name: 'stream-exchange',
    summary: "Bring input to the connection's transfer, and fetch its output",
    route: 'one',
    access: 'socket',
    changes: false,
    request: { data: v.optional(bytes), ends: off, waits: off },
    answer: exchangedSchema,
    run: (_context, { data, ends, waits }, { connection }) => TransferTask.of(connection).exchange(data, ends, waits),
  }),
];

export const backupOperations = [...definitionOperations, ...transferOperations, ...streamOperations];
