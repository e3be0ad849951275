/**
 * Carries out the calls of one mount on the leader. The leader keeps nothing for a mount except its open files, which
 * pin what they read (I5). It drops every lookup at once, so an inode that has been deleted and is not open is stale.
 */
import { Buffer } from 'node:buffer';
import type { Awaitable } from '../../base/async/awaitable.js';
import { refuse } from '../../base/errors.js';
import { FUSE_IO_BYTES_MAX } from '../../base/limits.js';
import { nativeIo } from '../../base/native/native-io.js';
import type { Describe } from '../../frontend/api/mount.js';
import { opensForWrite, truncatesOnOpen } from '../../engine/namespace/api/modes.js';
import type {
  Attributes,
  FileCaller,
  DirectoryEntry,
  OpenHandle,
  Ino,
  Namespace,
} from '../../engine/namespace/api/namespace.js';
import { LISTED_ENTRIES_MAX, OPEN_FILES_MAX } from './limits.js';
import type { ChangingCalls, RepeatableCalls, SentCaller } from './protocol.js';
import { ignoreInCleanup } from '../../base/expected-errors.js';

type Served<Calls> = {
  readonly [Name in keyof Calls]: Calls[Name] extends (...given: infer Given) => infer Result
    ? (...given: Given) => Awaitable<Result extends undefined ? unknown : Result>
    : never;
};

/** An open file, or an inode that is only held. */
interface Open {
  readonly ino: Ino;
  readonly handle: OpenHandle | undefined;
  release(): Awaitable<void>;
}

/** A change comes from a process on this machine. */
function local(caller: SentCaller): FileCaller {
  return { ...caller, inGroup: (gid) => nativeIo().inGroupOf(caller.pid, gid) };
}

export class MountCalls {
  readonly #open = new Map<OpenHandle, Open>();

  constructor(
    private readonly namespace: Namespace,
    private readonly describe: Describe,
    readonly writable: boolean,
  ) {}

