/** Room on a file system, asked for before something large is copied to it: a copy that fails half way has filled it for everybody. */
import { statfsSync } from 'node:fs';
import { OperatingError } from './errors.js';
import { MiB } from './limits.js';

/** @throws OperatingError ENOSPC unless so many bytes are free for us in this folder; what statfs(2) gave */
export function checkRoom(folder: string, bytes: number): void {
  const { blocks, bavail, bfree, bsize } = statfsSync(folder);
  // What others may not fill is there so that root's services go on: on a full ext4 a twentieth.
  const free = (process.getuid?.() === 0 ? bfree : bavail) * bsize;
  // A file system without a bound (tmpfs can be one) says that it has no blocks.
  if (blocks === 0 || bytes <= free) return;
  throw new OperatingError('ENOSPC', `${Math.ceil(bytes / MiB)} MiB are needed, and ${Math.floor(free / MiB)} MiB are free`, {
    path: folder,
    hint: 'Free space there.',
  });
}
