/** Mounts with either binding. The fuse-native package is loaded only when it is requested. */
import { coverMountpoint, type CoverOptions } from './fuse/cover-mountpoint.js';
import { mountFuse, type FuseMountOptions } from './fuse/mount.js';
import { mayMount } from './fuse/stale-mount.js';
import type { Binding, Mount } from './api/mount.js';

/**
 * Mounts `options.namespace` in place of any dead mount, and resolves when the mount is usable.
 * @param options `mountpoint` must be absolute, and without symbolic links
 * @throws OperatingError ENOENT, ENOTDIR or EBUSY for a bad mount point; EINVAL; ENOSYS if the binding is not
 * installed; other codes if mounting itself fails
 */
export async function mountWithBinding(
  binding: Binding,
  options: FuseMountOptions & Pick<CoverOptions, 'onStrayFiles'>,
): Promise<Mount> {
  const isChannel = binding === 'channel';
  const mount = isChannel ? mountFuse : (await import('./fuse-native/mount.js')).mountFuseNative;
  const request = { ...options, coversDeadMount: isChannel && mayMount() };
  return coverMountpoint<Mount>(request, () => mount(request));
}
