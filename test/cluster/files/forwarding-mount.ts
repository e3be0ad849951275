/**
 * A program that mounts a local pool as a node mounts a partition, but without etcd. Its arguments are
 * NAME MOUNTPOINT. It ends when the pool is unmounted.
 */
import { join } from 'node:path';
import { DAEMON_NICE_STEPS } from '../../../src/base/limits.js';
import { nativeIo } from '../../../src/base/native/native-io.js';
import { ensureFolder, ownFolders } from '../../../src/pool/config/folders.js';
import { readDefinition } from '../../../src/pool/config/pool-definition.js';
import { nativeEnvironment } from '../../../src/pool/environment.js';
import { openPool } from '../../../src/pool/open-pool.js';
import { mountFuse } from '../../../src/frontend/fuse/mount.js';
import { connectMount, leadLocally } from './local-leader.js';

const [name = '', mountpoint = ''] = process.argv.slice(2);
// Like a daemon. Each request wakes this process several times, which is slow on a busy machine at normal priority.
nativeIo().raisePriority(DAEMON_NICE_STEPS);
const log = (): void => undefined;
const folders = ownFolders();
const definition = await readDefinition(folders, name);
await ensureFolder(folders.run, true);
const pool = await openPool({
  environment: nativeEnvironment(folders, definition, log),
  definition,
  readOnly: false,
  log,
  progress: log,
  onInvalidate: log,
});
const path = join(folders.run, 'files');
const server = await leadLocally(pool.namespace, path);
const namespace = connectMount(path);
const mount = await mountFuse({
  mountpoint,
  namespace,
  source: name,
  shared: namespace.shared,
  noAtime: true,
  spinMicroseconds: 0,
});
await mount.closed;
await namespace.close();
await server.close();
await pool.close();
process.exit(0);
