/**
 * The namespace of one pool. It passes each operation of the `Namespace` interface to the component that implements it.
 * The daemon creates it after the index and the storage layer are open, and closes it before them.
 */
import { when, type Awaitable } from '../../base/async/awaitable.js';
import { DecodeError } from '../../base/data/bytes.js';
import { asOperatingError, refuse } from '../../base/errors.js';
import { plural } from '../../base/plural.js';
import type { Location } from '../../base/data/location.js';
import { type Committed, readOnlyError } from '../../metadata/index/api/index-store.js';
import { type InodeRow, ROOT_INO } from '../../metadata/index/schema/inode-row.js';
import { isUndecided } from '../../metadata/index/schema/pool-rows.js';
import type { Counters } from '../../metadata/index/schema/work-rows.js';
import type { StoredBlob } from '../../data/storage/api/storage.js';
import { inodeStorageClass } from '../../metadata/index/schema/class-rows.js';
import { isBlobDeleted } from '../namespace/content/deleted-blobs.js';
import { mayMoveShards, WeakerCopy } from '../namespace/content/replacement-rule.js';
import type { Quota } from '../namespace/transactions/quotas.js';
import { fileType, isDirectory, opensForWrite, PERMISSION_BITS, S_IFDIR, S_IFREG } from '../namespace/api/modes.js';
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
} from '../namespace/api/namespace.js';
import type { WriteLosses } from '../namespace/api/write-losses.js';
import { createComponents, type Components } from './components.js';
import type { ActiveInode } from '../namespace/inodes/active-inode.js';
import type { NamespaceOptions } from './options.js';
import { readPlacementPage, type Placement } from '../namespace/read/placement.js';
import type { ReadResult } from '../namespace/read/reader.js';
import type { QuotaLimits } from '../namespace/tree/quota-keeper.js';
import { clearDeadSessions, finishCuts, hasRemoteMounts, initialiseNamespace, newRoot } from '../namespace/recovery.js';
import { buildStatfs } from '../namespace/content/space.js';
import { PublicComponents } from './public-components.js';
import { ignoreAsUnknown } from '../../base/expected-errors.js';

/** The mounts on the nodes of a cluster have this long to open their files again on a new leader. */
const REOPEN_MS = 30_000;

/** The namespace's current figures, for the status report and tests. */
export interface NamespaceStatus extends Counters {
  readonly dirtyBytes: number;
  readonly openHandles: number;
  readonly activeInodes: number;
  readonly pinnedBlobs: number;
}

export class PoolNamespace extends PublicComponents implements Namespace {
  readonly #options: NamespaceOptions;
  readonly #components: Components;
  #closing = false;

  constructor(options: NamespaceOptions) {
    const components = createComponents(options, {
      stopped: () => this.#closing,
      checkWritable: () => this.#checkWritable(),
    });
    super(components);
    this.#options = options;
    this.#components = components;
  }

