/**
 * Open files and the operations on their handles. The kernel merges writes and sends them late, with any handle of the
 * file, so written data belongs to the inode. A handle knows only whether it may write, which error it still has to
 * report, and its read pattern.
 */
import type { Clock } from '../../../base/async/clock.js';
import { Buffer } from 'node:buffer';
import { must } from '../../../base/assert.js';
import { withFinally, withRollback, when, type Awaitable } from '../../../base/async/awaitable.js';
import { isErrno, type OperatingError, refuse } from '../../../base/errors.js';
import { OPEN_FILES_MAX } from '../../../base/limits.js';
import { NumberMap } from '../../../base/data/number-map.js';
import type { IndexStore } from '../../../metadata/index/api/index-store.js';
import { type InodeRow, hasName } from '../../../metadata/index/schema/inode-row.js';
import { inodeStorageClass } from '../../../metadata/index/schema/class-rows.js';
import { UnfreedSpaceError } from '../content/space.js';
import type { Committer } from '../write/commits.js';
import { hasCustomerKey } from '../../../metadata/index/schema/object-rows.js';
import { needsCustomerKey } from '../api/object-store.js';
import {
  isDirectory,
  isRegular,
  opensForWrite,
  opensWriteOnly,
  staysUnnamed,
  truncatesOnOpen,
  privilegesLost,
  appends,
} from '../api/modes.js';
import type { Attributes, FileCaller, OpenHandle, Ino, NamespaceSettings, StaleFile } from '../api/namespace.js';
import { statAttributes, type GivenTimes, type ActiveInode, type OpenFile } from '../inodes/active-inode.js';
import type { ActiveInodes } from '../inodes/active-inodes.js';
import { STATFS_BLOCK_BYTES } from '../limits.js';
import type { FileDataReader, ReadResult } from '../read/reader.js';
import type { WriteBack } from '../write/write-back.js';
import type { LockedFiles } from './locked-files.js';
import { describeStaleFile } from './stale-file.js';

/** A file that the kernel has open. */
export interface TakenOverFile {
  readonly ino: Ino;
  readonly handle: OpenHandle;
  readonly writes: boolean;
  /** True if it was created with O_TMPFILE and may be given a name. */
  readonly linkable: boolean;
}

export interface FilesOptions {
  readonly index: IndexStore;
  readonly clock: Pick<Clock, 'yield'>;
  readonly activeInodes: ActiveInodes;
  readonly writeBack: WriteBack;
  readonly committer: Committer;
  readonly reader: FileDataReader;
  readonly lockedFiles: LockedFiles;
  readonly now: () => { readonly seconds: number; readonly nanoseconds: number };
  readonly settings: Pick<NamespaceSettings, 'durability'>;
}

export class Files {
  readonly #options: FilesOptions;
  readonly #files = new NumberMap<OpenFile>();
  #lastHandle = 0;
  #reserved = 0;

  constructor(options: FilesOptions) {
    this.#options = options;
  }

  /** The number of open files. */
  get size(): number {
    return this.#files.size + this.#reserved;
  }

