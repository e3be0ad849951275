/** The task that restores a path from a snapshot, and the rule that a restore to a new place needs a vacant one. */
import { isDeepStrictEqual } from 'node:util';
import { OperatingError } from '../../base/errors.js';
import { ignoreCodes } from '../../base/expected-errors.js';
import { storedName, unescapeName } from '../../base/printable.js';
import { findPathRow } from '../../engine/history/mirrors/tree-states.js';
import { SavedState } from '../../engine/history/snapshots/saved-state.js';
import { isDirectory } from '../../engine/namespace/api/modes.js';
import type { Snapshot } from '../../engine/namespace/api/snapshots.js';
import type { InodeRow } from '../../metadata/index/schema/inode-row.js';
import { fanOut, numbersBelow } from '../api/fan-out.js';
import type { OperationContext } from '../api/operation-context.js';
import type { Parsed, Partitions, Plan } from '../api/operation.js';
import { PagedTask } from '../api/paged-task.js';
import { spelledInPool } from '../api/spelled-paths.js';
import { undoReport } from '../api/undo.js';
import { asFields } from '../monitoring/audit/filter.js';
import { planReading } from './parts.js';
import type { ReplacedFile, RestoreFailure, restoreFields, RestoreOmission, RestoreState } from './reports.js';
import { formatSnapshotPath } from '../api/paths.js';
import { snapshotNamed, storedPaths } from './tasks.js';

type RestoreRequest = Parsed<typeof restoreFields>;
type RestoreItem = RestoreFailure | RestoreOmission | ReplacedFile;

function needsNewPlace({ path, to, copy, overwrite }: RestoreRequest): boolean {
  const spelled = (names: readonly string[]): string => names.join('/').normalize();
  return overwrite === undefined && (copy === true || spelled(path) !== spelled(to));
}

function occupiedError(to: string): OperatingError {
  return new OperatingError('EEXIST', `${to} exists, and a restore to a new place neither replaces nor merges`, {
    hint: 'Choose another name. To continue an interrupted restore, give the command --overwrite never.',
  });
}

const isVacantRow = (row: InodeRow | undefined): boolean =>
  row === undefined || (isDirectory(row.mode) && row.size === 0);

function presentRow({ pool }: OperationContext, path: readonly string[]): Promise<InodeRow | undefined> {
  return findPathRow(pool.namespace.metadataStore, path).catch(ignoreCodes('ENOTDIR'));
}

/** Returns true if a path does not exist, or is an empty directory. */
export async function isVacant(context: OperationContext, names: readonly string[], escaped = false): Promise<boolean> {
  const path = escaped ? names.map(unescapeName) : (await spelledInPool(context.pool, names)).map(storedName);
  return isVacantRow(await presentRow(context, path));
}

/** The restore itself explains a source that is missing, or of another type than the target. */
async function checkVacant(context: OperationContext, snapshot: Snapshot, from: string[], to: string[]): Promise<void> {
  const target = await presentRow(context, to);
  if (target === undefined || isVacantRow(target)) return;
  const state = new SavedState(context.pool.index, snapshot, context.clock);
  const source = await findPathRow(state, from).catch(ignoreCodes('ENOTDIR'));
  if (source === undefined || isDirectory(source.mode) !== isDirectory(target.mode)) return;
  throw occupiedError(formatSnapshotPath(to));
}

/** Several partitions may fill one new place, so all are asked whether it is vacant before the first begins. */
export async function planRestore(request: RestoreRequest, partitions: Partitions): Promise<Plan> {
  const plan = await planReading(request, partitions);
  if (!needsNewPlace(request)) return plan;
  const { to, escaped } = request;
  const { covered } = await fanOut(
    { partitions: () => numbersBelow(partitions.count()), order: 'together' },
    (partition) => partitions.ask(partition, { verb: 'snapshot-vacant', to, escaped }),
  );
  if ([...covered.values()].some((answer) => asFields(answer).vacant !== true)) throw occupiedError(`/${to.join('/')}`);
  return {
    ...plan,
    fieldsFor: (partition) => ({ ...plan.fieldsFor(partition), ...(covered.has(partition) && { overwrite: 'never' }) }),
  };
}

export function restoreTask(context: OperationContext, request: RestoreRequest): PagedTask<RestoreItem, RestoreState> {
  const { path, to, escaped = false, oldPermissions, omissions, dryRun = false } = request;
  const snapshot = snapshotNamed(context, request.name);
  const none = { files: 0, bytes: 0, unchanged: 0, replaced: 0, skipped: 0, failed: 0, versions: 0, omitted: 0 };
  return new PagedTask<RestoreItem, RestoreState>(context.clock, { ...none, undo: [] }, async (task) => {
    try {
      const { saved } = await storedPaths(context, snapshot, path, escaped);
      const { present } = await storedPaths(context, snapshot, to, escaped);
      // Two spellings of a name may exist side by side.
      const isTwin = !isDeepStrictEqual(path, to) && !isDeepStrictEqual(saved, present);
      const isNew = needsNewPlace({ ...request, copy: request.copy === true || isTwin });
      if (isNew) await checkVacant(context, snapshot, saved, present);
      const totals = await context.pool.namespace.snapshots.restore(snapshot, saved, present, {
        overwrite: isNew ? 'never' : request.overwrite,
        dryRun,
        oldPermissions: oldPermissions === true || request.undo,
        undo: request.undo,
        moved: context.cluster?.movedBuckets(),
        onProgress: (progress) => {
          task.state = { ...task.state, ...progress };
          return task.pace();
        },
        onUndo: (all) => {
          task.state = { ...task.state, undo: all.map((undo) => undoReport(context, undo)) };
        },
        onReplaced: (replaced) => {
          if (dryRun) task.add({ path: formatSnapshotPath(replaced), replaced: true });
        },
        onOmission: (omission) => {
          if (omissions === true) task.add({ ...omission, path: formatSnapshotPath(omission.path) });
        },
        onFailure: (failed, reason) => task.add({ path: formatSnapshotPath(failed), reason }),
      });
      task.state = { ...task.state, ...totals };
    } finally {
      const { undo, ...counts } = task.state;
      const facts = { snapshot: snapshot.name, to: `/${to.join('/')}`, undo: undo?.[0]?.snapshot, ...counts };
      if (!dryRun) context.log('info', 'a restore has ended', facts);
    }
  });
}
