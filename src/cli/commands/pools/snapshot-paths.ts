/** What `snapshot restore` and `snapshot rollback` share: how they read paths, and how many they report. */
import { isAbsolute } from 'node:path';
import { nodeMountpoint } from '../../../admin/client/node-mount-client.js';
import { OperatingError } from '../../../base/errors.js';
import { ignoreCodes } from '../../../base/expected-errors.js';
import { exists } from '../../../base/owned-files.js';
import { SNAPSHOTS_NAME } from '../../../frontend/fuse/session/snapshot-directory.js';
import { CONTROL_NAME } from '../../../engine/namespace/api/namespace.js';
import { readDefinition } from '../../../pool/config/pool-definition.js';
import type { Session } from '../../shared/command.js';
import { inPool } from '../../shared/path-on-pool.js';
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
export function ownName({ part, output }: Session, name: string): string {
  const own = part?.fields?.name;
  if (typeof own !== 'string' || own === name) return name;
  output.note(`Its schedule has named that snapshot "${own}".`);
  return own;
}

/** Returns where the pool is mounted on this machine. It does not open the pool. */
export async function presentMountpoint(session: Session): Promise<string | undefined> {
  if (session.remote !== undefined) return undefined;
  const { folders, pool } = session;
  const { cluster } = await readDefinition(folders, pool);
  // The status of a partition needs its leader.
  if (cluster !== undefined) return (await nodeMountpoint(folders, pool, 'status')) ?? undefined;
  const answer = await askDaemon(session, pool, { verb: 'status' }).catch(ignoreCodes('ECONNRESET'));
  return answer?.mountpoint ?? undefined;
}
