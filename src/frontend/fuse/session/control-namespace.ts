/**
 * Adds `/.ostraka` to a namespace. The directory can be looked up but is never listed, so find, rsync, tar and du do
 * not see it. If the pool already has an entry of that name, that entry takes precedence until it is moved or deleted;
 * a new one cannot be created. All other calls go straight to the underlying namespace, without an extra promise.
 */
import { Buffer } from 'node:buffer';
import type { Awaitable } from '../../../base/async/awaitable.js';
import { OperatingError } from '../../../base/errors.js';
import { ROOT_INO } from '../../../metadata/index/schema/inode-row.js';
import type {
  AllocateMode,
  AttributeChange,
  Attributes,
  FileCaller,
  DirectoryEntry,
  FileSystemStatus,
  OpenHandle,
  Ino,
  Namespace,
  OpenFileOffset,
  RenameFlags,
} from '../../../engine/namespace/api/namespace.js';
import { CONTROL_NAME } from '../../../engine/namespace/api/namespace.js';
import { isControlInode, refuseChange, type ControlDirectory } from './control-directory.js';
import {
  isSnapshotInode,
  SNAPSHOTS_INO,
  SNAPSHOTS_NAME,
  type SnapshotDirectory,
  CONTROL_INO,
} from './snapshot-directory.js';

function isControlName(parent: Ino, name: string): boolean {
  return parent === ROOT_INO && name === CONTROL_NAME;
}

export class ControlNamespace implements Namespace {
  readonly #below: Namespace;
  readonly #control: ControlDirectory;
  readonly #snapshots: SnapshotDirectory;

  constructor(below: Namespace, control: ControlDirectory, snapshots: SnapshotDirectory) {
    this.#snapshots = snapshots;
    this.#below = below;
    this.#control = control;
  }

