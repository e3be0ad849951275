/**
 * Maintains the table of locked entries. An inode has one row there if it, or anything below it, has a lock. Time
 * changes no row: a lock that has ended keeps its row. A change costs at most one row for each directory above the
 * inode.
 */
import { when, type Awaitable } from '../../../base/async/awaitable.js';
import type { IndexStore } from '../../../metadata/index/api/index-store.js';
import {
  INODE_APPEND_ONLY,
  INODE_HIDDEN,
  INODE_IMMUTABLE,
  INODE_LEGAL_HOLD,
  ROOT_INO,
  type InodeRow,
} from '../../../metadata/index/schema/inode-row.js';
import type { LockedEntry } from '../../../metadata/index/schema/lock-rows.js';
import {
  lastLockedEntryRange,
  lockedEntryKey,
  NO_DIRECTORY,
  NO_END,
  parseLockedEntryKey,
} from '../../../metadata/index/schema/lock-rows.js';
import { encodeNumber } from '../../../metadata/index/schema/work-rows.js';
import { LockError, fileLockedUntilMs, type TrustedMs } from '../api/locks.js';
import { isDirectory } from '../api/modes.js';
import type { MetadataTransaction } from './metadata-transaction.js';

type Scanner = Pick<IndexStore, 'scan'>;

/** Returns the latest end of a lock below a directory, or 0. For NO_DIRECTORY, that is the latest end in the pool. */
export function lockedBelowUntilMs(from: Scanner, directory: number): Awaitable<number> {
  return when(from.scan(lastLockedEntryRange(directory)), ([row]) =>
    row === undefined ? 0 : parseLockedEntryKey(row.key).untilMs,
  );
}

/**
 * Checks that a directory's tree holds no locked file.
 * @throws LockError if a lock below the directory is in force
 */
export function checkNothingLockedBelow(from: Scanner, directory: number, nowMs: TrustedMs): Awaitable<void> {
  return when(lockedBelowUntilMs(from, directory), (untilMs) => {
    if (untilMs > nowMs) throw new LockError('the directory holds locked files');
  });
}

/** Returns the end of the inode's own lock, or 0. */
export function ownLockUntilMs(row: InodeRow): number {
  return (row.flags & (INODE_LEGAL_HOLD | INODE_IMMUTABLE | INODE_APPEND_ONLY)) === 0 ? fileLockedUntilMs(row) : NO_END;
}

/** Returns the row that the inode must have, given the rows below it. */
export async function expectedLockedEntry(from: Scanner, row: InodeRow | undefined): Promise<LockedEntry | undefined> {
  if (row === undefined || row.links === 0) return undefined;
  const { ino, flags } = row;
  const untilMs = Math.max(ownLockUntilMs(row), isDirectory(row.mode) ? await lockedBelowUntilMs(from, ino) : 0);
  // A bucket's default retention on a file of the mount forbids no rename, but it counts for the pool.
  if (untilMs === 0 && row.lockedUntilMs !== 0) return { directory: NO_DIRECTORY, untilMs: row.lockedUntilMs, ino };
  const directory = ino === ROOT_INO || (flags & INODE_HIDDEN) !== 0 ? NO_DIRECTORY : row.parent;
  return untilMs === 0 ? undefined : { directory, untilMs, ino };
}

export function sameEntry(a: LockedEntry | undefined, b: LockedEntry | undefined): boolean {
  return a?.directory === b?.directory && a?.untilMs === b?.untilMs;
}

/** The changes of one transaction to the table. Nothing else in that transaction may write to the table. */
export class LockedEntries {
  readonly #change: MetadataTransaction;
  readonly #committed: (ino: number) => Awaitable<InodeRow | undefined>;
  /** The row that each inode has now. A directory is entered here before a row below it changes. */
  readonly #written = new Map<number, LockedEntry | undefined>();
  readonly #outdated = new Set<number>();

  constructor(change: MetadataTransaction, committed: (ino: number) => Awaitable<InodeRow | undefined>) {
    this.#change = change;
    this.#committed = committed;
  }

  /** Brings the rows of these inodes, and of the directories whose entries changed, up to date. */
  async update(inos: Iterable<number> = []): Promise<void> {
    for (const ino of inos) this.#outdated.add(ino);
    // The loop also visits the directories that it adds.
    for (const ino of this.#outdated) {
      this.#outdated.delete(ino);
      const old = await this.#current(ino);
      const next = await expectedLockedEntry(this.#change, await this.#change.inode(ino));
      if (sameEntry(old, next)) continue;
      if (old !== undefined) await this.write(old, false);
      if (next !== undefined) await this.write(next, true);
      this.#written.set(ino, next);
    }
  }

  /** Adds or removes one row. The next `update` corrects the directories above it. */
  async write(entry: LockedEntry, exists: boolean): Promise<void> {
    if (entry.directory !== NO_DIRECTORY) {
      await this.#current(entry.directory);
      this.#outdated.add(entry.directory);
    }
    if (exists) this.#change.put(lockedEntryKey(entry), encodeNumber(0));
    else this.#change.delete(lockedEntryKey(entry));
  }

  async #current(ino: number): Promise<LockedEntry | undefined> {
    if (!this.#written.has(ino)) {
      this.#written.set(ino, await expectedLockedEntry(this.#change, await this.#committed(ino)));
    }
    return this.#written.get(ino);
  }
}
