/**
 * Checks a file system's free space before a large copy. A copy that failed halfway would have filled it for other
 * programs too.
 */
import { statfsSync } from 'node:fs';
import { OperatingError } from './errors.js';
import { MiB } from './limits.js';

/**
 * Checks that the folder's file system has room for `bytes`.
 * @throws OperatingError ENOSPC unless this process may use `bytes` more in the folder; any error of statfs(2)
 */
export function checkFreeSpace(folder: string, bytes: number): void {
  const { blocks, bavail, bfree, bsize } = statfsSync(folder);
  // Root may also use the reserved blocks, which are 5 % of an ext4 file system by default.
  const free = (process.getuid?.() === 0 ? bfree : bavail) * bsize;
  // A file system without a size limit, such as some tmpfs mounts, reports zero blocks.
  if (blocks === 0 || bytes <= free) return;
  throw new OperatingError(
    'ENOSPC',
    `${Math.ceil(bytes / MiB)} MiB are needed, and ${Math.floor(free / MiB)} MiB are free`,
    {
      path: folder,
      hint: 'Free space there.',
    },
  );
}
