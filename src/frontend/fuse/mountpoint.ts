/** Checks mount points and removes mounts. Both bindings use these functions. */
import { realpath, stat, readdir, readFile, readlink } from 'node:fs/promises';
import { join, relative } from 'node:path';
import { systemClock } from '../../base/async/clock.js';
import { describeProcess } from '../../base/describe-process.js';
import { asOperatingError, OperatingError, orElse } from '../../base/errors.js';
import { fuseUnmount, fuseMount } from '../../base/native/native-fuse.js';
import { shellWordForMessage } from '../../base/printable.js';
import {
  BLOCK_MOUNT_TYPE,
  MOUNT_SUBTYPE,
  listMountsAtPath,
  currentMountPath,
  type MountEntry,
  mountTable,
  parseMountTable,
} from './mount-table.js';
import { isStaleMount } from './stale-mount.js';
import { blockDevicePath } from './block-device.js';

/** A container that is starting or ending has a copy of every mount for a moment. */
const NAMESPACE_WAIT_MS = 5000;
const NAMESPACE_POLL_MS = 250;
/** The search ends when it has found this many, which fill a message. */
const NAMED_MAX = 5;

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

type Table = readonly MountEntry[];

const parentOf = (table: Table, { parentId }: MountEntry): MountEntry | undefined =>
  table.find(({ id }) => id === parentId);

/** Identifies the directory that a mount covers, in the same way for all namespaces. */
const coveredBy = (mount: MountEntry, parent: MountEntry): string =>
  parent.device + join(parent.root, relative(parent.mountpoint, mount.mountpoint));

/**
 * Returns the entries of `table` that certainly outlast the unmount of `mount`, which is listed in `own`. An unmount
 * propagates to the same directory in the peers and slaves of its parent (mount_namespaces(7)), which covers the
 * namespaces of systemd's services. The kernel does not refuse such an unmount, so the caller has to look first.
 */
export function outlasting(mount: MountEntry, own: Table, table: Table): MountEntry[] {
  const source = parentOf(own, mount);
  return table.filter((other) => {
    if (other.device !== mount.device || other.id === mount.id) return false;
    const parent = parentOf(table, other);
    // The table of a process in a chroot omits the parent.
    if (source === undefined || parent === undefined) return false;
    const receives = source.peerGroup !== undefined && (parent.peerGroup === source.peerGroup || parent.isSlave);
    return !receives || coveredBy(other, parent) !== coveredBy(mount, source);
  });
}

/** Describes the other mounts in this process's namespace. */
async function describeBindMounts(mount: MountEntry): Promise<string[]> {
  const own = await mountTable();
  return outlasting(mount, own, own)
    .slice(0, NAMED_MAX)
    .map(({ mountpoint }) => `at ${mountpoint}`);
}

/** Describes the mounts in the namespaces of other processes. */
async function describeContainerMounts(mount: MountEntry): Promise<string[]> {
  const own = await mountTable();
  // Every user can read the table of a process, but only its owner can identify the namespace.
  const namespaceOf = (pid: string): Promise<string> => readlink(`/proc/${pid}/ns/mnt`).catch(orElse(pid));
  const seen = new Set([await namespaceOf('self')]);
  const found = new Map<string, string>();
  for (const pid of (await readdir('/proc')).filter((name) => /^\d+$/.test(name))) {
    const namespace = await namespaceOf(pid);
    if (seen.has(namespace)) continue;
    seen.add(namespace);
    const mountinfo = await readFile(`/proc/${pid}/mountinfo`, 'latin1').catch(orElse(''));
    const [other] = outlasting(mount, own, parseMountTable(mountinfo));
    if (other === undefined || found.has(other.id)) continue;
    found.set(other.id, `at ${other.mountpoint} in the mount namespace of ${await describeProcess(Number(pid))}`);
    if (found.size === NAMED_MAX) break;
  }
  return [...found.values()];
}
