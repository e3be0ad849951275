/**
 * Explains a mount that AppArmor may have refused. Ubuntu 25.04 and later confine fusermount3 to a few directories, and
 * the program then says only "Permission denied". A user can read neither the loaded profiles nor the kernel's log, so
 * the profile's file is the only evidence.
 */
import { access, constants, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { orElse } from '../../base/errors.js';
import { MOUNT_TYPE } from './mount-table.js';

const PROFILE = '/etc/apparmor.d/fusermount3';
const LOCAL_RULES = '/etc/apparmor.d/local/fusermount3';

/**
 * Returns advice on allowing this mount point in AppArmor. Returns undefined if fusermount3 has no profile, or if the
 * permissions of /dev/fuse explain the refusal.
 */
export async function appArmorHint(mountpoint: string, root = '/'): Promise<string | undefined> {
  const permits = (path: string, mode: number): Promise<boolean> =>
    access(join(root, path), mode).then(() => true, orElse(false));
  const enabled = await readFile(join(root, '/sys/module/apparmor/parameters/enabled'), 'latin1').catch(orElse(''));
  const hasProfile = await permits(PROFILE, constants.F_OK);
  const hasDevice = await permits('/dev/fuse', constants.R_OK | constants.W_OK);
  if (enabled.trim() !== 'Y' || !hasProfile || !hasDevice) return undefined;

  const pattern = mountpoint.replace(/["*?[\\\]^{}]/g, '\\$&');
  const rules = `mount fstype=${MOUNT_TYPE} -> "${pattern}/", umount "${pattern}/",`;
  return (
    'AppArmor has probably refused this mount point. Mount the pool below your home directory, /mnt or /media, or as ' +
    `root. Or let root add '${rules}' to ${LOCAL_RULES}, and run: apparmor_parser -r ${PROFILE}`
  );
}
