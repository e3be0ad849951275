/**
 * Serves requests that a daemon had read but not answered when it ended. The kernel resends them to the daemon that
 * takes over (FUSE_NOTIFY_RESEND, Linux 6.9 and later), which does not know whether they were carried out. Most are
 * safe to repeat. The others first check whether their work is already done.
 *
 * The kernel looks a name up before it requests a change, and it keeps the directory locked until it has the reply. So
 * if a name to be created exists, this request created it, and if a name to be removed is gone, this request removed
 * it. The exception is a name that the object store has changed. Its notification is still waiting for that lock, and
 * the request counts as the later of the two changes.
 *
 * On a shared mount, other machines change names too. Its namespace recognises a change by the request's number.
 *
 * If several daemons in a row die right after a takeover, the next one refuses all resent requests (`refusals`).
 */
import { OperatingError } from '../../../base/errors.js';
import { isDirectory } from '../../../engine/namespace/api/modes.js';
import type { Attributes, OpenHandle, Ino } from '../../../engine/namespace/api/namespace.js';
import type { FuseContext, FuseOperation } from './context.js';
import {
  decodeCreate,
  decodeLinkRequest,
  decodeMkdir,
  decodeMknod,
  decodeNameRequest,
  decodeOpen,
  decodeRename,
  decodeRename2,
  decodeSetxattr,
  decodeSymlink,
  decodeTmpfile,
  decodeXattrName,
  type RenameIn,
} from '../wire/decode.js';
import { encodeEntry, encodeOpen } from '../wire/encode.js';
import { keepingPages } from './file-operations.js';
import { dropListings } from './name-operations.js';
import { ENTRY_OUT_BYTES, OPEN_OUT_BYTES, Opcode, RenameBit } from '../wire/protocol.js';
import type { FuseRequest } from '../wire/request.js';

/**
 * Answers the request and returns true if it had already been carried out. The request has its own copy of its memory.
 */
type Done = (request: FuseRequest) => Promise<boolean>;

/** Changes of names and attributes. */
function changes(context: FuseContext): [number, Done][] {
  const { namespace, outbox, validity, state, outdated } = context;

  const made =
    (nameOf: (request: FuseRequest) => string): Done =>
    async (request) => {
      if (outdated.has(request.ino, nameOf(request))) return false;
      const found = await namespace.lookup(request.ino, nameOf(request), request);
      if (found === undefined) return false;
      encodeEntry(outbox.memory, outbox.reserve(request, ENTRY_OUT_BYTES), found, validity);
      return true;
    };

  /** Looks a name up without adding to the kernel's lookup count. */
  async function find(request: FuseRequest, parent: Ino, name: string): Promise<Attributes | undefined> {
    const found = await namespace.lookup(parent, name, request);
    if (found !== undefined) namespace.forget(found.ino, 1, false);
    return found;
  }

  const doneIf =
    (isDone: (request: FuseRequest) => Promise<boolean>): Done =>
    async (request) => {
      const done = await isDone(request);
      if (done) outbox.done(request);
      return done;
    };

  const removed = doneIf(
    async (request) => (await find(request, request.ino, decodeNameRequest(request))) === undefined,
  );

  const renamed = (decode: (request: FuseRequest) => RenameIn): Done =>
    doneIf(async (request) => {
      const { name, newParent, newName, flags } = decode(request);
      const back = await find(request, request.ino, name);
      const isExchange = (flags & RenameBit.EXCHANGE) !== 0;
      const isDone = isExchange
        ? back !== undefined && state.noted(request.number())?.second === back.ino
        : back === undefined;
      if (!isDone || (outdated.has(request.ino, name) && (await find(request, newParent, newName)) === undefined)) {
        return false;
      }
      // The daemon may have died before the kernel dropped the listings of moved directories.
      const moved = request.ino === newParent ? [] : [await find(request, newParent, newName), back];
      await dropListings(
        context,
        moved.flatMap((there) => (there !== undefined && isDirectory(there.mode) ? [there.ino] : [])),
      );
      outdated.renamed([
        [request.ino, name],
        [newParent, newName],
      ]);
      return true;
    });

  /** The kernel does not check an attribute before changing it, so a note records whether it existed. */
  const attributeChanged = (nameOf: (request: FuseRequest) => string, wasThere: 0 | 1): Done =>
    doneIf(async (request) => {
      const isThere = (await namespace.getxattr(request.ino, nameOf(request))) === undefined ? 0 : 1;
      return state.noted(request.number())?.first === wasThere && isThere !== wasThere;
    });

  return [
    [Opcode.MKDIR, made((request) => decodeMkdir(request).name)],
    [Opcode.MKNOD, made((request) => decodeMknod(request).name)],
    [Opcode.SYMLINK, made((request) => decodeSymlink(request).name)],
    [Opcode.LINK, made((request) => decodeLinkRequest(request).newName)],
    [Opcode.UNLINK, removed],
    [Opcode.RMDIR, removed],
    [Opcode.RENAME, renamed(decodeRename)],
    [Opcode.RENAME2, renamed(decodeRename2)],
    [Opcode.SETXATTR, attributeChanged((request) => decodeSetxattr(request, context.kernel().extendsSetxattr).name, 0)],
    [Opcode.REMOVEXATTR, attributeChanged(decodeXattrName, 1)],
  ];
}

