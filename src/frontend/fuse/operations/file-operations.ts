/** Operations on open files. */
import { Buffer } from 'node:buffer';
import { constants } from 'node:fs/promises';
import { assert } from '../../../base/assert.js';
import { withFinally, when, type Awaitable } from '../../../base/async/awaitable.js';
import { totalLength } from '../../../base/data/bytes.js';
import { isErrno, OperatingError } from '../../../base/errors.js';
import { FUSE_IO_BYTES_MAX, READ_ALONE_BYTES_MAX } from '../../../base/limits.js';
import { appends, createsExclusively, opensForWrite, truncatesOnOpen } from '../../../engine/namespace/api/modes.js';
import type { Attributes, OpenHandle, Ino } from '../../../engine/namespace/api/namespace.js';
import type { SharedFiles } from '../../api/shared-files.js';
import { decodeClosingOwner } from '../wire/locks.js';
import { clearPrivileges } from './attribute-operations.js';
import type { FuseContext, FuseOperation } from './context.js';
import { isControlInode } from '../session/control-directory.js';
import { isSnapshotInode } from '../session/snapshot-directory.js';
import {
  decodeClose,
  decodeCreate,
  decodeFsync,
  decodeOpen,
  decodeRead,
  decodeTmpfile,
  decodeWrite,
  type WriteIn,
} from '../wire/decode.js';
import { encodeEntry, encodeOpen, encodeSize } from '../wire/encode.js';
import { checked, invalidateOnFailure } from './name-operations.js';
import {
  ENTRY_OUT_BYTES,
  FSYNC_DATA_ONLY,
  OPEN_KILL_SUIDGID,
  OPEN_OUT_BYTES,
  Opcode,
  OpenReplyFlag,
  WRITE_OUT_BYTES,
  WriteFlag,
} from '../wire/protocol.js';
import type { FuseRequest } from '../wire/request.js';

/**
 * Returns the flags for a file of the pool whose cached pages are current. The kernel splits a cached write at a page
 * that it lacks, and on a shared mount another machine's append could come between the parts.
 */
export function keepingPages({ shared }: FuseContext, flags: number): number {
  const isDirect = shared !== undefined && opensForWrite(flags) && appends(flags);
  return OpenReplyFlag.KEEP_CACHE | (isDirect ? OpenReplyFlag.DIRECT_IO : 0);
}

/** Returns the flags that tell the kernel how to cache a file that is being opened. */
function cachingOf(context: FuseContext, ino: Ino, flags: number): number {
  if (isControlInode(ino)) return isSnapshotInode(ino) ? OpenReplyFlag.KEEP_CACHE : OpenReplyFlag.DIRECT_IO;
  // All writes pass through the kernel, so its cache stays valid unless some were refused.
  const mayHoldRefusedWrites = context.namespace.distrustsCache?.(ino) === true || context.awaitsInvalidation(ino);
  const caching = keepingPages(context, flags) & (mayHoldRefusedWrites ? ~OpenReplyFlag.KEEP_CACHE : -1);
  // A flush would report the error of another program's mapping. A shared mount needs it to free locks.
  const onlyReads = !opensForWrite(flags) && !truncatesOnOpen(flags) && context.shared === undefined;
  return caching | (onlyReads ? OpenReplyFlag.NOFLUSH : 0);
}

