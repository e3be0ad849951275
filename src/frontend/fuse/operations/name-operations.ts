/** Operations on names: looking up, making, removing, renaming, linking. */
import { when, type Awaitable } from '../../../base/async/awaitable.js';
import { isErrno, OperatingError, orElse } from '../../../base/errors.js';
import { NAME_BYTES_MAX, SYMLINK_BYTES_MAX } from '../../../base/limits.js';
import type { Attributes, Ino, RenameFlags } from '../../../namespace/api/namespace.js';
import type { Context, Operation } from './context.js';
import {
  decodeLink,
  decodeMkdir,
  decodeMknod,
  decodeName,
  decodeRename,
  decodeRename2,
  decodeSymlink,
  type RenameIn,
} from '../wire/decode.js';
import { encodeEntry, encodeNoEntry } from '../wire/encode.js';
import { ENTRY_OUT_BYTES, Opcode, RenameBit } from '../wire/protocol.js';
import type { Request } from '../wire/request.js';

/** The kernel takes names of up to 1024 bytes from its callers. */
export function checked(name: string): string {
  if (name.length > NAME_BYTES_MAX) throw new OperatingError('ENAMETOOLONG', `name of ${name.length} bytes`);
  return name;
}

function renameFlags(flags: number): RenameFlags {
  const known = RenameBit.NOREPLACE | RenameBit.EXCHANGE;
  if ((flags & ~known) !== 0 || flags === known) throw new OperatingError('EINVAL', `rename with flags ${flags}`);
  return { noReplace: flags === RenameBit.NOREPLACE, exchange: flags === RenameBit.EXCHANGE };
}

/** Of directories that have another parent: what the kernel keeps of their listings names the old one. */
export function dropListings(context: Context, moved: readonly Ino[]): Awaitable<void> {
  return moved.length === 0 ? undefined : Promise.all(moved.map((ino) => context.dropPages(ino))).then(() => undefined);
}

/** The inode that has this name; 0: none. */
async function named({ namespace }: Context, request: Request, parent: Ino, name: string): Promise<Ino> {
  const found = await namespace.lookup(parent, name, request);
  if (found !== undefined) namespace.forget(found.ino, 1, false);
  return found?.ino ?? 0;
}

/** Both names are there before and after it: who takes the mount over could not tell whether it was done. Resolves to the first one's inode. */
async function noteExchange(context: Context, request: Request, name: string, newParent: Ino, newName: string): Promise<Ino> {
  const one = await named(context, request, request.ino, name);
  context.state.note(request.number(), one, await named(context, request, newParent, newName));
  return one;
}

/**
 * A change of names that fails while it is made durable may have been made all the same, and may stay. The kernel takes it as not done, and would go on with what it
 * knew of the names for days.
 * @param names parents and names
 * @param wasMade where something may be mounted below what the kernel knows: an older one unmounts that with the name, which is right only if the name leads there no more
 */
export function unsure<T>(
  context: Context,
  change: Awaitable<T>,
  names: readonly (readonly [Ino, string])[],
  wasMade?: () => Promise<boolean>,
): Awaitable<T> {
  if (!(change instanceof Promise)) return change;
  return change.catch(async (thrown: unknown) => {
    const mayBeMade = isErrno(thrown, 'EROFS') || isErrno(thrown, 'EIO') || isErrno(thrown, 'ENOSPC');
    if (mayBeMade && (wasMade === undefined || context.expiresNames() || (await wasMade().catch(orElse(false)))))
      for (const [parent, name] of names) context.dropName(parent, name);
    throw thrown;
  });
}

