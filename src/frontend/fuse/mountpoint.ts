/** Checks mount points and removes mounts. Both bindings use these functions. */
import { realpath, stat } from 'node:fs/promises';
import { systemClock } from '../../base/async/clock.js';
import { asOperatingError, OperatingError } from '../../base/errors.js';
import { fuseUnmount, fuseMount } from '../../base/native/native-fuse.js';
import { shellWordForMessage } from '../../base/printable.js';
import { BLOCK_MOUNT_TYPE, MOUNT_SUBTYPE, listMountsAtPath, currentMountPath, type MountEntry } from './mount-table.js';
import { describeBindMounts, describeContainerMounts } from './other-mounts.js';
import { isStaleMount } from './stale-mount.js';
import { blockDevicePath } from './block-device.js';

/** A container that is starting or ending has a copy of every mount for a moment. */
const NAMESPACE_WAIT_MS = 5000;
const NAMESPACE_POLL_MS = 250;

/**
 * Returns the resolved path of the directory to mount on.
 * @throws OperatingError ENOENT, ENOTDIR, EBUSY
 */
export async function usableMountpoint(path: string, coversDeadMount = false): Promise<string> {
  const there = (await listMountsAtPath(path)).at(-1);
  if (there !== undefined) {
    if (coversDeadMount && (await isStaleMount(path))) return there.mountpoint;
    throw new OperatingError('EBUSY', `${path}: a file system is already mounted here (${there.type})`, {
      path,
      hint: 'Choose another mount point, or unmount that first.',
    });
  }
  try {
    const resolved = await realpath(path);
    if ((await stat(resolved)).isDirectory()) return resolved;
  } catch (thrown) {
    throw asOperatingError(thrown, {
      path,
      hint: `Create the mount point first: mkdir -p ${shellWordForMessage(path)}`,
    });
  }
  throw new OperatingError('ENOTDIR', `${path} is not a directory`, {
    path,
    hint: 'The mount point must be a directory.',
  });
}

/** Returns the source that mount(8) will show. @throws OperatingError EINVAL */
export function usableSource(source: string | undefined, mountpoint: string): string {
  if (source === undefined) return MOUNT_SUBTYPE;
  if (/^[^,\\\0]+$/.test(source)) return source;
  throw new OperatingError(
    'EINVAL',
    `"${source}" cannot be a mount's source: it must be non-empty and have no comma or backslash`,
    {
      path: mountpoint,
    },
  );
}

/** Unmounts a mount at its current path. Also succeeds if it is already gone. @throws OperatingError EBUSY, EPERM */
export async function removeMount(mount: MountEntry | undefined, lazy: boolean, byHelper: boolean): Promise<void> {
  const place = await currentMountPath(mount);
  if (mount !== undefined && !lazy) await refuseOtherMounts({ ...mount, mountpoint: place ?? mount.mountpoint });
  if (place === undefined) return;
  try {
    await fuseUnmount(place, lazy, byHelper);
  } catch (thrown) {
    const error = asOperatingError(thrown, { path: place });
    if (error.code === 'EINVAL' && (await currentMountPath(mount)) === undefined) return;
    if (error.code !== 'EBUSY') throw error;
    const hint = `Stop the programs that use it (fuser -vm ${shellWordForMessage(place)} lists them), and an NFS server that exports it. "ostraka unmount --lazy" gives them ten seconds, and then their open files fail.`;
    throw new OperatingError('EBUSY', `${place} is in use`, { path: place, hint, cause: thrown });
  }
}

/** Returns the error for a pool that has other mounts. */
export function mountedElsewhere(path: string, places: readonly string[]): OperatingError {
  const hint =
    'Unmount it there first, or stop the container. "ostraka unmount --lazy" disconnects all of its mounts after ten seconds.';
  return new OperatingError('EBUSY', `the pool is mounted elsewhere, too: ${places.join(', ')}`, { path, hint });
}

/** @throws OperatingError EBUSY if an unmount would leave a bare mount point while the pool stays in use */
async function refuseOtherMounts(mount: MountEntry): Promise<void> {
  const binds = await describeBindMounts(mount);
  if (binds.length > 0) throw mountedElsewhere(mount.mountpoint, binds);
  const endMs = systemClock.monotonicMs() + NAMESPACE_WAIT_MS;
  for (;;) {
    const others = await describeContainerMounts(mount);
    if (others.length === 0) return;
    if (systemClock.monotonicMs() > endMs) throw mountedElsewhere(mount.mountpoint, others);
    await systemClock.sleep(NAMESPACE_POLL_MS);
  }
}

/** Mounts a connection that is still in use again, as it was before its unmount. It needs root and Linux 5.15. */
export async function restoreMount(mount: MountEntry, connection: number): Promise<MountEntry | undefined> {
  const { mountpoint, source, flags, type } = mount;
  const device = type === BLOCK_MOUNT_TYPE ? await blockDevicePath(mount) : undefined;
  const has = (flag: string): boolean => flags.split(',').includes(flag);
  const same = {
    readOnly: has('ro'),
    noExec: has('noexec'),
    noAtime: has('noatime'),
    setId: !has('nosuid'),
    devices: !has('nodev'),
  };
  // The connection keeps its own values of these.
  const unused = { maxReadBytes: 0, allowOther: false };
  await fuseMount({
    mountpoint,
    source,
    subtype: MOUNT_SUBTYPE,
    ...same,
    ...unused,
    byHelper: false,
    connection,
    device,
  });
  return (await listMountsAtPath(mountpoint)).at(-1);
}
