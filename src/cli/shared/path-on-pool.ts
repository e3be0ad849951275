/** Finds the daemon that serves a path on a mounted pool. */
import { stat } from 'node:fs/promises';
import { resolve } from 'node:path';
import { asOperatingError, ignoreFailure, OperatingError } from '../../base/errors.js';
import { reachDaemon, type ControlClient } from '../../admin/socket/control-client.js';
import type { Folders } from '../../config/folders.js';
import { findDefinition } from '../../config/pool-definition.js';
import type { StatusReport } from '../../monitoring/api/status-report.js';
import { sourceOfDevice } from '../../frontend/fuse/mount-table.js';
import { isSnapshotInode } from '../../frontend/fuse/session/snapshot-directory.js';
import { MOUNT_TYPE } from '../../frontend/fuse/stale-mount.js';

export interface PathOnPool {
  readonly pool: string;
  readonly ino: number;
  readonly isDirectory: boolean;
}

/**
 * Runs `work` with a connection to the daemon that serves `path`.
 * @throws OperatingError ENOENT if the path does not exist; EINVAL if it is not on a pool; ENOTCONN if the daemon is another user's
 */
export async function withPath<T>(
  folders: Folders,
  path: string,
  work: (client: ControlClient, found: PathOnPool) => Promise<T>,
): Promise<T> {
  const found = await stat(path).catch((error: unknown) => {
    throw asOperatingError(error, { path });
  });
  const pool = await sourceOfDevice(MOUNT_TYPE, found.dev);
  if (pool === undefined)
    throw new OperatingError('EINVAL', `${path} is not on an Ostraka pool`, {
      path,
      hint: '"ostraka list" shows where pools are mounted.',
    });
  if (isSnapshotInode(found.ino))
    throw new OperatingError('EINVAL', `${path} is in a snapshot`, { path, hint: 'This command works only on the present files.' });
  const definition = await findDefinition(folders, pool);
  const client = definition && (await reachDaemon(folders, definition));
  try {
    // The pools of different users may have the same name, and the same inode numbers.
    if (client === undefined || !(await serves(client, found.dev)))
      throw new OperatingError('ENOTCONN', `the daemon of pool "${pool}" at this path cannot be reached`, {
        path,
        hint: 'Run the command as the user who mounted the pool.',
      });
    client.path = resolve(path);
    return await work(client, { pool, ino: found.ino, isDirectory: found.isDirectory() });
  } finally {
    client?.close();
  }
}

async function serves(client: ControlClient, device: number): Promise<boolean> {
  const { mountpoint } = (await client.request({ verb: 'status' })) as StatusReport;
  return mountpoint !== null && (await stat(mountpoint).catch(ignoreFailure))?.dev === device;
}
