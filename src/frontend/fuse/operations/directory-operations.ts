/**
 * Operations on directories. There are no directory handles: OPENDIR is answered with ENOSYS, which makes the kernel
 * open directories by itself and cache their listings until they change (`fs/fuse/readdir.c`). An offset stands for an
 * entry's cookie, which is never reused within its directory, so it stays valid whatever changes.
 */
import { Buffer } from 'node:buffer';
import { withFinally, when, type Awaitable } from '../../../base/async/awaitable.js';
import { KiB } from '../../../base/limits.js';
import type { DirectoryEntry } from '../../../engine/namespace/api/namespace.js';
import type { FuseContext, FuseOperation } from './context.js';
import { decodeFsync, decodeRead } from '../wire/decode.js';
import { direntBytes, encodeReaddirEntry, encodeOpen } from '../wire/encode.js';
import { Opcode, OPEN_OUT_BYTES } from '../wire/protocol.js';
import type { FuseRequest } from '../wire/request.js';

/** The largest reply to a directory listing. Most programs pass a 32 KiB buffer to getdents(2). */
const FUSE_READDIR_BYTES_MAX = 64 * KiB;
/** Buffers kept for the next listing. */
const SPARE_BUFFERS_MAX = 4;
/** The largest bound whose offsets stay below 2^53. */
const BOUND_MAX = 2 ** 26;

export function directoryOperations(context: FuseContext): Map<number, FuseOperation> {
  const { namespace, outbox, validity } = context;
  const spare: Buffer[] = [];

  function list(request: FuseRequest, plus: boolean): Awaitable<void> {
    const { offset, bytes } = decodeRead(request);
    const place = decodeListingOffset(offset);
    let { bound } = place;
    const buffer = spare.pop() ?? Buffer.allocUnsafe(FUSE_READDIR_BYTES_MAX);
    const limit = Math.min(bytes, buffer.length);
    let at = 0;
    const room = (entry: DirectoryEntry): boolean => {
      bound = entry.lastOffset ?? bound;
      if (entry.nextOffset > bound || at + direntBytes(entry.name.length, plus) > limit) return false;
      const nextOffset = encodeListingOffset({ after: entry.nextOffset, bound });
      at = encodeReaddirEntry(buffer, at, { ...entry, nextOffset }, plus, validity);
      return true;
    };
    return withFinally(
      () =>
        when(namespace.readdir(request.ino, place.after, plus, room), () => {
          outbox.pieces(request, [buffer.subarray(0, at)]);
        }),
      () => {
        if (spare.length < SPARE_BUFFERS_MAX) spare.push(buffer);
      },
    );
  }

  async function fsyncdir(request: FuseRequest): Promise<void> {
    decodeFsync(request);
    request.brief = true;
    await namespace.fsyncdir(request.ino);
    outbox.done(request);
  }

  return new Map<number, FuseOperation>([
    [Opcode.READDIR, (request) => list(request, false)],
    [Opcode.READDIRPLUS, (request) => list(request, true)],
    [Opcode.FSYNCDIR, fsyncdir],
  ]);
}

/** Answers OPENDIR without the flag that lets the kernel cache the listing. The handle is not used. */
export function uncachedDirectories({ outbox }: FuseContext): Map<number, FuseOperation> {
  return new Map<number, FuseOperation>([
    [Opcode.OPENDIR, (request) => void encodeOpen(outbox.memory, outbox.reserve(request, OPEN_OUT_BYTES), 0, 0)],
    [Opcode.RELEASEDIR, (request) => outbox.done(request)],
  ]);
}

interface ListingPlace {
  /** The offset in the namespace. */
  readonly after: number;
  /** Infinity for a listing without one. */
  readonly bound: number;
}

const triangle = (side: number): number => (side * (side + 1)) / 2;

/**
 * Returns the offset that the kernel gets. It also holds the offset of the last entry that the directory had when the
 * listing began, so that entries which are created meanwhile cannot keep it from ending. `after` must not exceed that
 * bound.
 *
 * An even offset is twice the number of that pair in a triangle, which keeps the offsets of most directories within 31
 * bits. An odd one has no such bound.
 */
export function encodeListingOffset({ after, bound }: ListingPlace): number {
  return bound > BOUND_MAX ? 2 * after + 1 : 2 * (triangle(bound) + after);
}

export function decodeListingOffset(offset: number): ListingPlace {
  const number = Math.floor(offset / 2);
  if (offset === 0 || offset % 2 === 1) return { after: number, bound: Infinity };
  const estimate = Math.floor(Math.sqrt(2 * number));
  const bound = triangle(estimate) > number ? estimate - 1 : estimate;
  return { after: number - triangle(bound), bound };
}
