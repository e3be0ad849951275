/**
 * Works around a bug in fuse-native 2.2.6: utimens passes the access time twice (FUSE_METHOD_VOID(utimens …) in
 * fuse-native.c), so `cp -p` would set a wrong mtime. The right value follows the access time in the call's record, a
 * fuse_thread_locals_t. The offsets assume 64-bit pointers.
 */
import { OperatingError } from '../../base/errors.js';

const ATIME_AT = 104;
const MTIME_AT = 112;

/**
 * Returns the mtime in milliseconds since 1970.
 * @throws OperatingError EIO if the record does not have the expected layout
 */
export function modifiedMs(record: Buffer, atimeMs: bigint): bigint {
  if (record.length < MTIME_AT + 8 || record.readBigInt64LE(ATIME_AT) !== atimeMs) {
    throw new OperatingError(
      'EIO',
      'cannot set file times: the installed fuse-native does not have the memory layout of version 2.2.6',
    );
  }
  return record.readBigInt64LE(MTIME_AT);
}
