/** Operations on ranges of open files: LSEEK, FALLOCATE, COPY_FILE_RANGE. */
import { OperatingError } from '../../../base/errors.js';
import { clearPrivileges } from './attribute-operations.js';
import type { FuseContext, FuseOperation } from './context.js';
import { decodeCopyRange, decodeFallocate, decodeLseek } from '../wire/decode.js';
import { encodeLong, encodeSize } from '../wire/encode.js';
import { FallocateBit, LSEEK_OUT_BYTES, Opcode, WRITE_OUT_BYTES, Whence } from '../wire/protocol.js';
import type { FuseRequest } from '../wire/request.js';

/** The largest whole number of pages that a COPY_FILE_RANGE reply can express. */
const COPY_BYTES_MAX = 2 ** 32 - 4096;
const FALLOCATE_BITS = FallocateBit.KEEP_SIZE | FallocateBit.PUNCH_HOLE | FallocateBit.ZERO_RANGE;

export function rangeOperations(context: FuseContext): Map<number, FuseOperation> {
  const { namespace, outbox } = context;

  async function lseek(request: FuseRequest): Promise<void> {
    const { handle, offset, whence } = decodeLseek(request);
    if (whence !== Whence.DATA && whence !== Whence.HOLE) {
      throw new OperatingError('EINVAL', `lseek with whence ${whence}`);
    }
    // The kernel then calls the whole file data, including the writes that we have not seen.
    if (context.kernel().cachesWrites) throw new OperatingError('ENOSYS', 'the holes of the file are not known');
    const found = await namespace.seek(request.ino, handle, offset, whence === Whence.DATA ? 'data' : 'hole');
    encodeLong(outbox.memory, outbox.reserve(request, LSEEK_OUT_BYTES), found);
  }

  async function fallocate(request: FuseRequest): Promise<void> {
    const { handle, offset, bytes, mode } = decodeFallocate(request);
    // The kernel rejects collapse and insert by itself.
    if ((mode & ~FALLOCATE_BITS) !== 0) throw new OperatingError('EOPNOTSUPP', `fallocate with mode ${mode}`);
    const how = {
      keepSize: (mode & FallocateBit.KEEP_SIZE) !== 0,
      punch: (mode & FallocateBit.PUNCH_HOLE) !== 0,
      zero: (mode & FallocateBit.ZERO_RANGE) !== 0,
    };
    if (request.uid !== 0) await clearPrivileges(context, request);
    await namespace.allocate(request.ino, handle, offset, bytes, how, request);
    outbox.done(request);
  }

  async function copy(request: FuseRequest, bytesMax: number): Promise<number> {
    const { handle, offset, targetIno, targetHandle, targetOffset, bytes } = decodeCopyRange(request);
    const source = { ino: request.ino, handle, offset };
    const target = { ino: targetIno, handle: targetHandle, offset: targetOffset };
    if (request.uid !== 0) await clearPrivileges(context, request, targetIno);
    return namespace.copyRange(source, target, Math.min(bytes, bytesMax), request);
  }

  async function copyFileRange(request: FuseRequest): Promise<void> {
    const copied = await copy(request, COPY_BYTES_MAX);
    encodeSize(outbox.memory, outbox.reserve(request, WRITE_OUT_BYTES), copied);
  }

  async function copyFileRange64(request: FuseRequest): Promise<void> {
    const copied = await copy(request, Number.MAX_SAFE_INTEGER);
    encodeLong(outbox.memory, outbox.reserve(request, LSEEK_OUT_BYTES), copied);
  }

  return new Map<number, FuseOperation>([
    [Opcode.LSEEK, lseek],
    [Opcode.FALLOCATE, fallocate],
    [Opcode.COPY_FILE_RANGE, copyFileRange],
    [Opcode.COPY_FILE_RANGE_64, copyFileRange64],
  ]);
}
