/**
 * Refuses requests on locked files before they reach a write buffer, where readers would see them and only the commit
 * would fail. These checks give early errors; `../transactions/lock-guard.ts` is what protects the stored file. The
 * kernel enforces nothing itself, because FUSE cannot mark its inodes as immutable or append-only.
 *
 * A file that is open gets its lock in three steps (`whileLocking`), so that no acknowledged write is lost:
 *
 *   write(2) fails ──the kernel has sent its dirty pages──▶ every change fails ──write buffers committed──▶ the lock is
 *   committed
 */
import { Buffer } from 'node:buffer';
import { LRUCache } from 'lru-cache';
import { when, type Awaitable } from '../../../base/async/awaitable.js';
import type { Clock } from '../../../base/async/clock.js';
import type { InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { sameTime } from '../api/file-clock.js';
import {
  checkRemovable,
  hasLock,
  isSealed,
  LockError,
  inodeLock,
  onlyLosesSetIds,
  explainProtection,
  type TrustedMs,
} from '../api/locks.js';
import { appends, isDirectory, opensForWrite, PERMISSION_BITS, truncatesOnOpen } from '../api/modes.js';
import type { AttributeChange, FileCaller, OpenHandle, Ino } from '../api/namespace.js';
import type { ActiveInode, OpenFile } from '../inodes/active-inode.js';
import type { ActiveInodes } from '../inodes/active-inodes.js';
import type { FileDataReader } from '../read/reader.js';
import { checkNothingLockedBelow } from '../transactions/locked-entries.js';
import type { MetadataStore } from '../transactions/metadata-store.js';
import type { Committer } from '../write/commits.js';
import type { WriteBack } from '../write/write-back.js';

/** The kernel drops refused pages within moments, so only the latest files matter. */
const REFUSED_FILES_MAX = 1024;

export interface LockedFilesOptions {
  readonly metadataStore: MetadataStore;
  readonly activeInodes: ActiveInodes;
  readonly writeBack: WriteBack;
  readonly committer: Committer;
  readonly reader: FileDataReader;
  readonly clock: Pick<Clock, 'now'>;
  readonly onInvalidate: (ino: Ino) => void;
}

/** Makes the kernel send an inode's dirty pages, and drop its cache of the inode. */
export type FlushKernel = (ino: Ino) => Promise<void>;

/** Returns the row whose lock applies to what the kernel sends. */
function enforcedRow({ row, lockToCome }: ActiveInode): InodeRow {
  return lockToCome?.isFlushed === true ? lockToCome.row : row;
}

export class LockedFiles {
  readonly #options: LockedFilesOptions;
  /** The files of which the kernel may still cache pages that were refused. */
  readonly #refused = new LRUCache<Ino, true>({ max: REFUSED_FILES_MAX });
  /** Resolves when the lock that is to come has been committed or refused. */
  readonly #locking = new Map<ActiveInode, Promise<unknown>>();

  constructor(options: LockedFilesOptions) {
    this.#options = options;
  }

  get #nowMs(): TrustedMs {
    return this.#options.metadataStore.clockWatch.trustedMs;
  }

  /** @throws LockError unless the lock allows changes, or `isAppend` is true and it allows appending */
  #check(row: InodeRow, isAppend: boolean): void {
    if (hasLock(row) && (!isAppend || isSealed(row, this.#nowMs))) checkRemovable(row, this.#nowMs);
  }

  /** Checks a change of the size or content other than a write. @throws LockError */
  checkChange(active: ActiveInode, isAppend = false): void {
    this.#check(active.lockToCome?.row ?? active.row, isAppend);
  }

  /** Checks writes that a program has made earlier. Those that precede a new lock are accepted. @throws LockError */
  checkBatch(active: ActiveInode, isAppend: boolean): void {
    this.#check(enforcedRow(active), isAppend);
  }

  /** @throws LockError */
  checkOpen(active: ActiveInode, flags: number): void {
    if (truncatesOnOpen(flags)) this.checkChange(active);
    else if (opensForWrite(flags)) this.checkChange(active, appends(flags));
  }

  /**
   * Checks the getattr that precedes a write(2), which the kernel would otherwise accept into its cache.
   * @throws LockError
   */
  checkWriter(file: OpenFile): void {
    if (file.writes) this.checkChange(file.active, file.appends);
  }

  /**
   * Checks the source of a rename, so that EPERM comes before an EXDEV that would make mv copy it.
   * @throws LockError
   */
  checkMove(ino: Ino): Awaitable<void> {
    const { metadataStore } = this.#options;
    if (!metadataStore.hasLocks) return;
    return when(metadataStore.inode(ino), (row) => {
      if (row === undefined) return;
      this.#check(row, false);
      return isDirectory(row.mode) ? checkNothingLockedBelow(metadataStore.index, ino, this.#nowMs) : undefined;
    });
  }

  /**
   * Returns false if a setattr must succeed without any effect. That is the case for the times of earlier writes, which
   * the kernel sends late: an error would reach a close or syncfs(2). They come with a handle, or repeat the stored
   * time.
   * @throws LockError
   */
  admits(ino: Ino, wanted: AttributeChange, handle: OpenHandle | undefined): Awaitable<boolean> {
    const { metadataStore, activeInodes } = this.#options;
    const active = activeInodes.get(ino);
    if (active !== undefined) return this.#admits(enforcedRow(active), wanted, handle);
    if (!metadataStore.hasLocks) return true;
    return when(activeInodes.row(ino), (row) => this.#admits(row, wanted, handle));
  }

  #admits(
    row: InodeRow,
    { size, mode, uid, gid, atime, mtime, ctime }: AttributeChange,
    handle: OpenHandle | undefined,
  ): boolean {
    if (!hasLock(row) || explainProtection(row, this.#nowMs) === undefined) return true;
    const sealed = isSealed(row, this.#nowMs);
    if (size === undefined && uid === undefined && gid === undefined) {
      const timesOnly = mode === undefined;
      if (timesOnly && isDirectory(row.mode) && !inodeLock(row).immutable && !inodeLock(row).appendOnly) return true;
      if (timesOnly && atime === undefined && ctime !== undefined) {
        if (handle !== undefined) return !sealed;
        if (mtime === undefined || (mtime !== 'now' && sameTime(mtime, row.mtime))) return false;
      }
      // As on ext4, an append-only file may be touched, and a write clears its set-id bits.
      const old = row.mode & PERMISSION_BITS;
      if (
        !sealed &&
        (timesOnly ? atime === 'now' : (mode & PERMISSION_BITS) !== old && onlyLosesSetIds(old, mode & PERMISSION_BITS))
      ) {
        return true;
      }
    }
    this.#check(row, false);
    return true;
  }

  /**
   * Returns true if a new handle must not use the pages that the kernel has cached, because they may hold refused
   * changes.
   */
  distrustsCache(ino: Ino): boolean {
    if (!this.#options.metadataStore.hasLocks) return false;
    const active = this.#options.activeInodes.get(ino);
    // A shared mapping changes pages without any request.
    if (
      active !== undefined &&
      active.handles.length > 1 &&
      active.openForWriting &&
      explainProtection(active.row, this.#nowMs) !== undefined
    ) {
      return true;
    }
    return this.#refused.delete(ino);
  }

  /** Works like `WriteBack.write`. @throws LockError */
  write(file: OpenFile, offset: number, data: Uint8Array, caller: FileCaller): Awaitable<number> {
    const { active } = file;
    const row = enforcedRow(active);
    const protection = hasLock(row) ? explainProtection(row, this.#nowMs) : undefined;
    if (protection === undefined) return this.#options.writeBack.write(active, offset, data, caller);
    const error = new LockError(`the file ${protection}`);
    const cached = caller.writesFromCache === true;
    if (isSealed(row, this.#nowMs) || (!cached && (!file.appends || offset < active.size))) {
      if (cached) this.#refuseCached(active, offset + data.length, error);
      throw error;
    }
    return offset >= active.size
      ? this.#options.writeBack.write(active, offset, data, caller)
      : this.#append(file, offset, data, caller, error);
  }

  /**
   * Handles a page of an append-only file that begins before its end. The kernel sends whole pages, so only the rest
   * may be new.
   */
  async #append(
    file: OpenFile,
    offset: number,
    data: Uint8Array,
    caller: FileCaller,
    error: LockError,
  ): Promise<number> {
    const { active } = file;
    const { writeBack } = this.#options;
    const head = Buffer.from(data.subarray(0, active.size - offset));
    await writeBack.write(active, offset + head.length, data.subarray(head.length), caller);
    const stored = await this.#read(file, offset, head.length);
    if (stored.equals(head)) return data.length;
    // The kernel may send a later page first, which leaves a hole for this one.
    const start = head.findIndex((byte, at) => byte !== stored[at]);
    const end = head.findLastIndex((byte, at) => byte !== stored[at]) + 1;
    if (offset + start < active.appendsFrom || stored.subarray(start, end).some((byte) => byte !== 0)) {
      this.#refuseCached(active, 0, error);
      throw error;
    }
    await writeBack.write(active, offset + start, head.subarray(start, end), caller);
    return data.length;
  }

  async #read(file: OpenFile, offset: number, bytes: number): Promise<Buffer> {
    const content = await this.#options.reader.read(file, offset, bytes);
    try {
      return Buffer.concat(content.pieces);
    } finally {
      content.release();
    }
  }

  /**
   * Drops pages that the kernel had accepted. The writers get the error at fsync or close; readers and earlier writes
   * are not affected.
   */
  #refuseCached(active: ActiveInode, end: number, error: LockError): void {
    for (const file of active.handles) {
      if (file.writes && file.error === undefined) {
        file.error = error;
        file.reportedTo = 'none';
      }
    }
    this.#options.writeBack.staleSizes.add(active, [], end);
    this.#refused.set(active.ino, true);
    this.#options.onInvalidate(active.ino);
  }

  /** Returns true if the inode may have changes that are not committed, so that only `whileLocking` may lock it. */
  needsFlush(ino: Ino): boolean {
    return this.#options.activeInodes.mayBeDirty(ino);
  }

  /**
   * Commits what was written to a file, and refuses further changes while `commit` writes its lock.
   * @param locked returns the row with the new lock
   * @throws whatever `locked` or `commit` throws; the error of a failed commit of the file
   */
  async whileLocking<T>(
    ino: Ino,
    locked: (row: InodeRow) => InodeRow,
    flush: FlushKernel | undefined,
    commit: () => Promise<T>,
  ): Promise<T> {
    const active = this.#options.activeInodes.get(ino);
    if (active === undefined) return commit();
    const earlier = this.#locking.get(active);
    if (earlier !== undefined) return earlier.then(() => this.whileLocking(ino, locked, flush, commit));
    const row = locked(active.row);
    let ended = (): void => undefined;
    this.#locking.set(active, new Promise<void>((resolve) => (ended = resolve)));
    active.holds++;
    active.lockToCome = { row, isFlushed: false };
    try {
      await flush?.(ino);
      active.lockToCome = { row, isFlushed: true };
      active.appendsFrom = active.size;
      await this.#commit(active);
      return await commit();
    } finally {
      active.lockToCome = undefined;
      active.holds--;
      this.#locking.delete(active);
      ended();
      this.#options.activeInodes.settleLater(active);
    }
  }

  async #commit(active: ActiveInode): Promise<void> {
    const { writeBack, committer, clock } = this.#options;
    const { poisons, current } = active;
    // The kernel has not sent the times of these writes yet, and `admits` will ignore them.
    if (current !== undefined && !current.mtimeGiven) writeBack.redate(active, clock.now());
    await committer.commit(active);
    if (active.poisons !== poisons && active.lastError !== undefined) throw active.lastError;
  }
}
