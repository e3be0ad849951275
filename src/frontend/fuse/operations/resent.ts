/**
 * Requests that a daemon had taken and not answered when it ended. The kernel sends them once more to the one that takes the mount over (FUSE_NOTIFY_RESEND, from Linux 6.9
 * on), and nobody knows whether they were carried out. To most it does no harm to be carried out again; the others look first whether it was done.
 *
 * What they find is their own work: before it asks for a change of a name the kernel has looked at that name, it keeps the folder locked until it has an answer, and the mount
 * is the only door. So where a name is there that was to be made, this request has made it, and where one is gone that was to be removed, this request has removed it.
 *
 * When daemons die of them, one after the other, all are refused (`refusals`).
 */
import { OperatingError } from '../../../base/errors.js';
import { isDirectory } from '../../../namespace/api/modes.js';
import type { Attributes, Handle, Ino } from '../../../namespace/api/namespace.js';
import type { Context, Operation } from './context.js';
import {
  decodeCreate,
  decodeLink,
  decodeMkdir,
  decodeMknod,
  decodeName,
  decodeRename,
  decodeRename2,
  decodeSetxattr,
  decodeSymlink,
  decodeWrite,
  decodeXattrName,
  type RenameIn,
} from '../wire/decode.js';
import { encodeEntry, encodeOpen } from '../wire/encode.js';
import { dropListings } from './name-operations.js';
import { ENTRY_OUT_BYTES, OPEN_OUT_BYTES, OpenReplyFlag, Opcode, RenameBit, WriteFlag } from '../wire/protocol.js';
import type { Request } from '../wire/request.js';

/** Says whether a request had been carried out, and has answered it then. Its memory is its own. */
type Done = (request: Request) => Promise<boolean>;

/** Changes of names and attributes. */
function changes(context: Context): [number, Done][] {
  const { namespace, outbox, validity, state } = context;

  const made =
    (nameOf: (request: Request) => string): Done =>
    async (request) => {
      const found = await namespace.lookup(request.ino, nameOf(request), request);
      if (found === undefined) return false;
      encodeEntry(outbox.memory, outbox.reserve(request, ENTRY_OUT_BYTES), found, validity);
      return true;
    };

  /** What has a name; the kernel is not told of this lookup. */
  async function find(request: Request, parent: Ino, name: string): Promise<Attributes | undefined> {
    const found = await namespace.lookup(parent, name, request);
    if (found !== undefined) namespace.forget(found.ino, 1, false);
    return found;
  }

  const doneIf =
    (isDone: (request: Request) => Promise<boolean>): Done =>
    async (request) => {
      const done = await isDone(request);
      if (done) outbox.done(request);
      return done;
    };

  const removed = doneIf(async (request) => (await find(request, request.ino, decodeName(request))) === undefined);

  const renamed = (decode: (request: Request) => RenameIn): Done =>
    doneIf(async (request) => {
      const { name, newParent, newName, flags } = decode(request);
      const back = await find(request, request.ino, name);
      const isExchange = (flags & RenameBit.EXCHANGE) !== 0;
      const isDone = isExchange ? back !== undefined && state.noted(request.number())?.second === back.ino : back === undefined;
      if (!isDone) return false;
      // The daemon may have died before the kernel had dropped them.
      const moved = request.ino === newParent ? [] : [await find(request, newParent, newName), back];
      await dropListings(
        context,
        moved.flatMap((there) => (there !== undefined && isDirectory(there.mode) ? [there.ino] : [])),
      );
      return true;
    });

  /** Nobody looks at an attribute before it is changed, so it was noted whether it was there. */
  const attributeChanged = (nameOf: (request: Request) => string, wasThere: 0 | 1): Done =>
    doneIf(async (request) => {
      const isThere = (await namespace.getxattr(request.ino, nameOf(request))) === undefined ? 0 : 1;
      return state.noted(request.number())?.first === wasThere && isThere !== wasThere;
    });

  return [
    [Opcode.MKDIR, made((request) => decodeMkdir(request).name)],
    [Opcode.MKNOD, made((request) => decodeMknod(request).name)],
    [Opcode.SYMLINK, made((request) => decodeSymlink(request).name)],
    [Opcode.LINK, made((request) => decodeLink(request).newName)],
    [Opcode.UNLINK, removed],
    [Opcode.RMDIR, removed],
    [Opcode.RENAME, renamed(decodeRename)],
    [Opcode.RENAME2, renamed(decodeRename2)],
    [Opcode.SETXATTR, attributeChanged((request) => decodeSetxattr(request, context.setxattrExtended()).name, 0)],
    [Opcode.REMOVEXATTR, attributeChanged(decodeXattrName, 1)],
  ];
}

