/** The layouts of GETLK, SETLK and SETLKW. Offsets and owners use all 64 bits. */
import type { Buffer } from 'node:buffer';
import { DecodeError } from '../../../base/data/bytes.js';
import type { FileLock } from '../../../metadata/index/schema/mount-rows.js';
import type { LockRequest } from '../../api/shared-files.js';
import type { FuseRequest } from './request.js';

const LOCK_IN_BYTES = 48;
export const LOCK_OUT_BYTES = 24;
/** F_RDLCK, F_WRLCK and F_UNLCK. */
const LockType = { SHARED: 0, EXCLUSIVE: 1, NONE: 2 } as const;
/** FUSE_LK_FLOCK. */
const FLOCK = 1;

/** Decodes fuse_lk_in. @throws DecodeError */
export function decodeLockRequest(request: FuseRequest): LockRequest {
  request.exactly(LOCK_IN_BYTES);
  const body = request.view(0, LOCK_IN_BYTES);
  const type = request.u32(32);
  if (type > LockType.NONE) throw new DecodeError(`lock of type ${type}`);
  return {
    handle: request.u64(0),
    owner: body.readBigUInt64LE(8),
    start: body.readBigUInt64LE(16),
    end: body.readBigUInt64LE(24),
    isExclusive: type === LockType.EXCLUSIVE,
    unlocks: type === LockType.NONE,
    pid: request.u32(36),
    isFlock: (request.u32(40) & FLOCK) !== 0,
  };
}

/** Returns the lock owner of a FLUSH. */
export function decodeClosingOwner(request: FuseRequest): bigint {
  return request.view(16, 8).readBigUInt64LE();
}

/** Writes fuse_lk_out. */
export function encodeConflict(out: Buffer, at: number, lock: FileLock | undefined): void {
  const heldType = lock?.isExclusive === true ? LockType.EXCLUSIVE : LockType.SHARED;
  out.writeBigUInt64LE(lock?.start ?? 0n, at);
  out.writeBigUInt64LE(lock?.end ?? 0n, at + 8);
  out.writeUInt32LE(lock === undefined ? LockType.NONE : heldType, at + 16);
  out.writeUInt32LE(lock?.pid ?? 0, at + 20);
}
