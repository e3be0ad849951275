/** Checks mount points and removes mounts. Both bindings use these functions. */
import { realpath, stat } from 'node:fs/promises';
import { asOperatingError, OperatingError } from '../../base/errors.js';
import { fuseUnmount } from '../../base/native/native-fuse.js';
import { shellWord } from '../../base/printable.js';
import { mountsAt, mountTable, placeOf, type MountEntry } from './mount-table.js';
import { MOUNT_SUBTYPE } from './stale-mount.js';

/** Returns the resolved path of the directory to mount on. @throws OperatingError ENOENT, ENOTDIR, EBUSY */
export async function usableMountpoint(path: string): Promise<string> {
  const there = (await mountsAt(path)).at(-1);
  if (there !== undefined)
    throw new OperatingError('EBUSY', `${path}: a file system is already mounted here (${there.type})`, {
      path,
      hint: 'Choose another mount point, or unmount that first.',
    });
  try {
    const resolved = await realpath(path);
    if ((await stat(resolved)).isDirectory()) return resolved;
  } catch (thrown) {
    throw asOperatingError(thrown, { path, hint: `Create the mount point first: mkdir -p ${shellWord(path)}` });
  }
  throw new OperatingError('ENOTDIR', `${path} is not a directory`, { path, hint: 'The mount point must be a directory.' });
}

/** Returns the source that mount(8) will show. @throws OperatingError EINVAL */
export function usableSource(source: string | undefined, mountpoint: string): string {
  if (source === undefined) return MOUNT_SUBTYPE;
  if (/^[^,\\\0]+$/.test(source)) return source;
  throw new OperatingError('EINVAL', `"${source}" cannot be a mount's source: it must be non-empty and have no comma or backslash`, {
    path: mountpoint,
  });
}

/** Unmounts a mount at its current path. Also succeeds if it is already gone. @throws OperatingError EBUSY, EPERM */
export async function removeMount(mount: MountEntry | undefined, lazy: boolean, byHelper: boolean): Promise<void> {
  const place = await placeOf(mount);
  if (place === undefined) return;
  try {
    await fuseUnmount(place, lazy, byHelper);
  } catch (thrown) {
    const error = asOperatingError(thrown, { path: place });
    if (error.code === 'EINVAL' && (await placeOf(mount)) === undefined) return;
    if (error.code !== 'EBUSY') throw error;
    const hint = `Stop the programs that use it (fuser -vm ${shellWord(place)} lists them). "ostraka unmount --lazy" gives them ten seconds, and then their open files fail.`;
    throw new OperatingError('EBUSY', `${place} is in use`, { path: place, hint, cause: thrown });
  }
}

/** Returns the error for a pool that was unmounted here but is still mounted elsewhere. */
export async function stillMounted(mountpoint: string, mount: MountEntry | undefined): Promise<OperatingError> {
  const places = (await mountTable()).filter(({ device }) => device === mount?.device).map((entry) => entry.mountpoint);
  const where = places.length === 0 ? 'perhaps in a container, or detached with files still open' : `at ${places.join(', ')}`;
  const hint = 'Unmount it there too to release the pool. A lazy unmount disconnects all of its mounts after ten seconds.';
  return new OperatingError('EBUSY', `the pool is mounted elsewhere, too: ${where}`, { path: mountpoint, hint });
}
