/**
 * Gets the status of a pool for the command: from its daemon if one runs, otherwise from its superblocks. It also has
 * the related checks that verbs need: refusing a mounted pool, waiting for a daemon to exit, and removing a dead
 * daemon's mount.
 */
import { readFile } from 'node:fs/promises';
import { systemClock, resultWithin } from '../../base/async/clock.js';
import { autoClose } from '../../base/auto-close.js';
import { describeProcess, processTitle } from '../../base/describe-process.js';
import { asOperatingError, crashOnBug, isErrno, OperatingError } from '../../base/errors.js';
import { ignoreAbsent } from '../../base/expected-errors.js';
import { nodeNotRunning } from '../../pool/config/cluster-settings.js';
import type { Folders } from '../../pool/config/folders.js';
import type { PoolDefinition } from '../../pool/config/pool-definition.js';
import { endTemporaryLock } from '../../frontend/fuse/mountpoint-lock.js';
import { cleanStaleMount, isStaleMount, isWaitingMount } from '../../frontend/fuse/stale-mount.js';
import type { StatusReport } from '../monitoring/api/status-report.js';
import { SERVED_BACKUP } from '../../pool/process/launch.js';
import { reachDaemon } from '../socket/control-client.js';

const DAEMON_EXIT_MS = 60_000;

/** With the last two, /proc hides another user's process, which has got the same pid. */
const NO_SUCH_PROCESS: readonly string[] = ['ENOENT', 'ESRCH', 'EACCES', 'EPERM'];
const EXIT_POLL_MS = 20;
/** How long to wait for a process that holds the disks but does not answer. It may be starting or stopping. */
const OWNER_LIMIT_MS = 10_000;
/**
 * A daemon that has opened the pool for another machine's backup can be stopped only once it has finished its start.
 */
const SERVED_BACKUP_LIMIT_MS = 600_000;
const OWNER_POLL_MS = 250;

/** The pool is open for a command, and closes when that ends. */
export class OpenForCommandError extends OperatingError {
  constructor(pool: string, work: string, pid: number) {
    super('EBUSY', `pool "${pool}" is in use by "ostraka ${work}", process ${pid}`, {
      hint: 'Wait until that command ends, or interrupt it with Ctrl-C, which is safe.',
    });
  }
}

/** Asks the daemon for the status, or examines the disks if no daemon runs. */
export async function poolStatus(folders: Folders, definition: PoolDefinition): Promise<StatusReport> {
  return (await daemonStatus(folders, definition)) ?? offlineStatus(folders, definition);
}

/** Returns the daemon's status report, or undefined if no daemon runs. */
async function daemonStatus(folders: Folders, definition: PoolDefinition): Promise<StatusReport | undefined> {
  using client = autoClose(await reachDaemon(folders, definition));
  if (client === undefined) return undefined;
  try {
    return await client.request({ verb: 'status' });
  } catch (error) {
    // The daemon may have exited between the connection and the request.
    if (!(error instanceof OperatingError) || error.code !== 'ECONNRESET') throw error;
    return undefined;
  }
}

/**
 * Checks that the pool is not in use. A command calls this before it changes a whole pool without going through a
 * daemon.
 * @param staysOpen the caller will mount or serve the pool. A daemon that only serves another machine's backup is then
 * stopped. Outside a cluster, commands are no obstacle either, because the new daemon waits for them.
 * @throws OperatingError EBUSY if the pool is mounted, even if the mount waits for its next daemon, or is served or
 * open for a command
 */
export async function refuseMountedPool(
  folders: Folders,
  definition: PoolDefinition,
  { staysOpen = false } = {},
): Promise<void> {
  const waitsForCommands = staysOpen && definition.cluster === undefined;
  await refuseServedPool(folders, definition, staysOpen).catch((error: unknown) => {
    if (!waitsForCommands || !(error instanceof OpenForCommandError)) throw error;
  });
  await refuseWaitingMount(definition);
}

