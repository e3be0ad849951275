/**
 * Implements libfuse's operations on names, attributes and listings. file-operations.ts has open files and extended
 * attributes.
 */
import { Buffer } from 'node:buffer';
import { OperatingError } from '../../base/errors.js';
import { SYMLINK_BYTES_MAX } from '../../base/limits.js';
import type {
  AttributeChange,
  FileCaller,
  DirectoryEntry,
  Ino,
  Namespace,
} from '../../engine/namespace/api/namespace.js';
import type { Describe } from '../api/mount.js';
import { FUSE_REQUESTS_MAX } from '../limits.js';
import type { OpenFiles } from './open-files.js';
import type { Paths } from './paths.js';
import { entryNumbers, checkedUtf8, statfsNumbers, statNumbers, toPackageText, bigintMsToTime } from './values.js';

export interface FuseNativeContext {
  readonly namespace: Namespace;
  /** Used for every call, because the package does not identify the caller. */
  readonly caller: FileCaller;
  readonly paths: Paths;
  readonly files: OpenFiles;
  readonly describe: Describe | undefined;
  /** True if other users have access to the mount. */
  readonly allowOther: boolean;
}

const PLAIN = { noReplace: false, exchange: false };
const PERMISSIONS = 0o7777;
const SET_ID = 0o6000;
/** The id that tells chown(2) to leave the user or group unchanged. */
const UNCHANGED = 2 ** 32 - 1;

/**
 * Returns the mode for a new file. The file belongs to this process's user, so it must not be set-id if another user
 * may have made it.
 */
export function madeMode({ allowOther }: FuseNativeContext, mode: number): number {
  return allowOther ? mode & ~SET_ID : mode;
}

/** Operations on attributes of an inode at a path. */
export class AttributeOperations {
  constructor(readonly context: FuseNativeContext) {}

  async getattr(path: string): Promise<Uint32Array> {
    const { namespace, paths } = this.context;
    return statNumbers(await namespace.getattr(await paths.ino(path)));
  }

  async #change(path: string, change: AttributeChange): Promise<void> {
    const { namespace, paths, caller } = this.context;
    await namespace.setattr(await paths.ino(path), change, caller);
  }

  chmod(path: string, mode: number): Promise<void> {
    return this.#change(path, { mode: mode & PERMISSIONS });
  }

  chown(path: string, uid: number, gid: number): Promise<void> {
    return this.#change(path, { ...(uid !== UNCHANGED && { uid }), ...(gid !== UNCHANGED && { gid }) });
  }

  /** Updates mtime even if the size stays the same. */
  truncate(path: string, size: number): Promise<void> {
    return this.#change(path, { size, mtime: 'now' });
  }

  utimens(path: string, atimeMs: bigint, mtimeMs: bigint): Promise<void> {
    return this.#change(path, { atime: bigintMsToTime(atimeMs), mtime: bigintMsToTime(mtimeMs) });
  }

  async readlink(path: string): Promise<string> {
    const { namespace, paths } = this.context;
    return toPackageText(await namespace.readlink(await paths.ino(path)));
  }

  /** Reports the quota that covers the path, if there is one. */
  async statfs(path: string): Promise<Uint32Array> {
    const { namespace, paths } = this.context;
    return statfsNumbers(await namespace.statfs(await paths.ino(path)));
  }
}

/** Operations on names. */
export class NameOperations {
  constructor(readonly context: FuseNativeContext) {}

  async mknod(path: string, mode: number, rdev: number): Promise<void> {
    const { namespace, paths, caller } = this.context;
    const place = await paths.newPlace(path);
    paths.made(
      place,
      (await namespace.mknod(place.parent, place.name, madeMode(this.context, mode), rdev, caller)).ino,
    );
  }

  async mkdir(path: string, mode: number): Promise<void> {
    const { namespace, paths, caller } = this.context;
    const place = await paths.newPlace(path);
    paths.made(place, (await namespace.mkdir(place.parent, place.name, mode, caller)).ino);
  }

  async symlink(target: string, path: string): Promise<void> {
    const { namespace, paths, caller } = this.context;
    const bytes = Buffer.from(checkedUtf8(target), 'utf8');
    if (bytes.length > SYMLINK_BYTES_MAX) {
      throw new OperatingError('ENAMETOOLONG', `link target of ${bytes.length} bytes`);
    }
    const place = await paths.newPlace(path);
    paths.made(place, (await namespace.symlink(place.parent, place.name, bytes, caller)).ino);
  }

  async link(from: string, to: string): Promise<void> {
    const { namespace, paths, caller } = this.context;
    const place = await paths.newPlace(to);
    paths.made(place, (await namespace.link(await paths.ino(from), place.parent, place.name, caller)).ino);
  }

  async unlink(path: string): Promise<void> {
    const { namespace, paths, caller } = this.context;
    const place = await paths.place(path);
    paths.changed(place);
    await namespace.unlink(place.parent, place.name, caller);
  }

  async rmdir(path: string): Promise<void> {
    const { namespace, paths, caller } = this.context;
    const place = await paths.place(path);
    paths.changed(place);
    await namespace.rmdir(place.parent, place.name, caller);
  }

  async rename(from: string, to: string): Promise<void> {
    const { namespace, paths, files, caller } = this.context;
    const source = await paths.place(from);
    const target = await paths.newPlace(to);
    if (paths.hides(source, target) && files.isOpen(await paths.ino(from))) {
      await paths.hide(source, target);
      return;
    }
    paths.changed(source, target);
    await namespace.rename(source.parent, source.name, target.parent, target.name, PLAIN, caller);
    paths.changed(source, target);
  }

  /** Returns all names of a directory at once, as the package requires, with the type and inode of each. */
  async readdir(path: string): Promise<readonly [names: string[], numbers: Uint32Array[]]> {
    const ino = await this.context.paths.ino(path);
    const names: string[] = [];
    const numbers: Uint32Array[] = [];
    for await (const entry of this.#entries(ino)) {
      names.push(toPackageText(entry.name));
      numbers.push(entryNumbers(entry.ino, entry.type));
    }
    return [names, numbers];
  }

  /** Lists in steps, so that a large directory does not delay other requests. */
  async *#entries(ino: Ino): AsyncGenerator<DirectoryEntry> {
    const { namespace } = this.context;
    for (let offset = 0; ;) {
      const some: DirectoryEntry[] = [];
      await namespace.readdir(ino, offset, false, (entry) => some.length < FUSE_REQUESTS_MAX && some.push(entry) > 0);
      yield* some;
      const last = some.at(-1);
      if (last === undefined) return;
      offset = last.nextOffset;
    }
  }

  async fsyncdir(path: string): Promise<void> {
    const { namespace, paths } = this.context;
    await namespace.fsyncdir(await paths.ino(path));
  }
}
