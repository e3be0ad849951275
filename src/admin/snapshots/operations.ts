/** The operations on snapshots. */
import { isDeepStrictEqual } from 'node:util';
import * as v from 'valibot';
import { about, count, flag, integer, text, texts, uuid } from '../../base/data/schemas.js';
import { ROOT_INO } from '../../metadata/index/schema/inode-row.js';
import type { Snapshot } from '../../engine/namespace/api/snapshots.js';
import { timeName, findScheduledSnapshot } from '../../pool/jobs/snapshot-schedule.js';
import type { OperationContext } from '../api/operation-context.js';
import { SECONDS_MAX } from '../limits.js';
import { operation, always } from '../api/operation.js';
import {
  holdsWhole,
  createSnapshotPart,
  planCreation,
  planDeletion,
  planDiff,
  planHold,
  planReading,
  planRollback,
} from './parts.js';
import {
  gapFields,
  snapshotReportSchema,
  snapshotReport,
  listedSnapshotSchema,
  differenceReportSchema,
  restoreFields,
  restoreOmissionSchema,
  restoreFailureSchema,
  restoreStateSchema,
  replacedFileSchema,
  deletionStateSchema,
} from './reports.js';
import { isVacant, planRestore, restoreTask } from './restore.js';
import {
  rollbackFields,
  rollbackItemSchema,
  rollbackStateSchema,
  rollbackSummarySchema,
  rollbackTask,
  summaryTask,
} from './rollback.js';
import { scheduleOperation } from './schedule.js';
import { steps, taskPageSchema } from './task-pages.js';
import { deleteTask, diffTask, listSnapshotGaps, listTask, snapshotNamed, storedPaths } from './tasks.js';

const identityField = about('In a cluster, a node gives all parts of the new snapshot the same one.', v.optional(uuid));

/** The default names of the snapshots that are being taken, so that commands that start together get different ones. */
const naming = new Set<string>();

async function create(
  { pool: { namespace }, clock, cluster }: OperationContext,
  given: string | undefined,
  identity: string | undefined,
  needsFull: boolean | undefined,
): Promise<Snapshot> {
  const part = cluster && (await createSnapshotPart(cluster, identity));
  const take = (name: string): Promise<Snapshot> => namespace.snapshots.create(name, { part, needsFull });
  if (given !== undefined) return take(given);
  const name = timeName(clock.now().seconds, (each) => namespace.snapshots.get(each) !== undefined || naming.has(each));
  naming.add(name);
  return take(name).finally(() => naming.delete(name));
}

