/**
 * The read-only extended attributes `user.ostraka.NAME`, which show where a file is stored
 * (`getfattr -n user.ostraka.disks FILE`). They are never listed, so programs that copy all attributes (cp -a, rsync
 * -X, tar --xattrs) skip them. The kernel allows any user who may read the file to query them.
 */
import { Buffer } from 'node:buffer';
import { OperatingError } from '../../../base/errors.js';
import type { Ino } from '../../../engine/namespace/api/namespace.js';
import type { Describe } from '../../api/mount.js';

const PREFIX = 'user.ostraka.';

/** Whether an extended attribute is one of `user.ostraka.NAME`. */
export function isVirtual(name: string): boolean {
  return name.startsWith(PREFIX);
}

/** Returns the value of a `user.ostraka.NAME` attribute, or undefined if the inode has none. */
export async function virtualValue(
  describe: Describe | undefined,
  ino: Ino,
  name: string,
): Promise<Buffer | undefined> {
  const text = await describe?.(ino, name.slice(PREFIX.length));
  return text === undefined ? undefined : Buffer.from(text);
}

/** Refuses a change of a `user.ostraka.NAME` attribute. @throws OperatingError ENOTSUP */
export function refuseVirtual(name: string): void {
  if (isVirtual(name)) throw new OperatingError('ENOTSUP', `the ${PREFIX}* attributes are read-only`);
}