/** @throws OperatingError EBUSY with the pid of the daemon that answers */
async function refuseServedPool(folders: Folders, definition: PoolDefinition, staysOpen: boolean): Promise<void> {
  const status = await daemonStatus(folders, definition);
  if (status === undefined) return;
  const { daemon_pid: pid, mountpoint, work } = status;
  if (pid === null) return;

  // Another machine's backup may open a closed pool at any time. It must not keep the pool from starting, and resumes
  // by itself.
  if (staysOpen && work === SERVED_BACKUP) return stopServedBackup(folders, definition);
  if (work !== null) throw new OpenForCommandError(definition.name, work, pid);
  if (mountpoint === null) {
    throw new OperatingError(
      'EBUSY',
      `pool "${definition.name}" is already served without a mount, by process ${pid}`,
      { hint: `Stop it first: ostraka stop ${definition.name}` },
    );
  }

  throw new OperatingError(
    'EBUSY',
    `pool "${definition.name}" is already mounted at ${mountpoint}, by process ${pid}`,
    { hint: `Unmount it first: ostraka unmount ${definition.name}` },
  );
}

/** A failure means that the daemon is already closing. The locks on the disks cover that time. */
async function stopServedBackup(folders: Folders, definition: PoolDefinition): Promise<void> {
  using client = autoClose(await reachDaemon(folders, definition));
  try {
    // Another daemon may have taken its place.
    if (client === undefined || (await client.request({ verb: 'status' })).work !== SERVED_BACKUP) return;
    const stopped = client.request({ verb: 'stop', lazy: true }).then(() => client.ended());
    await resultWithin(OWNER_LIMIT_MS, stopped.catch(crashOnBug));
  } catch (error) {
    crashOnBug(error);
  }
}

/**
 * Calls `open`, and retries for a short time while another process holds the disks or the mount waits for its next
 * daemon.
 * @param staysOpen the caller will mount or serve the pool
 * @throws OperatingError EBUSY if the pool stays in use; and whatever `open` throws
 */
export async function openWhenFree<T>(
  folders: Folders,
  definition: PoolDefinition,
  staysOpen: boolean,
  open: () => Promise<T>,
): Promise<T> {
  const startMs = systemClock.monotonicMs();
  let limitMs = OWNER_LIMIT_MS;
  for (;;) {
    await refuseServedPool(folders, definition, staysOpen);
    try {
      await refuseWaitingMount(definition);
      return await open();
    } catch (error) {
      if (!isErrno(error, 'EBUSY')) throw error;
      const owner = staysOpen ? await ownerOf(definition) : undefined;
      const waitedMs = systemClock.monotonicMs() - startMs;
      const title = owner === undefined ? '' : await processTitle(owner);
      if (title.startsWith(`ostraka ${SERVED_BACKUP} `)) {
        limitMs = Math.min(waitedMs + OWNER_LIMIT_MS, SERVED_BACKUP_LIMIT_MS);
      }
      if (waitedMs > limitMs) throw error;
    }
    await systemClock.sleep(OWNER_POLL_MS);
  }
}

async function offlineStatus(folders: Folders, definition: PoolDefinition): Promise<StatusReport> {
  if (definition.cluster !== undefined) throw nodeNotRunning(definition.name, definition.cluster);
  await refuseWaitingMount(definition);
  const { lastMountpoint } = definition;
  const dead = lastMountpoint !== null && (await isStale(lastMountpoint));
  // A command that finds a daemon does not need the code that examines disks.
  const { reportClosedPool } = await import('../monitoring/status/closed-pool-report.js');
  return reportClosedPool(folders, definition, dead ? lastMountpoint : undefined);
}

/**
 * Refuses a pool whose mount waits for its next daemon. No other process may open the pool between two daemons of a
 * mount, or the mount would be lost.
 * @throws OperatingError EBUSY
 */