  /**
   * Runs a change to a name. Unless the name is reserved, the change starts synchronously, while the request's memory
   * is still valid.
   * @throws OperatingError EPERM, EROFS
   */
  #guardChange<T>(parent: Ino, name: string, caller: FileCaller, change: () => Awaitable<T>): Awaitable<T> {
    return isControlInode(parent) || isControlName(parent, name) ? this.#ifTaken(parent, caller, change) : change();
  }

  async #ifTaken<T>(parent: Ino, caller: FileCaller, change: () => Awaitable<T>): Promise<T> {
    if (isControlInode(parent) || !(await this.#isTaken(caller))) refuseChange(parent);
    return await change();
  }

  /** True if the pool has its own entry named `.ostraka`. */
  async #isTaken(caller: FileCaller): Promise<boolean> {
    const found = await this.#below.lookup(ROOT_INO, CONTROL_NAME, caller);
    if (found !== undefined) this.#below.forget(found.ino, 1, false);
    return found !== undefined;
  }

  lookup(parent: Ino, name: string, caller: FileCaller): Awaitable<Attributes | undefined> {
    if (isControlInode(parent)) return this.#lookupInside(parent, name, caller);
    return isControlName(parent, name) ? this.#lookupControl(caller) : this.#below.lookup(parent, name, caller);
  }

  async #lookupInside(parent: Ino, name: string, caller: FileCaller): Promise<Attributes | undefined> {
    if (parent === SNAPSHOTS_INO && name === '..') return this.#control.attributes(CONTROL_INO);
    if (isSnapshotInode(parent)) return this.#snapshots.lookup(parent, name);
    if (parent === CONTROL_INO && name === SNAPSHOTS_NAME) return this.#snapshots.getattr(SNAPSHOTS_INO);
    return name === '..' ? this.#below.lookup(ROOT_INO, '.', caller) : this.#control.lookup(parent, name);
  }

  async #lookupControl(caller: FileCaller): Promise<Attributes> {
    return (await this.#below.lookup(ROOT_INO, CONTROL_NAME, caller)) ?? this.#control.attributes(CONTROL_INO);
  }

  hold(ino: Ino): Promise<() => Promise<void>> {
    return isControlInode(ino) ? Promise.resolve(async () => undefined) : this.#below.hold(ino);
  }

  getattr(ino: Ino, handle?: OpenHandle): Awaitable<Attributes> {
    if (!isControlInode(ino)) return this.#below.getattr(ino, handle);
    return isSnapshotInode(ino) ? this.#snapshots.getattr(ino) : this.#control.attributes(ino);
  }

  setattr(ino: Ino, change: AttributeChange, caller: FileCaller, handle?: OpenHandle): Awaitable<Attributes> {
    if (isControlInode(ino)) refuseChange(ino);
    return this.#below.setattr(ino, change, caller, handle);
  }

  forget(ino: Ino, count: number, delivered?: boolean): void {
    if (!isControlInode(ino)) this.#below.forget(ino, count, delivered);
  }

  readlink(ino: Ino): Awaitable<Buffer> {
    if (isSnapshotInode(ino)) return this.#snapshots.readlink(ino);
    if (isControlInode(ino)) throw new OperatingError('EINVAL', 'not a symbolic link');
    return this.#below.readlink(ino);
  }

  symlink(parent: Ino, name: string, target: Uint8Array, caller: FileCaller): Awaitable<Attributes> {
    const copy = isControlName(parent, name) ? Buffer.from(target) : target;
    return this.#guardChange(parent, name, caller, () => this.#below.symlink(parent, name, copy, caller));
  }

  mknod(parent: Ino, name: string, mode: number, rdev: number, caller: FileCaller): Awaitable<Attributes> {
    return this.#guardChange(parent, name, caller, () => this.#below.mknod(parent, name, mode, rdev, caller));
  }

  mkdir(parent: Ino, name: string, mode: number, caller: FileCaller): Awaitable<Attributes> {
    return this.#guardChange(parent, name, caller, () => this.#below.mkdir(parent, name, mode, caller));
  }

  unlink(parent: Ino, name: string, caller: FileCaller): Awaitable<void> {
    return this.#guardChange(parent, name, caller, () => this.#below.unlink(parent, name, caller));
  }

  rmdir(parent: Ino, name: string, caller: FileCaller): Awaitable<void> {
    return this.#guardChange(parent, name, caller, () => this.#below.rmdir(parent, name, caller));
  }

  rename(
    parent: Ino,
    name: string,
    newParent: Ino,
    newName: string,
    flags: RenameFlags,
    caller: FileCaller,
  ): Awaitable<readonly Ino[]> {
    return this.#guardChange(parent, name, caller, () =>
      this.#guardChange(newParent, newName, caller, () =>
        this.#below.rename(parent, name, newParent, newName, flags, caller),
      ),
    );
  }

  link(ino: Ino, newParent: Ino, newName: string, caller: FileCaller): Awaitable<Attributes> {
    if (isControlInode(ino)) refuseChange(ino);
    return this.#guardChange(newParent, newName, caller, () => this.#below.link(ino, newParent, newName, caller));
  }

  open(ino: Ino, flags: number, caller: FileCaller): Awaitable<OpenHandle> {
    if (!isControlInode(ino)) return this.#below.open(ino, flags, caller);
    return isSnapshotInode(ino) ? this.#snapshots.open(ino, flags, caller) : this.#control.open(ino, flags);
  }

  create(
    parent: Ino,
    name: string,
    mode: number,
    flags: number,
    caller: FileCaller,
  ): Awaitable<{ attributes: Attributes; handle: OpenHandle }> {
    return this.#guardChange(parent, name, caller, () => this.#below.create(parent, name, mode, flags, caller));
  }

  async createUnnamed(
    parent: Ino,
    mode: number,
    flags: number,
    caller: FileCaller,
  ): Promise<{ attributes: Attributes; handle: OpenHandle }> {
    if (isControlInode(parent)) refuseChange(parent);
    return this.#below.createUnnamed(parent, mode, flags, caller);
  }

  read(
    ino: Ino,
    handle: OpenHandle,
    offset: number,
    bytes: number,
  ): Awaitable<{ pieces: readonly Uint8Array[]; release(): void }> {
    if (!isControlInode(ino)) return this.#below.read(ino, handle, offset, bytes);
    return isSnapshotInode(ino) ? this.#snapshots.read(ino, handle, offset, bytes) : this.#read(handle, offset, bytes);
  }

  contentAtHand(ino: Ino, handle: OpenHandle, bytesMax: number): readonly Uint8Array[] | undefined {
    return isControlInode(ino) ? undefined : this.#below.contentAtHand(ino, handle, bytesMax);
  }

  #read(handle: OpenHandle, offset: number, bytes: number): { pieces: readonly Uint8Array[]; release(): void } {
    const piece = this.#control.content(handle).subarray(offset, offset + bytes);
    return { pieces: piece.length === 0 ? [] : [piece], release: () => undefined };
  }

  write(ino: Ino, handle: OpenHandle, offset: number, data: Uint8Array, caller: FileCaller): Awaitable<number> {
    return isControlInode(ino) ? refuseChange(ino) : this.#below.write(ino, handle, offset, data, caller);
  }

  flush(ino: Ino, handle: OpenHandle): Awaitable<void> {
    return isControlInode(ino) ? undefined : this.#below.flush(ino, handle);
  }

  fsync(ino: Ino, handle: OpenHandle, dataOnly: boolean): Awaitable<void> {
    return isControlInode(ino) ? undefined : this.#below.fsync(ino, handle, dataOnly);
  }

  release(ino: Ino, handle: OpenHandle): Awaitable<void> {
    return isControlInode(ino) ? this.#control.close(handle) : this.#below.release(ino, handle);
  }

  get showsOldState(): boolean {
    return this.#below.showsOldState === true;
  }

  distrustsCache(ino: Ino): boolean {
    return this.#below.distrustsCache?.(ino) === true;
  }

  openForWriting(ino: Ino): boolean {
    return !isControlInode(ino) && this.#below.openForWriting(ino);
  }

  async seek(ino: Ino, handle: OpenHandle, offset: number, whence: 'data' | 'hole'): Promise<number> {
    if (isSnapshotInode(ino)) return this.#snapshots.seek(ino, handle, offset, whence);
    return isControlInode(ino)
      ? this.#control.seek(handle, offset, whence)
      : this.#below.seek(ino, handle, offset, whence);
  }

  async allocate(
    ino: Ino,
    handle: OpenHandle,
    offset: number,
    bytes: number,
    mode: AllocateMode,
    caller: FileCaller,
  ): Promise<void> {
    if (isControlInode(ino)) refuseChange(ino);
    return this.#below.allocate(ino, handle, offset, bytes, mode, caller);
  }

  async copyRange(source: OpenFileOffset, target: OpenFileOffset, bytes: number, caller: FileCaller): Promise<number> {
    // On EXDEV the kernel falls back to reading and writing.
    if (isControlInode(source.ino) || isControlInode(target.ino)) {
      throw new OperatingError('EXDEV', 'the files in /.ostraka cannot share data with other files');
    }
    return this.#below.copyRange(source, target, bytes, caller);
  }

  readdir(ino: Ino, offset: number, plus: boolean, room: (entry: DirectoryEntry) => boolean): Awaitable<void> {
    if (!isControlInode(ino)) return this.#below.readdir(ino, offset, plus, room);
    if (isSnapshotInode(ino)) return this.#snapshots.readdir(ino, offset, plus, room);
    return this.#control.list(ino, offset, plus, room, !this.#snapshots.isEmpty);
  }

  fsyncdir(ino: Ino): Awaitable<void> {
    return isControlInode(ino) ? undefined : this.#below.fsyncdir(ino);
  }

  setxattr(ino: Ino, name: string, value: Uint8Array, flags: number, caller: FileCaller): Awaitable<void> {
    if (isControlInode(ino)) refuseChange(ino);
    return this.#below.setxattr(ino, name, value, flags, caller);
  }

  getxattr(ino: Ino, name: string): Awaitable<Buffer | undefined> {
    if (!isControlInode(ino)) return this.#below.getxattr(ino, name);
    return isSnapshotInode(ino) ? this.#snapshots.getxattr(ino, name) : undefined;
  }

  listxattr(ino: Ino): Awaitable<string[]> {
    if (!isControlInode(ino)) return this.#below.listxattr(ino);
    return isSnapshotInode(ino) ? this.#snapshots.listxattr(ino) : [];
  }

  removexattr(ino: Ino, name: string, caller: FileCaller): Awaitable<void> {
    if (isControlInode(ino)) refuseChange(ino);
    return this.#below.removexattr(ino, name, caller);
  }

  statfs(ino = ROOT_INO): Awaitable<FileSystemStatus> {
    return this.#below.statfs(isControlInode(ino) ? ROOT_INO : ino);
  }

  syncAll(): Promise<void> {
    return this.#below.syncAll();
  }

  close(): Promise<void> {
    return this.#below.close();
  }
}
