/** Operations on names: looking up, making, removing, renaming, linking. */
import { when, type Awaitable } from '../../../base/async/awaitable.js';
import { isErrno, OperatingError, orElse } from '../../../base/errors.js';
import { NAME_BYTES_MAX, SYMLINK_BYTES_MAX } from '../../../base/limits.js';
import type { Attributes, Ino, RenameFlags } from '../../../engine/namespace/api/namespace.js';
import { SNAPSHOTS_INO } from '../session/snapshot-directory.js';
import { unorderedValidity, type FuseContext, type FuseOperation } from './context.js';
import {
  decodeLinkRequest,
  decodeMkdir,
  decodeMknod,
  decodeNameRequest,
  decodeRename,
  decodeRename2,
  decodeSymlink,
  type RenameIn,
} from '../wire/decode.js';
import { encodeEntry, encodeNoEntry } from '../wire/encode.js';
import { ENTRY_OUT_BYTES, Opcode, RenameBit } from '../wire/protocol.js';
import type { FuseRequest } from '../wire/request.js';

/**
 * How long the kernel may cache a snapshot's name. It is notified of each change, but a crash of the daemon can lose a
 * notification.
 */
const SNAPSHOT_NAME_SECONDS = 1;

/** Checks a name's length, because the kernel passes names of up to 1024 bytes. @throws OperatingError ENAMETOOLONG */
export function checked(name: string): string {
  if (name.length > NAME_BYTES_MAX) throw new OperatingError('ENAMETOOLONG', `name of ${name.length} bytes`);
  return name;
}

function renameFlags(flags: number): RenameFlags {
  const known = RenameBit.NOREPLACE | RenameBit.EXCHANGE;
  if ((flags & ~known) !== 0 || flags === known) throw new OperatingError('EINVAL', `rename with flags ${flags}`);
  return { noReplace: flags === RenameBit.NOREPLACE, exchange: flags === RenameBit.EXCHANGE };
}

/**
 * Drops the kernel's cached listings of directories that moved to another parent, because their `..` entries are out of
 * date.
 */
export function dropListings(context: FuseContext, moved: readonly Ino[]): Awaitable<void> {
  return moved.length === 0 ? undefined : Promise.all(moved.map((ino) => context.dropPages(ino))).then(() => undefined);
}

/** Returns the inode with this name, or 0. */
async function named({ namespace }: FuseContext, request: FuseRequest, parent: Ino, name: string): Promise<Ino> {
  const found = await namespace.lookup(parent, name, request);
  if (found !== undefined) namespace.forget(found.ino, 1, false);
  return found?.ino ?? 0;
}

/**
 * Notes the inodes of both names before an exchange. Both names exist before and after it, so a daemon that takes over
 * could not otherwise tell whether it was done. Resolves to the first name's inode.
 */
async function noteExchange(
  context: FuseContext,
  request: FuseRequest,
  name: string,
  newParent: Ino,
  newName: string,
): Promise<Ino> {
  const one = await named(context, request, request.ino, name);
  context.state.note(request.number(), one, await named(context, request, newParent, newName));
  return one;
}

/**
 * Invalidates the kernel's cached names if a change to them fails. A change that fails while it is being made durable
 * may still have taken effect, whereas the kernel assumes that it did not and would use its cached names for days.
 * @param names pairs of parent and name
 * @param wasMade tests whether the change took effect. Pass it if something may be mounted below a name: kernels before
 * 6.2 unmount that on invalidation, which is right only if the name really has changed.
 */
export function invalidateOnFailure<T>(
  context: FuseContext,
  change: Awaitable<T>,
  names: readonly (readonly [Ino, string])[],
  wasMade?: () => Promise<boolean>,
): Awaitable<T> {
  if (!(change instanceof Promise)) return change;
  return change.catch(async (thrown: unknown) => {
    const mayBeMade = isErrno(thrown, 'EROFS') || isErrno(thrown, 'EIO') || isErrno(thrown, 'ENOSPC');
    if (!mayBeMade) throw thrown;
    const dropsNames = wasMade === undefined || context.kernel().expiresNames || (await wasMade().catch(orElse(false)));
    if (dropsNames) {
      for (const [parent, name] of names) context.dropName(parent, name);
    }
    throw thrown;
  });
}

