/**
 * Implements renameat2(2) as one transaction that changes both entries, their directories and any replaced inode (I3).
 */
import { when, type Awaitable } from '../../../base/async/awaitable.js';
import type { Clock, Time } from '../../../base/async/clock.js';
import { refuse } from '../../../base/errors.js';
import type { Committed } from '../../../metadata/index/api/index-store.js';
import type { DirentRow } from '../../../metadata/index/schema/dirent-row.js';
import { changedInode, type InodeRow } from '../../../metadata/index/schema/inode-row.js';
import type { MetadataTransaction } from '../transactions/metadata-transaction.js';
import type { Directories } from './directories.js';
import {
  checkEmpty,
  checkFileName,
  checkNotProtected,
  directory,
  entry,
  changedDirectory,
  target,
} from './directories.js';
import type { LinkedLocks } from '../transactions/linked-locks.js';
import type { MetadataStore } from '../transactions/metadata-store.js';
import { isDirectory, S_IFDIR } from '../api/modes.js';
import type { Ino, RecordChange, RenameFlags } from '../api/namespace.js';
import type { ActiveInodes } from '../inodes/active-inodes.js';
import { DIRECTORY_DEPTH_MAX } from '../limits.js';
import { checkNoNesting, checkNotBucket } from './bucket-directories.js';
import { moveToQuota } from './quota-moves.js';

/** One side of a rename. */
interface Side {
  readonly parent: Ino;
  readonly name: string;
}

/** The rows that a rename affects. */
interface Entries {
  readonly source: DirentRow;
  /** The entry that already has the new name. */
  readonly replaced: DirentRow | undefined;
  /** The inode of `source`. */
  readonly moved: InodeRow;
}

export class Renames {
  readonly #metadataStore: MetadataStore;
  readonly #activeInodes: ActiveInodes;
  readonly #directories: Directories;
  readonly #linkedLocks: LinkedLocks;
  readonly #clock: Clock;

  constructor(
    metadataStore: MetadataStore,
    activeInodes: ActiveInodes,
    directories: Directories,
    linkedLocks: LinkedLocks,
    clock: Clock,
  ) {
    this.#metadataStore = metadataStore;
    this.#activeInodes = activeInodes;
    this.#directories = directories;
    this.#linkedLocks = linkedLocks;
    this.#clock = clock;
  }

