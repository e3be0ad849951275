/** Mounts with either binding. The fuse-native package is loaded only when it is requested. */
import { mountFuse, type MountOptions } from './fuse/mount.js';
import type { Binding, Mount } from './api/mount.js';

/**
 * Mounts `options.namespace` and resolves when the mount is usable.
 * @throws OperatingError ENOENT, ENOTDIR or EBUSY for a bad mount point; EINVAL; ENOSYS if the binding is not
 * installed; other codes if mounting itself fails
 */
export async function mountBy(binding: Binding, options: MountOptions): Promise<Mount> {
  if (binding === 'channel') return mountFuse(options);
  return (await import('./fuse-native/mount.js')).mountFuseNative(options);
}