  /**
   * Loads or creates the required rows, finishes urgent recovery, and starts the background work.
   * @throws DecodeError if a row that is needed before any change is damaged; a read-only namespace starts anyway
   */
  async start(): Promise<void> {
    const { readOnly, clock, epoch, log, inherited } = this.#options;
    const damage = await this.metadataStore.load();
    this.gate.undecided = await isUndecided(this.metadataStore.index);
    const root = await Promise.resolve()
      .then(() => this.metadataStore.inode(ROOT_INO))
      .catch(ignoreAsUnknown);
    await this.metadataStore.clockWatch.notBefore(root?.ctime.seconds ?? 0);
    await this.objects.load();
    await this.outbox.load();
    await this.space.refresh();
    if (damage !== undefined && !readOnly) throw new DecodeError(damage);
    if (inherited !== undefined) await this.takeover.take(inherited);
    const isNew = damage === undefined && this.metadataStore.counters.inodes === 0;
    if (readOnly && isNew) this.#components.activeInodes.emptyRoot = newRoot(clock.now());
    await this.meter.survey.load();
    // A read-only session begins an epoch too, and the next one would take that for the work of an earlier release.
    if (readOnly && this.#options.index.writable && this.meter.survey.isComplete && !isNew) {
      await this.meter.survey.begin();
    }
    if (readOnly) return;
    this.#options.storage.onLostBlob((blob) => isBlobDeleted(this.metadataStore, blob, clock));
    await initialiseNamespace(this.metadataStore, clock);
    await this.meter.survey.begin();
    const cuts = await finishCuts(this.metadataStore, clock);
    const { activeInodes, linkedLocks } = this.#components;
    if (await hasRemoteMounts(this.metadataStore, clock)) {
      activeInodes.beginReopening();
      clock.after(REOPEN_MS, () => this.endReopening());
    }
    const once = (name: string, what: string, step: () => Promise<void>): void =>
      this.tasks.add({ name, what, effect: 'writes', step }).run();
    once('crash-cleanup', 'cleanup after the previous daemon', async () => {
      const stopped = (): boolean => this.#closing;
      const { writeBacks, orphans } = await clearDeadSessions(this.metadataStore, activeInodes, {
        epoch,
        clock,
        log,
        stopped,
      });
      if (cuts + writeBacks + orphans > 0) {
        log('info', 'cleaned up the unfinished work of the previous daemon', { cuts, uploads: writeBacks, orphans });
      }
    });
    if (this.metadataStore.countsChanges) {
      once('upload-cleanup', 'removal of ended uploads', () => this.objects.uploads.resume());
    }
    this.#components.snapshots.resume();
    this.#components.purges.resume();
    this.mirrors.resume();
    once('lock-survey', 'survey of locks', () => linkedLocks.start());
    this.packer.start();
    this.repacker.start();
    await this.meter.start();
    this.outbox.start();
    this.objects.keyMover.start(inherited !== undefined);
    if (this.metadataStore.features.has('classes')) this.classes.resume();
    if (this.metadataStore.quotas.size > 0) this.quotas.resume();
    this.ownerQuotas.resume();
    // No front end runs yet, so nobody reads what was closed or purged.
    await this.objects.buckets.closeReopened().catch((thrown: unknown) => {
      log('error', `a bucket that the recovery has opened could not be closed: ${asOperatingError(thrown).message}`);
    });
    await this.#components.purges.repeatOwed().catch((thrown: unknown) => {
      log('error', `a purge that the recovery has undone could not be repeated: ${asOperatingError(thrown).message}`);
    });
  }

  /** Lets unlinked files be removed, once the mounts on the nodes of a cluster have opened theirs again. */
  endReopening(): void {
    this.#components.activeInodes.endReopening();
  }

  #checkWritable(): void {
    const { readOnly, index, storage } = this.#options;
    if (readOnly || storage.syncBlocked) throw readOnlyError('EROFS');
    if (!index.writable) throw readOnlyError(index.refusalCode);
  }

  /** With `durability=close`, a change must be durable before the caller gets its result. */
  #settled<T>(change: () => Awaitable<Committed<T>>): Awaitable<T> {
    this.#checkWritable();
    return this.activity.during(() => when(change(), this.#resultOf));
  }

  readonly #resultOf = <T>({ value, position }: Committed<T>): Awaitable<T> => {
    const { settings, index } = this.#options;
    return settings.durability === 'close' && position > 0 ? index.durable(position).then(() => value) : value;
  };

  /**
   * Runs a change that adds to the index. The last space on full disks is kept for deletions.
   * @throws OperatingError ENOSPC
   */
  #made(change: () => Awaitable<Committed<InodeRow>>, isFile = false): Awaitable<Attributes> {
    this.#checkWritable();
    const { poolRoom } = this.#components.writeBack;
    return when(isFile ? poolRoom.waitForEmptyFile() : poolRoom.wait(1, undefined), () =>
      when(this.#settled(change), (row) => this.#components.activeInodes.attributes(row)),
    );
  }

  #runRemoval(change: () => Awaitable<Committed<void>>): Awaitable<void> {
    return when(this.space.paceDeletion(), () => this.#settled(change));
  }

  status(): NamespaceStatus {
    return {
      ...this.metadataStore.counters,
      dirtyBytes: this.#components.budget.usedBytes,
      openHandles: this.#components.files.size,
      activeInodes: this.#components.activeInodes.size,
      pinnedBlobs: this.pins.size,
    };
  }

  /** Returns the inodes that are open for writing, whose mappings may hold unsaved pages. */
  writers(): Ino[] {
    const open = this.#components.activeInodes.all().filter((active) => active.handles.some(({ writes }) => writes));
    return open.map(({ ino }) => ino);
  }

  get losses(): WriteLosses {
    return this.#components.writeBack.losses;
  }

  /** Returns the removed inodes that the kernel still knows, for a daemon that takes the mount over. */
  ghosts(): InodeRow[] {
    return this.#components.activeInodes.ghosts();
  }

  /**
   * Sets a directory's quota.
   * @throws OperatingError ENOENT, ENOTDIR, ENOSPC, EROFS
   */
  async setQuota(ino: Ino, limits: QuotaLimits): Promise<void> {
    this.#checkWritable();
    await this.quotas.set(ino, limits);
  }

  /** @throws OperatingError ENODATA, EROFS */
  async clearQuota(ino: Ino): Promise<void> {
    this.#checkWritable();
    await this.quotas.clear(ino);
  }

  /**
   * Returns the quota of an inode and the enclosing ones, innermost first.
   * @throws OperatingError ESTALE
   */
  async quotasAround(ino: Ino): Promise<[number, Quota][]> {
    const { quotas } = this.metadataStore;
    return quotas
      .chain((await this.#components.activeInodes.row(ino)).quota)
      .filter(([, { state }]) => state !== 'clearing');
  }

  /**
   * Records new places of a blob's shards. Returns false if nothing refers to the blob, or if its shards have moved
   * since `old`.
   * @param damaged those of the new places that are known to be damaged
   * @throws WeakerCopy if the blob would survive fewer losses; nothing has changed then
   */
  async moved(old: Location, { location }: StoredBlob, damaged?: readonly number[]): Promise<boolean> {
    if (!(await mayMoveShards(this.#components, old, location))) throw new WeakerCopy();
    return this.metadataStore.locations.move(old, location, damaged);
  }

  lookup(parent: Ino, name: string): Awaitable<Attributes | undefined> {
    return this.#components.directories.lookup(parent, name);
  }

  /**
   * Returns where the committed content is stored, one page from offset `from` on.
   * @throws OperatingError ESTALE
   */
  placement(ino: Ino, from: number): Promise<Placement> {
    return readPlacementPage(this.metadataStore, this.#components.activeInodes, ino, from);
  }

  getattr(ino: Ino): Awaitable<Attributes> {
    return this.#components.files.attributes(ino);
  }

  setattr(ino: Ino, change: AttributeChange, caller: FileCaller, handle?: OpenHandle): Awaitable<Attributes> {
    this.#checkWritable();
    const { attributes, lockedFiles } = this.#components;
    const { chattr } = change;
    if (chattr !== undefined) {
      return when(
        this.#settled(() => this.locker.setForKernel(ino, chattr, caller)),
        () => this.getattr(ino),
      );
    }
    return when(lockedFiles.checkAttributes(ino, change), () => attributes.set(ino, change, caller, handle));
  }

  forget(ino: Ino, count: number, delivered = true): void {
    this.#components.activeInodes.forget(ino, count, delivered);
  }

  hold(ino: Ino): Promise<() => Promise<void>> {
    return this.#components.activeInodes.hold(ino);
  }

  readlink(ino: Ino): Awaitable<Buffer> {
    return this.#components.directories.readlink(ino);
  }

  symlink(parent: Ino, name: string, target: Uint8Array, caller: FileCaller): Awaitable<Attributes> {
    return this.#made(() => this.#components.directories.symlink(parent, name, target, caller));
  }

  mknod(parent: Ino, name: string, mode: number, rdev: number, caller: FileCaller): Awaitable<Attributes> {
    const type = fileType(mode) === 0 ? S_IFREG : fileType(mode);
    if (isDirectory(type)) refuse('EPERM', 'mknod cannot create a directory');
    return this.#made(() =>
      this.#components.directories.make(parent, name, type | (mode & PERMISSION_BITS), caller, { rdev }),
    );
  }

  mkdir(parent: Ino, name: string, mode: number, caller: FileCaller): Awaitable<Attributes> {
    return this.#made(() =>
      this.#components.directories.make(parent, name, S_IFDIR | (mode & PERMISSION_BITS), caller),
    );
  }

  unlink(parent: Ino, name: string, caller?: FileCaller): Awaitable<void> {
    return this.#runRemoval(() => this.#components.directories.unlink(parent, name, caller?.recordChange));
  }

  rmdir(parent: Ino, name: string, caller?: FileCaller): Awaitable<void> {
    return this.#runRemoval(() => this.#components.directories.rmdir(parent, name, caller?.recordChange));
  }

  rename(
    parent: Ino,
    name: string,
    newParent: Ino,
    newName: string,
    flags: RenameFlags,
    caller?: FileCaller,
  ): Awaitable<readonly Ino[]> {
    this.#checkWritable();
    // A reader of the new name must find everything that was written before the rename.
    const committed = when(
      this.metadataStore.dirent(parent, name),
      (source) =>
        source &&
        when(this.#components.lockedFiles.checkMove(source.ino), () => this.#components.files.commitInode(source.ino)),
    );
    return when(committed, () =>
      this.#settled(() =>
        this.#components.renames.rename(
          { parent, name },
          { parent: newParent, name: newName },
          flags,
          caller?.recordChange,
        ),
      ),
    );
  }

  link(ino: Ino, newParent: Ino, newName: string, caller?: FileCaller): Awaitable<Attributes> {
    this.#checkWritable();
    return this.#components.files.named(ino, () =>
      this.#made(() => this.#components.directories.link(ino, newParent, newName, caller?.recordChange)),
    );
  }

  open(ino: Ino, flags: number, caller: FileCaller): Awaitable<OpenHandle> {
    if (opensForWrite(flags)) this.#checkWritable();
    return this.#components.files.open(ino, flags, caller);
  }

  create(
    parent: Ino,
    name: string,
    mode: number,
    flags: number,
    caller: FileCaller,
  ): Awaitable<{ attributes: Attributes; handle: OpenHandle }> {
    this.#checkWritable();
    this.#components.files.checkCount();
    let handle = 0;
    const made = (row: InodeRow): void => {
      handle = this.#components.files.created(row, flags);
    };
    const make = (): Awaitable<Committed<InodeRow>> =>
      this.#components.directories.make(parent, name, S_IFREG | (mode & PERMISSION_BITS), caller, { made });
    const created = this.#made(make, true);
    if (!(created instanceof Promise)) return { attributes: created, handle };
    return created.then(
      (attributes) => ({ attributes, handle }),
      (error: unknown) => {
        // The file was created but could not be made durable. It stays, and its handle is dropped.
        this.#components.files.abandon(handle);
        throw error;
      },
    );
  }

  async createUnnamed(
    parent: Ino,
    mode: number,
    flags: number,
    caller: FileCaller,
  ): Promise<{ attributes: Attributes; handle: OpenHandle }> {
    this.#checkWritable();
    this.#components.files.checkCount();
    await this.#components.writeBack.room();
    let handle = 0;
    const { value } = await this.#components.directories.makeUnnamed(
      parent,
      S_IFREG | (mode & PERMISSION_BITS),
      caller,
      this.#options.epoch,
      (row) => {
        handle = this.#components.files.created(row, flags);
      },
    );
    return { attributes: this.#components.activeInodes.attributes(value), handle };
  }

  read(ino: Ino, handle: OpenHandle, offset: number, bytes: number): Awaitable<ReadResult> {
    return this.activity.during(() => this.#components.files.read(ino, handle, offset, bytes));
  }

  contentAtHand(ino: Ino, handle: OpenHandle, bytesMax: number): readonly Uint8Array[] | undefined {
    return this.#components.files.contentAtHand(ino, handle, bytesMax);
  }

  write(ino: Ino, handle: OpenHandle, offset: number, data: Uint8Array, caller: FileCaller): Awaitable<number> {
    return this.activity.during(() => this.#components.files.write(ino, handle, offset, data, caller));
  }

  flush(ino: Ino, handle: OpenHandle): Awaitable<void> {
    return this.activity.during(() => this.#components.files.flush(ino, handle));
  }

  fsync(ino: Ino, handle: OpenHandle): Awaitable<void> {
    return this.activity.during(() => this.#components.files.fsync(ino, handle));
  }

  release(ino: Ino, handle: OpenHandle): Awaitable<void> {
    return this.#components.files.release(ino, handle);
  }

  openForWriting(ino: Ino): boolean {
    return this.#components.activeInodes.get(ino)?.openForWriting ?? false;
  }

  distrustsCache(ino: Ino): boolean {
    return this.#components.lockedFiles.distrustsCache(ino);
  }

  /** True if a write would probably be refused now for lack of space. */
  get full(): boolean {
    return !this.#components.writeBack.poolRoom.has(1);
  }

  async seek(ino: Ino, handle: OpenHandle, offset: number, whence: 'data' | 'hole'): Promise<number> {
    return this.#components.ranges.seek(this.#components.files.active(ino, handle), offset, whence);
  }

  async allocate(
    ino: Ino,
    handle: OpenHandle,
    offset: number,
    bytes: number,
    mode: AllocateMode,
    caller: FileCaller,
  ): Promise<void> {
    this.#checkWritable();
    return await this.#components.ranges.allocate(
      this.#components.files.active(ino, handle),
      offset,
      bytes,
      mode,
      caller,
    );
  }

  async copyRange(source: OpenFileOffset, target: OpenFileOffset, bytes: number, caller: FileCaller): Promise<number> {
    this.#checkWritable();
    const place = ({ ino, handle, offset }: OpenFileOffset): { active: ActiveInode; offset: number } => ({
      active: this.#components.files.active(ino, handle),
      offset,
    });
    await this.#components.writeBack.room();
    return await this.#components.ranges.copy(place(source), place(target), bytes, caller);
  }

  readdir(ino: Ino, offset: number, plus: boolean, room: (entry: DirectoryEntry) => boolean): Awaitable<void> {
    return this.#components.directories.list(ino, offset, plus, room);
  }

  async fsyncdir(ino: Ino): Promise<void> {
    await this.#components.directories.check(ino);
    await this.activity.during(() => this.#options.index.durable());
  }

  setxattr(ino: Ino, name: string, value: Uint8Array, flags: number, caller?: FileCaller): Awaitable<void> {
    this.#checkWritable();
    return when(this.#components.writeBack.room(), () =>
      this.#components.xattrs.set(ino, name, value, flags, caller?.recordChange),
    );
  }

  getxattr(ino: Ino, name: string): Awaitable<Buffer | undefined> {
    return this.#components.xattrs.get(ino, name);
  }

  listxattr(ino: Ino): Awaitable<string[]> {
    return this.#components.xattrs.list(ino);
  }

  removexattr(ino: Ino, name: string, caller?: FileCaller): Awaitable<void> {
    this.#checkWritable();
    return this.#components.xattrs.remove(ino, name, caller?.recordChange);
  }

  async statfs(ino: Ino = ROOT_INO): Promise<FileSystemStatus> {
    const { quotas, classes, counters } = this.metadataStore;
    const row = quotas.size > 0 || classes.areUsed ? await this.#components.activeInodes.row(ino) : undefined;
    const pool = buildStatfs(await this.space.capacity(row && inodeStorageClass(row)), counters.inodes);
    return row === undefined || quotas.size === 0 ? pool : quotas.statusBelow(row.quota, pool);
  }

  /**
   * @param unlinkedToo also commits unlinked files, which only a takeover of the mount needs
   * @throws OperatingError ENOSPC if written data still waits for room
   */
  async syncAll(unlinkedToo = false): Promise<void> {
    const changed = this.#components.activeInodes
      .all()
      .filter((active) => active.top !== undefined && !active.restoring && (unlinkedToo || active.row.links > 0));
    await this.#components.scheduler.commitAll(changed);
    if (!this.#options.readOnly) await this.#options.index.durable();
    const stalled = changed.find((active) => this.#components.writeBack.poolRoom.stalled.has(active));
    if (stalled?.lastError !== undefined) throw stalled.lastError;
  }

  /** @throws OperatingError EBUSY if accepted data finds no room, so that a stop would lose it */
  async checkNothingWaits(): Promise<void> {
    const { stalled } = this.#components.writeBack.poolRoom;
    await this.#components.scheduler.commitAll([...stalled]);
    if (stalled.size === 0) return;
    const hint = 'Free some space on the disks, or delete those files. "ostraka unmount --lazy" discards the data.';
    refuse('EBUSY', `the data of ${plural(stalled.size, 'file')} waits in memory for room`, hint);
  }

  /** Resolves when no background work is running. */
  async idle(): Promise<void> {
    await this.tasks.idle();
  }

  async close(): Promise<void> {
    this.#closing = true;
    this.#components.scheduler.stop();
    // Files are committed while the steps in progress end.
    this.tasks.track(this.tasks.stop());
    this.endReopening();
    await Promise.all([this.loans.close(), this.mirrors.pause()]);
    try {
      if (this.#options.index.writable) await this.syncAll();
    } finally {
      this.#components.writeBack.reportStalled();
      await this.tasks.idle();
      await this.tasks.stop();
      this.#components.fetcher.close();
      this.#components.windows.close();
      this.objects.close();
    }
  }
}
