/**
 * The namespace as front ends see it. It differs from the live rows only in a pool with mirrors: it shows a changing
 * mirror in its old state, and refuses changes in a mirror before they reach a write buffer.
 * `transactions/mirror-guard.ts` refuses all others.
 */
import type { Buffer } from 'node:buffer';
import { when, type Awaitable } from '../../base/async/awaitable.js';
import { isErrno, refuse } from '../../base/errors.js';
import { opensForWrite, truncatesOnOpen } from '../namespace/api/modes.js';
import type {
  AttributeChange,
  Attributes,
  FileCaller,
  DirectoryEntry,
  FileSystemStatus,
  OpenHandle,
  Ino,
  OpenFileOffset,
  RenameFlags,
} from '../namespace/api/namespace.js';
import { MirrorError } from '../namespace/api/mirror-error.js';
import type { NamespaceOptions } from './options.js';
import { PoolNamespace } from './pool-namespace.js';
import type { ReadResult } from '../namespace/read/reader.js';
import type { OldTree } from '../history/snapshots/old-state.js';
import { checkNotSplit } from '../namespace/tree/mirror-directories.js';

type Room = (entry: DirectoryEntry) => boolean;

class ServedNamespace extends PoolNamespace {
  get showsOldState(): boolean {
    return this.metadataStore.mirrors.changing !== undefined;
  }

