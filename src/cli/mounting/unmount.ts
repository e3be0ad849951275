/** `ostraka unmount`: returns when everything is durable, the mount is gone and the daemon has exited. */
import type { Command } from 'commander';
import type { StopProgress } from '../../admin/api/host.js';
import { cleanDeadMount, refuseOpenPool, refuseWaitingMount, waitForExit } from '../../admin/client/pool-status.js';
import { ControlClient, reachDaemon } from '../../admin/socket/control-client.js';
import { ignoreFailure, OperatingError } from '../../base/errors.js';
import { plural } from '../../base/plural.js';
import { formatBytes } from '../../base/values/size.js';
import { daemonPaths } from '../../config/folders.js';
import { readDefinition, type PoolDefinition } from '../../config/pool-definition.js';
import type { Context } from '../shared/context.js';
import type { Output } from '../shared/output.js';
import { unmountOnNode } from './unmount-node.js';

/** A daemon of format version 1 answers with the pid alone. */
interface StopAnswer {
  readonly pid: number;
  readonly stalled_disks?: readonly string[];
  readonly durable?: boolean;
  /** The pool was served without a mount. */
  readonly served?: boolean;
}

/** The interval between progress notes. Most unmounts end before the first one. */
const PROGRESS_INTERVAL_MS = 2000;

export function addUnmount(program: Command, context: Context): void {
  program
    .command('unmount')
    .aliases(['umount', 'stop'])
    .description('unmount a pool, or stop serving it; returns when everything is durable and the daemon has exited')
    .argument('<NAME|MOUNTPOINT>', 'the pool, or where it is mounted')
    .option('--lazy', 'unmount even if files are open: the mount disappears at once, and files that are still open after ten seconds fail')
    .option('--json', 'print JSON')
    .addHelpText('after', '\nExample:\n  ostraka unmount photos\n  ostraka unmount /srv/photos\n')
    .action(async (name: string, options: { lazy?: boolean }) => {
      // On a node of a cluster, "stop" is for the node and "unmount" for the mount.
      const end = program.args[0] === 'stop' ? stopDaemon : unmountPool;
      await end(context, await readDefinition(context.folders, name), options.lazy === true);
    });
}

/** Unmounts a pool and waits for its daemon to exit. If the daemon had died, it removes the stale mount. */
export function unmountPool(context: Context, definition: PoolDefinition, lazy: boolean): Promise<void> {
  const { name, cluster } = definition;
  return cluster === undefined ? stopDaemon(context, definition, lazy) : unmountOnNode(context, name, cluster.name, lazy);
}

/** Stops the daemon that answers on the pool's socket. In a cluster, that is the node. */
async function stopDaemon({ folders, output }: Context, definition: PoolDefinition, lazy: boolean): Promise<void> {
  const pool = { pool: definition.name, mountpoint: definition.lastMountpoint };
  const client = await reachDaemon(folders, definition);
  if (client === undefined) {
    if (await cleanDeadMount(definition)) {
      output.line(`The daemon of pool "${definition.name}" had died. Its stale mount at ${definition.lastMountpoint ?? '?'} was removed.`);
      output.result({ ...pool, daemon_died: true, durable: false, stalled_disks: [] });
      return;
    }
    await refuseWaitingMount(definition);
    await refuseOpenPool(definition);
    throw new OperatingError('ENOTCONN', `pool "${definition.name}" is not mounted`, {
      hint: '"ostraka list" shows which pools are mounted.',
    });
  }
  // The daemon answers a stop only when it is complete, so a second connection polls the progress.
  const observer = await ControlClient.connect((await daemonPaths(folders, definition)).socket);
  const end = observer && showProgress(observer, output);
  let answer: StopAnswer;
  try {
    answer = (await client.request({ verb: 'stop', lazy })) as StopAnswer;
    end?.();
    await client.ended();
    await waitForExit(answer.pid);
  } finally {
    end?.();
    client.close();
  }
  for (const disk of answer.stalled_disks ?? [])
    output.warning(
      `disk ${disk} did not answer, and the pool was closed without it. The next mount brings it up to date. ` +
        'Its file system may stay busy until it answers again.',
    );
  if (answer.durable === false)
    output.warning(
      'the latest changes are not durable, because too few voters were left to store them. They are kept in memory, and a reboot may lose them: ' +
        'bring the disks back and mount the pool again first.',
    );
  output.line(`Pool "${definition.name}" is ${answer.served === true ? 'stopped' : 'unmounted'}.`);
  output.result({
    ...pool,
    ...(answer.served === true && { mountpoint: null }),
    daemon_died: false,
    durable: answer.durable ?? true,
    stalled_disks: answer.stalled_disks ?? [],
  });
}

/** Prints the progress of a stop every few seconds. Returns the function that ends this. */
function showProgress(observer: ControlClient, output: Output): () => void {
  let printed = '';
  const timer = setInterval(() => {
    observer.request({ verb: 'stop-progress' }).then(
      (answer) => {
        const text = progressText(answer as StopProgress);
        if (text !== printed) output.note(text);
        printed = text;
      },
      // The daemon has exited, or is too old to know this request.
      ignoreFailure,
    );
  }, PROGRESS_INTERVAL_MS);
  return () => {
    clearInterval(timer);
    observer.close();
  };
}

/** Formats the progress of a stop as one line. */
function progressText({ step, dirty_bytes, unsynced_bytes, changes, late_disks }: StopProgress): string {
  const doing = step === 'closing' ? 'Making everything durable' : 'Writing back cached data';
  const left = [
    ...(dirty_bytes > 0 ? [`${formatBytes(dirty_bytes)} to store`] : []),
    ...(unsynced_bytes > 0 ? [`${formatBytes(unsynced_bytes)} to sync`] : []),
    ...(changes > 0 ? [`${plural(changes, 'index change')}`] : []),
  ];
  const late = late_disks.length === 0 ? '' : `; waiting for ${late_disks.join(', ')}`;
  return `${doing}…${left.length === 0 ? '' : ` left: ${left.join(', ')}`}${late}`;
}
