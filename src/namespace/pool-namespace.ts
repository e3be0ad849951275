/**
 * The namespace of one pool: puts the parts of this folder together and gives each operation of the interface to the one that does it. Made by the
 * daemon, once the index and the data plane are open; closed before them.
 */
import { when, type Awaitable } from '../base/async/awaitable.js';
import { DecodeError } from '../base/data/bytes.js';
import { asOperatingError, refuse } from '../base/errors.js';
import type { Location } from '../base/data/location.js';
import { type Committed, readOnlyError } from '../index/api/index-store.js';
import { type InodeRow, ROOT_INO } from '../index/schema/inode-row.js';
import type { QuotaRow } from '../index/schema/quota-row.js';
import type { Counters } from '../index/schema/work-rows.js';
import type { StoredBlob } from '../storage/api/storage.js';
import { Activity } from './activity.js';
import { AttributeChanges } from './files/attributes.js';
import { Background } from '../base/async/background.js';
import { BlobWriter } from './content/blob-writer.js';
import { Budget } from './inodes/budget.js';
import { BufferPool } from '../base/data/buffers.js';
import { Pins } from '../base/data/pins.js';
import { Committer } from './write/commits.js';
import { isBlobDeleted } from './content/deleted-blobs.js';
import { Directories } from './tree/directories.js';
import { Fetcher } from './read/fetcher.js';
import { FileClock } from './api/file-clock.js';
import { Files } from './files/files.js';
import { NamespaceTakeover } from './files/takeover.js';
import { MetadataStore } from './transactions/metadata-store.js';
import { Manifests } from './read/manifest.js';
import { ChunkMemory } from './inodes/memory.js';
import { fileType, isDirectory, opensForWrite, PERMISSION_BITS, S_IFDIR, S_IFREG } from './api/modes.js';
import type {
  AllocateMode,
  AttributeChange,
  Attributes,
  Caller,
  DirectoryEntry,
  FileSystemStatus,
  Handle,
  Ino,
  Namespace,
  OpenPlace,
  RenameFlags,
} from './api/namespace.js';
import { attributesOf, type ActiveInode } from './inodes/active-inode.js';
import { ActiveInodes } from './inodes/active-inodes.js';
import type { NamespaceOptions } from './options.js';
import { Packer } from './packing/packer.js';
import { placementOf, type Placement } from './read/placement.js';
import { Ranges } from './files/ranges.js';
import { Reader, type ReadResult } from './read/reader.js';
import { QuotaKeeper, type QuotaLimits } from './tree/quota-keeper.js';
import { clearDeadSessions, finishCuts, initialiseNamespace } from './recovery.js';
import { Renames } from './tree/rename.js';
import { CommitScheduler } from './write/scheduler.js';
import { Space, statusOf } from './content/space.js';
import { Unsaved } from './inodes/unsaved.js';
import { WriteBack } from './write/write-back.js';
import { Xattrs } from './tree/xattrs.js';

/** Window buffers kept while little is written. */
const WINDOWS_KEPT = 1;
/** When the kernel is asked to forget a file whose length it has wrong, each time after the one before. */
const FORGET_AFTER_MS = [5, 50, 500];

/** How the namespace stands, for status and tests. */
export interface NamespaceStatus extends Counters {
  readonly dirtyBytes: number;
  readonly openHandles: number;
  readonly activeInodes: number;
  readonly pinnedBlobs: number;
}

export class PoolNamespace implements Namespace {
  /** For the durability services: the way to change rows, and what readers hold on to. */
  readonly metadataStore: MetadataStore;
  readonly pins = new Pins();
  readonly packer: Packer;
  /** For `setQuota` and `clearQuota`, and for who waits until all is counted. */
  readonly quotas: QuotaKeeper;
  /** For the durability services: who uses the pool just now. */
  readonly activity: Activity;
  /** For who takes a mount over. */
  readonly takeover: NamespaceTakeover;
  readonly #options: NamespaceOptions;
  readonly #activeInodes: ActiveInodes;
  readonly #writeBack: WriteBack;
  readonly #committer: Committer;
  readonly #scheduler: CommitScheduler;
  readonly #directories: Directories;
  readonly #renames: Renames;
  readonly #files: Files;
  readonly #ranges: Ranges;
  readonly #attributes: AttributeChanges;
  readonly #xattrs: Xattrs;
  readonly space: Space;
  readonly #budget: Budget;
  readonly #windows: BufferPool;
  readonly #fetcher: Fetcher;
  readonly #background: Background;
  #closing = false;

