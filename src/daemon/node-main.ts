/** The life of a daemon process that is a node of a cluster. `main.ts` loads it for a pool that is a partition. */
import { systemClock } from '../base/async/clock.js';
import { asOperatingError } from '../base/errors.js';
import type { LaunchMessage } from '../pool/process/launch.js';
import { ClusterNode, type NodeOptions } from '../cluster/node/cluster-node.js';
import { startWatchdog } from '../pool/process/liveness.js';
import type { ServiceManager } from '../pool/process/service-manager.js';
import { onStopSignal } from '../pool/process/stop-signals.js';
import { execNextDaemon } from '../pool/process/takeover.js';
import { ignoreReportedElsewhere } from '../base/expected-errors.js';

/** The node's links to what started it: the service manager, and the launching command. */
export interface NodeProcess {
  readonly manager: ServiceManager | undefined;
  readonly notifyLauncher: (message: LaunchMessage) => Promise<void>;
}

/** Resolves with the exit code when the node has stopped. @throws OperatingError if it cannot start */
export async function runNode(options: NodeOptions, { manager, notifyLauncher }: NodeProcess): Promise<number> {
  const { keys, log } = options;
  const node = new ClusterNode(options);
  await node.start();

  let signalled = false;
  onStopSignal((signal) => {
    log('info', `stopping: ${signal}`);
    signalled = true;
    node.stop().catch(ignoreReportedElsewhere);
  });

  await manager?.ready(systemClock, node.summary);
  await notifyLauncher({ ready: { readOnlyReason: null, messages: [], endpoint: node.endpoint } });
  const watched = { probe: () => Promise.resolve(), summary: () => Promise.resolve(node.summary) };
  const endWatchdog = manager === undefined ? undefined : startWatchdog(watched, manager, systemClock);

  await node.closing;
  endWatchdog?.();
  if (node.nextCommand === undefined) manager?.stopping();
  else manager?.reloading();
  let failure = await node.stopped.then(() => undefined, asOperatingError);
  await node.endControl();

  // A signal cancels a restart. `execNextDaemon` returns only if it fails.
  if (failure === undefined && !signalled && node.nextCommand !== undefined) {
    failure = execNextDaemon({ connection: undefined, stop: false, keys }, node.nextCommand);
  }
  if (failure !== undefined) {
    log('error', `the node did not stop cleanly: ${failure.message}`);
    return 1;
  }
  log('info', 'the node has stopped');
  return 0;
}