/** Requests that return a handle. The mount state records each handle with the number of its request. */
function opens(context: FuseContext): [number, Done][] {
  const { namespace, outbox, validity, state, outdated } = context;

  function answer(request: FuseRequest, file: Attributes, handle: OpenHandle): void {
    const at = outbox.reserve(request, ENTRY_OUT_BYTES + OPEN_OUT_BYTES);
    const { flags } = request.opcode === Opcode.CREATE ? decodeCreate(request) : decodeTmpfile(request);
    encodeOpen(outbox.memory, encodeEntry(outbox.memory, at, file, validity), handle, keepingPages(context, flags));
  }

  async function opened(request: FuseRequest): Promise<boolean> {
    const file = state.openedBy(request.number());
    if (file === undefined) return false;
    const caching = keepingPages(context, decodeOpen(request).flags);
    encodeOpen(outbox.memory, outbox.reserve(request, OPEN_OUT_BYTES), file.handle, caching);
    return true;
  }

  /** O_TMPFILE. If the handle was not recorded, the first inode is an orphan, which the next mount removes. */
  async function madeUnnamed(request: FuseRequest): Promise<boolean> {
    const file = state.openedBy(request.number());
    const found = file && (await namespace.lookup(file.ino, '.', request));
    if (file === undefined || found === undefined) return false;
    answer(request, found, file.handle);
    return true;
  }

  async function created(request: FuseRequest): Promise<boolean> {
    if (await madeUnnamed(request)) return true;
    const { name, flags } = decodeCreate(request);
    if (context.shared !== undefined || outdated.has(request.ino, name)) return false;
    const found = await namespace.lookup(request.ino, name, request);
    if (found === undefined) return false;
    const handle = await namespace.open(found.ino, flags, request);
    state.opened(handle, found.ino, flags, false, request.number());
    answer(request, found, handle);
    return true;
  }

  return [
    [Opcode.OPEN, opened],
    [Opcode.CREATE, created],
    [Opcode.TMPFILE, madeUnnamed],
  ];
}

/**
 * Returns the handlers for resent requests that need special treatment.
 * @param operations the normal handlers, by opcode
 */
export function resentOperations(
  context: FuseContext,
  operations: readonly (FuseOperation | undefined)[],
): Map<number, FuseOperation> {
  const checked = context.shared === undefined ? changes(context) : [];
  return new Map(
    [...checked, ...opens(context)].map(([opcode, done]): [number, FuseOperation] => [
      opcode,
      async (request) => {
        if (!(await done(request))) await operations[opcode]?.(request);
      },
    ]),
  );
}

/** Reports that a resent write was refused. The earlier daemon may have recorded a part of it. */
export type LoseWrite = (ino: Ino) => void;

/**
 * Returns handlers that refuse resent requests with EIO and leak no handle.
 * @param operations the normal handlers, by opcode
 */
export function refusals(
  context: FuseContext,
  operations: readonly (FuseOperation | undefined)[],
  loseWrite: LoseWrite,
): Map<number, FuseOperation> {
  const { namespace, state } = context;

  function refuse(): never {
    throw new OperatingError(
      'EIO',
      'refused a resent request, because several daemons in a row died right after taking over',
    );
  }

  function write(request: FuseRequest): void {
    loseWrite(request.ino);
    context.invalidate(request.ino);
    refuse();
  }

  /** The kernel never gets the handle. */
  async function open(request: FuseRequest): Promise<void> {
    const file = state.openedBy(request.number());
    if (file !== undefined) {
      state.closed(file.handle);
      await namespace.release(file.ino, file.handle);
    }
    refuse();
  }

  const refused = new Map<number, FuseOperation>([...operations.keys()].map((opcode) => [opcode, refuse]));
  refused.set(Opcode.WRITE, write);
  for (const opcode of [Opcode.OPEN, Opcode.CREATE, Opcode.TMPFILE]) refused.set(opcode, open);
  // RELEASE is still served. The kernel ignores its reply, so the file would otherwise stay open until the mount ends.
  refused.delete(Opcode.RELEASE);
  return refused;
}
