/**
 * The state of a pool as the command sees it: asked from its daemon where one runs, told from superblocks where none does. Also what verbs need
 * around it: refusing a mounted pool, waiting for a daemon's end, cleaning up after a dead one.
 */
import { readFile } from 'node:fs/promises';
import { systemClock } from '../../base/async/clock.js';
import { describeProcess } from '../../base/describe-process.js';
import { crashOnBug, isErrno, OperatingError, orElse } from '../../base/errors.js';
import { cleanStaleMount, isStaleMount, isWaitingMount } from '../../frontend/fuse/stale-mount.js';
import { reachDaemon, type ControlClient } from './control-client.js';
import type { Folders } from '../config/folders.js';
import type { PoolDefinition } from '../config/pool-definition.js';
import type { StatusReport } from '../control/status-report.js';

const EXIT_POLL_MS = 20;
/** Who has the disks of a pool, and does not answer, may be about to end or to begin; for so long others wait for that. */
const OWNER_LIMIT_MS = 10_000;
const OWNER_LOOK_MS = 250;

/** Asks the daemon, or looks at the disks. */
export async function poolStatus(folders: Folders, definition: PoolDefinition): Promise<StatusReport> {
  return (await daemonStatus(folders, definition)) ?? offlineStatus(folders, definition);
}

/** Asks a daemon for the status. One of an older version, which runs until "ostraka restart", lists no problems or warnings. */
export async function requestStatus(client: ControlClient): Promise<StatusReport> {
  const report = (await client.request({ verb: 'status' })) as Omit<StatusReport, 'problems' | 'warnings'> & Partial<StatusReport>;
  return { ...report, problems: report.problems ?? [], warnings: report.warnings ?? [] };
}

/** What the daemon says; undefined when none runs. */
async function daemonStatus(folders: Folders, definition: PoolDefinition): Promise<StatusReport | undefined> {
  const client = await reachDaemon(folders, definition);
  if (client === undefined) return undefined;
  try {
    return await requestStatus(client);
  } catch (error) {
    // It may have ended between our connecting and asking.
    if (!(error instanceof OperatingError) || error.code !== 'ECONNRESET') throw error;
    return undefined;
  } finally {
    client.close();
  }
}

/**
 * What every command asks first that changes a pool as a whole, by itself.
 * @throws OperatingError EBUSY when the pool is mounted, also while its mount waits for the next daemon, or open for another command
 */
export async function refuseMountedPool(folders: Folders, definition: PoolDefinition): Promise<void> {
  await refuseServedPool(folders, definition);
  await refuseWaitingMount(definition);
}

/** @throws OperatingError EBUSY with the pid of the daemon that answers */
async function refuseServedPool(folders: Folders, definition: PoolDefinition): Promise<void> {
  const status = await daemonStatus(folders, definition);
  if (status === undefined) return;
  const { daemon_pid: pid, mountpoint, work } = status;
  if (pid !== null && work !== null)
    throw new OperatingError('EBUSY', `pool "${definition.name}" is being worked on by "ostraka ${work}", process ${pid}`, {
      hint: 'Wait until it is done, or end it with Ctrl-C; nothing is lost by that.',
    });
  if (pid !== null)
    throw new OperatingError('EBUSY', `pool "${definition.name}" is mounted already at ${mountpoint ?? '?'}, by process ${pid}`, {
      hint: `Unmount it first: ostraka unmount ${definition.name}`,
    });
}

/**
 * Opens a pool when whoever has its disks lets go of them, or its mount has its next daemon, if that is soon.
 * @throws OperatingError EBUSY: somebody has it who stays; and what `open` throws
 */
export async function openWhenFree<T>(folders: Folders, definition: PoolDefinition, open: () => Promise<T>): Promise<T> {
  for (const endMs = systemClock.monotonicMs() + OWNER_LIMIT_MS; ; await systemClock.sleep(OWNER_LOOK_MS)) {
    await refuseServedPool(folders, definition);
    try {
      await refuseWaitingMount(definition);
      return await open();
    } catch (error) {
      if (!isErrno(error, 'EBUSY') || systemClock.monotonicMs() > endMs) throw error;
    }
  }
}

async function offlineStatus(folders: Folders, definition: PoolDefinition): Promise<StatusReport> {
  await refuseWaitingMount(definition);
  const { lastMountpoint } = definition;
  const dead = lastMountpoint !== null && (await isStale(lastMountpoint));
  // A command that finds a daemon does not need the code that examines disks.
  const { reportClosedPool } = await import('./closed-pool-report.js');
  return reportClosedPool(folders, definition, dead ? lastMountpoint : undefined);
}

/** Between two daemons of a mount nobody else may take the pool: the mount would be lost. @throws OperatingError EBUSY */
export async function refuseWaitingMount({ name, lastMountpoint }: PoolDefinition): Promise<void> {
  if (lastMountpoint === null || !(await isWaitingMount(lastMountpoint, name).catch(orElse(false)))) return;
  throw new OperatingError('EBUSY', `pool "${name}" is mounted, and its daemon is being replaced`, {
    path: lastMountpoint,
    hint: `Try again in a moment. If this stays so, nobody serves the mount any more: umount -f -l ${lastMountpoint}`,
  });
}

/**
 * For commands that found no daemon, and would say something that is wrong if there is one all the same.
 * @throws OperatingError EBUSY a process has the pool's disks
 */
export async function refuseOpenPool({ name, poolId, members }: PoolDefinition): Promise<void> {
  const { lockOwner } = await import('../members/inspect.js');
  // At one time: a disk that hangs takes half a minute.
  const owners = await Promise.all(members.map(({ directory }) => lockOwner(directory, poolId)));
  const owner = owners.find((pid) => pid !== undefined);
  if (owner === undefined) return;
  throw new OperatingError('EBUSY', `pool "${name}" is open, but ${await describeProcess(owner)} cannot be reached from here`, {
    hint: 'It may be ending just now: try again in a moment. If it stays so, run this as the user who mounted the pool, with the same OSTRAKA_RUN_DIR and OSTRAKA_STATE_DIR.',
  });
}

/** A mount point whose folder is gone is not mounted. */
function isStale(mountpoint: string): Promise<boolean> {
  return isStaleMount(mountpoint).catch(orElse(false));
}

/** Removes the mount that a dead daemon of this pool left behind. The caller knows that none is alive. True when there was one. */
export async function cleanDeadMount({ lastMountpoint }: PoolDefinition): Promise<boolean> {
  return lastMountpoint !== null && (await isStale(lastMountpoint)) && (await cleanStaleMount(lastMountpoint)) > 0;
}

/** Resolves when the process has ended, whether or not its parent has taken notice: in a container the first process may never do that (proc(5): state Z). */
export async function waitForExit(pid: number): Promise<void> {
  while (await runs(pid)) await systemClock.sleep(EXIT_POLL_MS);
}

/** Is there such a process, and not only its entry in the table? */
export async function runs(pid: number): Promise<boolean> {
  try {
    const stat = await readFile(`/proc/${pid}/stat`, 'latin1');
    // The name before it may hold anything, parentheses too.
    return !/^ [ZX]/.test(stat.slice(stat.lastIndexOf(')') + 1));
  } catch (thrown) {
    crashOnBug(thrown);
    return false;
  }
}