function renameAs(context: Context, request: Request, { newParent, name, newName, flags }: RenameIn): Awaitable<void> {
  const { namespace, outbox } = context;
  const noted = (flags & RenameBit.EXCHANGE) === 0 ? undefined : noteExchange(context, request, name, newParent, newName);
  const renamed = when(noted, () => namespace.rename(request.ino, checked(name), newParent, checked(newName), renameFlags(flags), request));
  const names = [[request.ino, name] as const, [newParent, newName] as const];
  const wasMade = async (): Promise<boolean> => {
    const ino = await named(context, request, request.ino, name);
    return noted === undefined ? ino === 0 : ino !== (await noted);
  };
  const told = when(unsure(context, renamed, names, wasMade), (moved) => dropListings(context, moved));
  return when(told, () => {
    outbox.done(request);
  });
}

export function nameOperations(context: Context): Map<number, Operation> {
  const { namespace, outbox, validity, retries } = context;

  function entry(request: Request, attributes: Attributes): void {
    encodeEntry(outbox.memory, outbox.reserve(request, ENTRY_OUT_BYTES), attributes, validity);
  }

  function lookup(request: Request): Awaitable<void> {
    const name = checked(decodeName(request));
    const found = retries.isExpected(request.pid)
      ? retries.found(request.pid, () => namespace.lookup(request.ino, name, request))
      : namespace.lookup(request.ino, name, request);
    return when(found, (attributes) => {
      lookedUp(request, attributes);
    });
  }

  function lookedUp(request: Request, found: Attributes | undefined): void {
    if (request.abandoned) {
      // Interrupted and answered meanwhile: the kernel does not know of this lookup.
      if (found !== undefined) namespace.forget(found.ino, 1, false);
    } else if (found !== undefined) entry(request, found);
    else encodeNoEntry(outbox.memory, outbox.reserve(request, ENTRY_OUT_BYTES), validity);
  }

  /** Answers with what was made. */
  function made(request: Request, name: string, attributes: Awaitable<Attributes>): Awaitable<void> {
    return when(unsure(context, attributes, [[request.ino, name]]), (there) => {
      entry(request, there);
    });
  }

  /** Answers that it is gone. */
  function removed(request: Request, name: string, change: Awaitable<void>): Awaitable<void> {
    const wasMade = async (): Promise<boolean> => (await named(context, request, request.ino, name)) === 0;
    return when(unsure(context, change, [[request.ino, name]], wasMade), () => {
      outbox.done(request);
    });
  }

  function symlink(request: Request): Awaitable<void> {
    const { name, target } = decodeSymlink(request);
    if (target.length > SYMLINK_BYTES_MAX) throw new OperatingError('ENAMETOOLONG', `link target of ${target.length} bytes`);
    return made(request, name, namespace.symlink(request.ino, checked(name), target, request));
  }

  function mknod(request: Request): Awaitable<void> {
    const { name, mode, rdev } = decodeMknod(request);
    return made(request, name, namespace.mknod(request.ino, checked(name), mode, rdev, request));
  }

  function mkdir(request: Request): Awaitable<void> {
    const { name, mode } = decodeMkdir(request);
    return made(request, name, namespace.mkdir(request.ino, checked(name), mode, request));
  }

  function unlink(request: Request): Awaitable<void> {
    const name = decodeName(request);
    return removed(request, name, namespace.unlink(request.ino, checked(name), request));
  }

  function rmdir(request: Request): Awaitable<void> {
    const name = decodeName(request);
    return removed(request, name, namespace.rmdir(request.ino, checked(name), request));
  }

  function link(request: Request): Awaitable<void> {
    const { ino, newName } = decodeLink(request);
    return made(request, newName, namespace.link(ino, request.ino, checked(newName), request));
  }

  return new Map<number, Operation>([
    [Opcode.LOOKUP, lookup],
    [Opcode.SYMLINK, symlink],
    [Opcode.MKNOD, mknod],
    [Opcode.MKDIR, mkdir],
    [Opcode.UNLINK, unlink],
    [Opcode.RMDIR, rmdir],
    [Opcode.RENAME, (request) => renameAs(context, request, decodeRename(request))],
    [Opcode.RENAME2, (request) => renameAs(context, request, decodeRename2(request))],
    [Opcode.LINK, link],
  ]);
}