function renameAs(
  context: FuseContext,
  request: FuseRequest,
  { newParent, name, newName, flags }: RenameIn,
): Awaitable<void> {
  const { namespace, outbox } = context;
  const noted =
    (flags & RenameBit.EXCHANGE) === 0 ? undefined : noteExchange(context, request, name, newParent, newName);
  const renamed = when(noted, () =>
    namespace.rename(request.ino, checked(name), newParent, checked(newName), renameFlags(flags), request),
  );
  const names = [[request.ino, name] as const, [newParent, newName] as const];
  const wasMade = async (): Promise<boolean> => {
    const ino = await named(context, request, request.ino, name);
    return noted === undefined ? ino === 0 : ino !== (await noted);
  };
  const invalidated = when(invalidateOnFailure(context, renamed, names, wasMade), (moved) =>
    dropListings(context, moved),
  );
  return when(invalidated, () => {
    context.outdated.renamed(names);
    outbox.done(request);
  });
}

export function nameOperations(context: FuseContext): Map<number, FuseOperation> {
  const { namespace, outbox, validity, retries } = context;

  function lookup(request: FuseRequest): Awaitable<void> {
    const name = checked(decodeNameRequest(request));
    const cachesMiss = namespace.showsOldState !== true;
    const found = retries.isExpected(request.pid)
      ? retries.found(request.pid, () => namespace.lookup(request.ino, name, request))
      : namespace.lookup(request.ino, name, request);
    return when(found, (attributes) => {
      if (attributes === undefined) retries.missed(request.pid, request.ino, name);
      lookedUp(request, attributes, cachesMiss);
    });
  }

  function lookedUp(request: FuseRequest, found: Attributes | undefined, cachesMiss: boolean): void {
    const valid =
      request.ino === SNAPSHOTS_INO
        ? { ...validity, entrySeconds: Math.min(validity.entrySeconds, SNAPSHOT_NAME_SECONDS) }
        : validity;
    if (request.abandoned) {
      // The request was already answered with EINTR, so the kernel never learns of this lookup.
      if (found !== undefined) namespace.forget(found.ino, 1, false);
    } else if (found !== undefined) {
      encodeEntry(outbox.memory, outbox.reserve(request, ENTRY_OUT_BYTES), found, valid);
    } else {
      encodeNoEntry(
        outbox.memory,
        outbox.reserve(request, ENTRY_OUT_BYTES),
        cachesMiss ? valid : { ...valid, entrySeconds: 0 },
      );
    }
  }

  /** Answers with the new entry. */
  function made(request: FuseRequest, name: string, attributes: Awaitable<Attributes>): Awaitable<void> {
    return when(invalidateOnFailure(context, attributes, [[request.ino, name]]), (there) => {
      encodeEntry(outbox.memory, outbox.reserve(request, ENTRY_OUT_BYTES), there, unorderedValidity(context));
    });
  }

  /** Answers once the name is removed. */
  function removed(request: FuseRequest, name: string, change: Awaitable<void>): Awaitable<void> {
    const wasMade = async (): Promise<boolean> => (await named(context, request, request.ino, name)) === 0;
    return when(invalidateOnFailure(context, change, [[request.ino, name]], wasMade), () => {
      outbox.done(request);
    });
  }

  function symlink(request: FuseRequest): Awaitable<void> {
    const { name, target } = decodeSymlink(request);
    if (target.length > SYMLINK_BYTES_MAX) {
      throw new OperatingError('ENAMETOOLONG', `link target of ${target.length} bytes`);
    }
    return made(request, name, namespace.symlink(request.ino, checked(name), target, request));
  }

  function mknod(request: FuseRequest): Awaitable<void> {
    const { name, mode, rdev } = decodeMknod(request);
    return made(request, name, namespace.mknod(request.ino, checked(name), mode, rdev, request));
  }

  function mkdir(request: FuseRequest): Awaitable<void> {
    const { name, mode } = decodeMkdir(request);
    return made(request, name, namespace.mkdir(request.ino, checked(name), mode, request));
  }

  function unlink(request: FuseRequest): Awaitable<void> {
    const name = decodeNameRequest(request);
    return removed(request, name, namespace.unlink(request.ino, checked(name), request));
  }

  function rmdir(request: FuseRequest): Awaitable<void> {
    const name = decodeNameRequest(request);
    return removed(request, name, namespace.rmdir(request.ino, checked(name), request));
  }

  function link(request: FuseRequest): Awaitable<void> {
    const { ino, newName } = decodeLinkRequest(request);
    return made(request, newName, namespace.link(ino, request.ino, checked(newName), request));
  }

  return new Map<number, FuseOperation>([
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
