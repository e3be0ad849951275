/** The operations that summarise a rollback and run it. */
import * as v from 'valibot';
import { about, count, decimal, text, texts, type Infer } from '../../base/data/schemas.js';
import { refuse } from '../../base/errors.js';
import { hasPathPrefix } from '../../engine/history/snapshots/restore-run.js';
import type { Snapshot } from '../../engine/namespace/api/snapshots.js';
import { timeName } from '../../pool/jobs/snapshot-schedule.js';
import type { OperationContext } from '../api/operation-context.js';
import type { Parsed } from '../api/operation.js';
import { PagedTask } from '../api/paged-task.js';
import { createSnapshotPart } from './parts.js';
import { restoreFields } from './reports.js';
import { formatSnapshotPath } from '../api/paths.js';
import { snapshotNamed, storedPaths } from './tasks.js';

export const rollbackFields = {
  name: text,
  path: about(
    'The names from the root of the pool to a directory. The default is the entire pool.',
    v.optional(texts, []),
  ),
  escaped: restoreFields.escaped,
};

export const rollbackSummarySchema = about(
  'The lines of the diff from the snapshot to the present that concern the directory, which the rollback undoes.',
  v.object({ added: count, changed: count, removed: count, renamed: count }),
);
export type RollbackSummary = Infer<typeof rollbackSummarySchema>;

/** The progress of a rollback. */
export const rollbackStateSchema = v.object({
  present: about('The name of the snapshot that holds the state before the rollback.', v.nullable(text)),
  restored: about(
    'The files, directories, versions and buckets that were put back, or that got their attributes back.',
    count,
  ),
  removed: count,
  moved: count,
  failed: about('The paths that still differ from the snapshot.', count),
  omitted: count,
  fraction: about('An estimate of the work that is done, from 0 to 1.', decimal),
});
export type RollbackState = Infer<typeof rollbackStateSchema>;

/** A path that a rollback has failed to restore, or has left as it is on purpose. */
export const rollbackItemSchema = v.object({
  path: text,
  reason: text,
  kind: about('What was left as it is on purpose. A path that failed has none.', v.optional(text)),
});
export type RollbackItem = Infer<typeof rollbackItemSchema>;

/** A rollback of either spelling would leave two directories whose names look the same, or none. */
async function topOf(
  context: OperationContext,
  snapshot: Snapshot,
  request: Parsed<typeof rollbackFields>,
): Promise<string[]> {
  const { saved, present } = await storedPaths(context, snapshot, request.path, request.escaped);
  const respelled = saved.findIndex((name, depth) => name !== present[depth]);
  if (respelled < 0) return saved;
  refuse(
    'EINVAL',
    `the name of ${formatSnapshotPath(present.slice(0, respelled + 1))} has other bytes in the snapshot, although it looks the same`,
    `Roll back ${formatSnapshotPath(present.slice(0, respelled))}, or get the files with "ostraka snapshot restore".`,
  );
}

/** Returns the task that counts what a rollback would change. */
export function summaryTask(
  context: OperationContext,
  request: Parsed<typeof rollbackFields>,
): PagedTask<never, RollbackSummary> {
  const { rollbacks, snapshots, purges } = context.pool.namespace;
  const snapshot = snapshotNamed(context, request.name);
  const counts = { added: 0, changed: 0, removed: 0, renamed: 0 };
  return new PagedTask<never, RollbackSummary>(context.clock, counts, async (task) => {
    const top = await topOf(context, snapshot, request);
    const marked = await snapshots.exclusions.list();
    const spared = [...marked, ...purges.of(snapshot)].map(({ path }) => path).filter((path) => path.length > 0);
    const isInside = (path: readonly string[] | undefined): boolean =>
      path !== undefined && hasPathPrefix(path, top) && !spared.some((each) => hasPathPrefix(path, each));
    await rollbacks.check(snapshot, top);
    for await (const { change, path, from } of snapshots.diff(snapshot, undefined)) {
      // What came in from outside is removed, and what has left is copied back.
      const isAcross = change === 'renamed' && isInside(path) !== isInside(from);
      if (isAcross) counts[isInside(path) ? 'added' : 'removed']++;
      else if (isInside(path)) counts[change]++;
      await task.pace();
    }
  });
}

export function rollbackTask(
  context: OperationContext,
  request: Parsed<typeof rollbackFields> & { readonly identity?: string | undefined },
): PagedTask<RollbackItem, RollbackState> {
  const { rollbacks, snapshots } = context.pool.namespace;
  const snapshot = snapshotNamed(context, request.name);
  const named = (time: string): string => `before-rollback-${time}`;
  const presentName = named(timeName(context.clock.now().seconds, (time) => snapshots.get(named(time)) !== undefined));
  const none = { present: null, restored: 0, removed: 0, moved: 0, failed: 0, omitted: 0, fraction: 0 };
  return new PagedTask<RollbackItem, RollbackState>(context.clock, none, async (task) => {
    const top = await topOf(context, snapshot, request);
    try {
      const totals = await rollbacks.run(snapshot, top, {
        presentName,
        presentPart: context.cluster && (await createSnapshotPart(context.cluster, request.identity)),
        moved: context.cluster?.movedBuckets(),
        onPresent: ({ name }) => (task.state = { ...task.state, present: name }),
        onProgress: (progress) => {
          task.state = { ...task.state, ...progress };
          return task.pace();
        },
        onOmission: (omission) => task.add({ ...omission, path: formatSnapshotPath(omission.path) }),
        onFailure: (path, reason) => task.add({ path: formatSnapshotPath(path), reason }),
      });
      task.state = { ...task.state, ...totals };
    } finally {
      context.log('info', 'a rollback has ended', {
        snapshot: snapshot.name,
        path: formatSnapshotPath(top),
        ...task.state,
      });
    }
  });
}