  constructor(options: NamespaceOptions) {
    const { index, storage, clock, log, settings, epoch } = options;
    this.#options = options;
    this.activity = new Activity(clock);
    this.metadataStore = new MetadataStore(index, storage, log);
    const { metadataStore, pins } = this;
    this.#background = new Background(log);
    this.quotas = new QuotaKeeper({ metadataStore, clock, background: this.#background, stopped: () => this.#closing });
    this.space = new Space(index, storage, clock);
    this.#budget = new Budget(settings.writeBackBytesMax);
    const unsaved = new Unsaved(options.unsaved, options.written);
    this.#activeInodes = new ActiveInodes(metadataStore, epoch, unsaved, this.#background);
    this.#windows = new BufferPool(storage.blobBytesMax, {
      // The budget may be overdrawn by what the requests in flight bring.
      keepMax: WINDOWS_KEPT + 2 * Math.ceil(settings.writeBackBytesMax / storage.blobBytesMax),
      resting: { keepMax: WINDOWS_KEPT, clock },
    });
    const memory = new ChunkMemory(this.#budget, this.#windows);
    const writer = new BlobWriter(storage, metadataStore, this.space, this.#windows);
    const onInvalidate = options.onInvalidate ?? ((): void => undefined);
    const fileClock = new FileClock(clock);
    const common = { metadataStore, storage, writer, space: this.space, clock: fileClock, epoch, background: this.#background, unsaved };
    this.#writeBack = new WriteBack({ ...common, memory, log, onInvalidate });
    this.packer = new Packer({ ...common, activeInodes: this.#activeInodes, pins, newWriteBackId: () => this.#writeBack.newWriteBackId() });
    this.#committer = new Committer({
      ...common,
      memory,
      writeBack: this.#writeBack,
      onPackable: (bytes, file) => {
        this.packer.note(bytes, file);
      },
      onInline: (ino, offsets) => {
        this.packer.noteExtents(ino, offsets);
      },
      onSettled: (active) => {
        this.#activeInodes.settleLater(active);
      },
    });
    this.#scheduler = new CommitScheduler(this.#writeBack, this.#committer, this.#budget, this.#background, clock, settings);
    this.#fetcher = new Fetcher(storage, metadataStore.locations, pins, () => settings.readCacheBytesMax, clock);
    this.#files = new Files({
      index,
      activeInodes: this.#activeInodes,
      writeBack: this.#writeBack,
      committer: this.#committer,
      reader: new Reader(metadataStore, new Manifests(index), this.#fetcher, pins),
      now: () => fileClock.now(),
      settings,
    });
    this.#ranges = new Ranges({
      metadataStore,
      writeBack: this.#writeBack,
      committer: this.#committer,
      clock: fileClock,
      onPackable: (ino, bytes) => {
        this.packer.noteCopied(ino, bytes);
      },
    });
    this.#directories = new Directories(metadataStore, this.#activeInodes, fileClock);
    this.#renames = new Renames(metadataStore, this.#activeInodes, this.#directories, fileClock);
    this.#attributes = new AttributeChanges(metadataStore, this.#activeInodes, this.#files, this.#writeBack, fileClock);
    this.#xattrs = new Xattrs(metadataStore, this.#activeInodes, fileClock);
    this.takeover = new NamespaceTakeover(options, {
      metadataStore,
      activeInodes: this.#activeInodes,
      files: this.#files,
      writeBack: this.#writeBack,
    });
  }

  /**
   * Reads or makes what must be there, finishes what must not wait, and begins the background work.
   * @throws DecodeError a row that has to be read before anything is changed cannot be; read-only it starts all the same
   */
  async start(): Promise<void> {
    const { readOnly, clock, epoch, log, inherited } = this.#options;
    const damage = await this.metadataStore.load();
    await this.space.refresh();
    if (damage !== undefined && !readOnly) throw new DecodeError(damage);
    if (inherited !== undefined) await this.takeover.take(inherited);
    if (readOnly) return;
    this.#options.storage.onLostBlob((blob) => isBlobDeleted(this.metadataStore, blob, clock));
    await initialiseNamespace(this.metadataStore, clock);
    const cuts = await finishCuts(this.metadataStore, clock);
    const cleared = clearDeadSessions(this.metadataStore, this.#activeInodes, { epoch, clock, log, stopped: () => this.#closing }).then(
      ({ writeBack, orphans }) => {
        if (cuts + writeBack + orphans > 0) log('info', 'cleared what the last session left', { cuts, writeBack, orphans });
      },
    );
    this.#background.run('clearing of dead sessions', cleared);
    this.packer.start();
    if (this.metadataStore.quotas.size > 0) this.quotas.resume();
  }

