/** What the commands on a pool's history share: how they read paths, and how many they report. */
import { isAbsolute } from 'node:path';
import { OperatingError } from '../../../base/errors.js';
import { exists } from '../../../base/owned-files.js';
import { parseCount } from '../../../base/values/number.js';
import { SNAPSHOTS_NAME } from '../../../frontend/fuse/session/snapshot-directory.js';
import { CONTROL_NAME } from '../../../engine/namespace/api/namespace.js';
import { limitToPartitions, type LocatedPath, withFormerHomes } from '../../shared/cluster-paths.js';
import type { CommandSession } from '../../shared/command.js';
import { refuseValue } from '../../shared/parameters.js';
import { inPool, listMountViews, type MountView } from '../../shared/path-on-pool.js';

/** The most failures, and the most omissions, in the JSON document. Standard error has them all. */
export const FAILURES_KEPT_MAX = 1000;

/** What the cluster's mount no longer shows may have been a bucket of any partition. */
async function inHistory(text: string, mounts: readonly MountView[]): Promise<LocatedPath> {
  const { names, home } = await inPool(text, mounts);
  return home?.isAbsent === true ? { names } : { names, home };
}

/** Returns the path to restore, which may also be given in the snapshot's directory. @throws OperatingError EINVAL */
export async function sourcePath(text: string, mounts: readonly MountView[], snapshot: string): Promise<LocatedPath> {
  const path = await inHistory(text, mounts);
  const [control, snapshots, name, ...inside] = path.names;
  if (control !== CONTROL_NAME) return path;
  if (snapshots === SNAPSHOTS_NAME && name === snapshot) return { ...path, names: inside };
  throw new OperatingError('EINVAL', `${text} is not in snapshot "${snapshot}"`, { path: text });
}

interface HistoryPath {
  readonly names: string[];
  /** The session that reaches the partitions in which the path lies. */
  readonly session: CommandSession;
  /** The snapshot in whose directory the path was given. */
  readonly snapshot?: string;
}

/**
 * Returns a path of the pool, which may also be given in the directory of any snapshot. @throws OperatingError EINVAL
 */
export async function historyPath(given: CommandSession, text: string): Promise<HistoryPath> {
  const path = await inHistory(text, await listMountViews(given));
  const session = limitToPartitions(given, await withFormerHomes(given, path));
  const [control, snapshots, snapshot, ...inside] = path.names;
  const isInSnapshot = control === CONTROL_NAME && snapshots === SNAPSHOTS_NAME && snapshot !== undefined;
  return isInSnapshot ? { names: inside, session, snapshot } : { names: path.names, session };
}

/**
 * Returns the path to purge. A path in a snapshot's directory is refused, because whoever gives one does not expect the
 * other snapshots to change.
 * @throws OperatingError EINVAL
 */
export async function purgedPath(session: CommandSession, text: string): Promise<HistoryPath> {
  const path = await historyPath(session, text);
  const { names, snapshot } = path;
  if (snapshot === undefined) return path;
  throw new OperatingError('EINVAL', `the path is in snapshot "${snapshot}", but a purge changes all snapshots`, {
    hint: `For that, give the path /${names.join('/')}. "ostraka snapshot delete" deletes one snapshot.`,
  });
}

/**
 * Returns the session for a restore. Any partition can restore keys into a bucket, but other files only into itself.
 * @throws OperatingError EXDEV
 */
export async function restoreSession(
  session: CommandSession,
  source: LocatedPath,
  target: LocatedPath,
): Promise<CommandSession> {
  if (target.home !== undefined && target.home.bucket === undefined) return limitToPartitions(session, source, target);
  const from = await withFormerHomes(session, source);
  const to = target === source ? from : await withFormerHomes(session, target);
  return limitToPartitions(session, from, to);
}

export function parseCountLimit(text: string, option: string, most: number): number {
  const count = parseCount(text) ?? 0;
  return count >= 1 && count <= most ? count : refuseValue(option, text, `Give a number from 1 to ${most}.`);
}

/** Returns the path that `--to` names. @throws OperatingError EINVAL */
export async function targetPath(text: string, mounts: readonly MountView[], isLocal = true): Promise<LocatedPath> {
  const path = await inPool(text, mounts);
  const [first] = path.names;
  if (first === CONTROL_NAME) {
    throw new OperatingError('EINVAL', `nothing can be restored into ${CONTROL_NAME}`, { path: text });
  }
  // The user who writes "--to /tmp/old" expects the machine's /tmp, and would not find the files in the pool's.
  if (
    isLocal &&
    path.mountpoint === undefined &&
    isAbsolute(text) &&
    first !== undefined &&
    (await exists(`/${first}`))
  ) {
    throw new OperatingError('EINVAL', `${text} is outside the pool`, {
      hint:
        `To copy files out of the pool, use cp on ${CONTROL_NAME}/${SNAPSHOTS_NAME}. ` +
        'For that path inside the pool, omit the first slash.',
    });
  }
  return path;
}

/** Returns the name that this partition's part of a snapshot has. */
export function ownName({ part, output }: CommandSession, name: string): string {
  const own = part?.fields?.name;
  if (typeof own !== 'string' || own === name) return name;
  output.note(`Its schedule has named that snapshot "${own}".`);
  return own;
}
