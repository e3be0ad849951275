/** The namespace of a mount on a node. It passes each request to the cache or the leader of the right partition. */
import { Buffer } from 'node:buffer';
import { LRUCache } from 'lru-cache';
import { asOperatingError, isErrno, OperatingError, refuse } from '../../../base/errors.js';
import { ignoreCodes, ignoreInCleanup } from '../../../base/expected-errors.js';
import { createsExclusively, isRegular, O_TRUNC, truncatesOnOpen } from '../../../engine/namespace/api/modes.js';
import type {
  AllocateMode,
  AttributeChange,
  Attributes,
  DirectoryEntry,
  EntryName,
  FileCaller,
  FileSystemStatus,
  Ino,
  Namespace,
  OpenFileOffset,
  OpenHandle,
  RenameFlags,
} from '../../../engine/namespace/api/namespace.js';
import { isControlInode } from '../../../frontend/fuse/session/control-directory.js';
import { isSnapshotInode } from '../../../frontend/fuse/session/snapshot-directory.js';
import { ROOT_INO } from '../../../metadata/index/schema/inode-row.js';
import { RETRY_HOLD_MS } from '../limits.js';
import type { ChangingCalls, FileCalls, SentCaller } from '../protocol.js';
import { ClusterTree } from './cluster-tree.js';
import { localIno } from './inode-numbers.js';
import { hasWriter, type MountedFile } from './open-inodes.js';
import { MountedPartitions, type PartitionsOptions } from './partitions.js';
import { MountedFiles, sentCaller, findSetGroup } from './remote-files.js';
import { RemoteLocks } from './remote-locks.js';

/** How often a lookup follows a file that other hosts keep replacing. */
const HOLD_ATTEMPTS_MAX = 20;

type Created = { attributes: Attributes; handle: OpenHandle };

/** The threads whose last CREATE has met a name of another host. */
const RACING_THREADS_MAX = 1024;
const OWNER_READS_AND_WRITES = 0o600;
const ALL_READ_AND_WRITE = 0o666;

/** The kernel applies the attributes in the reply to a change even if a notification has overtaken them. */
const uncached = (attributes: Attributes): Attributes => ({ ...attributes, provisional: true });

/** Returns true if no ACL and no group can keep a caller from reading and writing a file. */
function isOpenToCaller({ mode, uid, hasXattrs }: Attributes, caller: FileCaller): boolean {
  const needed = uid === caller.uid ? OWNER_READS_AND_WRITES : ALL_READ_AND_WRITE;
  return (
    isRegular(mode) && (caller.uid === 0 || ((mode & needed) === needed && (uid === caller.uid || hasXattrs === false)))
  );
}

export class RemoteNamespace implements Namespace {
  readonly partitions: MountedPartitions;
  readonly shared: RemoteLocks;
  readonly #tree: ClusterTree;
  readonly #files: MountedFiles;
  readonly #racing = new LRUCache<number, string>({ max: RACING_THREADS_MAX });

  constructor(options: PartitionsOptions) {
    this.partitions = new MountedPartitions(options);
    this.shared = new RemoteLocks(this.partitions);
    this.#tree = new ClusterTree(this.partitions);
    this.#files = new MountedFiles(this.partitions);
  }

  async lookup(parent: Ino, name: string): Promise<Attributes | undefined> {
    const found = await this.#lookUpAndHold(parent, name);
    if (found === undefined) return undefined;
    const attributes = this.openForWriting(found.ino) ? await this.#files.attributes(found.ino) : found;
    return this.#forKernel(attributes, { parent, name });
  }