export const snapshotOperations = [
  operation({
    name: 'snapshot-create',
    summary: 'Take a snapshot',
    route: 'each',
    access: 'console',
    changes: true,
    request: {
      name: about('The default is the time.', v.optional(text)),
      identity: identityField,
      complete: about('The snapshot also keeps the excluded directories.', v.optional(flag)),
    },
    plan: planCreation,
    answer: v.object({ ...snapshotReportSchema.entries, excluded: gapFields.excluded }),
    audit: { fields: ['name'], answer: ['name'] },
    async run(context, { name, identity, complete }) {
      const snapshot = await create(context, name, identity, complete);
      return { ...snapshotReport(snapshot, context.pool), ...(await listSnapshotGaps(context.pool, snapshot)) };
    },
  }),
  operation({
    name: 'snapshot-list',
    summary: 'List the snapshots',
    route: 'each',
    access: 'console',
    changes: false,
    request: { sizes: about('Counts the space that deleting each would free.', v.optional(flag, false)) },
    answer: taskPageSchema(listedSnapshotSchema, about('The number of snapshots.', count)),
    steps,
    run: (context, { sizes }, { connection }) => context.tasks.begin(connection, 'list', listTask(context, sizes)),
  }),
  operation({
    name: 'snapshot-at',
    summary: "Find what stands for another partition's snapshot",
    route: 'each',
    access: 'console',
    changes: false,
    request: { time: about('When that snapshot was taken.', count) },
    answer: v.object({
      scheduled: about("The schedule's snapshot of the same hour.", v.nullable(snapshotReportSchema)),
      existed: about('False if this pool was created later.', flag),
    }),
    async run({ pool }, { time }) {
      const { btime } = await pool.namespace.getattr(ROOT_INO);
      const found = findScheduledSnapshot(pool.namespace.snapshots.all(), time);
      return {
        scheduled: found === undefined ? null : snapshotReport(found, pool),
        existed: (btime?.seconds ?? 0) <= time,
      };
    },
  }),
  operation({
    name: 'snapshot-holds',
    summary: "Tell whether this partition's snapshot has all that the cluster had at a path",
    route: 'one',
    access: 'console',
    changes: false,
    request: rollbackFields,
    answer: v.object({ whole: flag }),
    async run(context, { name, path, escaped }) {
      const snapshot = snapshotNamed(context, name);
      const { saved } = await storedPaths(context, snapshot, path, escaped);
      return { whole: await holdsWhole(context, snapshot, saved) };
    },
  }),
  operation({
    name: 'snapshot-vacant',
    summary: 'Tell whether a path of this partition is new or an empty directory, as a restore to it requires',
    route: 'one',
    access: 'console',
    changes: false,
    request: { to: restoreFields.to, escaped: restoreFields.escaped },
    answer: v.object({ vacant: flag }),
    run: async (context, { to, escaped }) => ({ vacant: await isVacant(context, to, escaped) }),
  }),
  operation({
    name: 'snapshot-diff',
    summary: 'Compare a snapshot with a later one, or with the present files',
    route: 'each',
    access: 'console',
    changes: false,
    request: { from: text, to: v.optional(text) },
    plan: planDiff,
    answer: taskPageSchema(
      differenceReportSchema,
      about('Null unless some directories were not compared.', v.nullable(v.object({ excluded: texts }))),
    ),
    steps,
    audit: { fields: ['from', 'to'], when: always },
    run(context, { from, to }, { connection }) {
      const earlier = snapshotNamed(context, from);
      const later = to === undefined ? undefined : snapshotNamed(context, to);
      return context.tasks.begin(connection, 'diff', diffTask(context, earlier, later));
    },
  }),
  operation({
    name: 'snapshot-restore',
    summary: 'Put a file or a tree from a snapshot back, and list what could not be restored',
    route: 'each',
    access: 'console',
    changes: true,
    request: restoreFields,
    plan: planRestore,
    // A later partition may bring back a bucket that this one could not.
    mark({ items }, { path, to }) {
      const lacksBucket = items.some((item) => 'kind' in item && item.kind === 'bucket');
      return lacksBucket && isDeepStrictEqual(path, to) ? 'lacks a bucket' : undefined;
    },
    answer: taskPageSchema(
      v.union([restoreOmissionSchema, restoreFailureSchema, replacedFileSchema]),
      restoreStateSchema,
    ),
    steps,
    audit: { fields: ['name', 'path', 'to', 'oldPermissions', 'overwrite', 'dryRun'], answer: ['state'] },
    run: (context, request, { connection }) =>
      context.tasks.begin(connection, 'restore', restoreTask(context, request)),
  }),
  operation({
    name: 'snapshot-rollback-summary',
    summary: 'Check that a rollback is possible, and count what it would undo',
    route: 'each',
    access: 'console',
    changes: false,
    request: rollbackFields,
    plan: planReading,
    answer: taskPageSchema(v.unknown(), rollbackSummarySchema),
    steps,
    run: (context, request, { connection }) => context.tasks.begin(connection, 'diff', summaryTask(context, request)),
  }),
  operation({
    name: 'snapshot-rollback',
    summary: 'Take a snapshot of the present, return a tree to an earlier one, and list what stays different',
    route: 'each',
    access: 'token',
    changes: true,
    request: { ...rollbackFields, identity: identityField },
    plan: planRollback,
    answer: taskPageSchema(rollbackItemSchema, rollbackStateSchema),
    steps,
    audit: { fields: ['name', 'path'], answer: ['state'] },
    // Like a restore, it must not overlap with a mount that cannot notify the kernel.
    run: (context, request, { connection }) =>
      context.tasks.begin(connection, 'restore', rollbackTask(context, request)),
  }),
  operation({
    name: 'snapshot-delete',
    summary: 'Delete a snapshot, and free the space that only it holds',
    route: 'each',
    access: 'console',
    changes: true,
    request: { name: text },
    plan: planDeletion,
    answer: taskPageSchema(v.unknown(), deletionStateSchema),
    steps,
    audit: { fields: ['name'], answer: ['state'] },
    run: (context, { name }, { connection }) => context.tasks.begin(connection, 'delete', deleteTask(context, name)),
  }),
  operation({
    name: 'snapshot-more',
    summary: 'Fetch the next page of a list, a diff, a restore, a rollback or a deletion',
    route: 'one',
    access: 'console',
    changes: false,
    request: {},
    answer: taskPageSchema(v.unknown(), v.unknown()),
    steps,
    run: ({ tasks }, _, { connection }) => tasks.more(connection),
  }),
  operation({
    name: 'snapshot-hold',
    summary: 'Prevent the deletion of a snapshot until a given time',
    route: 'each',
    access: 'console',
    changes: true,
    request: {
      name: text,
      until: about('Seconds since 1970. A hold can never be shortened.', integer(0, SECONDS_MAX)),
    },
    plan: planHold,
    answer: snapshotReportSchema,
    audit: { fields: ['name', 'until'] },
    run: async (context, { name, until }) => {
      context.pool.namespace.metadataStore.clockWatch.checkForNewLock();
      const held = await context.pool.namespace.snapshots.hold(snapshotNamed(context, name).name, until);
      return snapshotReport(held, context.pool);
    },
  }),
  scheduleOperation,
];
