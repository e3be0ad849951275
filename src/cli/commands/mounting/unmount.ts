/** `ostraka unmount` and `restart`: end the daemon of a pool, or replace it with the installed version. */
import type { StopProgress } from '../../../admin/api/operation-context.js';
import { reachNodeMount } from '../../../admin/client/node-mount-client.js';
import {
  runs,
  waitForDaemonExit,
  cleanDeadMount,
  refuseOpenPool,
  refuseWaitingMount,
} from '../../../admin/client/pool-status.js';
import { ControlClient, reachDaemon } from '../../../admin/socket/control-client.js';
import { systemClock } from '../../../base/async/clock.js';
import { OperatingError, refuse, orElse } from '../../../base/errors.js';
import { plural } from '../../../base/plural.js';
import { shellWordForMessage } from '../../../base/printable.js';
import { formatBytes } from '../../../base/values/size.js';
import { nodeNotRunning } from '../../../pool/config/cluster-settings.js';
import { daemonPaths } from '../../../pool/config/folders.js';
import { readLastMountpoint } from '../../../pool/config/last-mount.js';
import { mountSources } from '../../../pool/config/partition-name.js';
import { readDefinition, type PoolDefinition } from '../../../pool/config/pool-definition.js';
import { isPoolMount, mountTable } from '../../../frontend/fuse/mount-table.js';
import { cleanStaleMount } from '../../../frontend/fuse/stale-mount.js';
import { daemonCommand } from '../../../pool/process/launch.js';
import { command } from '../../shared/command.js';
import type { CommandContext } from '../../shared/context.js';
import { exitCodes } from '../../shared/exit-codes.js';
import { POOL } from '../../shared/parameters.js';
import { ticking } from '../../shared/progress.js';
import { present } from '../../shared/values.js';
import { closing, withDaemon } from '../../shared/with-pool.js';
import { ignoreAbsent, ignoreUntilRetry, ignoreAsUnknown } from '../../../base/expected-errors.js';
import { warnOfOtherProgram } from './service-control.js';
import { lockAfterUnmount } from './reserve-mountpoint.js';
import { refuseOutdatedNodes } from '../../../cluster/registry/releases.js';

/** The interval between progress notes. Most unmounts end before the first one. */
const PROGRESS_INTERVAL_MS = 2000;
const POLL_MS = 50;
/** A restart that takes longer than this gets a progress note. */
const NOTE_AFTER_MS = 5000;

export const unmount = command(
  'unmount|umount|stop',
  'unmount a pool, or stop serving it; returns when everything is durable and the daemon has exited',
  {
    takes: {
      '<NAME|MOUNTPOINT>': 'the pool, or where it is mounted',
      '--lazy':
        'unmount even if files are open: ' +
        'the mount disappears at once, and files that are still open after ten seconds fail',
    },
    examples: ['photos', '/srv/photos'],
  },
).action(async ({ context, folders, pool, typedVerb }, { lazy = false }) => {
  // On a node of a cluster, "stop" is for the node and "unmount" for the mount.
  const stop = typedVerb === 'stop' ? stopDaemon : unmountPool;
  const definition = await readDefinition(folders, pool);
  await stop(context, definition, lazy);
  const mountpoint = await readLastMountpoint(folders, definition);
  if (mountpoint !== undefined) await lockAfterUnmount(context, mountpoint);
});

/** Unmounts a pool and waits for its daemon to exit. If the daemon had died, it removes the stale mount. */
export function unmountPool(context: CommandContext, definition: PoolDefinition, lazy: boolean): Promise<void> {
  const { cluster } = definition;
  return cluster === undefined
    ? stopDaemon(context, definition, lazy)
    : unmountOnNode(context, definition, cluster.name, lazy);
}