/** The operations that create and release file handles. */
export function openOperations(context: FuseContext): Map<number, FuseOperation> {
  const { namespace, outbox, validity, state, priming } = context;

  function open(request: FuseRequest): Awaitable<void> {
    const { flags, openFlags } = decodeOpen(request);
    const cleared = (openFlags & OPEN_KILL_SUIDGID) === 0 ? undefined : clearPrivileges(context, request);
    const opened = when(cleared, () => namespace.open(request.ino, flags, request));
    // After lost writes, the kernel asks for the file's size again once it has dropped the attributes.
    const sized = (): Awaitable<void> =>
      context.awaitsInvalidation(request.ino) ? context.dropAttributes(request.ino) : undefined;
    return when(opened, (handle) => when(sized(), () => answerOpen(request, handle, flags)));
  }

  function answerOpen(request: FuseRequest, handle: OpenHandle, flags: number): void {
    // A snapshot's files share one handle, which needs neither a release nor a record for the next daemon.
    if (!isSnapshotInode(request.ino)) {
      state.opened(handle, request.ino, flags, false, request.number());
      if (context.kernel().clearsStoredPages) priming.opened(request.ino, handle, flags);
    }
    const caching = cachingOf(context, request.ino, flags);
    encodeOpen(outbox.memory, outbox.reserve(request, OPEN_OUT_BYTES), handle, caching);
  }

  function create(request: FuseRequest): Awaitable<void> {
    const asked = decodeCreate(request);
    const { name, mode, flags } = asked;
    let created: Made;
    try {
      created = namespace.create(request.ino, checked(name), mode, flags, request);
    } catch (thrown) {
      return notCreated(request, asked, thrown);
    }
    const answered = made(request, flags, false, invalidateOnFailure(context, created, [[request.ino, name]]));
    return answered instanceof Promise
      ? answered.catch((thrown: unknown) => notCreated(request, asked, thrown))
      : undefined;
  }

  /**
   * Handles a name that the object store created while the kernel took it for missing. We must not open that file here,
   * because the kernel checks no permissions on a file that it believes to be new. ESTALE makes it look the name up
   * again, but only once. If the name was missing even then, the caller gets a file that the object has already
   * replaced. The object store is still waiting for this directory's lock, so that is a valid order of the two calls.
   */
  function notCreated(
    request: FuseRequest,
    { name, mode, flags }: ReturnType<typeof decodeCreate>,
    thrown: unknown,
  ): Awaitable<void> {
    if (!isErrno(thrown, 'EEXIST') || createsExclusively(flags) || !context.outdated.has(request.ino, name)) {
      throw thrown;
    }
    if (!context.retries.hasMissed(request.pid, request.ino, name)) {
      throw new OperatingError('ESTALE', 'the name was created meanwhile');
    }
    return made(request, flags, true, namespace.createUnnamed(request.ino, mode, flags, request));
  }

  /** O_TMPFILE. */
  function createUnnamed(request: FuseRequest): Awaitable<void> {
    const { mode, flags } = decodeTmpfile(request);
    return made(request, flags, true, namespace.createUnnamed(request.ino, mode, flags, request));
  }

  type Made = Awaitable<{ attributes: Attributes; handle: OpenHandle }>;

  function made(request: FuseRequest, flags: number, unnamed: boolean, file: Made): Awaitable<void> {
    return when(file, ({ attributes, handle }) => {
      state.opened(handle, attributes.ino, flags, unnamed, request.number());
      priming.created(attributes.ino);
      const at = outbox.reserve(request, ENTRY_OUT_BYTES + OPEN_OUT_BYTES);
      const entryEnd = encodeEntry(outbox.memory, at, attributes, validity);
      encodeOpen(outbox.memory, entryEnd, handle, keepingPages(context, flags));
    });
  }

  function release(request: FuseRequest): Awaitable<void> {
    const handle = decodeClose(request);
    // The handle stays recorded until writes made through mmap are committed, because a daemon that takes over in
    // between needs it.
    const released = withFinally(
      () => namespace.release(request.ino, handle),
      () => {
        state.closed(handle);
      },
    );
    return when(released, () => {
      outbox.done(request);
    });
  }

  return new Map<number, FuseOperation>([
    [Opcode.OPEN, open],
    [Opcode.CREATE, create],
    [Opcode.TMPFILE, createUnnamed],
    [Opcode.RELEASE, release],
  ]);
}