  /**
   * Returns the directories whose parent changed.
   * @throws OperatingError ENOENT, EEXIST, EINVAL, ENOTDIR, EISDIR, ENOTEMPTY, EXDEV, EDQUOT, EBUSY
   */
  rename(from: Side, to: Side, flags: RenameFlags, record?: RecordChange): Awaitable<Committed<readonly Ino[]>> {
    checkFileName(from.name);
    checkFileName(to.name);
    if (flags.noReplace && flags.exchange) refuse('EINVAL', 'noreplace and exchange exclude each other');
    if (!this.#metadataStore.hasLocks) return this.#rename(from, to, flags, record);
    const searched = when(this.search(from), () => (flags.exchange ? this.search(to) : undefined));
    return when(searched, () => this.#rename(from, to, flags, record));
  }

  /**
   * The lock guard searches a directory's tree for locked files. If that is done in advance, other changes need not
   * wait for it.
   */
  search({ parent, name }: Side): Awaitable<unknown> {
    return when(this.#metadataStore.dirent(parent, name), (found) =>
      found?.type === S_IFDIR ? this.#linkedLocks.below(found.ino) : 0,
    );
  }

  #rename(
    from: Side,
    to: Side,
    flags: RenameFlags,
    record: RecordChange | undefined,
  ): Awaitable<Committed<readonly Ino[]>> {
    const now = this.#clock.now();
    return this.#metadataStore.change((change) => {
      record?.(change);
      return this.renameIn(change, from, to, flags, now);
    });
  }

  /** Works like `rename`, within the caller's transaction and for names that the caller has checked. */
  renameIn(
    change: MetadataTransaction,
    from: Side,
    to: Side,
    flags: RenameFlags,
    now: Time,
  ): Awaitable<readonly Ino[]> {
    return when(this.#entries(change, from, to, flags), (entries) => {
      const { source, replaced, moved } = entries;
      // If both names belong to one file, POSIX requires that nothing happens.
      if (replaced?.ino === source.ino) return [];
      const outside = isDirectory(moved.mode) ? this.#checkOutside(change, moved, to.parent) : undefined;
      const other = flags.exchange ? replaced : undefined;
      const allowed = when(outside, () => this.#checkUnlocked(change, from, to, entries));
      const done = when(allowed, () =>
        other === undefined
          ? this.#move(change, from, to, entries, now)
          : this.#exchange(change, from, to, entries, other, now),
      );
      return when(done, () => {
        if (from.parent === to.parent) return [];
        const both = other === undefined ? [source] : [source, other];
        return both.filter(({ type }) => type === S_IFDIR).map(({ ino }) => ino);
      });
    });
  }

  #entries(change: MetadataTransaction, from: Side, to: Side, flags: RenameFlags): Awaitable<Entries> {
    const parents = when(directory(change, from.parent), () => directory(change, to.parent));
    return when(parents, () =>
      when(entry(change, from.parent, from.name), (source) =>
        when(change.dirent(to.parent, to.name), (replaced) => {
          if (flags.noReplace && replaced !== undefined) refuse('EEXIST', 'the name exists');
          if (flags.exchange && replaced === undefined) refuse('ENOENT', 'nothing to exchange with');
          return when(target(change, source), (moved) => ({ source, replaced, moved }));
        }),
      ),
    );
  }

  /** Only a directory that replaces another needs this check. The lock guard refuses the rest with the same error. */
  #checkUnlocked(change: MetadataTransaction, from: Side, to: Side, { source, replaced }: Entries): Awaitable<void> {
    if (!this.#metadataStore.hasLocks || source.type !== S_IFDIR || replaced?.type !== S_IFDIR) return;
    return checkNotProtected(change, [from.parent, to.parent, replaced.ino]);
  }

  /**
   * Refuses to move a directory into its own tree, or a bucket into another.
   * @throws OperatingError EINVAL, EBUSY
   */
  async #checkOutside(change: MetadataTransaction, moved: InodeRow, under: Ino): Promise<void> {
    const { buckets } = this.#metadataStore;
    let at = under;
    for (let depth = 0; depth < DIRECTORY_DEPTH_MAX; depth++) {
      if (at === moved.ino) refuse('EINVAL', 'a directory cannot be moved into itself');
      const row = await directory(change, at);
      if (row.parent === at) return buckets.size === 0 ? undefined : checkNoNesting(change, buckets, moved, under);
      at = row.parent;
    }
    refuse('EINVAL', 'the directories are nested too deeply');
  }

  #move(
    change: MetadataTransaction,
    from: Side,
    to: Side,
    { source, replaced, moved }: Entries,
    now: Time,
  ): Awaitable<void> {
    const isDir = isDirectory(moved.mode);
    const directories = isDir ? 1 : 0;
    return when(replaced === undefined ? 0 : this.#replace(change, replaced, isDir, now), (replacedDirectories) => {
      change.deleteDirent(from.parent, from.name, source);
      const left = when(directory(change, from.parent), (below) => {
        change.putInode(changedDirectory(below, -1, -directories, now));
        // Read again: both sides may be the same directory.
        return directory(change, to.parent);
      });
      return when(left, (above) => {
        const entries = replaced === undefined ? 1 : 0;
        // The entry keeps its own cookie or that of the replaced entry, so that a program that renames while it lists
        // does not see it twice.
        const cookie = replaced?.cookie ?? (from.parent === to.parent ? source.cookie : above.nextCookie);
        const nextCookie = Math.max(above.nextCookie, cookie + 1);
        change.putInode(changedDirectory(above, entries, directories - replacedDirectories, now, nextCookie));
        change.putDirent(to.parent, to.name, { ino: source.ino, type: source.type, cookie });
        return this.#arrived(change, moved.ino, from.parent, { parent: to.parent, cookie }, now);
      });
    });
  }

  /**
   * Removes the replaced inode's link, and returns 1 if it was a directory.
   * @throws OperatingError EISDIR, ENOTDIR, ENOTEMPTY
   */
  #replace(change: MetadataTransaction, replaced: DirentRow, byDirectory: boolean, now: Time): Awaitable<number> {
    return when(target(change, replaced), (old) => {
      if (!isDirectory(old.mode)) {
        if (byDirectory) refuse('ENOTDIR', 'a directory cannot replace a file');
        return when(this.#directories.dropLink(change, old, now), () => 0);
      }
      if (!byDirectory) refuse('EISDIR', 'only a directory can replace a directory');
      checkNotBucket(this.#metadataStore.buckets, old.ino);
      const empty = when(checkEmpty(change, old.ino), () =>
        this.#activeInodes.remove(change, changedInode(old, { ctime: now })),
      );
      return when(empty, () => 1);
    });
  }

  async #exchange(
    change: MetadataTransaction,
    from: Side,
    to: Side,
    { source, moved }: Entries,
    other: DirentRow,
    now: Time,
  ): Promise<void> {
    const back = await target(change, other);
    if (isDirectory(back.mode)) await this.#checkOutside(change, back, from.parent);
    change.putDirent(to.parent, to.name, { ...source, cookie: other.cookie });
    change.putDirent(from.parent, from.name, { ...other, cookie: source.cookie });
    const directories = (isDirectory(moved.mode) ? 1 : 0) - (isDirectory(back.mode) ? 1 : 0);
    change.putInode(changedDirectory(await directory(change, from.parent), 0, -directories, now));
    change.putInode(changedDirectory(await directory(change, to.parent), 0, directories, now));
    await this.#arrived(change, moved.ino, from.parent, { parent: to.parent, cookie: other.cookie }, now);
    await this.#arrived(change, back.ino, to.parent, { parent: from.parent, cookie: source.cookie }, now);
  }

  /**
   * Updates a moved inode, which may itself be one of the directories involved.
   * @throws OperatingError EXDEV
   */
  #arrived(
    change: MetadataTransaction,
    ino: Ino,
    before: Ino,
    { parent, cookie }: Pick<InodeRow, 'parent' | 'cookie'>,
    now: Time,
  ): Awaitable<void> {
    return when(change.inode(ino), (row) => {
      if (row === undefined) return;
      const movedSeconds = this.#metadataStore.buckets.size > 0 ? now.seconds : undefined;
      change.putInode(changedInode(row, { parent, cookie, ctime: now, movedSeconds }));
      if (!change.usesQuotas || !change.quotas.any) return;
      return when(quotaOf(change, parent), (quota) =>
        // A file with several names counts in the quota of one of them, which may be another name.
        when(row.links > 1 && !isDirectory(row.mode) ? quotaOf(change, before) : undefined, (left) =>
          left === quota ? undefined : moveToQuota(change, ino, quota),
        ),
      );
    });
  }
}

/** Returns the quota that applies to a directory's contents, or 0 for none. */
function quotaOf(change: MetadataTransaction, parent: Ino): Awaitable<number> {
  return when(change.inode(parent), (row) => change.quotas.effective(row?.quota ?? 0));
}