  /** The kernel repeats a call only once, so the file that it then finds must outlast a further replacement. */
  async #lookUpAndHold(parent: Ino, name: string): Promise<Attributes | undefined> {
    for (let attempt = 1; ; attempt++) {
      const found = await this.#tree.lookup(parent, name);
      if (found === undefined || !isRegular(found.mode) || isControlInode(localIno(found.ino))) return found;
      if (!this.partitions.of(found.ino).link.isKernelRetrying || attempt > HOLD_ATTEMPTS_MAX) return found;
      const release = await this.hold(found.ino).catch(ignoreCodes('ESTALE'));
      if (release === undefined) continue;
      this.partitions.clock.after(RETRY_HOLD_MS, () => void release().catch(ignoreInCleanup));
      return found;
    }
  }

  /** The kernel passes a handle before it reads cached pages. */
  async getattr(ino: Ino, handle?: OpenHandle): Promise<Attributes> {
    this.partitions.of(ino).kernel.renewAcls(ino);
    const file = this.partitions.inodes.find(handle);
    return this.#forKernel(await (file === undefined ? this.#files.attributes(ino) : this.#files.beforeRead(file)));
  }

  async setattr(ino: Ino, change: AttributeChange, caller: FileCaller, handle?: OpenHandle): Promise<Attributes> {
    const attributes = await this.#setAttributes(ino, change, caller, handle);
    if (change.size === undefined) return attributes;
    this.partitions.of(ino).kernel.sizes.noteCertain(ino, attributes.size);
    for (const { errors } of this.partitions.inodes.inode(ino)?.files ?? []) errors.acceptGap();
    return attributes;
  }

  async #setAttributes(
    ino: Ino,
    change: AttributeChange,
    caller: FileCaller,
    handle?: OpenHandle,
  ): Promise<Attributes> {
    const { size, mode, uid, gid, atime, mtime = 'now' } = change;
    const onlyEmpties = size === 0 && mtime === 'now' && [mode, uid, gid, atime].every((field) => field === undefined);
    const writer = onlyEmpties ? this.#files.findTruncatingWriter(ino, handle, caller) : undefined;
    if (writer !== undefined && (await this.#files.attributes(ino)).chattrFlags === 0) {
      await this.#files.empty(writer, caller);
      return uncached(await this.#files.attributes(ino));
    }
    const file = this.partitions.inodes.find(handle);
    const sent = await this.#beforeChange(ino, caller, file);
    const changed = await this.#change(ino, caller, 'setattr', localIno(ino), change, sent, file?.handle);
    return uncached(this.openForWriting(ino) ? await this.#files.attributes(ino) : this.#shown(ino, changed));
  }

  forget(): void {
    // The leader counts no lookups.
  }

  async hold(ino: Ino): Promise<() => Promise<void>> {
    const handle = await this.#files.open(ino, undefined, { uid: 0, gid: 0, pid: 0 });
    return () => this.release(ino, handle);
  }

  readlink(ino: Ino): Promise<Buffer> {
    return this.partitions.of(ino).readlink(ino);
  }

  async symlink(parent: Ino, name: string, target: Uint8Array, caller: FileCaller): Promise<Attributes> {
    const copy = Buffer.from(target);
    const made = await this.#change(parent, caller, 'symlink', localIno(parent), name, copy, sentCaller(caller));
    return this.#shown(parent, made);
  }

  async mknod(parent: Ino, name: string, mode: number, rdev: number, caller: FileCaller): Promise<Attributes> {
    const made = await this.#change(parent, caller, 'mknod', localIno(parent), name, mode, rdev, sentCaller(caller));
    return this.#shown(parent, made);
  }

  async mkdir(parent: Ino, name: string, mode: number, caller: FileCaller): Promise<Attributes> {
    const made = await this.#change(parent, caller, 'mkdir', localIno(parent), name, mode, sentCaller(caller));
    return this.#shown(parent, made);
  }

  unlink(parent: Ino, name: string, caller: FileCaller): Promise<void> {
    return this.#change(parent, caller, 'unlink', localIno(parent), name, sentCaller(caller));
  }

  async rmdir(parent: Ino, name: string, caller: FileCaller): Promise<void> {
    await this.#refuseBucket({ parent, name });
    await this.#change(parent, caller, 'rmdir', localIno(parent), name, sentCaller(caller));
  }

  /** The kernel caches no listings, so it need not learn which directories have moved. */
  async rename(
    parent: Ino,
    name: string,
    newParent: Ino,
    newName: string,
    flags: RenameFlags,
    caller: FileCaller,
  ): Promise<readonly Ino[]> {
    const partition = this.partitions.of(parent);
    const names = [
      { parent, name },
      { parent: newParent, name: newName },
    ];
    for (const entry of names) await this.#refuseBucket(entry);
    this.#checkSamePartition(parent, newParent);
    partition.kernel.renaming(names);
    // A reader of the new name must find everything that was written before the rename.
    const { found } = await partition.lookup(parent, name);
    if (found !== undefined) await this.#saveOrFail(found.ino);
    const sent = sentCaller(caller);
    await this.#change(parent, caller, 'rename', localIno(parent), name, localIno(newParent), newName, flags, sent);
    return [];
  }

  async link(ino: Ino, parent: Ino, name: string, caller: FileCaller): Promise<Attributes> {
    this.#checkSamePartition(ino, parent);
    await this.#saveOrFail(ino);
    const linked = await this.#change(ino, caller, 'link', localIno(ino), localIno(parent), name, sentCaller(caller));
    return this.#shown(ino, linked);
  }

  open(ino: Ino, flags: number, caller: FileCaller): Promise<OpenHandle> {
    return this.#files.open(ino, flags, caller);
  }

  /**
   * If another host has just created the name, ESTALE makes the kernel look it up again and check its permissions. It
   * does so only once, so the second time the file is opened here, if the permissions leave no doubt.
   */
  async create(parent: Ino, name: string, mode: number, flags: number, caller: FileCaller): Promise<Created> {
    const path = `${parent}/${name}`;
    const isRetry = this.#racing.get(caller.pid) === path;
    this.#racing.delete(caller.pid);
    for (;;) {
      try {
        return await this.#create(parent, name, mode, flags, caller);
      } catch (thrown) {
        if (!isErrno(thrown, 'EEXIST') || createsExclusively(flags)) throw thrown;
      }
      const found = isRetry ? await this.#tree.lookup(parent, name) : undefined;
      if (!isRetry || (found !== undefined && !isOpenToCaller(found, caller))) break;
      const opened = found && (await this.#openExisting(found.ino, flags, caller));
      if (opened !== undefined) return opened;
    }
    this.#racing.set(caller.pid, path);
    throw new OperatingError('ESTALE', 'the name was created meanwhile');
  }

  createUnnamed(parent: Ino, mode: number, flags: number, caller: FileCaller): Promise<Created> {
    return this.#create(parent, undefined, mode, flags, caller);
  }

  async read(
    ino: Ino,
    handle: OpenHandle,
    offset: number,
    bytes: number,
  ): Promise<{ pieces: readonly Uint8Array[]; release(): void }> {
    const content = await this.#files.read(await this.#readable(ino, handle), offset, bytes);
    return { pieces: content.bytes.length === 0 ? [] : [content.bytes], release: () => content.release?.() };
  }

  contentAtHand(): undefined {
    return undefined;
  }

  write(_ino: Ino, handle: OpenHandle, offset: number, data: Uint8Array, caller: FileCaller): Promise<number> {
    const written = this.#files.write(this.#file(handle), offset, data, caller);
    // The program has changed the page long ago, so a refusal loses data.
    if (caller.writesMapping === true) {
      written.catch((thrown: unknown) => this.partitions.inodes.losses.record(asOperatingError(thrown)));
    }
    return written;
  }

  flush(ino: Ino, handle: OpenHandle): Promise<void> | undefined {
    return isControlInode(ino) ? undefined : this.#files.save(this.#file(handle), false);
  }

  fsync(ino: Ino, handle: OpenHandle): Promise<void> | undefined {
    return isControlInode(ino) ? undefined : this.#files.save(this.#file(handle), true);
  }

  async release(_ino: Ino, handle: OpenHandle): Promise<void> {
    const file = this.partitions.inodes.find(handle);
    if (file !== undefined) await this.#files.release(file);
  }

  openForWriting(ino: Ino): boolean {
    const inode = this.partitions.inodes.inode(ino);
    return inode !== undefined && hasWriter(inode);
  }

  /** The inodes that are open for writing. */
  writers(): Ino[] {
    return this.partitions.inodes.all.map(({ ino }) => ino).filter((ino) => this.openForWriting(ino));
  }

  async seek(ino: Ino, handle: OpenHandle, offset: number, whence: 'data' | 'hole'): Promise<number> {
    const { inode } = await this.#readable(ino, handle);
    await inode.writer.save();
    return (await this.partitions.of(ino).link.ask('seek', [handle, offset, whence])).ok;
  }

  async allocate(
    ino: Ino,
    handle: OpenHandle,
    offset: number,
    bytes: number,
    mode: AllocateMode,
    caller: FileCaller,
  ): Promise<void> {
    const sent = await this.#beforeChange(ino, caller, this.#file(handle));
    await this.#change(ino, caller, 'allocate', handle, offset, bytes, mode, sent);
  }

  async copyRange(source: OpenFileOffset, target: OpenFileOffset, bytes: number, caller: FileCaller): Promise<number> {
    this.#checkSamePartition(source.ino, target.ino);
    await this.#saveOrFail(source.ino);
    const sent = await this.#beforeChange(target.ino, caller, this.#file(target.handle));
    return this.#change(target.ino, caller, 'copyRange', source, target, bytes, sent);
  }

  async readdir(ino: Ino, offset: number, _plus: boolean, room: (entry: DirectoryEntry) => boolean): Promise<void> {
    (await this.#tree.readdir(ino, offset)).every(room);
  }

  fsyncdir(): void {
    // A change of a name is durable when it is answered.
  }

  async setxattr(ino: Ino, name: string, value: Uint8Array, flags: number, caller: FileCaller): Promise<void> {
    const copy = Buffer.from(value);
    await this.#saveOrFail(ino);
    await this.#change(ino, caller, 'setxattr', localIno(ino), name, copy, flags, sentCaller(caller));
  }

  getxattr(ino: Ino, name: string): Promise<Buffer | undefined> {
    return this.partitions.of(ino).getxattr(ino, name);
  }

  listxattr(ino: Ino): Promise<string[]> {
    return this.partitions.of(ino).listxattr(ino);
  }

  removexattr(ino: Ino, name: string, caller: FileCaller): Promise<void> {
    return this.#change(ino, caller, 'removexattr', localIno(ino), name, sentCaller(caller));
  }

  /** See `Describe`. */
  async describe(ino: Ino, name: string): Promise<string | undefined> {
    if (isControlInode(localIno(ino))) return undefined;
    return (await this.partitions.of(ino).link.ask('describe', [localIno(ino), name])).ok;
  }

  async statfs(ino = ROOT_INO): Promise<FileSystemStatus> {
    return (await this.partitions.of(ino).link.ask('statfs', [localIno(ino)])).ok;
  }

  syncAll(): Promise<void> {
    return this.partitions.inodes.saveAll(this.partitions.used);
  }

  /** Ends the sessions. Calls that wait for a leader fail. */
  async close(): Promise<void> {
    await this.partitions.close();
    await this.#files.released();
  }

  #file(handle: OpenHandle): MountedFile {
    return this.partitions.inodes.file(handle);
  }

  /** The front end does not record the open files of snapshots, so after a crash their next use opens them. */
  async #readable(ino: Ino, handle: OpenHandle): Promise<MountedFile> {
    const isForgotten = isSnapshotInode(ino) && this.partitions.inodes.find(handle) === undefined;
    if (isForgotten) await this.#files.open(ino, 0, { uid: 0, gid: 0, pid: 0 }, handle);
    return this.#file(handle);
  }

  #forKernel(attributes: Attributes, entry?: EntryName): Attributes {
    const { ino } = attributes;
    const isDirty = this.partitions.inodes.inode(ino)?.writer.isDirty === true;
    const partition = this.partitions.of(ino);
    if (isRegular(attributes.mode)) partition.kernel.sizes.noteReply(ino, attributes.size);
    return isDirty ? uncached(attributes) : partition.forKernel(attributes, entry);
  }

  /** Returns the attributes with which the partition of `ino` has answered a change. */
  #shown(ino: Ino, attributes: Attributes): Attributes {
    return uncached(this.partitions.of(ino).inMount(attributes));
  }

  async #create(
    parent: Ino,
    name: string | undefined,
    mode: number,
    flags: number,
    caller: FileCaller,
  ): Promise<Created> {
    const created = await this.#files.create(parent, name, mode, flags, caller);
    return { ...created, attributes: uncached(created.attributes) };
  }

  /** Resolves with undefined if the file is gone again. The kernel does not truncate a file that it takes for new. */
  async #openExisting(ino: Ino, flags: number, caller: FileCaller): Promise<Created | undefined> {
    let handle: OpenHandle | undefined;
    try {
      handle = await this.open(ino, flags & ~O_TRUNC, caller);
      if (truncatesOnOpen(flags)) await this.setattr(ino, { size: 0 }, caller, handle);
      return { attributes: uncached(await this.#files.attributes(ino)), handle };
    } catch (thrown) {
      if (handle !== undefined) await this.release(ino, handle);
      if (!isErrno(thrown, 'ESTALE')) throw thrown;
      return undefined;
    }
  }

  /** Saves the writes that a change must follow. @throws the error with which they were lost */
  async #saveOrFail(ino: Ino): Promise<void> {
    const inode = this.partitions.inodes.inode(ino);
    if (inode?.writer.isDirty !== true) return;
    const error = await inode.writer.save();
    if (error !== undefined) throw error;
  }

  /** Prepares a change of a file's content or attributes, and returns its caller as the leader needs it. */
  async #beforeChange(ino: Ino, caller: FileCaller, file: MountedFile | undefined): Promise<SentCaller> {
    if (file?.lost !== undefined) throw file.lost;
    await this.#saveOrFail(ino);
    return sentCaller(caller, caller.uid === 0 ? undefined : findSetGroup(await this.#files.attributes(ino)));
  }

  /** Makes a change in the partition of `ino`, and waits until all mounts know of it. */
  async #change<Name extends keyof ChangingCalls>(
    ino: Ino,
    caller: FileCaller,
    name: Name,
    ...given: Parameters<FileCalls[Name]>
  ): Promise<ReturnType<FileCalls[Name]>> {
    const partition = this.partitions.of(ino);
    const { ok } = await partition.change(this.partitions.changeId(name, caller), name, given);
    await partition.awaitRecalls();
    return ok;
  }

  #checkSamePartition(one: Ino, other: Ino): void {
    if (this.partitions.of(one) !== this.partitions.of(other)) refuse('EXDEV', 'the files are in different partitions');
  }

  /** Like a mount point, the bucket of another partition can be neither removed nor renamed. */
  async #refuseBucket({ parent, name }: EntryName): Promise<void> {
    if (parent !== ROOT_INO || !this.partitions.isWholeCluster) return;
    const found = await this.#tree.lookup(parent, name);
    if (found !== undefined && this.partitions.of(found.ino) !== this.partitions.root) {
      refuse('EBUSY', 'the directory is a bucket of another partition');
    }
  }
}