/** Stops the daemon that answers on the pool's socket. In a cluster, that is the node. */
async function stopDaemon(
  { folders, output }: CommandContext,
  definition: PoolDefinition,
  lazy: boolean,
): Promise<void> {
  const { name: pool, lastMountpoint } = definition;
  const client = await reachDaemon(folders, definition);
  if (client === undefined) {
    if (await cleanDeadMount(definition)) {
      output.line(
        `The daemon of pool "${definition.name}" had died. ` +
          `Its stale mount at ${definition.lastMountpoint ?? '?'} was removed.`,
      );
      output.result({ pool, mountpoint: lastMountpoint, daemon_died: true, durable: false, stalled_disks: [] });
      return;
    }
    await refuseWaitingMount(definition);
    await refuseOpenPool(definition);
    refuse('ENOTCONN', `pool "${definition.name}" is not mounted`, '"ostraka list" shows which pools are mounted.');
  }

  // The daemon answers a stop only when it is complete, so a second connection polls the progress.
  const { socket } = await daemonPaths(folders, definition);
  const observer = await ControlClient.connect(socket);
  let printed = '';
  const note = (progress: StopProgress): void => {
    if (progressText(progress) !== printed) {
      printed = progressText(progress);
      output.note(printed);
    }
  };
  // The poll fails if the daemon has exited.
  const poll = (): unknown => observer?.request({ verb: 'stop-progress' }).then(note, ignoreUntilRetry);
  const stopped = await closing(client, async () => {
    const answer = await closing(observer, () =>
      ticking(PROGRESS_INTERVAL_MS, client.request({ verb: 'stop', lazy }), poll),
    );
    await client.ended();
    await waitForDaemonExit(answer.pid);
    return answer;
  });
  const { served, lost, durable, stalled_disks: stalled } = stopped;
  for (const disk of stalled) {
    output.warning(
      `disk ${disk} did not answer, and the pool was closed without it. The next mount brings it up to date. ` +
        'Its file system may stay busy until it answers again.',
    );
  }
  if (lost !== undefined) {
    reportLoss(output, lost);
  } else if (!durable) {
    output.warning(
      'the latest changes are not durable, because too few voters were left to store them. ' +
        'They are kept in memory, and a reboot may lose them: ' +
        'bring the disks back and mount the pool again first.',
    );
  }
  output.line(`Pool "${definition.name}" is ${served ? 'stopped' : 'unmounted'}.`);
  const mountpoint = served ? null : lastMountpoint;
  output.result({ pool, mountpoint, daemon_died: false, durable, stalled_disks: stalled });
}

/** The pool is unmounted nevertheless, so the command goes on and fails at its end. */
function reportLoss(output: CommandContext['output'], lost: string): void {
  output.warning(`${lost}. The daemon's log names the inodes. Write those files again.`);
  process.exitCode = exitCodes.failed.code;
}

/** Formats the progress of a stop as one line. */
function progressText({ step, dirty_bytes, unsynced_bytes, changes, late_disks }: StopProgress): string {
  const doing = step === 'closing' ? 'Making everything durable' : 'Writing back cached data';
  const left = present(
    dirty_bytes > 0 && `${formatBytes(dirty_bytes)} to store`,
    unsynced_bytes > 0 && `${formatBytes(unsynced_bytes)} to sync`,
    changes > 0 && plural(changes, 'index change'),
  );
  const late = late_disks.length === 0 ? '' : `; waiting for ${late_disks.join(', ')}`;
  const remaining = left.length === 0 ? '' : ` left: ${left.join(', ')}`;
  return `${doing}…${remaining}${late}`;
}

/** Unmounts a partition, and leaves the node running. */
async function unmountOnNode(
  { folders, output }: CommandContext,
  definition: PoolDefinition,
  cluster: string,
  lazy: boolean,
): Promise<void> {
  const pool = definition.name;
  const result = { pool, durable: true, stalled_disks: [] };
  const client = await reachNodeMount(folders, pool);
  if (client === undefined) {
    for (const { source, mountpoint } of (await mountTable()).filter(isPoolMount)) {
      if (!mountSources(definition).includes(source)) continue;
      const removedMounts = await cleanStaleMount(mountpoint).catch(ignoreAbsent);
      if (removedMounts === undefined || removedMounts === 0) continue;
      output.line(`The daemon of the mount of pool "${pool}" had died. Its stale mount at ${mountpoint} was removed.`);
      output.result({ ...result, mountpoint, daemon_died: true, durable: false });
      return;
    }
    refuse('ENOTCONN', `pool "${pool}" is not mounted on this node`, `"ostraka stop ${cluster}" stops the node.`);
  }
  await closing(client, async () => {
    const { mountpoint } = await client.request({ verb: 'status' });
    const { pid, lost } = await client.request({ verb: 'stop', lazy });
    await waitForDaemonExit(pid);
    if (lost !== undefined) reportLoss(output, lost);
    output.line(`Pool "${pool}" is unmounted.`);
    output.result({ ...result, mountpoint, daemon_died: false, durable: lost === undefined });
  });
}