  #file(ino: Ino, handle: OpenHandle): OpenFile {
    const file = this.#files.get(handle);
    if (file === undefined || file.active.ino !== ino) refuse('EBADF', `handle ${handle} is not open on inode ${ino}`);
    return file;
  }

  /**
   * Returns the inode of an open handle.
   * @throws OperatingError EBADF
   */
  active(ino: Ino, handle: OpenHandle): ActiveInode {
    return this.#file(ino, handle).active;
  }

  /**
   * Checks the limit of open files before one is opened or created.
   * @throws OperatingError ENFILE
   */
  checkCount(): void {
    if (this.size >= OPEN_FILES_MAX) refuse('ENFILE', `${OPEN_FILES_MAX} files are open on this mount`);
  }

  /**
   * Counts an open file that has no live inode, and that the caller serves.
   * @param inherited its handle, if an earlier daemon opened it
   * @throws OperatingError ENFILE
   */
  reserveHandle(inherited?: OpenHandle): OpenHandle {
    if (inherited === undefined) this.checkCount();
    this.#reserved++;
    return inherited ?? ++this.#lastHandle;
  }

  releaseReserved(): void {
    this.#reserved--;
  }

  #add(active: ActiveInode, flags: number): OpenFile {
    // O_TRUNC counts as a write in any access mode, because the kernel has checked write permission for it.
    const writes = opensForWrite(flags) || truncatesOnOpen(flags);
    const { writeBack } = this.#options;
    const isQuotaFull = appends(flags) && !writeBack.fitsQuota(active, STATFS_BLOCK_BYTES);
    const checksRoom = opensWriteOnly(flags) && (writeBack.full || isQuotaFull);
    this.#lastHandle++;
    return this.#put(active, this.#lastHandle, { writes, appends: appends(flags), checksRoom });
  }

  #put(active: ActiveInode, handle: OpenHandle, mode: Pick<OpenFile, 'writes' | 'appends' | 'checksRoom'>): OpenFile {
    const file: OpenFile = {
      handle,
      active,
      at: 0,
      writes: mode.writes,
      appends: mode.appends,
      checksRoom: mode.checksRoom,
      openerPid: undefined,
      error: undefined,
      reportedTo: 'none',
      unreportedSinceMs: 0,
      lost: undefined,
      expectedOffset: 0,
      sequentialBytes: 0,
      nearReads: 0,
    };
    active.opened(file);
    this.#files.set(file.handle, file);
    return file;
  }

  /**
   * @throws OperatingError ESTALE, EISDIR, EINVAL, ENFILE; when opening for writing with too few disks, EIO or EROFS
   */
  open(ino: Ino, flags: number, caller: FileCaller): Awaitable<OpenHandle> {
    this.checkCount();
    const room = opensForWrite(flags) ? this.#options.writeBack.room() : undefined;
    // A lack of room does not refuse the open, whatever its cause: truncating a file and punching holes need a
    // descriptor that is open for writing.
    const checked = room?.catch((error: unknown) => {
      if (!isErrno(error, 'ENOSPC') && !(error instanceof UnfreedSpaceError)) throw error;
    });
    return when(checked, () => this.#openNow(ino, flags, caller));
  }

  #openNow(ino: Ino, flags: number, caller: FileCaller): Awaitable<OpenHandle> {
    return this.#options.activeInodes.attach(ino, (active) => {
      if (isDirectory(active.row.mode)) refuse('EISDIR', `inode ${ino} is a directory`);
      if (!isRegular(active.row.mode)) refuse('EINVAL', `inode ${ino} is not a regular file`);
      if (hasCustomerKey(active.row)) throw needsCustomerKey();
      this.#options.lockedFiles.checkOpen(active, flags);
      const file = this.#add(active, flags);
      file.openerPid = caller.pid;
      // The truncation belongs to the write-back that begins here. Until that commits, the index keeps the whole old
      // file.
      if (truncatesOnOpen(flags)) this.#truncate(active, 0, caller, 'now');
      return file.handle;
    });
  }

  /** Opens a new inode. The caller must be an `onCommit` effect of the transaction that created it. */
  created(row: InodeRow, flags: number): OpenHandle {
    const active = this.#options.activeInodes.adopt(row);
    active.linkable = row.links === 0 && !staysUnnamed(flags);
    return this.#add(active, flags).handle;
  }

  /**
   * Reopens the files of an earlier daemon with the same handles. It skips a file whose inode no longer exists.
   * @param lastHandle the highest handle that daemon issued
   */
  async inherit(files: readonly TakenOverFile[], lastHandle: OpenHandle): Promise<void> {
    this.#lastHandle = lastHandle;
    for (const { ino, handle, writes, linkable } of files) {
      try {
        await this.#options.activeInodes.attach(ino, (active) => {
          active.linkable ||= linkable && active.row.links === 0;
          this.#put(active, handle, { writes, appends: true, checksRoom: false });
        });
      } catch (error) {
        if (!isErrno(error, 'ESTALE')) throw error;
      }
    }
  }

  /** Works like `inherit` for one file, which gets a new handle. @throws OperatingError ESTALE, ENFILE */
  reopen(ino: Ino, flags: number, isUnnamed: boolean): Awaitable<OpenHandle> {
    this.checkCount();
    return this.#options.activeInodes.attach(ino, (active) => {
      active.linkable ||= isUnnamed && !staysUnnamed(flags) && active.row.links === 0;
      return this.#add(active, flags).handle;
    });
  }

  /** Drops a handle that never reached its caller. */
  abandon(handle: OpenHandle): void {
    const file = this.#files.get(handle);
    if (file === undefined) return;
    this.#files.delete(handle);
    file.active.closed(file);
    this.#options.activeInodes.settleLater(file.active);
  }

  read(ino: Ino, handle: OpenHandle, offset: number, bytes: number): Awaitable<ReadResult> {
    const file = this.#file(ino, handle);
    if (file.lost !== undefined) throw file.lost;
    return this.#options.reader.read(file, offset, bytes);
  }

  /** See `Namespace.contentAtHand`. */
  contentAtHand(ino: Ino, handle: OpenHandle, bytesMax: number): readonly Uint8Array[] | undefined {
    const { handles, top, row } = this.active(ino, handle);
    const { reader, writeBack } = this.#options;
    if (handles.length > 1 || top !== undefined || writeBack.staleSizes.has(ino)) return undefined;
    return row.size > 0 && row.size <= bytesMax ? reader.atHand(row) : undefined;
  }

  staleFile(ino: Ino): StaleFile | undefined {
    return describeStaleFile(ino, this.#options);
  }

  write(ino: Ino, handle: OpenHandle, offset: number, data: Uint8Array, caller: FileCaller): Awaitable<number> {
    const file = this.#file(ino, handle);
    const { active } = file;
    const { lockedFiles, writeBack } = this.#options;
    if (caller.writesThrough !== true || active.row.allocatedBytes >= active.row.size) {
      return lockedFiles.write(file, offset, data, caller);
    }
    const pendingBytes = (active.current?.liveBytes() ?? 0) + (active.committing?.liveBytes() ?? 0);
    const isChecked = writeBack.isReplacing(active) || writeBack.fitsQuota(active, pendingBytes + data.length);
    return isChecked
      ? lockedFiles.write(file, offset, data, caller)
      : this.#writeAlone(file, offset, Buffer.from(data), caller);
  }

  /**
   * Only a commit finds out how much a write into a hole adds. One that may not fit gets a commit of its own, and fails
   * alone.
   */
  async #writeAlone(file: OpenFile, offset: number, data: Buffer, caller: FileCaller): Promise<number> {
    await this.#commit(file.active);
    const bytes = await this.#options.lockedFiles.write(file, offset, data, caller);
    await this.#commit(file.active);
    return bytes;
  }

  #truncate(active: ActiveInode, size: number, caller: FileCaller, times: GivenTimes | 'now' | undefined): void {
    const writeBuffer = this.#options.writeBack.truncate(active, size);
    if (times === 'now') {
      const now = this.#options.now();
      writeBuffer.times.ctime = now;
      writeBuffer.times.mtime = now;
    } else if (times !== undefined) {
      this.#options.writeBack.date(active, times);
    }
    if (caller.uid !== 0) writeBuffer.modeLost |= privilegesLost(active.row, caller);
    writeBuffer.recordChange = caller.recordChange;
  }

  /** Truncates an open file to zero bytes, as part of the writes that follow. */
  empty(active: ActiveInode, caller: FileCaller): void {
    this.#truncate(active, 0, caller, 'now');
  }

  /**
   * Sets a file's size. While the file is open for writing, the change is committed with the writes that follow it.
   * Otherwise it is committed at once. So is a truncation by another program on a full pool, because the writer's next
   * refused write would undo it.
   * @param times the times to commit with it; undefined means now, if the size changes
   * @throws OperatingError ESTALE, EISDIR, EINVAL; the error of a failed commit
   */
  truncate(
    ino: Ino,
    size: number,
    caller: FileCaller,
    times: GivenTimes | undefined,
    handle?: OpenHandle,
  ): Awaitable<void> {
    let refused = (): void => undefined;
    let urgent = false;
    const attached = this.#options.activeInodes.attach(ino, (found) => {
      if (isDirectory(found.row.mode)) refuse('EISDIR', `inode ${ino} is a directory`);
      if (!isRegular(found.row.mode)) refuse('EINVAL', `inode ${ino} is not a regular file`);
      if (hasCustomerKey(found.row)) throw needsCustomerKey();
      this.#options.lockedFiles.checkChange(found);
      refused = this.#options.writeBack.staleSizes.asking(found);
      // The kernel sends O_TRUNC without a handle, from the thread that has just opened the file.
      const byWriter =
        handle !== undefined || found.handles.some(({ writes, openerPid }) => writes && openerPid === caller.pid);
      if (!byWriter) found.endVersion();
      urgent = !byWriter && size < found.size && this.#options.writeBack.full;
      // If the size stays the same, the kernel does not update the times.
      this.#truncate(found, size, caller, times ?? (size === found.size ? undefined : 'now'));
      return found;
    });
    return when(attached, (active) =>
      active.openForWriting && !urgent ? undefined : withRollback(() => this.#commit(active), refused),
    );
  }

  /** Reports a write error to fsync, once. */
  #report(file: OpenFile): void {
    const error = file.error ?? file.lost;
    file.error = undefined;
    if (error === undefined) return;
    this.#options.writeBack.reported(file);
    throw error;
  }

  /**
   * Reports a write error to a writer before it closes the file. fsync reports it again, because earlier writes were
   * lost too.
   */
  #reportToWriter(ino: Ino, handle: OpenHandle): void {
    const file = this.#files.get(handle);
    if (file?.active.ino !== ino) return;
    this.#options.lockedFiles.checkWriter(file);
    if (file.error === undefined || !file.writes || file.reportedTo !== 'none') return;
    file.reportedTo = 'writer';
    this.#options.writeBack.reported(file);
    throw file.error;
  }

  /** Reports a write error to close. fsync reports it again. */
  #reportToCloser(file: OpenFile): void {
    const error = errorOfClose(file);
    if (error === undefined) return;
    if (file.reportedTo === 'writer' || !file.writes) {
      file.reportedTo = 'closer';
      this.#options.writeBack.reported(file);
    }
    throw error;
  }

  /** Handles the close of a descriptor. A read-only handle has nothing to commit. */
  flush(ino: Ino, handle: OpenHandle): Awaitable<void> {
    const file = this.#file(ino, handle);
    const commits = file.writes && lasts(file.active);
    return when(commits ? this.#commitOnClose(file) : undefined, () => {
      this.#reportToCloser(file);
    });
  }

  #commitOnClose(file: OpenFile): Awaitable<void> {
    const { active } = file;
    const { committer, index, settings } = this.#options;
    return when(active.top === undefined ? undefined : committer.commit(active), () =>
      settings.durability === 'close' && errorOfClose(file) === undefined && active.position > index.durablePosition
        ? index.durable(active.position)
        : undefined,
    );
  }

  async fsync(ino: Ino, handle: OpenHandle): Promise<void> {
    const file = this.#file(ino, handle);
    const { active } = file;
    // An unlinked file need not be durable: it can outlive the daemon, but not the programs that have it open.
    await this.#options.committer.commitForSync(active);
    this.#report(file);
    if (active.row.links > 0) await this.#options.index.durable();
    this.#report(file);
  }

  /** Handles the release of an open file. The last handle of an inode ends its write-back. */
  release(ino: Ino, handle: OpenHandle): Awaitable<void> {
    const file = this.#file(ino, handle);
    const { active } = file;
    this.#files.delete(handle);
    active.closed(file);
    if (active.handles.length > 0) {
      // The error that this handle never received must not block the others.
      if (file.error !== undefined || file.lost !== undefined) this.#options.writeBack.reported(file);
      return;
    }
    return when(this.#commitOrDiscard(active), () => this.#options.activeInodes.settle(active));
  }

  /** Commits the changes of an inode that is no longer open, or drops them if it has no name. */
  #commitOrDiscard(active: ActiveInode): Awaitable<void> {
    const { committer, writeBack } = this.#options;
    if (lasts(active)) return active.settledSequence < active.sequence ? committer.commit(active) : undefined;
    active.linkable = false;
    writeBack.discard(active);
    return active.commitDone;
  }

  /**
   * Returns an inode's attributes, including uncommitted changes.
   * @throws OperatingError ESTALE; a writer's unreported write error; ENOSPC, EDQUOT
   */
  attributes(ino: Ino, handle?: OpenHandle): Awaitable<Attributes> {
    if (handle !== undefined) this.#reportToWriter(ino, handle);
    const { activeInodes } = this.#options;
    const file = handle === undefined ? undefined : this.#files.get(handle);
    const room = file?.checksRoom === true && file.active.ino === ino ? this.#checkRoom(file) : undefined;
    return when(room, () => when(activeInodes.row(ino), (row) => statAttributes(row, activeInodes.get(ino))));
  }

  /**
   * Refuses a write before the kernel has cached it, because a shell ignores errors from `close`. A file that is being
   * replaced may need no room. The write's size is unknown, so an append needs a free block of its quotas.
   */
  async #checkRoom({ active, appends }: OpenFile): Promise<void> {
    const { writeBack } = this.#options;
    if (writeBack.isReplacing(active)) return;
    if (appends) writeBack.checkQuota(active, STATFS_BLOCK_BYTES);
    await writeBack.room(1, inodeStorageClass(active.row));
  }

  /**
   * Commits an inode's changes before it gets a new name.
   * @throws the error of a failed commit
   */
  commitInode(ino: Ino): Awaitable<void> {
    const active = this.#options.activeInodes.get(ino);
    return active?.top === undefined ? undefined : this.#commit(active);
  }

  /**
   * Commits an inode's changes, and then calls `link` to name it. An O_TMPFILE inode is held meanwhile, so that it and
   * its data survive a concurrent close.
   * @throws the error of a failed commit; whatever `link` throws
   */
  named<T>(ino: Ino, link: () => Awaitable<T>): Awaitable<T> {
    const { activeInodes } = this.#options;
    const active = activeInodes.get(ino);
    const linked = (): Awaitable<T> => when(this.commitInode(ino), link);
    if (active?.linkable !== true) return linked();
    active.holds++;
    return withFinally(linked, () => {
      active.holds--;
      activeInodes.settleLater(active);
    });
  }

  /** @throws the error of a failed commit */
  #commit(active: ActiveInode): Awaitable<void> {
    const { poisons } = active;
    return when(this.#options.committer.commit(active), () => {
      if (active.poisons !== poisons) throw must(active.lastError, 'a failed write-back has an error');
    });
  }
}

/** Returns the error that a close still has to report. */
function errorOfClose({ error, reportedTo, lost }: OpenFile): OperatingError | undefined {
  return (reportedTo === 'closer' ? undefined : error) ?? lost;
}

/** Returns true if the content outlives the last handle: the file has a name, or is being given one. */
function lasts({ row, linkable, holds }: ActiveInode): boolean {
  return hasName(row) || (linkable && holds > 0);
}
