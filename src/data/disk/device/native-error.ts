/** Converts the errno of a native call into an operating error that names the disk and suggests a remedy. */
import { getSystemErrorMap } from 'node:util';
import { errnoName, OperatingError, type ErrnoName } from '../../../base/errors.js';
import type { Status } from '../../../base/native/native-io.js';

const hints: Partial<Record<ErrnoName, string>> = {
  EIO: 'The disk reports an error: check the kernel log (dmesg) and the disk (smartctl).',
  ENOSPC: 'The disk is full: free space on it or add a disk.',
  EROFS: 'The file system is mounted read-only, often after an error: check the kernel log (dmesg).',
  EACCES: 'Check the owner and the mode of the directory.',
  ENODEV: 'The disk is gone: check its cable and its mount.',
  ESTALE: 'Something else is mounted there now: mount the right disk.',
  ETIMEDOUT: 'Check the cable, the power and the kernel log (dmesg) for this disk.',
};

const texts: Partial<Record<ErrnoName, string>> = {
  EBADMSG: 'the record has a wrong checksum or identity',
  ENODATA: 'the file ends before the record does',
  ESTALE: 'the path no longer leads to what was opened',
  EAGAIN: "the disk's I/O queue is full",
};

/**
 * Returns the operating error for a failed native call.
 * @param status negative errno
 * @param action what was tried, as a verb
 * @param directory the disk
 * @param path the file on it
 */
export function nativeError(
  status: Status,
  action: string,
  directory: string,
  path: string | undefined,
): OperatingError {
  const code = errnoName(-status);
  const text = texts[code] ?? getSystemErrorMap().get(status)?.[1] ?? code;
  const isOfDisk = path === undefined || path === '' || path === directory;
  const what = isOfDisk ? '' : ` ${path} on`;
  return new OperatingError(code, `cannot ${action}${what} disk ${directory}: ${text}`, {
    brief: `cannot ${action} ${isOfDisk ? 'its directory' : path}: ${text}`,
    disk: directory,
    path,
    hint: hints[code],
  });
}
