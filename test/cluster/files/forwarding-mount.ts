/**
 * A program that mounts a local pool as a node mounts a partition that it leads, but without etcd. Its arguments are
 * NAME MOUNTPOINT. It ends when the pool is unmounted.
 */
import { join } from 'node:path';
import { systemClock } from '../../../src/base/async/clock.js';
import { DAEMON_NICE_STEPS } from '../../../src/base/limits.js';
import { nativeIo } from '../../../src/base/native/native-io.js';
import { serveFiles } from '../../../src/cluster/files/file-server.js';
import { LeaderLink } from '../../../src/cluster/files/leader-link.js';
import { RemoteNamespace } from '../../../src/cluster/files/remote-namespace.js';
import { connectLocally } from '../../../src/cluster/peers/wire.js';
import { ensureFolder, ownFolders } from '../../../src/pool/config/folders.js';
import { readDefinition } from '../../../src/pool/config/pool-definition.js';
import { nativeEnvironment } from '../../../src/pool/environment.js';
import { openPool } from '../../../src/pool/open-pool.js';
import { mountFuse } from '../../../src/frontend/fuse/mount.js';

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
const nothing = async (): Promise<undefined> => undefined;
const server = await serveFiles({
  path,
  self: 'a',
  namespaceFor: () => pool.namespace,
  describe: nothing,
  confirm: nothing,
  log,
});
const peers = { clock: systemClock, attempt: () => connectLocally(path) };
const namespace = new RemoteNamespace(
  new LeaderLink({ peers, partition: 0, node: 'a', readOnly: false, setId: false, devices: false }),
);
const mount = await mountFuse({
  mountpoint,
  namespace,
  source: name,
  uncached: true,
  noAtime: true,
  spinMicroseconds: 0,
});
await mount.closed;
await namespace.close();
await server.close();
await pool.close();
process.exit(0);
