/** The end of a mount, which is the same for a pool's daemon and for the mount of a cluster. */
import { systemClock } from '../../base/async/clock.js';
import { within } from '../../base/async/waiting.js';
import { isErrno, OperatingError } from '../../base/errors.js';
import { ignoreReportedElsewhere } from '../../base/expected-errors.js';
import type { Log } from '../../base/log.js';
import type { Ino } from '../../engine/namespace/api/namespace.js';
import type { WriteLosses } from '../../engine/namespace/api/write-losses.js';
import type { Mount } from '../../frontend/api/mount.js';
import { LAZY_LIMIT_MS } from './limits.js';

/** `umount -f` aborts the connection before it removes the mount. This time covers the gap on a busy machine. */
const FORCED_UNMOUNT_MS = 1000;

export const ABORTED_MESSAGE =
  'The connection of the mount was aborted, as by "umount -f" of one of its bind mounts. ' +
  'The pool is mounted again. Programs must reopen their files, and bind mounts must be made again.';

export interface EndingFiles {
  readonly losses: WriteLosses;
  /** Returns the inodes that are open for writing. */
  writers(): readonly Ino[];
  /** Resolves when the writes that have arrived are saved or lost. */
  syncAll(): Promise<void>;
}

async function endsInTime(work: Promise<unknown>): Promise<boolean> {
  const ended = work.then(() => true);
  return (await within(systemClock, LAZY_LIMIT_MS, ended)) === true;
}

/**
 * Unmounts. A lazy unmount detaches a busy mount, and aborts its connection if files stay open. The caller must then
 * wait for `mount.closed`.
 * @throws OperatingError EBUSY if the mount is busy and `lazy` is false
 */
export async function endMount(mount: Mount, lazy: boolean, files: EndingFiles, log: Log): Promise<void> {
  try {
    return await mount.unmount();
  } catch (error) {
    if (!lazy || !isErrno(error, 'EBUSY')) throw error;
  }

  const { mountpoint } = mount;
  log('warn', 'the mount is in use, so it is being detached', { mountpoint });
  const hasEnded = await endsInTime(mount.unmount({ lazy: true }));
  if (hasEnded) return;

  // The abort discards what programs have written through mappings.
  for (const ino of files.writers()) mount.forget(ino);
  const isWrittenBack = await endsInTime(mount.forgotten());
  if (!isWrittenBack) files.losses.record(new OperatingError('EIO', 'mapped files were not written back in time'));
  await endsInTime(files.syncAll().catch(ignoreReportedElsewhere));
  log('warn', 'files are still open, so the FUSE connection is aborted', { mountpoint });
  mount.abort();
}

/** Waits for the end of a mount's connection. Resolves with true if the mount has stayed in place, and is dead. */
export async function endsByAbort(mount: Mount): Promise<boolean> {
  await mount.closed;
  if ((await mount.place()) === undefined) return false;
  await systemClock.sleep(FORCED_UNMOUNT_MS);
  return (await mount.place()) !== undefined;
}
