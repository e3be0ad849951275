/** From a path on a mounted pool to the daemon that serves it. */
import { stat } from 'node:fs/promises';
import { asOperatingError, ignoreFailure, OperatingError } from '../../base/errors.js';
import { reachDaemon, type ControlClient } from '../../daemon/client/control-client.js';
import type { Folders } from '../../daemon/config/folders.js';
import { findDefinition } from '../../daemon/config/pool-definition.js';
import type { StatusReport } from '../../daemon/control/status-report.js';
import { sourceOfDevice } from '../../frontend/fuse/mount-table.js';
import { MOUNT_TYPE } from '../../frontend/fuse/stale-mount.js';

export interface PathOnPool {
  readonly pool: string;
  readonly ino: number;
  readonly isDirectory: boolean;
}

/**
 * Runs `work` with a connection to the daemon that a path is served by.
 * @throws OperatingError ENOENT there is nothing; EINVAL it is elsewhere; ENOTCONN the daemon is another user's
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
    throw new OperatingError('EINVAL', `${path} is not on a pool of Ostraka`, {
      path,
      hint: '"ostraka list" shows what is mounted where.',
    });
  const definition = await findDefinition(folders, pool);
  const client = definition && (await reachDaemon(folders, definition));
  try {
    // Pools of several users may have one name, and inodes in them one number.
    if (client === undefined || !(await serves(client, found.dev)))
      throw new OperatingError('ENOTCONN', `the daemon of pool "${pool}" at this path cannot be asked`, {
        path,
        hint: 'Are you the user who mounted it?',
      });
    return await work(client, { pool, ino: found.ino, isDirectory: found.isDirectory() });
  } finally {
    client?.close();
  }
}

async function serves(client: ControlClient, device: number): Promise<boolean> {
  const { mountpoint } = (await client.request({ verb: 'status' })) as StatusReport;
  return mountpoint !== null && (await stat(mountpoint).catch(ignoreFailure))?.dev === device;
}