export async function refuseWaitingMount({ name, lastMountpoint }: PoolDefinition): Promise<void> {
  if (lastMountpoint === null) return;
  const isWaiting = await isWaitingMount(lastMountpoint, name).catch(ignoreAbsent);
  if (!isWaiting) return;
  throw new OperatingError('EBUSY', `pool "${name}" is mounted, and its daemon is being replaced`, {
    path: lastMountpoint,
    hint:
      'Try again in a moment. If this persists, the mount has no daemon. ' +
      `Remove it with: umount -f -l ${lastMountpoint}`,
  });
}

/**
 * Checks that no process has the pool open. A command that found no daemon calls this before it reports the pool as
 * closed, because a daemon may run out of its reach.
 * @throws OperatingError EBUSY if a process has locked the pool's disks
 */
export async function refuseOpenPool(definition: PoolDefinition): Promise<void> {
  const { name } = definition;
  const owner = await ownerOf(definition);
  if (owner === undefined) return;
  throw new OperatingError(
    'EBUSY',
    `pool "${name}" is open, but ${await describeProcess(owner)} cannot be reached from here`,
    {
      hint:
        'It may be shutting down, so try again in a moment. If this persists, ' +
        'run the command as the user who mounted the pool, with the same OSTRAKA_RUN_DIR and OSTRAKA_STATE_DIR.',
    },
  );
}

/** Returns the process that has locked the pool's disks. */
async function ownerOf({ poolId, members, cluster }: PoolDefinition): Promise<number | undefined> {
  // The stores of a cluster have no locks.
  if (cluster !== undefined) return undefined;
  const { lockOwner } = await import('../../pool/members/inspect.js');
  // Check all disks concurrently, because each hung disk takes 30 seconds.
  const owners = await Promise.all(members.map(({ directory }) => lockOwner(directory, poolId)));
  return owners.find((pid) => pid !== undefined);
}

/** A mount point whose directory is gone is not mounted. */
async function isStale(mountpoint: string): Promise<boolean> {
  const isDead = await isStaleMount(mountpoint).catch(ignoreAbsent);
  return isDead === true;
}

/**
 * Removes the mount that a dead daemon left, and returns whether there was one. The caller has checked that no daemon
 * runs.
 */
export async function cleanDeadMount({ lastMountpoint }: PoolDefinition): Promise<boolean> {
  if (lastMountpoint === null) return false;
  const cleaned = (await isStale(lastMountpoint)) ? await cleanStaleMount(lastMountpoint) : 0;
  await endTemporaryLock(lastMountpoint);
  return cleaned > 0;
}

/** Resolves when the process has exited, even if it is still a zombie. In a container, process 1 may never reap it. */
export async function waitForExit(pid: number): Promise<void> {
  while (await runs(pid)) await systemClock.sleep(EXIT_POLL_MS);
}

/**
 * Waits up to DAEMON_EXIT_MS for the exit of a daemon that has closed its pool and reported its pid. If it runs in
 * another PID namespace, that number may belong to any process here.
 */
export async function waitForDaemonExit(pid: number): Promise<void> {
  const title = await processTitle(pid);
  // A process that is exiting has no title any more, and neither has a thread of the kernel.
  if (pid === process.pid || (title !== '' && !title.includes('ostraka'))) return;
  const endMs = systemClock.monotonicMs() + DAEMON_EXIT_MS;
  while (systemClock.monotonicMs() < endMs && (await runs(pid))) await systemClock.sleep(EXIT_POLL_MS);
}

/** Returns whether the process exists and is not a zombie. */
export async function runs(pid: number): Promise<boolean> {
  try {
    const stat = await readFile(`/proc/${pid}/stat`, 'latin1');
    // The state follows the process name, which may itself contain parentheses.
    return !/^ [ZX]/.test(stat.slice(stat.lastIndexOf(')') + 1));
  } catch (thrown) {
    // A lack of descriptors or memory says nothing about the process, and the caller asks again.
    return !NO_SUCH_PROCESS.includes(asOperatingError(thrown).code);
  }
}