  get #isGuarded(): boolean {
    return this.metadataStore.hasReadOnlyTrees;
  }

  /** @throws MirrorError */
  #checkOutside(ino: Ino): Awaitable<void> {
    const { metadataStore, oldState } = this;
    const mirror = when(
      oldState.treeOf(ino),
      (tree) => tree?.top ?? when(metadataStore.inode(ino), (row) => row && metadataStore.mirrors.of(row)),
    );
    return when(mirror, (found) => {
      if (found !== undefined) throw new MirrorError();
      return metadataStore.splitBuckets.size === 0 ? undefined : checkNotSplit(metadataStore, ino);
    });
  }

  /** The live rows of a changing mirror would give errors that do not fit what the caller sees, such as ENOENT. */
  #inDirectory<T>(parent: Ino, change: () => Awaitable<T>): Awaitable<T> {
    return when(this.#checkOutside(parent), change);
  }

  override lookup(parent: Ino, name: string): Awaitable<Attributes | undefined> {
    if (!this.showsOldState) return super.lookup(parent, name);
    return when(this.oldState.treeOf(parent), (tree) =>
      tree === undefined || (parent === tree.top && name === '..')
        ? this.#lookupOutside(parent, name)
        : tree.lookup(parent, name),
    );
  }

  #lookupOutside(parent: Ino, name: string): Awaitable<Attributes | undefined> {
    const { tree } = this.oldState;
    return when(super.lookup(parent, name), (found) =>
      found !== undefined && found.ino === tree?.top ? tree.getattr(tree.top) : found,
    );
  }

  override getattr(ino: Ino): Awaitable<Attributes> {
    const saved = this.oldState.filesOf(ino);
    if (!this.showsOldState && saved === undefined) return super.getattr(ino);
    return when(
      this.oldState.treeOf(ino),
      (tree) =>
        tree?.getattr(ino) ??
        saved?.getattr(ino).then((attributes) => ({ ...attributes, links: 0 })) ??
        super.getattr(ino),
    );
  }

  override readdir(ino: Ino, offset: number, plus: boolean, room: Room): Awaitable<void> {
    if (!this.showsOldState) return super.readdir(ino, offset, plus, room);
    return when(
      this.oldState.treeOf(ino),
      (tree) => tree?.readdir(ino, offset, plus, room) ?? this.#listOutside(ino, offset, plus, room),
    );
  }

  async #listOutside(ino: Ino, offset: number, plus: boolean, room: Room): Promise<void> {
    const { tree } = this.oldState;
    const holdsTop = plus && tree !== undefined && (await this.metadataStore.inode(tree.top))?.parent === ino;
    const attributes = holdsTop ? await tree.getattr(tree.top) : undefined;
    return super.readdir(ino, offset, plus, (entry) =>
      room(entry.ino === attributes?.ino && entry.attributes !== undefined ? { ...entry, attributes } : entry),
    );
  }

  override readlink(ino: Ino): Awaitable<Buffer> {
    return when(this.oldState.treeOf(ino), (tree) => tree?.files.readlink(ino) ?? super.readlink(ino));
  }

  override getxattr(ino: Ino, name: string): Awaitable<Buffer | undefined> {
    const saved = this.oldState.filesOf(ino);
    if (!this.showsOldState && saved === undefined) return super.getxattr(ino, name);
    return when(
      this.oldState.treeOf(ino),
      (tree) => (tree?.files ?? saved)?.getxattr(ino, name) ?? super.getxattr(ino, name),
    );
  }

  override listxattr(ino: Ino): Awaitable<string[]> {
    return when(
      this.oldState.treeOf(ino),
      (tree) => (tree?.files ?? this.oldState.filesOf(ino))?.listxattr(ino) ?? super.listxattr(ino),
    );
  }

  override async statfs(ino?: Ino): Promise<FileSystemStatus> {
    return super.statfs(ino && ((await this.oldState.treeOf(ino))?.top ?? ino));
  }

  override async fsyncdir(ino: Ino): Promise<void> {
    return super.fsyncdir((await this.oldState.treeOf(ino))?.top ?? ino);
  }

  /** An old state keeps its files by itself. */
  override async hold(ino: Ino): Promise<() => Promise<void>> {
    return this.showsOldState && (await this.oldState.treeOf(ino)) !== undefined
      ? async () => undefined
      : super.hold(ino);
  }

  override open(ino: Ino, flags: number, caller: FileCaller): Awaitable<OpenHandle> {
    if (!this.#isGuarded) return super.open(ino, flags, caller);
    if (opensForWrite(flags) || truncatesOnOpen(flags)) {
      return when(this.#checkOutside(ino), () => super.open(ino, flags, caller));
    }
    return when(this.oldState.treeOf(ino), (tree) =>
      tree ? this.#openOld(tree, ino, flags, caller) : super.open(ino, flags, caller),
    );
  }

  async #openOld(tree: OldTree, ino: Ino, flags: number, caller: FileCaller): Promise<OpenHandle> {
    try {
      return await super.open(ino, flags, caller);
    } catch (error) {
      if (!isErrno(error, 'ESTALE')) throw error;
      return this.oldState.open(tree, ino);
    }
  }

  override read(ino: Ino, handle: OpenHandle, offset: number, bytes: number): Awaitable<ReadResult> {
    return this.oldState.filesOf(ino)?.read(ino, offset, bytes) ?? super.read(ino, handle, offset, bytes);
  }

  override contentAtHand(ino: Ino, handle: OpenHandle, bytesMax: number): readonly Uint8Array[] | undefined {
    return this.oldState.filesOf(ino) ? undefined : super.contentAtHand(ino, handle, bytesMax);
  }

  override seek(ino: Ino, handle: OpenHandle, offset: number, whence: 'data' | 'hole'): Promise<number> {
    return this.oldState.filesOf(ino)?.seek(ino, offset, whence) ?? super.seek(ino, handle, offset, whence);
  }

  override flush(ino: Ino, handle: OpenHandle): Awaitable<void> {
    return this.oldState.filesOf(ino) ? undefined : super.flush(ino, handle);
  }

  override fsync(ino: Ino, handle: OpenHandle): Awaitable<void> {
    return this.oldState.filesOf(ino) ? undefined : super.fsync(ino, handle);
  }

  override release(ino: Ino, handle: OpenHandle): Awaitable<void> {
    return this.oldState.filesOf(ino) ? this.oldState.release(ino, handle) : super.release(ino, handle);
  }

  override async copyRange(
    source: OpenFileOffset,
    target: OpenFileOffset,
    bytes: number,
    caller: FileCaller,
  ): Promise<number> {
    // On EXDEV the kernel falls back to reading and writing.
    if (this.oldState.filesOf(source.ino)) refuse('EXDEV', 'a file that only a snapshot has cannot share its data');
    return super.copyRange(source, target, bytes, caller);
  }

  override setattr(ino: Ino, change: AttributeChange, caller: FileCaller, handle?: OpenHandle): Awaitable<Attributes> {
    if (!this.#isGuarded) return super.setattr(ino, change, caller, handle);
    return when(this.#checkOutside(ino), () => super.setattr(ino, change, caller, handle));
  }

  override unlink(parent: Ino, name: string, caller?: FileCaller): Awaitable<void> {
    return this.showsOldState
      ? this.#inDirectory(parent, () => super.unlink(parent, name, caller))
      : super.unlink(parent, name, caller);
  }

  override rmdir(parent: Ino, name: string, caller?: FileCaller): Awaitable<void> {
    return this.#isGuarded
      ? this.#inDirectory(parent, () => super.rmdir(parent, name, caller))
      : super.rmdir(parent, name, caller);
  }

  override rename(
    parent: Ino,
    name: string,
    newParent: Ino,
    newName: string,
    flags: RenameFlags,
    caller?: FileCaller,
  ): Awaitable<readonly Ino[]> {
    if (!this.#isGuarded) return super.rename(parent, name, newParent, newName, flags, caller);
    return this.#inDirectory(parent, () =>
      this.#inDirectory(newParent, () => super.rename(parent, name, newParent, newName, flags, caller)),
    );
  }

  override mkdir(parent: Ino, name: string, mode: number, caller: FileCaller): Awaitable<Attributes> {
    if (!this.showsOldState) return super.mkdir(parent, name, mode, caller);
    return this.#inDirectory(parent, () => super.mkdir(parent, name, mode, caller));
  }

  override create(
    parent: Ino,
    name: string,
    mode: number,
    flags: number,
    caller: FileCaller,
  ): Awaitable<{ attributes: Attributes; handle: OpenHandle }> {
    if (!this.showsOldState) return super.create(parent, name, mode, flags, caller);
    return this.#inDirectory(parent, () => super.create(parent, name, mode, flags, caller));
  }

  override async createUnnamed(
    parent: Ino,
    mode: number,
    flags: number,
    caller: FileCaller,
  ): Promise<{ attributes: Attributes; handle: OpenHandle }> {
    if (this.#isGuarded) await this.#checkOutside(parent);
    return super.createUnnamed(parent, mode, flags, caller);
  }
}

/**
 * Creates the namespace over an open index and storage layer. A new, writable pool gets its root directory.
 * @throws DecodeError if the pool can only be opened read-only
 */
export async function createNamespace(options: NamespaceOptions): Promise<PoolNamespace> {
  const namespace = new ServedNamespace(options);
  await namespace.start();
  if (options.inherited !== undefined) await namespace.oldState.inherit(options.inherited.files);
  return namespace;
}
