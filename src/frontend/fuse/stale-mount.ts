/**
 * Mounts whose server died: the kernel keeps them and answers ENOTCONN ("Transport endpoint is not connected") to everybody. They are
 * recognised and taken away here, off the main thread, and nothing else is ever taken away.
 *
 * Where all that could serve a mount was killed at once, `ostraka-waiter` too, while the kernel wrote back, everybody there hangs: a thread that waits for the write-back cannot
 * end, and has the connection open, which therefore does not end, and so neither does the write-back. Such a connection is cut here.
 */
import type { Clock } from '../../base/async/clock.js';
import { systemClock } from '../../base/async/clock.js';
import { errnoNumber } from '../../base/errors.js';
import { cutAbandoned, fuseUnmount, probePath } from '../../base/native/native-fuse.js';
import { mountsAt, type MountEntry } from './mount-table.js';

/** File system type of our mounts. */
export const MOUNT_TYPE = 'fuse.ostraka';
/** fuse.SUBTYPE. */
export const MOUNT_SUBTYPE = 'ostraka';

/** A mount that does not answer within this has a server that hangs, not a dead one. */
const PROBE_LIMIT_MS = 2000;
/** Dead mounts on top of each other. */
const STACKED_MAX = 16;

/** True when root's mount(2) and umount(2) are ours to call; others go through fusermount3. */
export function mayMount(): boolean {
  return process.geteuid?.() === 0;
}

/** What a mount says: 0 or an errno; undefined: nothing, for a while. */
function probe({ mountpoint }: MountEntry, clock: Clock): Promise<number | undefined> {
  const slow = clock.sleep(PROBE_LIMIT_MS).then(() => undefined);
  return Promise.race([probePath(mountpoint), slow]);
}

/** `dead`: one of ours, where everybody gets errors; `waits`: one where they hang until somebody serves it. */
async function stateOf(mount: MountEntry | undefined, clock: Clock): Promise<'dead' | 'waits' | 'other'> {
  if (mount?.type !== MOUNT_TYPE) return 'other';
  const errno = await probe(mount, clock);
  if (errno !== undefined) return errno === errnoNumber('ENOTCONN') ? 'dead' : 'other';
  return (await cutAbandoned(mount.mountpoint)) ? 'dead' : 'waits';
}

/** True when the visible mount at `path` is one of ours and its server is gone. Who hangs there for good gets errors from then on. */
export async function isStaleMount(path: string, clock: Clock = systemClock): Promise<boolean> {
  return (await stateOf((await mountsAt(path)).at(-1), clock)) === 'dead';
}

/** True when the visible mount at `path` is this pool's, and waits for somebody to serve it: its daemon is being replaced, or hangs. */
export async function isWaitingMount(path: string, source: string, clock: Clock = systemClock): Promise<boolean> {
  const mount = (await mountsAt(path)).at(-1);
  return mount?.source === source && (await stateOf(mount, clock)) === 'waits';
}

/** Takes away this pool's mount at `path` that nobody will serve any more. Programs that have files open there get errors once its connection is closed. */
export async function removeWaitingMount(path: string, source: string): Promise<void> {
  const mount = (await mountsAt(path)).at(-1);
  if (mount?.type === MOUNT_TYPE && mount.source === source) await fuseUnmount(mount.mountpoint, true, !mayMount());
}

/**
 * Unmounts dead mounts of ours at `path`, lazily: programs may still have files of them open.
 * @returns how many there were; 0 where there was nothing to do.
 * @throws OperatingError EPERM when the mount is another user's.
 */
export async function cleanStaleMount(path: string, clock: Clock = systemClock): Promise<number> {
  for (let cleaned = 0; ; cleaned++) {
    const mount = (await mountsAt(path)).at(-1);
    if (mount === undefined || cleaned === STACKED_MAX || (await stateOf(mount, clock)) !== 'dead') return cleaned;
    await fuseUnmount(mount.mountpoint, true, !mayMount());
  }
}
