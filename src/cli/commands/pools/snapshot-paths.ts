/** What the commands on a pool's history share: how they read paths, and how many they report. */
import { isAbsolute } from 'node:path';
import { nodeMountpoint } from '../../../admin/client/node-mount-client.js';
import { OperatingError } from '../../../base/errors.js';
import { ignoreCodes } from '../../../base/expected-errors.js';
import { exists } from '../../../base/owned-files.js';
import { parseCount } from '../../../base/values/number.js';
import { SNAPSHOTS_NAME } from '../../../frontend/fuse/session/snapshot-directory.js';
import { CONTROL_NAME } from '../../../engine/namespace/api/namespace.js';
import { readDefinition } from '../../../pool/config/pool-definition.js';
import type { CommandSession } from '../../shared/command.js';
import { refuseValue } from '../../shared/parameters.js';
import { inPool, lastMountpoint } from '../../shared/path-on-pool.js';
import { askDaemon } from '../../shared/with-pool.js';

/** The most failures, and the most omissions, in the JSON document. Standard error has them all. */
export const FAILURES_KEPT_MAX = 1000;

/** Returns the path to restore, which may also be given in the snapshot's directory. @throws OperatingError EINVAL */
export async function sourceNames(text: string, mountpoint: string | undefined, snapshot: string): Promise<string[]> {
  const { names } = await inPool(text, mountpoint);
  const [control, snapshots, name, ...inside] = names;
  if (control !== CONTROL_NAME) return names;
  if (snapshots === SNAPSHOTS_NAME && name === snapshot) return inside;
  throw new OperatingError('EINVAL', `${text} is not in snapshot "${snapshot}"`, { path: text });
}

async function namesAndSnapshot(
  session: CommandSession,
  text: string,
): Promise<{ names: string[]; snapshot?: string }> {
  const mountpoint = (await presentMountpoint(session)) ?? (await lastMountpoint(session));
  const { names } = await inPool(text, mountpoint);
  const [control, snapshots, snapshot, ...inside] = names;
  const isInSnapshot = control === CONTROL_NAME && snapshots === SNAPSHOTS_NAME && snapshot !== undefined;
  return isInSnapshot ? { names: inside, snapshot } : { names };
}

/**
 * Returns a path of the pool, which may also be given in the directory of any snapshot. @throws OperatingError EINVAL
 */
export async function historyNames(session: CommandSession, text: string): Promise<string[]> {
  const { names } = await namesAndSnapshot(session, text);
  return names;
}

/**
 * Returns the path to purge. A path in a snapshot's directory is refused, because whoever gives one does not expect the
 * other snapshots to change.
 * @throws OperatingError EINVAL
 */
export async function purgedNames(session: CommandSession, text: string): Promise<string[]> {
  const { names, snapshot } = await namesAndSnapshot(session, text);
  if (snapshot === undefined) return names;
  throw new OperatingError('EINVAL', `the path is in snapshot "${snapshot}", but a purge changes all snapshots`, {
    hint: `For that, give the path /${names.join('/')}. "ostraka snapshot delete" deletes one snapshot.`,
  });
}

export function parseCountLimit(text: string, option: string, most: number): number {
  const count = parseCount(text) ?? 0;
  return count >= 1 && count <= most ? count : refuseValue(option, text, `Give a number from 1 to ${most}.`);
}

/** Returns the path that `--to` names. @throws OperatingError EINVAL */
export async function targetNames(text: string, mountpoint: string | undefined, isLocal = true): Promise<string[]> {
  const { names, mounted } = await inPool(text, mountpoint);
  const [first] = names;
  if (first === CONTROL_NAME) {
    throw new OperatingError('EINVAL', `nothing can be restored into ${CONTROL_NAME}`, { path: text });
  }
  // The user who writes "--to /tmp/old" expects the machine's /tmp, and would not find the files in the pool's.
  if (isLocal && !mounted && isAbsolute(text) && first !== undefined && (await exists(`/${first}`))) {
    throw new OperatingError('EINVAL', `${text} is outside the pool`, {
      hint:
        `To copy files out of the pool, use cp on ${CONTROL_NAME}/${SNAPSHOTS_NAME}. ` +
        'For that path inside the pool, omit the first slash.',
    });
  }
  return names;
}

/** Returns the name that this partition's part of a snapshot has. */
export function ownName({ part, output }: CommandSession, name: string): string {
  const own = part?.fields?.name;
  if (typeof own !== 'string' || own === name) return name;
  output.note(`Its schedule has named that snapshot "${own}".`);
  return own;
}

/** Returns where the pool is mounted on this machine. It does not open the pool. */
export async function presentMountpoint(session: CommandSession): Promise<string | undefined> {
  if (session.remote !== undefined) return undefined;
  const { folders, pool } = session;
  const { cluster } = await readDefinition(folders, pool);
  // The status of a partition needs its leader.
  if (cluster !== undefined) return (await nodeMountpoint(folders, pool, 'status')) ?? undefined;
  const answer = await askDaemon(session, pool, { verb: 'status' }).catch(ignoreCodes('ECONNRESET'));
  return answer?.mountpoint ?? undefined;
}
