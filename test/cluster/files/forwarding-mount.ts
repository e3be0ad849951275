/**
 * A program that mounts a local pool as a node mounts a partition, but without etcd. Its arguments are
 * NAME MOUNTPOINT. It ends when the pool is unmounted. Further mounts reach its leader at the socket `files` in the run
 * folder.
 */
import { join } from 'node:path';
import { systemClock, type Clock } from '../../../src/base/async/clock.js';
import { DAEMON_NICE_STEPS } from '../../../src/base/limits.js';
import { nativeIo } from '../../../src/base/native/native-io.js';
import { ensureFolder, ownFolders } from '../../../src/pool/config/folders.js';
import { readDefinition } from '../../../src/pool/config/pool-definition.js';
import { nativeEnvironment } from '../../../src/pool/environment.js';
import { openPool } from '../../../src/pool/open-pool.js';
import { mountFuse } from '../../../src/frontend/fuse/mount.js';
import { connectMount, leadLocally } from './local-leader.js';

/** The leader's time passes this much more slowly, so that it gives up on no mount of a busy or emulated machine. */
const SLOWNESS = 30;
const patientClock: Clock = {
  monotonicMs: () => systemClock.monotonicMs() / SLOWNESS,
  now: () => systemClock.now(),
  after: (delayMs, action) => systemClock.after(delayMs * SLOWNESS, action),
  sleep: (delayMs) => systemClock.sleep(delayMs * SLOWNESS),
  yield: () => systemClock.yield(),
};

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
const server = await leadLocally(pool.namespace, path, { clock: patientClock });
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