  readonly repeatable: Served<Omit<RepeatableCalls, 'hello'>> = {
    lookup: async (parent, name, caller) => {
      const found = await this.namespace.lookup(parent, name, caller);
      return found && this.#forgotten(found);
    },
    getattr: (ino) => this.namespace.getattr(ino),
    readlink: (ino) => this.namespace.readlink(ino),
    readdir: async (ino, offset) => {
      const entries: DirectoryEntry[] = [];
      await this.namespace.readdir(
        ino,
        offset,
        false,
        (entry) => entries.length < LISTED_ENTRIES_MAX && entries.push({ ...entry }) > 0,
      );
      return entries;
    },
    getxattr: (ino, name) => this.namespace.getxattr(ino, name),
    listxattr: (ino) => this.namespace.listxattr(ino),
    describe: (ino, name) => this.describe(ino, name),
    statfs: (ino) => this.namespace.statfs(ino),
    open: async (chosen, ino, flags, caller) => {
      if (opensForWrite(flags) || truncatesOnOpen(flags)) this.checkWritable();
      if (this.#isNew(chosen)) await this.#keepOpenFile(chosen, ino, await this.namespace.open(ino, flags, caller));
    },
    hold: async (chosen, ino) => {
      if (this.#isNew(chosen)) {
        await this.#keep(chosen, { ino, handle: undefined, release: await this.namespace.hold(ino) });
      }
    },
    read: async (chosen, offset, bytes) => {
      const content = await this.namespace.read(...this.#file(chosen), offset, Math.min(bytes, FUSE_IO_BYTES_MAX));
      const copy = Buffer.concat(content.pieces);
      content.release();
      return copy;
    },
    seek: (chosen, offset, whence) => this.namespace.seek(...this.#file(chosen), offset, whence),
    flush: (chosen) => this.namespace.flush(...this.#file(chosen)),
    fsync: (chosen) => this.namespace.fsync(...this.#file(chosen), false),
    release: (chosen) => {
      const open = this.#open.get(chosen);
      this.#open.delete(chosen);
      return open?.release();
    },
    syncAll: () => (this.writable ? this.namespace.syncAll() : undefined),
  };

  readonly changing: Served<ChangingCalls> = {
    setattr: (ino, change, caller, chosen) =>
      this.namespace.setattr(ino, change, local(caller), chosen === undefined ? undefined : this.#file(chosen)[1]),
    symlink: (parent, name, target, caller) => this.#made(this.namespace.symlink(parent, name, target, local(caller))),
    mknod: (parent, name, mode, rdev, caller) =>
      this.#made(this.namespace.mknod(parent, name, mode, rdev, local(caller))),
    mkdir: (parent, name, mode, caller) => this.#made(this.namespace.mkdir(parent, name, mode, local(caller))),
    unlink: (parent, name, caller) => this.namespace.unlink(parent, name, local(caller)),
    rmdir: (parent, name, caller) => this.namespace.rmdir(parent, name, local(caller)),
    rename: (parent, name, newParent, newName, flags, caller) =>
      this.namespace.rename(parent, name, newParent, newName, flags, local(caller)),
    link: (ino, parent, name, caller) => this.#made(this.namespace.link(ino, parent, name, local(caller))),
    create: async (chosen, parent, name, mode, flags, caller) => {
      if (!this.#isNew(chosen)) refuse('EBADF', 'the handle is in use');
      const { attributes, handle } =
        name === undefined
          ? await this.namespace.createUnnamed(parent, mode, flags, local(caller))
          : await this.namespace.create(parent, name, mode, flags, local(caller));
      await this.#keepOpenFile(chosen, attributes.ino, handle);
      return this.#forgotten(attributes);
    },
    write: (chosen, offset, data, caller) => this.namespace.write(...this.#file(chosen), offset, data, local(caller)),
    allocate: (chosen, offset, bytes, mode, caller) =>
      this.namespace.allocate(...this.#file(chosen), offset, bytes, mode, local(caller)),
    copyRange: (source, target, bytes, caller) => {
      const from = this.#file(source.handle);
      const to = this.#file(target.handle);
      const place = ([ino, handle]: [Ino, OpenHandle], offset: number): typeof source => ({ ino, handle, offset });
      return this.namespace.copyRange(place(from, source.offset), place(to, target.offset), bytes, local(caller));
    },
    setxattr: (ino, name, value, flags, caller) => this.namespace.setxattr(ino, name, value, flags, local(caller)),
    removexattr: (ino, name, caller) => this.namespace.removexattr(ino, name, local(caller)),
  };

  checkWritable(): void {
    if (!this.writable) refuse('EROFS', 'only the mount on the leader of the partition is writable');
  }

  /** Closes the files that the mount has left open. No call may be running. */
  async end(): Promise<void> {
    for (const chosen of [...this.#open.keys()]) {
      await (async () => this.repeatable.release(chosen))().catch(ignoreInCleanup);
    }
  }

  #file(chosen: OpenHandle): [Ino, OpenHandle] {
    const open = this.#open.get(chosen);
    return open?.handle === undefined ? refuse('EBADF', 'the file is not open') : [open.ino, open.handle];
  }

  #isNew(chosen: OpenHandle): boolean {
    if (this.#open.has(chosen)) return false;
    return this.#open.size < OPEN_FILES_MAX || refuse('ENFILE', 'the mount has too many open files');
  }

  #keepOpenFile(chosen: OpenHandle, ino: Ino, handle: OpenHandle): Awaitable<void> {
    return this.#keep(chosen, { ino, handle, release: () => this.namespace.release(ino, handle) });
  }

  /** A repeated call may have opened the file in the meantime. */
  #keep(chosen: OpenHandle, open: Open): Awaitable<void> {
    if (this.#open.has(chosen)) return open.release();
    this.#open.set(chosen, open);
  }

  async #made(making: Awaitable<Attributes>): Promise<Attributes> {
    return this.#forgotten(await making);
  }

  #forgotten(attributes: Attributes): Attributes {
    this.namespace.forget(attributes.ino, 1);
    return attributes;
  }
}
