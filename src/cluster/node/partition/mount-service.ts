/**
 * Offers an open partition to the mounts of all nodes, with `/.ostraka` and the `user.ostraka.…` attributes of a local
 * mount.
 */
import { systemClock, systemRandom } from '../../../base/async/clock.js';
import { FileServer } from '../../files/leader/file-server.js';
import type { FileServerOptions } from '../../files/leader/services.js';
import { withControl } from '../../../frontend/fuse/mount.js';
import { controlFiles } from '../../../admin/monitoring/status/control-files.js';
import type { StatusReport } from '../../../admin/monitoring/api/status-report.js';
import type { Pool } from '../../../pool/pool.js';
import { describeInode } from '../../../admin/files/where.js';

/** What the service for mounts needs of an open partition. */
export interface MountedPartition {
  readonly pool: Pool;
  readonly status: () => Promise<StatusReport>;
}

export function openFileServer(
  { pool, status }: MountedPartition,
  options: Omit<FileServerOptions, 'namespace' | 'namespaceFor' | 'describe' | 'clock' | 'random'>,
): Promise<FileServer> {
  const { namespace } = pool;
  const control = { files: controlFiles({ status, settings: () => pool.settings }), snapshots: namespace.snapshots };
  return FileServer.open({
    ...options,
    namespace,
    clock: systemClock,
    random: systemRandom,
    namespaceFor: ({ setId, devices }) => withControl({ namespace, control, setId, devices }, systemClock),
    describe: (ino, attribute) => describeInode(pool, ino, attribute),
  });
}
