/** Places to mount on, and taking a mount away from one: what both bindings share. */
import { realpath, stat } from 'node:fs/promises';
import { asOperatingError, OperatingError } from '../../base/errors.js';
import { fuseUnmount } from '../../base/native/native-fuse.js';
import { mountsAt, mountTable, placeOf, type MountEntry } from './mount-table.js';
import { MOUNT_SUBTYPE } from './stale-mount.js';

/** The directory to mount on, resolved. @throws OperatingError ENOENT, ENOTDIR, EBUSY */
export async function usableMountpoint(path: string): Promise<string> {
  const there = (await mountsAt(path)).at(-1);
  if (there !== undefined)
    throw new OperatingError('EBUSY', `${path}: something is mounted here already (${there.type})`, {
      path,
      hint: 'Choose another mount point, or unmount that first.',
    });
  try {
    const resolved = await realpath(path);
    if ((await stat(resolved)).isDirectory()) return resolved;
  } catch (thrown) {
    throw asOperatingError(thrown, { path, hint: `Make the mount point first: mkdir -p ${path}` });
  }
  throw new OperatingError('ENOTDIR', `${path} is not a directory`, { path, hint: 'A mount point is a directory.' });
}

/** What mount(8) shows as the source. @throws OperatingError EINVAL */
export function usableSource(source: string | undefined, mountpoint: string): string {
  if (source === undefined) return MOUNT_SUBTYPE;
  if (/^[^,\\\0]+$/.test(source)) return source;
  throw new OperatingError('EINVAL', `"${source}" cannot be a mount's source`, { path: mountpoint });
}

/** Takes a mount away, wherever it is by now. Resolves also when it is gone, or somebody else was quicker. @throws OperatingError EBUSY, EPERM */
export async function takeAway(mount: MountEntry | undefined, lazy: boolean, byHelper: boolean): Promise<void> {
  const place = await placeOf(mount);
  if (place === undefined) return;
  try {
    await fuseUnmount(place, lazy, byHelper);
  } catch (thrown) {
    const error = asOperatingError(thrown, { path: place });
    if (error.code === 'EINVAL' && (await placeOf(mount)) === undefined) return;
    if (error.code !== 'EBUSY') throw error;
    const hint = `Programs use it (fuser -vm ${place} lists them); a lazy unmount lets them finish.`;
    throw new OperatingError('EBUSY', `${place} is in use`, { path: place, hint, cause: thrown });
  }
}

/** A mount was taken away, and its file system is still there. */
export async function stillMounted(mountpoint: string, mount: MountEntry | undefined): Promise<OperatingError> {
  const places = (await mountTable()).filter(({ device }) => device === mount?.device).map((entry) => entry.mountpoint);
  const where = places.length === 0 ? 'in a container, say, or detached with files open' : `at ${places.join(', ')}`;
  const hint = 'The pool is released when it is unmounted there as well; a lazy unmount ends it for all after some seconds.';
  return new OperatingError('EBUSY', `the pool is mounted elsewhere, too: ${where}`, { path: mountpoint, hint });
}
