/** Carries out the calls of a mount that change files, and answers those that were made before from their receipts. */
import type { Awaitable } from '../../../base/async/awaitable.js';
import { isErrno, refuse } from '../../../base/errors.js';
import { opensForWrite, S_IFDIR, S_IFLNK, S_IFREG } from '../../../engine/namespace/api/modes.js';
import type {
  Attributes,
  FileCaller,
  Ino,
  OpenFileOffset,
  RecordChange,
} from '../../../engine/namespace/api/namespace.js';
import type { ChangingCalls, SentCaller, Served } from '../protocol.js';
import { receivedCaller, showAttributes, showLookedUp, type CallContext } from './call-context.js';
import type { RemovedDirectories } from './removed-directories.js';

/** The changes that need no session. */
type Changes = Served<Omit<ChangingCalls, 'commit' | 'setLock'>>;

export interface ChangeContext extends CallContext {
  readonly recordChange: RecordChange;
  readonly removed: RemovedDirectories;
  /** Runs a change of a file's content or attributes, and commits it. */
  alone<T>(ino: Ino, change: () => Awaitable<T>): Awaitable<T>;
  /** Has the mounts send their unsaved writes of a file. */
  readonly flushKernel: (ino: Ino) => Promise<void>;
}

export function changingCalls(context: ChangeContext): Changes {
  const { namespace, pool, files, notes, recordChange, flushKernel } = context;
  const by = (caller: SentCaller): FileCaller => ({ ...receivedCaller(caller), recordChange, flushKernel });
  const made = async (making: Awaitable<Attributes>): Promise<Attributes> => showLookedUp(context, await making);
  const place = ({ handle: chosen, offset }: OpenFileOffset): OpenFileOffset => {
    const [ino, handle] = files.file(chosen);
    return { ino, handle, offset };
  };
  const removing = async <T>(parent: Ino, name: string, caller: SentCaller, change: () => Awaitable<T>): Promise<T> => {
    const found = await namespace.lookup(parent, name, caller);
    if (found !== undefined) namespace.forget(found.ino, 1);
    return context.removed.remove(found, change);
  };
  return {
    setattr: (ino, change, caller, chosen) => {
      const handle = chosen === undefined ? undefined : files.file(chosen)[1];
      const set = (): Awaitable<Attributes> => namespace.setattr(ino, change, by(caller), handle);
      // A new flag of chattr(1) waits for the file's batches.
      return change.chattr === undefined ? context.alone(ino, set) : set();
    },
    symlink: (parent, name, target, caller) => made(namespace.symlink(parent, name, target, by(caller))),
    mknod: (parent, name, mode, rdev, caller) => made(namespace.mknod(parent, name, mode, rdev, by(caller))),
    mkdir: (parent, name, mode, caller) => made(namespace.mkdir(parent, name, mode, by(caller))),
    unlink: (parent, name, caller) => namespace.unlink(parent, name, by(caller)),
    rmdir: (parent, name, caller) => removing(parent, name, caller, () => namespace.rmdir(parent, name, by(caller))),
    rename: (parent, name, newParent, newName, flags, caller) => {
      const rename = (): Awaitable<unknown> => namespace.rename(parent, name, newParent, newName, flags, by(caller));
      return flags.exchange ? rename() : removing(newParent, newName, caller, rename);
    },
    link: (ino, parent, name, caller) => made(namespace.link(ino, parent, name, by(caller))),
    create: async (chosen, parent, name, mode, flags, caller) => {
      if (!files.isNew(chosen)) refuse('EBADF', 'the handle is in use');
      const { attributes, handle } =
        name === undefined
          ? await namespace.createUnnamed(parent, mode, flags, by(caller))
          : await namespace.create(parent, name, mode, flags, by(caller));
      await files.keep(namespace, chosen, [attributes.ino, handle], flags);
      notes.roomBytes = opensForWrite(flags) ? files.grantFirst(pool.remoteFiles, chosen) : 0;
      return showLookedUp(context, attributes);
    },
    allocate: (chosen, offset, bytes, mode, caller) => {
      const [ino, handle] = files.file(chosen);
      return context.alone(ino, () => namespace.allocate(ino, handle, offset, bytes, mode, by(caller)));
    },
    copyRange: (source, target, bytes, caller) => {
      const from = place(source);
      const to = place(target);
      return context.alone(to.ino, () => namespace.copyRange(from, to, bytes, by(caller)));
    },
    setxattr: (ino, name, value, flags, caller) => namespace.setxattr(ino, name, value, flags, by(caller)),
    removexattr: (ino, name, caller) => namespace.removexattr(ino, name, by(caller)),
  };
}

/** Returns the attributes of an inode that a change has made, and that another one has removed since. */
function removedInode(ino: Ino, mode: number, { uid, gid }: SentCaller): Attributes {
  const never = { seconds: 0, nanoseconds: 0 };
  const times = { atime: never, mtime: never, ctime: never, btime: undefined };
  return { ino, mode, links: 0, uid, gid, rdev: 0, size: 0, blocks: 0, ...times, provisional: true };
}

/** Returns the answers to changes that have a receipt with this result. Any other has no result. */
export function replayedCalls(context: CallContext, result: number): Partial<Changes> {
  const { namespace, pool, files } = context;
  const current = async (ino: Ino, mode: number, caller: SentCaller): Promise<Attributes> => {
    try {
      return showAttributes(context, await namespace.getattr(ino));
    } catch (thrown) {
      if (!isErrno(thrown, 'ESTALE')) throw thrown;
      return removedInode(ino, mode, caller);
    }
  };
  return {
    setattr: (ino) => namespace.getattr(ino),
    symlink: (_parent, _name, _target, caller) => current(result, S_IFLNK, caller),
    mknod: (_parent, _name, mode, _rdev, caller) => current(result, mode, caller),
    mkdir: (_parent, _name, _mode, caller) => current(result, S_IFDIR, caller),
    link: (_ino, _parent, _name, caller) => current(result, S_IFREG, caller),
    copyRange: () => result,
    create: async (chosen, parent, name, mode, flags, caller) => {
      try {
        const handle = await pool.remoteFiles.reopen(result, flags, name === undefined);
        await files.keep(namespace, chosen, [result, handle], flags);
        return await namespace.getattr(result);
      } catch (thrown) {
        if (!isErrno(thrown, 'ESTALE')) throw thrown;
      }
      // The file has been deleted since, so the caller gets one that has no name either.
      const { attributes, handle } = await namespace.createUnnamed(parent, mode, flags, receivedCaller(caller));
      await files.keep(namespace, chosen, [attributes.ino, handle], flags);
      return showLookedUp(context, attributes);
    },
  };
}