  #checkWritable(): void {
    const { readOnly, index, storage } = this.#options;
    if (readOnly || storage.syncBlocked) throw readOnlyError('EROFS');
    if (!index.writable) throw readOnlyError(index.refusalCode);
  }

  /** With `durability=close`, what was committed must be durable before the caller hears of it. */
  #settled<T>(change: () => Awaitable<Committed<T>>): Awaitable<T> {
    this.#checkWritable();
    return this.activity.during(() =>
      when(change(), ({ value, position }) => {
        const waits = this.#options.settings.durability === 'close' && position > 0;
        return when(waits ? this.#options.index.durable(position) : undefined, () => value);
      }),
    );
  }

  /** Something new in the index. What is left on full disks is for deleting: voters without room would refuse that, too. @throws OperatingError ENOSPC */
  #made(change: () => Awaitable<Committed<InodeRow>>): Awaitable<Attributes> {
    this.#checkWritable();
    return when(this.#writeBack.room(), () => when(this.#settled(change), (row) => attributesOf(row, this.#activeInodes.get(row.ino))));
  }

  status(): NamespaceStatus {
    return {
      ...this.metadataStore.counters,
      dirtyBytes: this.#budget.usedBytes,
      openHandles: this.#files.size,
      activeInodes: this.#activeInodes.size,
      pinnedBlobs: this.pins.size,
    };
  }

  /** Inodes that are open for writing: the kernel may hold unsaved pages of theirs. */
  writers(): Ino[] {
    const open = this.#activeInodes.all().filter((active) => active.handles.some(({ writes }) => writes));
    return open.map(({ ino }) => ino);
  }

  /** Inodes that are gone, and that the kernel still knows: for a process that takes the mount over. */
  ghosts(): InodeRow[] {
    return this.#activeInodes.ghosts();
  }

  /** Limits what is below a directory. @throws OperatingError ENOENT, ENOTDIR, ENOSPC, EROFS */
  async setQuota(ino: Ino, limits: QuotaLimits): Promise<void> {
    this.#checkWritable();
    await this.quotas.set(ino, limits);
  }

  /** @throws OperatingError ENODATA, EROFS */
  async clearQuota(ino: Ino): Promise<void> {
    this.#checkWritable();
    await this.quotas.clear(ino);
  }

  /** The quota that an inode counts in, and those around it, the innermost first. @throws OperatingError ESTALE */
  async quotasAround(ino: Ino): Promise<[number, QuotaRow][]> {
    const { quotas } = this.metadataStore;
    return quotas.chain((await this.#activeInodes.row(ino)).quota).filter(([, { state }]) => state !== 'clearing');
  }

  /** Shards of a blob were rebuilt elsewhere. False: nothing refers to it, or something else moved shards of it since. */
  moved(old: Location, now: StoredBlob): Promise<boolean> {
    return this.metadataStore.locations.move(old, now.location);
  }

  lookup(parent: Ino, name: string): Awaitable<Attributes | undefined> {
    return this.#directories.lookup(parent, name);
  }

  /** Where committed content is, a page from `from` on. @throws OperatingError ESTALE */
  placement(ino: Ino, from: number): Promise<Placement> {
    return placementOf(this.metadataStore, this.#activeInodes, ino, from);
  }

  getattr(ino: Ino, handle?: Handle): Awaitable<Attributes> {
    return this.#files.attributes(ino, handle);
  }

  setattr(ino: Ino, change: AttributeChange, caller: Caller, handle?: Handle): Awaitable<Attributes> {
    this.#checkWritable();
    return this.#attributes.set(ino, change, caller, handle);
  }

  forget(ino: Ino, count: number, told = true): void {
    if (this.#activeInodes.forget(ino, count, told)) this.#writeBack.staleSizes.forget(ino);
  }

  hold(ino: Ino): Promise<() => Promise<void>> {
    return this.#activeInodes.hold(ino);
  }

  readlink(ino: Ino): Awaitable<Buffer> {
    return this.#directories.readlink(ino);
  }

  symlink(parent: Ino, name: string, target: Uint8Array, caller: Caller): Awaitable<Attributes> {
    return this.#made(() => this.#directories.symlink(parent, name, target, caller));
  }

  mknod(parent: Ino, name: string, mode: number, rdev: number, caller: Caller): Awaitable<Attributes> {
    const type = fileType(mode) === 0 ? S_IFREG : fileType(mode);
    if (isDirectory(type)) refuse('EPERM', 'directories are made by mkdir');
    return this.#made(() => this.#directories.make(parent, name, type | (mode & PERMISSION_BITS), caller, { rdev }));
  }

  mkdir(parent: Ino, name: string, mode: number, caller: Caller): Awaitable<Attributes> {
    return this.#made(() => this.#directories.make(parent, name, S_IFDIR | (mode & PERMISSION_BITS), caller));
  }

  unlink(parent: Ino, name: string): Awaitable<void> {
    return this.#settled(() => this.#directories.unlink(parent, name));
  }

  rmdir(parent: Ino, name: string): Awaitable<void> {
    return this.#settled(() => this.#directories.rmdir(parent, name));
  }

  rename(parent: Ino, name: string, newParent: Ino, newName: string, flags: RenameFlags): Awaitable<readonly Ino[]> {
    this.#checkWritable();
    // Who looks behind the new name finds what was written before the rename.
    const committed = when(this.metadataStore.dirent(parent, name), (source) =>
      source === undefined ? undefined : this.#files.commitInode(source.ino),
    );
    return when(committed, () => this.#settled(() => this.#renames.rename({ parent, name }, { parent: newParent, name: newName }, flags)));
  }

  link(ino: Ino, newParent: Ino, newName: string): Awaitable<Attributes> {
    this.#checkWritable();
    return this.#files.named(ino, () => this.#made(() => this.#directories.link(ino, newParent, newName)));
  }

  open(ino: Ino, flags: number, caller: Caller): Awaitable<Handle> {
    if (opensForWrite(flags)) this.#checkWritable();
    return this.#files.open(ino, flags, caller);
  }

  create(parent: Ino, name: string, mode: number, flags: number, caller: Caller): Awaitable<{ attributes: Attributes; handle: Handle }> {
    this.#checkWritable();
    this.#files.checkCount();
    let handle = 0;
    const made = (row: InodeRow): void => {
      handle = this.#files.created(row, flags);
    };
    const created = this.#made(() => this.#directories.make(parent, name, S_IFREG | (mode & PERMISSION_BITS), caller, { made }));
    if (!(created instanceof Promise)) return { attributes: created, handle };
    return created.then(
      (attributes) => ({ attributes, handle }),
      (error: unknown) => {
        // Made, but it could not be made durable: the file stays, nobody knows the handle.
        this.#files.abandon(handle);
        throw error;
      },
    );
  }

  async createUnnamed(parent: Ino, mode: number, flags: number, caller: Caller): Promise<{ attributes: Attributes; handle: Handle }> {
    this.#checkWritable();
    this.#files.checkCount();
    await this.#writeBack.room();
    let handle = 0;
    const { value } = await this.#directories.makeUnnamed(
      parent,
      S_IFREG | (mode & PERMISSION_BITS),
      caller,
      this.#options.epoch,
      (row) => {
        handle = this.#files.created(row, flags);
      },
    );
    return { attributes: attributesOf(value, this.#activeInodes.get(value.ino)), handle };
  }

  read(ino: Ino, handle: Handle, offset: number, bytes: number): Awaitable<ReadResult> {
    return this.activity.during(() => this.#files.read(ino, handle, offset, bytes));
  }

  contentAtHand(ino: Ino, handle: Handle, bytesMax: number): readonly Uint8Array[] | undefined {
    return this.#files.contentAtHand(ino, handle, bytesMax);
  }

  write(ino: Ino, handle: Handle, offset: number, data: Uint8Array, caller: Caller): Awaitable<number> {
    try {
      this.#checkWritable();
    } catch (error) {
      this.#writeBack.refused(this.#files.active(ino, handle), offset + data.length, asOperatingError(error));
      throw error;
    }
    return this.activity.during(() => this.#files.write(ino, handle, offset, data, caller));
  }

  flush(ino: Ino, handle: Handle): Awaitable<void> {
    return this.activity.during(() => this.#files.flush(ino, handle));
  }

  fsync(ino: Ino, handle: Handle): Awaitable<void> {
    return this.activity.during(() => this.#files.fsync(ino, handle));
  }

  release(ino: Ino, handle: Handle): Awaitable<void> {
    return when(this.#files.release(ino, handle), () => {
      if (this.#writeBack.staleSizes.has(ino)) this.#background.run(`forgetting of inode ${ino}`, this.#haveForgotten(ino));
    });
  }

  /** Asks the kernel to forget the wrong length of a file that is not open any more. It still holds the file for a moment after a RELEASE. */
  async #haveForgotten(ino: Ino): Promise<void> {
    for (const afterMs of FORGET_AFTER_MS) {
      await this.#options.clock.sleep(afterMs);
      const open = (this.#activeInodes.get(ino)?.handles.length ?? 0) > 0;
      if (open || this.#closing || !this.#writeBack.staleSizes.has(ino)) return;
      this.#options.onInvalidate?.(ino);
    }
  }

  openForWriting(ino: Ino): boolean {
    return this.#activeInodes.get(ino)?.openForWriting ?? false;
  }

  get full(): boolean {
    return this.#writeBack.full;
  }

  async seek(ino: Ino, handle: Handle, offset: number, whence: 'data' | 'hole'): Promise<number> {
    return this.#ranges.seek(this.#files.active(ino, handle), offset, whence);
  }

  async allocate(ino: Ino, handle: Handle, offset: number, bytes: number, mode: AllocateMode, caller: Caller): Promise<void> {
    this.#checkWritable();
    return await this.#ranges.allocate(this.#files.active(ino, handle), offset, bytes, mode, caller);
  }

  async copyRange(source: OpenPlace, target: OpenPlace, bytes: number, caller: Caller): Promise<number> {
    this.#checkWritable();
    const place = ({ ino, handle, offset }: OpenPlace): { active: ActiveInode; offset: number } => ({
      active: this.#files.active(ino, handle),
      offset,
    });
    await this.#writeBack.room();
    return await this.#ranges.copy(place(source), place(target), bytes, caller);
  }

  readdir(ino: Ino, offset: number, plus: boolean, room: (entry: DirectoryEntry) => boolean): Awaitable<void> {
    return this.#directories.list(ino, offset, plus, room);
  }

  async fsyncdir(ino: Ino): Promise<void> {
    await this.#directories.check(ino);
    await this.activity.during(() => this.#options.index.durable());
  }

  setxattr(ino: Ino, name: string, value: Uint8Array, flags: number): Awaitable<void> {
    this.#checkWritable();
    return when(this.#writeBack.room(), () => this.#xattrs.set(ino, name, value, flags));
  }

  getxattr(ino: Ino, name: string): Awaitable<Buffer | undefined> {
    return this.#xattrs.get(ino, name);
  }

  listxattr(ino: Ino): Awaitable<string[]> {
    return this.#xattrs.list(ino);
  }

  removexattr(ino: Ino, name: string): Awaitable<void> {
    this.#checkWritable();
    return this.#xattrs.remove(ino, name);
  }

  async statfs(ino: Ino = ROOT_INO): Promise<FileSystemStatus> {
    const pool = statusOf(await this.space.capacity(), this.#budget.usedBytes, this.metadataStore.counters.inodes);
    const { quotas } = this.metadataStore;
    return quotas.size === 0 ? pool : quotas.statusBelow((await this.#activeInodes.row(ino)).quota, pool);
  }

  /** @param unlinkedToo also what was written to files that have no name any more: nobody asks for it, unless the mount is to be taken over */
  async syncAll(unlinkedToo = false): Promise<void> {
    const changed = this.#activeInodes
      .all()
      .filter((active) => active.top !== undefined && !active.restoring && (unlinkedToo || active.row.links > 0));
    await this.#scheduler.commitAll(changed);
    if (!this.#options.readOnly) await this.#options.index.durable();
  }

  /** Resolves when no work is under way that nobody waits for. */
  async idle(): Promise<void> {
    await this.#background.idle();
  }

  async close(): Promise<void> {
    this.#closing = true;
    this.#scheduler.stop();
    this.packer.stop();
    try {
      if (this.#options.index.writable) await this.syncAll();
    } finally {
      await this.#background.idle();
      this.#fetcher.close();
      this.#windows.close();
    }
  }
}

/** The namespace over an open index and data plane. A new, writable pool gets its root. @throws DecodeError it can only be opened read-only */
export async function createNamespace(options: NamespaceOptions): Promise<PoolNamespace> {
  const namespace = new PoolNamespace(options);
  await namespace.start();
  return namespace;
}
