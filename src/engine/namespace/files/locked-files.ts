/**
 * Refuses requests on locked files before they reach a write buffer, where readers would see them and only the commit
 * would fail. These checks give early errors; `../transactions/lock-guard.ts` is what protects the stored file. The
 * kernel enforces nothing itself, because FUSE cannot mark its inodes as immutable or append-only.
 *
 * A file that is open gets its lock in three steps (`whileLocking`), so that no acknowledged write is lost:
 *
 *   write(2) fails ──the pages of mappings have arrived──▶ every change fails ──buffers committed──▶ lock committed
 */
import { when, type Awaitable } from '../../../base/async/awaitable.js';
import type { InodeRow } from '../../../metadata/index/schema/inode-row.js';
import {
  checkRemovable,
  hasLock,
  isSealed,
  inodeLock,
  onlyLosesSetIds,
  explainProtection,
  type TrustedMs,
} from '../api/locks.js';
import { appends, isDirectory, opensForWrite, PERMISSION_BITS, truncatesOnOpen } from '../api/modes.js';
import type { AttributeChange, FileCaller, Ino } from '../api/namespace.js';
import type { ActiveInode, OpenFile } from '../inodes/active-inode.js';
import type { ActiveInodes } from '../inodes/active-inodes.js';
import { checkNothingLockedBelow } from '../transactions/locked-entries.js';
import type { MetadataStore } from '../transactions/metadata-store.js';
import type { Committer } from '../write/commits.js';

export interface LockedFilesOptions {
  readonly metadataStore: MetadataStore;
  readonly activeInodes: ActiveInodes;
  readonly committer: Committer;
}

/** Makes the kernel send an inode's dirty pages, and drop its cache of the inode. */
export type FlushKernel = (ino: Ino) => Promise<void>;

/** Returns the row whose lock applies to what the kernel sends. */
function enforcedRow({ row, lockToCome }: ActiveInode): InodeRow {
  return lockToCome?.isFlushed === true ? lockToCome.row : row;
}

export class LockedFiles {
  readonly #options: LockedFilesOptions;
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

  /** @throws LockError */
  checkWrite({ active, appends }: OpenFile, offset: number, caller: FileCaller): void {
    if (caller.writesMapping === true) this.checkBatch(active, false);
    else this.checkChange(active, appends && offset >= active.size);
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

  /** @throws LockError */
  checkAttributes(ino: Ino, wanted: AttributeChange): Awaitable<void> {
    const { metadataStore, activeInodes } = this.#options;
    const active = activeInodes.get(ino);
    if (active !== undefined) return this.#checkAttributes(enforcedRow(active), wanted);
    if (!metadataStore.hasLocks) return;
    return when(activeInodes.row(ino), (row) => this.#checkAttributes(row, wanted));
  }

  #checkAttributes(row: InodeRow, { size, mode, uid, gid, atime }: AttributeChange): void {
    if (!hasLock(row) || explainProtection(row, this.#nowMs) === undefined) return;
    if (size === undefined && uid === undefined && gid === undefined) {
      const timesOnly = mode === undefined;
      if (timesOnly && isDirectory(row.mode) && !inodeLock(row).immutable && !inodeLock(row).appendOnly) return;
      // As on ext4, an append-only file may be touched, and a write clears its set-id bits.
      const old = row.mode & PERMISSION_BITS;
      const isHarmless = timesOnly
        ? atime === 'now'
        : (mode & PERMISSION_BITS) !== old && onlyLosesSetIds(old, mode & PERMISSION_BITS);
      if (isHarmless && !isSealed(row, this.#nowMs)) return;
    }
    this.#check(row, false);
  }

  /**
   * Returns true if a new handle must not use the pages that the kernel has cached, because a shared mapping may have
   * changed those of a locked file.
   */
  distrustsCache(ino: Ino): boolean {
    const active = this.#options.metadataStore.hasLocks ? this.#options.activeInodes.get(ino) : undefined;
    if (active === undefined || active.handles.length <= 1 || !active.openForWriting) return false;
    return explainProtection(active.row, this.#nowMs) !== undefined;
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
    const { promise: ending, resolve: ended } = Promise.withResolvers<void>();
    this.#locking.set(active, ending);
    active.holds++;
    active.lockToCome = { row, isFlushed: false };
    try {
      await flush?.(ino);
      active.lockToCome = { row, isFlushed: true };
      await this.#options.committer.commitOrThrow(active);
      return await commit();
    } finally {
      active.lockToCome = undefined;
      active.holds--;
      this.#locking.delete(active);
      ended();
      this.#options.activeInodes.settleLater(active);
    }
  }
}
