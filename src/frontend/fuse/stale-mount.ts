/**
 * Detects and removes mounts whose server has died, without blocking the main thread. The kernel keeps such a mount and
 * fails every access with ENOTCONN ("Transport endpoint is not connected"). Mounts of other file systems are never
 * removed.
 *
 * A mount hangs instead if the daemon, the keeper and `ostraka-waiter` were all killed during write-back. A waiter
 * thread then waits for the write-back and cannot exit, which keeps the connection open, so the write-back never fails.
 * This module aborts such a connection.
 */
import type { Clock } from '../../base/async/clock.js';
import { systemClock } from '../../base/async/clock.js';
import { errnoNumber } from '../../base/errors.js';
import { cutAbandoned, fuseUnmount, probePath } from '../../base/native/native-fuse.js';
import { isPoolMount, listMountsAtPath, type MountEntry } from './mount-table.js';

/** A mount that does not answer within this time has a hung server rather than a dead one. */
const PROBE_LIMIT_MS = 2000;
/** The most dead mounts that are removed from one mount point. */
const STACKED_MAX = 16;
/** The second one means that the connection ended during the probe. */
const DEAD_ERRNOS = [errnoNumber('ENOTCONN'), errnoNumber('ECONNABORTED')];

/** True if this process may call mount(2) and umount(2), as root does. Other users go through fusermount3. */
export function mayMount(): boolean {
  return process.geteuid?.() === 0;
}

/** Returns 0 or the errno of statfs(2) on a mount, or undefined if it does not answer in time. */
function probe({ mountpoint }: MountEntry, clock: Clock): Promise<number | undefined> {
  const slow = clock.sleep(PROBE_LIMIT_MS).then(() => undefined);
  return Promise.race([probePath(mountpoint), slow]);
}

/**
 * `dead`: a mount of ours on which every access fails. `waits`: one on which programs block until a daemon serves it.
 */
async function stateOf(mount: MountEntry | undefined, clock: Clock): Promise<'dead' | 'waits' | 'other'> {
  if (mount === undefined || !isPoolMount(mount)) return 'other';
  const errno = await probe(mount, clock);
  if (errno !== undefined) return DEAD_ERRNOS.includes(errno) ? 'dead' : 'other';
  return (await cutAbandoned(mount.mountpoint)) ? 'dead' : 'waits';
}

/**
 * True if the visible mount at `path` is ours and its server is gone. Aborts the connection if it would otherwise hang
 * forever.
 */
export async function isStaleMount(path: string, clock: Clock = systemClock): Promise<boolean> {
  return (await stateOf((await listMountsAtPath(path)).at(-1), clock)) === 'dead';
}

/**
 * True if the visible mount at `path` is this pool's and does not answer, because its daemon is being replaced or
 * hangs.
 */
export async function isWaitingMount(path: string, source: string, clock: Clock = systemClock): Promise<boolean> {
  const mount = (await listMountsAtPath(path)).at(-1);
  return mount?.source === source && (await stateOf(mount, clock)) === 'waits';
}

/**
 * Unmounts our dead mounts at `path`. It does so lazily, because programs may still have files open there.
 * @returns the number of mounts removed
 * @throws OperatingError EPERM if a mount belongs to another user
 */
export async function cleanStaleMount(path: string, { keepsLowest = false } = {}): Promise<number> {
  for (let cleaned = 0; ; cleaned++) {
    const mounts = await listMountsAtPath(path);
    const mount = mounts.at(-1);
    if (mount === undefined || cleaned === STACKED_MAX || (keepsLowest && mounts.length === 1)) return cleaned;
    if ((await stateOf(mount, systemClock)) !== 'dead') return cleaned;
    await fuseUnmount(mount.mountpoint, true, !mayMount());
  }
}
