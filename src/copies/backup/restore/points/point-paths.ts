/** Tells what a path of a point is, how it is spelled there, and who could reach it. Names are text. */
import { isErrno, refuse } from '../../../../base/errors.js';
import { ignoreAbsent } from '../../../../base/expected-errors.js';
import { respell } from '../../../../base/values/spellings.js';
import {
  choosePaths,
  chosenPaths,
  type Included,
  type PathChoice,
} from '../../../../engine/namespace/api/included-paths.js';
import type { PoolPath } from '../../../../engine/namespace/api/path-store.js';
import type { PrivateAncestors } from '../../../../engine/namespace/api/restore-plan.js';
import type { Carried } from '../../common/carried-definitions.js';
import type { BackupDestination, PointDownload } from '../../destinations/destination.js';
import type { PointReport } from '../../common/results.js';
import { shown } from '../../common/backup-context.js';

/** Stands for directories of which the backup says nothing. No pool has this ancestor. */
const UNKNOWN: PrivateAncestors = [''];

export type PathKind = 'directory' | 'file';

/** Returns whether a path of a point is a directory or a file, or undefined if the point lacks it. */
export async function findPathKind(
  destination: BackupDestination,
  point: PointReport,
  path: PoolPath,
): Promise<PathKind | undefined> {
  if (path.length === 0) return 'directory';
  const download = await destination.download(point, path, false).catch(ignoreAbsent);
  if (download === undefined) return undefined;
  try {
    await destination.download(point, [...path, '-'], false);
  } catch (thrown) {
    // Any name below a file gives ENOTDIR, before anything of it is read.
    if (isErrno(thrown, 'ENOTDIR')) return 'file';
    if (!isErrno(thrown, 'ENOENT') && !isErrno(thrown, 'EBADMSG')) throw thrown;
  }
  return 'directory';
}

/** Gives the paths the spellings that they have in the point. One that lies inside another must exist too. */
export async function spelledChoice(
  typed: readonly PoolPath[],
  open: (path: PoolPath) => Promise<PointDownload>,
): Promise<PathChoice> {
  const exists = async (path: PoolPath): Promise<boolean> => {
    const download = await open(path).catch(ignoreAbsent);
    return download !== undefined;
  };
  const paths: string[][] = [];
  for (const path of typed) paths.push(await respell(path, exists));
  const choice = choosePaths(paths);
  const outer = chosenPaths(choice).map(shown);
  for (const path of paths) {
    if (!outer.includes(shown(path))) await open(path);
  }
  return choice;
}

/** Refuses more than one `--path` for the backup of a whole cluster. */
export function refuseSeveralPaths(included: Included): void {
  if (included === undefined) return;
  refuse(
    'ENOTSUP',
    'the backup of a whole cluster restores one path at a time',
    'Restore each into a directory of its own.',
  );
}

/** Returns the path that a downloaded directory or file had in its pool. */
export function originalPath({ outgoing }: PointDownload, carried: Carried | undefined, path: PoolPath): PoolPath {
  if (carried !== undefined) return [...carried.path, ...path];
  return outgoing.transfer.path.split('/').filter((name) => name !== '');
}

/** Returns the directories that kept users from a downloaded path when the point was made. */
export function privateAncestorsInBackup(
  download: PointDownload,
  carried: Carried | undefined,
  path: PoolPath,
): PrivateAncestors {
  const pointDepth = originalPath(download, carried, path).length - path.length;
  const abovePoint = carried?.barriers ?? (pointDepth > 1 ? UNKNOWN : []);
  const withinPoint = download.privateAncestors ?? (path.length > 0 ? UNKNOWN : []);
  return [...abovePoint, ...withinPoint];
}