export const restart = command(
  'restart',
  'replace the daemon of a running pool with the installed version, keeping the mount and open files',
  {
    takes: POOL,
    help: `
Programs that use the pool wait for a second or two. If the new daemon cannot
take over the mount, it mounts the pool again, and programs must reopen their
files. New S3 connections wait too. S3 requests in progress get
three seconds to finish.`,
  },
).action(async ({ folders, output, pool }) => {
  const definition = await readDefinition(folders, pool);
  const { socket, log } = await daemonPaths(folders, definition);
  const mount = `mount ${pool} ${shellWordForMessage(definition.lastMountpoint ?? 'MOUNTPOINT')}`;
  const startMs = systemClock.monotonicMs();
  const mountsBefore = await mountIds(pool);
  const { pid, served } = await withDaemon(folders, definition, async (client) => {
    if (client === undefined) {
      if (definition.cluster !== undefined) throw nodeNotRunning(pool, definition.cluster);
      refuse('ENOTCONN', `pool "${pool}" is not mounted`, `"ostraka ${mount}" starts the installed version.`);
    }
    if (definition.cluster !== undefined) await refuseSkippedRelease(client, definition.cluster.node.name);
    const answer = await client.request({ verb: 'restart', command: daemonCommand() });
    await client.ended();
    return answer;
  });

  let noteAtMs = startMs + NOTE_AFTER_MS;
  while (!(await serves(socket))) {
    if (!(await runs(pid))) {
      const state = served ? 'served' : 'mounted';
      const start = served ? `serve ${pool}` : mount;
      const message = `the new daemon of pool "${pool}" exited, and the pool is no longer ${state}`;
      const hint = `See the log for the cause. All data is durable. Start the pool again: ostraka ${start}`;
      throw new OperatingError('EIO', message, { path: log, hint });
    }
    if (systemClock.monotonicMs() > noteAtMs) {
      noteAtMs = Infinity;
      output.note('The new daemon is starting…');
    }
    await systemClock.sleep(POLL_MS);
  }

  const seconds = Math.round(systemClock.monotonicMs() - startMs) / 1000;
  // The kernel may reuse the id of an old mount, but not while a program still has a file open there.
  const wasMounted = mountsBefore.length > 0;
  const mountsAfter = wasMounted ? await mountIds(pool) : [];
  const remounted = wasMounted && !mountsAfter.some((id) => mountsBefore.includes(id));
  if (remounted) {
    output.warning(
      `the pool had to be mounted again, so programs must reopen their files. See the daemon's log for the cause.`,
    );
  }
  await warnOfOutdatedMount(output, socket);
  await warnOfOtherProgram(output, pool);
  output.line(`Restarted the daemon of pool "${pool}" in ${seconds.toFixed(1)} s.`);
  output.result({ pool, seconds, remounted });
});

async function warnOfOutdatedMount(output: CommandContext['output'], socket: string): Promise<void> {
  const status = await closing(await ControlClient.connect(socket), (client) =>
    client?.request({ verb: 'status' }).catch(ignoreAsUnknown),
  );
  const outdated = status?.problems.find(({ code }) => code === 'mount-outdated');
  if (outdated !== undefined) output.warning(outdated.message);
}

/** Keeps a node running whose successor could not start. Without etcd, the successor itself waits for the answer. */
async function refuseSkippedRelease(node: ControlClient, self: string): Promise<void> {
  const report = await node.request({ verb: 'cluster-report' }).catch(orElse(undefined));
  refuseOutdatedNodes(report?.nodes ?? [], self);
}

/** Returns whether the daemon at this socket has finished starting. */
async function serves(socket: string): Promise<boolean> {
  const status = await closing(await ControlClient.connect(socket), (client) =>
    client?.request({ verb: 'status' }).catch(ignoreUntilRetry),
  );
  if (status === undefined || status.starting === true) return false;
  const { front_end: frontEnd, mountpoint, work, s3, cluster } = status;
  const s3Starts = s3?.endpoint === null && s3.error === null;
  if (s3Starts) return false;
  if (frontEnd !== null) return true;
  // The mount of a node is a process of its own, so the node reports no front end for it.
  const needsNoFrontEnd = mountpoint === null || cluster !== undefined;
  return needsNoFrontEnd && work === null;
}

/** Returns the kernel's ids of the mounts of a pool. */
async function mountIds(pool: string): Promise<string[]> {
  const mounts = await mountTable();
  return mounts.filter((mount) => isPoolMount(mount) && mount.source === pool).map(({ id }) => id);
}
