/** Operations on open files. */
import { Buffer } from 'node:buffer';
import { constants } from 'node:fs/promises';
import { assert } from '../../../base/assert.js';
import { withFinally, when, type Awaitable } from '../../../base/async/awaitable.js';
import { totalLength } from '../../../base/data/bytes.js';
import { isErrno, OperatingError } from '../../../base/errors.js';
import { FUSE_IO_BYTES_MAX, READ_ALONE_BYTES_MAX } from '../../../base/limits.js';
import { appends, createsExclusively, opensForWrite } from '../../../engine/namespace/api/modes.js';
import type { Attributes, OpenHandle, Ino } from '../../../engine/namespace/api/namespace.js';
import type { SharedFiles } from '../../api/shared-files.js';
import { decodeClosingOwner } from '../wire/locks.js';
import { clearPrivileges } from './attribute-operations.js';
import type { FuseContext, FuseOperation } from './context.js';
import { writeBehindRead, wrongSizeError } from '../cache/stale-files.js';
import { isControlInode } from '../session/control-directory.js';
import type { WriteCall } from '../session/readers.js';
import { isSnapshotInode } from '../session/snapshot-directory.js';
import {
  decodeClose,
  decodeCreate,
  decodeFsync,
  decodeOpen,
  decodeRead,
  decodeReadFlags,
  decodeTmpfile,
  decodeWrite,
  type ReadIn,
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

/**
 * Returns the flags that tell the kernel how to cache a file that is being opened. ../README.md explains why
 * FOPEN_DIRECT_IO must not be mixed with the write-back cache.
 */
function cachingOf(context: FuseContext, ino: Ino, flags: number): number {
  if (isControlInode(ino)) return isSnapshotInode(ino) ? OpenReplyFlag.KEEP_CACHE : OpenReplyFlag.DIRECT_IO;
  // All writes pass through the kernel, so its cache stays valid unless some were refused.
  const mayHoldRefusedWrites = context.namespace.distrustsCache?.(ino) === true || context.awaitsInvalidation(ino);
  return keepingPages(context, flags) & (mayHoldRefusedWrites ? ~OpenReplyFlag.KEEP_CACHE : -1);
}

/**
 * Corrects the kernel's size of a file that is being opened after a failed write. Returns false if the size may stay
 * too small.
 */
function correctSize(context: FuseContext, ino: Ino): Awaitable<boolean> {
  // Without the write-back cache, the kernel asks for the size again once it has dropped the attributes.
  if (context.awaitsInvalidation(ino) && !context.kernel().ownsSizes) {
    return context.dropAttributes(ino).then(() => true);
  }
  // The first raise may have failed, or been overtaken by the truncation that the kernel was still applying.
  context.staleFiles.raiseSize(ino);
  return context.staleFiles.raised(ino);
}

/**
 * Makes the kernel send a GETATTR before the first write. That request may refuse the write, and its answer has the
 * short validity after which a writer notices a dead daemon.
 */
function announceWrites(context: FuseContext, ino: Ino, flags: number): Awaitable<void> {
  return opensForWrite(flags) && context.kernel().ownsSizes ? context.dropAttributes(ino) : undefined;
}

/** The operations that create and release file handles. */
export function openOperations(context: FuseContext): Map<number, FuseOperation> {
  const { namespace, outbox, validity, state, priming } = context;

  function open(request: FuseRequest): Awaitable<void> {
    const { flags, openFlags } = decodeOpen(request);
    const cleared = (openFlags & OPEN_KILL_SUIDGID) === 0 ? undefined : clearPrivileges(context, request);
    const opened = when(cleared, () => namespace.open(request.ino, flags, request));
    return when(opened, (handle) =>
      when(announceWrites(context, request.ino, flags), () =>
        when(correctSize(context, request.ino), (isCorrect) => answerOpen(request, handle, flags, isCorrect)),
      ),
    );
  }

  /** A writer gets its handle even if the size is wrong, because it may be about to replace the content. */
  function answerOpen(
    request: FuseRequest,
    handle: OpenHandle,
    flags: number,
    hasCorrectSize: boolean,
  ): Awaitable<void> {
    if (!hasCorrectSize && !opensForWrite(flags)) {
      return when(namespace.release(request.ino, handle), () => {
        throw wrongSizeError();
      });
    }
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

function readOperation({ namespace, outbox, meters, staleFiles }: FuseContext): FuseOperation {
  function read(request: FuseRequest): Awaitable<void> {
    const asked = decodeRead(request);
    request.brief = asked.bytes <= READ_ALONE_BYTES_MAX;
    if (!staleFiles.lacks(request.ino, asked.offset, asked.offset + asked.bytes)) {
      return readNow(request, asked, undefined);
    }
    return writeBehindRead(decodeReadFlags(request), request.pid).then((write) => readNow(request, asked, write));
  }

  function readNow(
    request: FuseRequest,
    { handle, offset, bytes }: ReadIn,
    write: WriteCall | undefined,
  ): Awaitable<void> {
    return when(namespace.read(request.ino, handle, offset, Math.min(bytes, FUSE_IO_BYTES_MAX)), (content) => {
      try {
        // Staleness is checked last, because a write may fail while the read waits for a disk.
        if (write === undefined) staleFiles.check(request.ino, offset, offset + bytes);
        else staleFiles.checkFill(request.ino, handle, offset, offset + bytes, write);
        const total = totalLength(content.pieces);
        assert(total <= bytes, 'a read returned more bytes than were requested');
        outbox.pieces(request, content.pieces);
        meters.readBytes += total;
      } finally {
        content.release();
      }
    });
  }

  return read;
}

export function fileOperations(context: FuseContext): Map<number, FuseOperation> {
  const { namespace, outbox, meters } = context;

  function write(request: FuseRequest): Awaitable<void> {
    const asked = decodeWrite(request);
    // The namespace clears the bits for every user but root, even if the kernel does not ask for it.
    const clears =
      (asked.flags & WriteFlag.KILL_SUIDGID) !== 0 || (request.uid !== 0 && (asked.flags & WriteFlag.CACHE) === 0);
    // A shared mount never lets the kernel cache the attributes of a file with unsaved writes.
    const isLeftToNamespace = context.shared !== undefined && request.uid !== 0;
    if (!clears || isLeftToNamespace) return writeNow(request, asked);
    const data = Buffer.from(asked.data); // the batch's memory does not outlive an await
    return clearPrivileges(context, request).then(() => writeNow(request, { ...asked, data }));
  }

  function writeNow(request: FuseRequest, { handle, offset, flags, fileFlags, data }: WriteIn): Awaitable<void> {
    let written: Awaitable<number>;
    request.writesFromCache = (flags & WriteFlag.CACHE) !== 0;
    // The kernel names a lock owner only in a write that bypasses its pages.
    request.writesDirectly = (flags & WriteFlag.LOCK_OWNER) !== 0;
    request.appends = !request.writesFromCache && appends(fileFlags);
    request.writesThrough =
      !request.writesFromCache && ((fileFlags & constants.O_DIRECT) === 0 || !request.datesContent);
    try {
      written = namespace.write(request.ino, handle, offset, data, request);
      // A daemon of an earlier release may have opened the file with FOPEN_DIRECT_IO. The kernel then sends no FSYNC.
      // On a shared mount, a sync may wait for a page that any other write keeps locked.
      const maySync = context.shared === undefined || request.writesDirectly;
      if (maySync && request.writesThrough && (fileFlags & constants.O_DSYNC) !== 0) {
        written = when(written, (bytes) => when(namespace.fsync(request.ino, handle, false), () => bytes));
      }
    } catch (thrown) {
      refused(request, flags, data.length, thrown);
      return;
    }
    if (written instanceof Promise) return writeLater(request, flags, written, data.length);
    meters.writtenBytes += written;
    encodeSize(outbox.memory, outbox.reserve(request, WRITE_OUT_BYTES), written);
  }

  async function writeLater(
    request: FuseRequest,
    flags: number,
    writing: Promise<number>,
    length: number,
  ): Promise<void> {
    context.writing(length);
    try {
      const written = await writing;
      meters.writtenBytes += written;
      encodeSize(outbox.memory, outbox.reserve(request, WRITE_OUT_BYTES), written);
    } catch (thrown) {
      refused(request, flags, length, thrown);
    } finally {
      context.writing(-length);
    }
  }

  /** @throws the write's error, if the kernel is to receive it */
  function refused(request: FuseRequest, flags: number, length: number, thrown: unknown): void {
    const cached = (flags & WriteFlag.CACHE) !== 0;
    // Without the write-back cache, the kernel still copies a write into its pages before it sends it.
    if (cached || !request.datesContent) context.writebackFailed(request.ino);
    // The kernel turns every write-back error except ENOSPC into EIO. So we report success, and GETATTR, FSYNC or FLUSH
    // returns the error.
    if (!cached || !(isErrno(thrown, 'EDQUOT') || isErrno(thrown, 'EPERM'))) throw thrown;
    encodeSize(outbox.memory, outbox.reserve(request, WRITE_OUT_BYTES), length);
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
    [Opcode.READ, readOperation(context)],
    [Opcode.WRITE, write],
    [Opcode.FLUSH, flush],
    [Opcode.FSYNC, fsync],
  ]);
}
