/**
 * The ioctls that tools for local file systems send. Inodes here have no flags (immutable, append-only, no-dump …), extent sizes or project
 * ids. These all read as zero and may be set to zero. Any other value is refused with an error that tools such as chattr(1) can explain.
 */
import { Buffer } from 'node:buffer';
import { OperatingError } from '../../../base/errors.js';
import type { Context, Operation } from './context.js';
import { decodeIoctl } from '../wire/decode.js';
import { encodeIoctl } from '../wire/encode.js';
import { FSXATTR_BYTES, Ioctl, IOCTL_OUT_BYTES, Opcode } from '../wire/protocol.js';
import type { Request } from '../wire/request.js';

/** The reply is an int although the command declares a long. A longer reply would overflow the caller's variable. */
const INT_BYTES = 4;
const NOTHING = Buffer.alloc(0);

/** Accepts only zeros, which change nothing. */
function unchanged(data: Buffer): Buffer {
  if (data.some((byte) => byte !== 0)) throw new OperatingError('ENOTSUP', 'inode flags are not supported');
  return NOTHING;
}

function answer(command: number, data: Buffer): Buffer {
  switch (command) {
    case Ioctl.GETFLAGS:
    case Ioctl.GETVERSION: // always 0, because inode numbers are never reused
      return Buffer.alloc(INT_BYTES);
    case Ioctl.FSGETXATTR:
      return Buffer.alloc(FSXATTR_BYTES);
    case Ioctl.SETFLAGS:
      return unchanged(data.subarray(0, INT_BYTES));
    case Ioctl.FSSETXATTR:
      return unchanged(data.subarray(0, FSXATTR_BYTES));
    case Ioctl.FITRIM:
      throw new OperatingError('ENOTSUP', 'trimming is not supported: space is freed automatically');
    default:
      throw new OperatingError('ENOTTY', `unknown ioctl ${command}`);
  }
}

export function ioctlOperations({ outbox }: Context): Map<number, Operation> {
  async function ioctl(request: Request): Promise<void> {
    const { command, data, answerBytes } = decodeIoctl(request);
    const bytes = answer(command, data).subarray(0, answerBytes);
    encodeIoctl(outbox.memory, outbox.reserve(request, IOCTL_OUT_BYTES + bytes.length), bytes);
  }
  return new Map<number, Operation>([[Opcode.IOCTL, ioctl]]);
}