/** What gives the kernel a handle: it is noted with the number of the request. */
function opens({ namespace, outbox, validity, state }: Context): [number, Done][] {
  function answer(request: Request, file: Attributes, handle: Handle): void {
    const at = outbox.reserve(request, ENTRY_OUT_BYTES + OPEN_OUT_BYTES);
    encodeOpen(outbox.memory, encodeEntry(outbox.memory, at, file, validity), handle, OpenReplyFlag.KEEP_CACHE);
  }

  async function opened(request: Request): Promise<boolean> {
    const file = state.openedBy(request.number());
    if (file === undefined) return false;
    encodeOpen(outbox.memory, outbox.reserve(request, OPEN_OUT_BYTES), file.handle, OpenReplyFlag.KEEP_CACHE);
    return true;
  }

  /** O_TMPFILE. One whose handle was not noted is nobody's, and goes with the next mount. */
  async function madeUnnamed(request: Request): Promise<boolean> {
    const file = state.openedBy(request.number());
    const found = file && (await namespace.lookup(file.ino, '.', request));
    if (file === undefined || found === undefined) return false;
    answer(request, found, file.handle);
    return true;
  }

  async function created(request: Request): Promise<boolean> {
    if (await madeUnnamed(request)) return true;
    const { name, flags } = decodeCreate(request);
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

/** How an operation is served that is asked for again, where that differs. @param operations as they are served otherwise, by opcode */
export function resentOperations(context: Context, operations: readonly (Operation | undefined)[]): Map<number, Operation> {
  return new Map(
    [...changes(context), ...opens(context)].map(([opcode, done]): [number, Operation] => [
      opcode,
      async (request) => {
        if (!(await done(request))) await operations[opcode]?.(request);
      },
    ]),
  );
}

/** A write is refused that an earlier process had taken: nothing that was written to the file with it may be saved without it. @param end of what was to be written */
export type LoseWrite = (ino: Ino, end: number) => void;

/** How operations are refused, by opcode: with EIO, and without leaving anything behind. @param operations as they are served otherwise, by opcode */
export function refusals(context: Context, operations: readonly (Operation | undefined)[], loseWrite: LoseWrite): Map<number, Operation> {
  const { namespace, state } = context;

  function refuse(): never {
    throw new OperatingError('EIO', 'daemons died one after the other when they were sent this again');
  }

  function write(request: Request): void {
    const { offset, data, flags } = decodeWrite(request);
    loseWrite(request.ino, offset + data.length);
    if ((flags & WriteFlag.CACHE) !== 0) context.writebackFailed(request.ino);
    refuse();
  }

  /** The kernel never gets the handle. */
  async function open(request: Request): Promise<void> {
    const file = state.openedBy(request.number());
    if (file !== undefined) {
      state.closed(file.handle);
      await namespace.release(file.ino, file.handle);
    }
    refuse();
  }

  const refused = new Map<number, Operation>([...operations.keys()].map((opcode) => [opcode, refuse]));
  refused.set(Opcode.WRITE, write);
  for (const opcode of [Opcode.OPEN, Opcode.CREATE, Opcode.TMPFILE]) refused.set(opcode, open);
  // The kernel does not look at the answer: the file would stay open as long as the mount.
  refused.delete(Opcode.RELEASE);
  return refused;
}
