/**
 * Open files and the operations on their handles. The kernel sends the pages of a mapping with any handle of the file,
 * so written data belongs to the inode. A handle knows only whether it may write, whether writes were lost, and its
 * read pattern.
 */
import type { Clock } from '../../../base/async/clock.js';
import { withFinally, when, type Awaitable } from '../../../base/async/awaitable.js';
import { isErrno, asOperatingError, refuse } from '../../../base/errors.js';
import { OPEN_FILES_MAX } from '../../../base/limits.js';
import { NumberMap } from '../../../base/data/number-map.js';
import type { IndexStore } from '../../../metadata/index/api/index-store.js';
import { type InodeRow, hasName } from '../../../metadata/index/schema/inode-row.js';
import type { PoolSpace } from '../content/space.js';
import type { Committer } from '../write/commits.js';
import { hasCustomerKey } from '../../../metadata/index/schema/object-rows.js';
import { needsCustomerKey } from '../api/object-store.js';
import {
  isDirectory,
  isRegular,
  opensForWrite,
  staysUnnamed,
  truncatesOnOpen,
  privilegesLost,
  appends,
} from '../api/modes.js';
import type { Attributes, FileCaller, OpenHandle, Ino, NamespaceSettings } from '../api/namespace.js';
import type { GivenTimes, ActiveInode, OpenFile } from '../inodes/active-inode.js';
import type { ActiveInodes } from '../inodes/active-inodes.js';
import type { UnsavedFiles } from '../inodes/unsaved.js';
import type { FileDataReader, ReadResult } from '../read/reader.js';
import type { WriteBack } from '../write/write-back.js';
import type { LockedFiles } from './locked-files.js';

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
  readonly clock: Pick<Clock, 'now'>;
  readonly activeInodes: ActiveInodes;
  readonly space: Pick<PoolSpace, 'checkDisks'>;
  readonly writeBack: WriteBack;
  readonly committer: Committer;
  readonly reader: FileDataReader;
  readonly lockedFiles: LockedFiles;
  readonly unsaved: UnsavedFiles;
  /** @throws OperatingError EROFS */
  readonly checkWritable: () => void;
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
    this.#lastHandle++;
    return this.#put(active, this.#lastHandle, { writes, appends: appends(flags) });
  }

  #put(active: ActiveInode, handle: OpenHandle, mode: Pick<OpenFile, 'writes' | 'appends'>): OpenFile {
    const file: OpenFile = {
      handle,
      active,
      at: 0,
      writes: mode.writes,
      appends: mode.appends,
      openerPid: undefined,
      error: undefined,
      expectedOffset: 0,
      sequentialBytes: 0,
      nearReads: 0,
    };
    active.opened(file);
    this.#files.set(file.handle, file);
    return file;
  }

  /**
   * @throws OperatingError ESTALE, EISDIR, EINVAL, ENFILE, EDQUOT; for a writer with too few disks, EIO or EROFS
   */
  open(ino: Ino, flags: number, caller: FileCaller): Awaitable<OpenHandle> {
    this.checkCount();
    // A lack of room does not refuse the open: overwriting, truncating and punching holes need none.
    const checked = opensForWrite(flags) ? this.#options.space.checkDisks() : undefined;
    return when(checked, () => when(this.#checkVersionOfOpen(ino, flags), () => this.#openNow(ino, flags, caller)));
  }

  #checkVersionOfOpen(ino: Ino, flags: number): Awaitable<void> {
    const { activeInodes, writeBack } = this.#options;
    const { admission } = writeBack;
    if (!admission.countsVersions) return;
    if (truncatesOnOpen(flags)) return when(activeInodes.row(ino), (row) => admission.checkTruncation(row, 0));
    if (opensForWrite(flags)) return when(activeInodes.row(ino), (row) => admission.checkOpen(row));
  }

  #openNow(ino: Ino, flags: number, caller: FileCaller): Awaitable<OpenHandle> {
    return this.#options.activeInodes.attach(ino, (active) => {
      if (isDirectory(active.row.mode)) refuse('EISDIR', 'the path is a directory');
      if (!isRegular(active.row.mode)) refuse('EINVAL', 'the file is not a regular file');
      if (hasCustomerKey(active.row)) throw needsCustomerKey();
      this.#options.lockedFiles.checkOpen(active, flags);
      const file = this.#add(active, flags);
      file.openerPid = caller.pid;
      // The truncation belongs to the write-back that begins here. Until that commits, the index keeps the whole old
      // file.
      if (truncatesOnOpen(flags)) this.empty(active, caller);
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
          this.#put(active, handle, { writes, appends: true });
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
    checkNoLoss(file);
    return this.#options.reader.read(file, offset, bytes);
  }

  /** See `Namespace.contentAtHand`. */
  contentAtHand(ino: Ino, handle: OpenHandle, bytesMax: number): readonly Uint8Array[] | undefined {
    const { handles, top, row } = this.active(ino, handle);
    if (handles.length > 1 || top !== undefined) return undefined;
    return row.size > 0 && row.size <= bytesMax ? this.#options.reader.atHand(row) : undefined;
  }

  write(ino: Ino, handle: OpenHandle, offset: number, data: Uint8Array, caller: FileCaller): Awaitable<number> {
    const file = this.#file(ino, handle);
    if (caller.writesMapping === true) return this.#writeMapping(file, offset, data, caller);
    return this.#write(file, offset, data, caller);
  }

  #write(file: OpenFile, offset: number, data: Uint8Array, caller: FileCaller): Awaitable<number> {
    const { lockedFiles, writeBack, checkWritable } = this.#options;
    const check = (): void => {
      checkWritable();
      checkNoLoss(file);
      lockedFiles.checkWrite(file, offset, caller);
    };
    check();
    return writeBack.write(file.active, offset, data, caller, check);
  }

  /** The kernel reports a refusal to the next msync, fsync or close. */
  async #writeMapping(file: OpenFile, offset: number, data: Uint8Array, caller: FileCaller): Promise<number> {
    try {
      return await this.#write(file, offset, data, caller);
    } catch (thrown) {
      this.#options.writeBack.reportLoss(file.active, asOperatingError(thrown));
      throw thrown;
    }
  }

  /** @param times by default, now */
  #truncate(active: ActiveInode, size: number, caller: FileCaller, times?: GivenTimes): void {
    const { writeBack, clock } = this.#options;
    const writeBuffer = writeBack.truncate(active, size);
    const now = clock.now();
    writeBack.date(active, times ?? { mtime: now, ctime: now });
    if (caller.uid !== 0) writeBuffer.modeLost |= privilegesLost(active.row, caller);
    writeBuffer.recordChange = caller.recordChange;
  }

  /** Truncates a file to zero bytes for its writer, as part of the writes that follow. */
  empty(active: ActiveInode, caller: FileCaller, times?: GivenTimes): void {
    this.#options.writeBack.admission.allowReplacement(active);
    this.#truncate(active, 0, caller, times);
  }

  /**
   * Sets a file's size. While the file is open for writing, the change is committed with the writes that follow it.
   * Otherwise it is committed at once.
   * @param times the times to commit with it; undefined means now
   * @throws OperatingError ESTALE, EISDIR, EINVAL, EDQUOT; the error of a failed commit
   */
  truncate(
    ino: Ino,
    size: number,
    caller: FileCaller,
    times: GivenTimes | undefined,
    handle?: OpenHandle,
  ): Awaitable<void> {
    const { activeInodes, writeBack } = this.#options;
    const { admission } = writeBack;
    const active = activeInodes.get(ino);
    // A writer has paid for the version with its first change.
    const isPaid = active?.restoring === true || (handle !== undefined && active?.writesVersion === true);
    const checked =
      admission.countsVersions && !isPaid
        ? when(activeInodes.row(ino), (row) => admission.checkTruncation(row, size))
        : undefined;
    return when(checked, () => this.#truncateNow(ino, size, caller, times, handle));
  }

  #truncateNow(
    ino: Ino,
    size: number,
    caller: FileCaller,
    times: GivenTimes | undefined,
    handle: OpenHandle | undefined,
  ): Awaitable<void> {
    const { activeInodes, lockedFiles, committer } = this.#options;
    const attached = activeInodes.attach(ino, (found) => {
      if (isDirectory(found.row.mode)) refuse('EISDIR', 'the path is a directory');
      if (!isRegular(found.row.mode)) refuse('EINVAL', 'the file is not a regular file');
      if (hasCustomerKey(found.row)) throw needsCustomerKey();
      lockedFiles.checkChange(found);
      const file = handle === undefined ? undefined : this.#files.get(handle);
      if (file !== undefined) checkNoLoss(file);
      // The kernel sends O_TRUNC without a handle, from the thread that has just opened the file.
      const byWriter =
        handle !== undefined || found.handles.some(({ writes, openerPid }) => writes && openerPid === caller.pid);
      if (!byWriter) found.endVersion();
      if (byWriter && size === 0 && found.openForWriting) this.empty(found, caller, times);
      else this.#truncate(found, size, caller, times);
      return found;
    });
    return when(attached, (active) => (active.openForWriting ? undefined : committer.commitOrThrow(active)));
  }

  /** Handles the close of a descriptor. A read-only handle has nothing to commit. */
  flush(ino: Ino, handle: OpenHandle): Awaitable<void> {
    const file = this.#file(ino, handle);
    checkNoLoss(file);
    return file.writes && lasts(file.active) ? this.#commitOnClose(file.active) : undefined;
  }

  #commitOnClose(active: ActiveInode): Awaitable<void> {
    const { committer, index, settings } = this.#options;
    return when(active.top === undefined ? undefined : committer.commitOrThrow(active), () =>
      settings.durability === 'close' && active.position > index.durablePosition
        ? index.durable(active.position)
        : undefined,
    );
  }

  async fsync(ino: Ino, handle: OpenHandle): Promise<void> {
    const file = this.#file(ino, handle);
    const { active } = file;
    await this.#options.committer.commitOrThrow(active, true);
    // An unlinked file need not be durable: it can outlive the daemon, but not the programs that have it open.
    if (active.row.links > 0 && file.error === undefined) await this.#options.index.durable();
    if (file.error !== undefined) throw file.error;
  }

  /** Handles the release of an open file. The last handle of an inode ends its write-back. */
  release(ino: Ino, handle: OpenHandle): Awaitable<void> {
    const { activeInodes, writeBack, unsaved } = this.#options;
    const file = this.#file(ino, handle);
    const { active } = file;
    this.#files.delete(handle);
    active.closed(file);
    if (file.writes && !active.openForWriting) writeBack.admission.useReplacement(active);
    if (file.error !== undefined) unsaved.settled(active);
    if (active.handles.length > 0) return;
    return when(this.#commitOrDiscard(active), () => activeInodes.settle(active));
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
   * @throws OperatingError ESTALE
   */
  attributes(ino: Ino): Awaitable<Attributes> {
    const { activeInodes } = this.#options;
    return when(activeInodes.row(ino), (row) => activeInodes.attributes(row));
  }

  /**
   * Commits an inode's changes before it gets a new name.
   * @throws the error of a failed commit
   */
  commitInode(ino: Ino): Awaitable<void> {
    const active = this.#options.activeInodes.get(ino);
    return active?.top === undefined ? undefined : this.#options.committer.commitOrThrow(active);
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
}

/** @throws the error with which writes were lost while a writer had the file open */
function checkNoLoss({ writes, error }: OpenFile): void {
  if (writes && error !== undefined) throw error;
}

/** Returns true if the content outlives the last handle: the file has a name, or is being given one. */
function lasts({ row, linkable, holds }: ActiveInode): boolean {
  return hasName(row) || (linkable && holds > 0);
}
