/**
 * Finds the pool whose files a destination holds, if the pool that is about to write there has not restored them. After
 * the loss of a machine, the restore must come before the first run.
 */
import { OperatingError, refuse } from '../../../../base/errors.js';
import { ignoreCodes } from '../../../../base/expected-errors.js';
import { shellWordForMessage } from '../../../../base/printable.js';
import { SUBCODES } from '../../../../base/subcodes.js';
import { choosePaths, chosenPaths, type PathChoice } from '../../../../engine/namespace/api/included-paths.js';
import type { PoolPath } from '../../../../engine/namespace/api/path-store.js';
import { findPathRow } from '../../../../engine/history/mirrors/tree-states.js';
import { openSavedState } from '../../common/carried-definitions.js';
import type { Backup } from '../../common/definitions.js';
import type { PointReport } from '../../common/results.js';
import { type BackupContext, stored } from '../../common/backup-context.js';
import type { BackupDestination } from '../../destinations/destination.js';
import { isEmpty, formatRestorePoint, shortId, withDoubts } from './choose-point.js';
import { listPoints } from './list-points.js';

/** Another pool whose files a destination holds, such as the lost one that this pool replaces. */
export interface Predecessor {
  /** The start of its id. */
  readonly source: string;
  /** The earlier pool's newest point that has files. */
  readonly point: PointReport;
  /** An earlier point may be the one to restore, or that of a third pool if this one was only a drill. */
  readonly isDoubtful: boolean;
  /** The directories that the point holds. */
  readonly choice: PathChoice;
}

/**
 * Returns the pool that wrote the newest point with files, unless the asking pool has such a point itself.
 * @param own the id of the pool that asks, if that exists yet
 */
export function predecessorAmong(points: readonly PointReport[], own?: string): Predecessor | undefined {
  const filled = withDoubts(points).filter((point) => typeof point.pool === 'string' && !isEmpty(point));
  const point = filled.at(-1);
  if (point === undefined || filled.some(({ pool }) => pool === own)) return undefined;
  const paths = (point.paths ?? ['/']).map((path) => path.split('/').filter((name) => name !== ''));
  return {
    source: shortId(point.pool ?? ''),
    point,
    isDoubtful: point.doubt !== undefined || filled.some(({ pool }) => pool !== point.pool),
    choice: choosePaths(paths),
  };
}

/** A full restore keeps the state of its point in a snapshot, and so does a mirror that was promoted. */
async function hasReceived(
  backupContext: BackupContext,
  directories: readonly PoolPath[],
  points: readonly PointReport[],
): Promise<boolean> {
  const ids = new Set(points.map(({ state }) => state));
  for (const directory of directories) {
    const states = await backupContext.states(directory).catch(ignoreCodes('ENOENT', 'ENOTDIR'));
    if (states?.some(({ state }) => ids.has(state.id)) === true) return true;
  }
  return false;
}

/**
 * Returns the pool whose files a destination holds, unless this pool has restored them.
 * @param copied what this pool's backup copies
 */
export async function findPredecessor(
  backupContext: BackupContext,
  destination: BackupDestination,
  copied: PathChoice,
): Promise<Predecessor | undefined> {
  const { points } = await listPoints(destination);
  return unlessRestored(backupContext, predecessorAmong(points, backupContext.id), points, [copied.path]);
}

/** Returns a note if the destination has files of another pool that this one has not restored. */
export async function unrestoredNotes(backupContext: BackupContext, destination: BackupDestination): Promise<string[]> {
  const { points } = await listPoints(destination);
  const foreign = points.filter(({ pool }) => pool !== backupContext.id);
  const found = await unlessRestored(backupContext, predecessorAmong(foreign), foreign, []);
  if (found === undefined) return [];
  return [
    `The backup also has the files of another pool (${formatRestorePoint(found.point)}). For those, add --source ${found.source}.`,
  ];
}

async function unlessRestored(
  backupContext: BackupContext,
  found: Predecessor | undefined,
  points: readonly PointReport[],
  further: readonly PoolPath[],
): Promise<Predecessor | undefined> {
  if (found === undefined) return undefined;
  const directories = [...further, found.choice.path, ...chosenPaths(found.choice)];
  const isRestored = await hasReceived(backupContext, directories, points);
  return isRestored ? undefined : found;
}

/** Returns the options of the restore that gives each file its old path. */
export function restoreWords(
  { source, isDoubtful, choice }: Predecessor,
  into = choice.path.join('/') || '/',
  point?: string,
): string[] {
  if (point !== undefined) return ['--point', point, '--into', into];
  // Without a source, the restore names the candidates of all pools.
  const whose = isDoubtful ? [] : ['--source', source];
  // The command would take an absolute path for one of the machine, if that exists.
  return [...whose, '--into', into];
}

export function predecessorText({ source, point }: Predecessor): string {
  return `the destination holds the files of another pool, ${source} (${formatRestorePoint(point)})`;
}

/**
 * Returns the hint with the command that restores the earlier pool's files.
 * @param from the backup's name, or its address
 */
export function restoreAdvice(predecessor: Predecessor, pool: string, from: string): string {
  const words = ['ostraka', 'backup', 'restore', pool, '--from', from, ...restoreWords(predecessor)];
  return `If this pool replaces that one, restore first: ${words.map(shellWordForMessage).join(' ')}`;
}

/**
 * Throws the error for a destination that holds another pool's files, which should be restored first.
 * @throws OperatingError EEXIST
 */
export function refuseBeforeRestore(predecessor: Predecessor, hint: string): never {
  throw new OperatingError('EEXIST', predecessorText(predecessor), { hint, subcode: SUBCODES.notRestored });
}

async function hasFiles(backupContext: BackupContext, copied: PathChoice): Promise<boolean> {
  for (const path of chosenPaths(copied)) {
    const row = await findPathRow(openSavedState(backupContext), stored(path)).catch(ignoreCodes('ENOTDIR'));
    if (row?.size !== 0) return true;
  }
  return false;
}

/**
 * Keeps the schedule of an empty pool from writing beside the points that it has yet to restore. The schedule tries
 * again, so the backup begins by itself once the pool has files.
 * @throws OperatingError EEXIST
 */
export async function refuseEmptyRun(
  backupContext: BackupContext,
  backup: Backup,
  destination: BackupDestination,
): Promise<void> {
  // A cluster is restored into partition 0, and the others may well stay empty.
  const isFurtherPart = backup.whole !== undefined && backupContext.cluster?.partition !== 0;
  if (isFurtherPart || (await hasFiles(backupContext, backup))) return;
  const predecessor = await findPredecessor(backupContext, destination, backup);
  if (predecessor === undefined) return;
  const advice = restoreAdvice(predecessor, backupContext.name, backup.name);
  // The record of a failure keeps no hint.
  refuse('EEXIST', `this pool has no files yet, and ${predecessorText(predecessor)}. ${advice}`);
}