export function fileOperations(context: FuseContext): Map<number, FuseOperation> {
  const { namespace, outbox, meters } = context;

  function read(request: FuseRequest): Awaitable<void> {
    const { handle, offset, bytes } = decodeRead(request);
    request.brief = bytes <= READ_ALONE_BYTES_MAX;
    return when(namespace.read(request.ino, handle, offset, Math.min(bytes, FUSE_IO_BYTES_MAX)), (content) => {
      try {
        const total = totalLength(content.pieces);
        assert(total <= bytes, 'a read returned more bytes than were requested');
        outbox.pieces(request, content.pieces);
        meters.readBytes += total;
      } finally {
        content.release();
      }
    });
  }

  function write(request: FuseRequest): Awaitable<void> {
    const asked = decodeWrite(request);
    // The namespace clears the bits for every user but root, even if the kernel does not ask for it.
    const clears =
      (asked.flags & WriteFlag.KILL_SUIDGID) !== 0 || (request.uid !== 0 && (asked.flags & WriteFlag.CACHE) === 0);
    // A shared mount never lets the kernel cache the attributes of a file with unsaved writes.
    const isLeftToNamespace = context.shared !== undefined && request.uid !== 0;
    const clearing = clears && !isLeftToNamespace ? clearPrivileges(context, request) : undefined;
    if (!(clearing instanceof Promise)) return writeNow(request, asked);
    const data = Buffer.from(asked.data); // the batch's memory does not outlive an await
    return clearing.then(() => writeNow(request, { ...asked, data }));
  }

  function writeNow(request: FuseRequest, { handle, offset, flags, fileFlags, data }: WriteIn): Awaitable<void> {
    let written: Awaitable<number>;
    request.writesMapping = (flags & WriteFlag.CACHE) !== 0;
    // The kernel names a lock owner only in a write that bypasses its pages.
    request.writesDirectly = (flags & WriteFlag.LOCK_OWNER) !== 0;
    request.appends = !request.writesMapping && appends(fileFlags);
    try {
      written = namespace.write(request.ino, handle, offset, data, request);
      // The kernel sends no FSYNC after a write with FOPEN_DIRECT_IO, which only a shared mount uses.
      if (context.shared !== undefined && request.writesDirectly && (fileFlags & constants.O_DSYNC) !== 0) {
        written = when(written, (bytes) => when(namespace.fsync(request.ino, handle, false), () => bytes));
      }
    } catch (thrown) {
      return refused(request, thrown);
    }
    if (written instanceof Promise) return writeLater(request, written, data.length);
    meters.writtenBytes += written;
    encodeSize(outbox.memory, outbox.reserve(request, WRITE_OUT_BYTES), written);
  }

  async function writeLater(request: FuseRequest, writing: Promise<number>, length: number): Promise<void> {
    context.writing(length);
    try {
      const written = await writing;
      meters.writtenBytes += written;
      encodeSize(outbox.memory, outbox.reserve(request, WRITE_OUT_BYTES), written);
    } catch (thrown) {
      refused(request, thrown);
    } finally {
      context.writing(-length);
    }
  }

  /** The kernel copies a write into its pages before it sends it, and must not keep the refused bytes. */
  function refused(request: FuseRequest, thrown: unknown): never {
    context.invalidate(request.ino);
    throw thrown;
  }

  function flush(request: FuseRequest): Awaitable<void> {
    const handle = decodeClose(request);
    if (context.shared !== undefined) return flushShared(request, handle, context.shared);
    return when(namespace.flush(request.ino, handle), () => {
      outbox.done(request);
    });
  }

  /** A process that closes any descriptor of a file loses its locks on that file. */
  async function flushShared(request: FuseRequest, handle: OpenHandle, shared: SharedFiles): Promise<void> {
    const owner = decodeClosingOwner(request);
    try {
      await namespace.flush(request.ino, handle);
    } finally {
      await shared.unlockAll(request.ino, handle, owner);
    }
    outbox.done(request);
  }

  async function fsync(request: FuseRequest): Promise<void> {
    const { handle, flags } = decodeFsync(request);
    request.brief = true;
    await namespace.fsync(request.ino, handle, (flags & FSYNC_DATA_ONLY) !== 0);
    outbox.done(request);
  }

  return new Map<number, FuseOperation>([
    [Opcode.READ, read],
    [Opcode.WRITE, write],
    [Opcode.FLUSH, flush],
    [Opcode.FSYNC, fsync],
  ]);
}
