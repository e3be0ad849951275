/**
 * The ioctls that tools for local file systems send. Inodes here have the flags immutable and append-only. All other
 * flags, extent sizes and project ids read as zero and may be set to zero. Any other value is refused with an error
 * that tools such as chattr(1) can explain.
 *
 * Since Linux 5.13 the kernel checks that the caller owns the inode and has CAP_LINUX_IMMUTABLE
 * (`fileattr_set_prepare`). Earlier kernels pass the ioctl on unchecked, so we require root. No kernel enforces the
 * flags for FUSE, or shows them in statx(2).
 */
import { Buffer } from 'node:buffer';
import { OperatingError } from '../../../base/errors.js';
import type { Ino } from '../../../engine/namespace/api/namespace.js';
import { INODE_APPEND_ONLY, INODE_IMMUTABLE } from '../../../metadata/index/schema/inode-row.js';
import type { FuseContext, FuseOperation } from './context.js';
import { decodeIoctl } from '../wire/decode.js';
import { encodeIoctl } from '../wire/encode.js';
import { FSXATTR_BYTES, Ioctl, IOCTL_OUT_BYTES, Opcode } from '../wire/protocol.js';
import type { FuseRequest } from '../wire/request.js';

/** The reply is an int although the command declares a long. A longer reply would overflow the caller's variable. */
const INT_BYTES = 4;
const NOTHING = Buffer.alloc(0);

/** A structure that has the two flags in its first byte. */
interface Layout {
  readonly bytes: number;
  readonly immutable: number;
  readonly appendOnly: number;
}

/** FS_IMMUTABLE_FL and FS_APPEND_FL. */
const FLAGS: Layout = { bytes: INT_BYTES, immutable: 0x10, appendOnly: 0x20 };
/** FS_XFLAG_IMMUTABLE and FS_XFLAG_APPEND in struct fsxattr. */
const FSXATTR: Layout = { bytes: FSXATTR_BYTES, immutable: 0x08, appendOnly: 0x10 };

export function ioctlOperations(context: FuseContext): Map<number, FuseOperation> {
  const { namespace, outbox } = context;

  async function getFlags({ ino }: FuseRequest, layout: Layout): Promise<Buffer> {
    const { chattrFlags = 0 } = await namespace.getattr(ino);
    const bytes = Buffer.alloc(layout.bytes);
    bytes[0] =
      ((chattrFlags & INODE_IMMUTABLE) === 0 ? 0 : layout.immutable) |
      ((chattrFlags & INODE_APPEND_ONLY) === 0 ? 0 : layout.appendOnly);
    return bytes;
  }

  async function setFlags(request: FuseRequest, layout: Layout, data: Buffer): Promise<Buffer> {
    const { ino, uid, gid, pid } = request;
    const [wanted = 0, ...rest] = data.subarray(0, layout.bytes);
    if ((wanted & ~(layout.immutable | layout.appendOnly)) !== 0 || rest.some((byte) => byte !== 0)) {
      throw new OperatingError('ENOTSUP', 'only the inode flags immutable and append-only are supported');
    }
    const [old = 0] = await getFlags(request, layout);
    if (old === wanted) return NOTHING;
    if (uid !== 0) throw new OperatingError('EPERM', 'only root may change the flags immutable and append-only');
    if ((old & wanted & layout.immutable) !== 0) {
      throw new OperatingError('EPERM', 'the other flags of an immutable inode cannot change');
    }
    const chattr = { immutable: (wanted & layout.immutable) !== 0, appendOnly: (wanted & layout.appendOnly) !== 0 };
    const flushKernel = (file: Ino): Promise<void> => context.dropPages(file).then(() => context.awaitWriteBack(file));
    await namespace.setattr(ino, { chattr }, { uid, gid, pid, flushKernel });
    await context.dropAttributes(ino);
    return NOTHING;
  }

  function answer(request: FuseRequest, command: number, data: Buffer): Buffer | Promise<Buffer> {
    switch (command) {
      case Ioctl.GETVERSION: // always 0, because inode numbers are never reused
        return Buffer.alloc(INT_BYTES);
      case Ioctl.GETFLAGS:
        return getFlags(request, FLAGS);
      case Ioctl.FSGETXATTR:
        return getFlags(request, FSXATTR);
      case Ioctl.SETFLAGS:
        return setFlags(request, FLAGS, data);
      case Ioctl.FSSETXATTR:
        return setFlags(request, FSXATTR, data);
      case Ioctl.FITRIM:
        throw new OperatingError('ENOTSUP', 'trimming is not supported: space is freed automatically');
      default:
        throw new OperatingError('ENOTTY', `unknown ioctl ${command}`);
    }
  }

  async function ioctl(request: FuseRequest): Promise<void> {
    const { command, data, answerBytes } = decodeIoctl(request);
    const bytes = (await answer(request, command, data)).subarray(0, answerBytes);
    encodeIoctl(outbox.memory, outbox.reserve(request, IOCTL_OUT_BYTES + bytes.length), bytes);
  }
  return new Map<number, FuseOperation>([[Opcode.IOCTL, ioctl]]);
}
