/** The life of a daemon process that mounts a partition on a node of a cluster. `main.ts` loads it. */
import { systemClock } from '../base/async/clock.js';
import { asOperatingError } from '../base/errors.js';
import type { NodeProcess } from './node-main.js';
import { NodeMount, type NodeMountOptions } from '../cluster/node/node-mount.js';
import { recordNodeMount } from '../pool/config/last-mount.js';
import { mountSource } from '../pool/config/partition-name.js';
import { ABORTED_MESSAGE } from '../pool/process/end-mount.js';
import { startWatchdog } from '../pool/process/liveness.js';
import { CONNECTION_NAME } from '../pool/process/takeover.js';
import type { StopRequests } from './stop-requests.js';

/** After a failure, the keeper or systemd starts the next process, which mounts again. */
const EXIT_ABORTED = 1;

/** Resolves with the exit code when the partition has been unmounted. @throws OperatingError if it cannot be mounted */
export async function runNodeMount(
  options: NodeMountOptions,
  { manager, notifyLauncher }: NodeProcess,
  stops: StopRequests,
): Promise<number> {
  const { folders, pool, cluster, wholeCluster, mountpoint, log } = options;
  const mount = new NodeMount({ ...options, mountLost: () => manager?.discard(CONNECTION_NAME) });
  const { ended } = await mount.start(() => stops.defer());
  const source = mountSource(cluster, wholeCluster);
  await recordNodeMount(folders, cluster.name, pool, { mountpoint, source }).catch((error: unknown) => {
    log('warn', `the mount point could not be recorded: ${asOperatingError(error).message}`);
  });

  const summary = `Mounted at ${mountpoint}`;
  await manager?.ready(systemClock, summary);
  // The service manager keeps the connection, so that the mount and its open files survive if this process is killed.
  if (mount.connection !== undefined) await manager?.keep(systemClock, CONNECTION_NAME, mount.connection);
  await notifyLauncher({ ready: { readOnlyReason: null, messages: mount.notices } });
  stops.serves(mount);
  // A request through the mount would wait for a leader, which a restart of this process cannot bring back.
  const watched = { probe: () => Promise.resolve(), summary: () => Promise.resolve(summary) };
  const endWatchdog = manager === undefined ? undefined : startWatchdog(watched, manager, systemClock);

  const outcome = await ended;
  endWatchdog?.();
  manager?.discard(CONNECTION_NAME);
  if (outcome === 'aborted') {
    log('error', ABORTED_MESSAGE, { mountpoint });
    return EXIT_ABORTED;
  }
  manager?.stopping();
  log('info', 'unmounted', { mountpoint });
  return 0;
}
