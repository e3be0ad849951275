/**
 * Enforces locks (I12). The guard runs at the end of every transaction in a pool with the feature `locks`. It compares
 * what the transaction wrote with the committed state, so it needs no help from the operation, and no operation can
 * avoid it. It also maintains the table of locked entries. `lock-changes.ts` lists the exceptions. Heal and drain
 * change only blob rows, which are not locked.
 *
 * A lock counts as it was before the transaction. An inode's ctime, quota and version number may always change.
 */
import { each, when, type Awaitable } from '../../../base/async/awaitable.js';
import type { DirentRow } from '../../../metadata/index/schema/dirent-row.js';
import {
  changedInode,
  INODE_APPEND_ONLY,
  INODE_HIDDEN,
  INODE_IMMUTABLE,
  type InodeRow,
} from '../../../metadata/index/schema/inode-row.js';
import { NO_DIRECTORY } from '../../../metadata/index/schema/lock-rows.js';
import { parseExtentKey, parseNumberKey, parseXattrKey, TABLES } from '../../../metadata/index/schema/tables.js';
import { ACCESS_ACL } from '../api/acl.js';
import { sameTime } from '../api/file-times.js';
import {
  checkRetention,
  hasLock,
  isSealed,
  LockError,
  inodeLock,
  onlyLosesSetIds,
  explainProtection,
  fileLockedUntilMs,
  type TrustedMs,
} from '../api/locks.js';
import { isDirectory, S_IFDIR } from '../api/modes.js';
import { S3_ACL_XATTR } from '../api/object-store.js';
import { findEntryName } from './entry-names.js';
import type { InstalledHooks } from './hooks.js';
import { unrecordedUntilMs, type LinkedLocks } from './linked-locks.js';
import { isAllowed, isExempt } from './lock-changes.js';
import { checkNothingLockedBelow, LockedEntries } from './locked-entries.js';
import type { MetadataTransaction, WrittenKey } from './metadata-transaction.js';

/** The extended attributes that S3 or a migration may change on a locked object. */
const UNLOCKED_XATTRS = ['user.s3.tags', 'user.s3.migrated', S3_ACL_XATTR];
const CHATTR_FLAGS = INODE_IMMUTABLE | INODE_APPEND_ONLY;

interface Committed {
  inode(ino: number): Awaitable<InodeRow | undefined>;
  dirent(parent: number, name: string): Awaitable<DirentRow | undefined>;
}

/** Returns the function that judges a finished transaction. That throws a LockError to refuse it. */
export function lockGuard(committed: Committed, linked: LinkedLocks): InstalledHooks['guardLocks'] {
  return (change) => {
    if (!isExempt(change, 'repair')) return new Judgement(change, committed, linked, change.clockWatch.trustedMs).run();
    change.onCommit(() => linked.changed());
  };
}

class Judgement {
  /** The inodes whose locked entries may be outdated. */
  readonly #outdated = new Set<number>();
  /** The directories that lose a name. */
  readonly #moved: number[] = [];

  constructor(
    private readonly change: MetadataTransaction,
    private readonly committed: Committed,
    private readonly linked: LinkedLocks,
    private readonly nowMs: TrustedMs,
  ) {}

  /**
   * Checks the transaction against the locks. It waits for nothing unless the transaction touches a lock or removes the
   * name of a directory.
   */
  run(): Awaitable<void> {
    const { change, committed } = this;
    const inodes = each(change.inodes, ([ino, after]) =>
      when(committed.inode(ino), (before) => this.#checkInode(before, after)),
    );
    const names = when(inodes, () =>
      each(change.names.values(), ({ parent, name, row }) =>
        when(committed.dirent(parent, name), (old) => this.#checkName(parent, old, row)),
      ),
    );
    const keys = when(names, () =>
      isExempt(change, 'layout') ? undefined : each(change.writtenKeys ?? [], (key) => this.#checkKey(key)),
    );
    return when(keys, () => (this.#outdated.size === 0 ? undefined : this.#updateEntries()));
  }

  /** Returns what protects the inode from this transaction, if anything does. */
  #protection(row: InodeRow | undefined): string | undefined {
    if (row === undefined || !hasLock(row) || isExempt(this.change, 'replica')) return undefined;
    return explainProtection(row, this.nowMs, isAllowed(this.change, row.ino, 'governance'));
  }

  /** The exceptions for S3 apply to its own locks only. */
  #allows({ ino, flags }: InodeRow, exception: 'tags' | 'versioning'): boolean {
    return (flags & CHATTR_FLAGS) === 0 && isAllowed(this.change, ino, exception);
  }

  #checkInode(before: InodeRow | undefined, after: InodeRow | undefined): void {
    const locked = [before, after].find((row) => row !== undefined && (hasLock(row) || row.lockedUntilMs !== 0));
    if (locked !== undefined && !sameForEntries(before, after)) this.#outdated.add(locked.ino);
    const protection = this.#protection(before);
    if (before === undefined || protection === undefined) return;
    if (after === undefined || after.links === 0) refuse(before, protection);
    if (fileLockedUntilMs(before) !== 0) {
      checkRetention(
        inodeLock(before).retention,
        inodeLock(after).retention,
        this.nowMs,
        isAllowed(this.change, before.ino, 'governance'),
      );
    }
    if (((before.flags ^ after.flags) & INODE_HIDDEN) !== 0 && !this.#allows(before, 'versioning')) {
      refuse(before, protection);
    }
    const isNarrowed = this.#returns(before) && (after.mode | (before.mode & 0o077)) === before.mode;
    if (!this.#keeps(before, isNarrowed ? changedInode(after, { mode: before.mode }) : after)) {
      refuse(before, protection);
    }
  }

  /**
   * Returns true if an older version becomes the current one. It may then lose permissions, because its directories may
   * be gone.
   */
  #returns(before: InodeRow): boolean {
    const after = this.change.inodes.get(before.ino) ?? before;
    return (before.flags & ~after.flags & INODE_HIDDEN) !== 0 && this.#allows(before, 'versioning');
  }

  /** Returns true if the new row keeps all that the lock protects. */
  #keeps(before: InodeRow, after: InodeRow): boolean {
    if (before.uid !== after.uid || before.gid !== after.gid || before.rdev !== after.rdev) return false;
    const sameTimes = sameTime(before.mtime, after.mtime) && sameTime(before.atime, after.atime);
    if (isDirectory(before.mode)) {
      return (
        before.mode === after.mode &&
        before.etag === after.etag &&
        (sameTimes || (before.flags & INODE_IMMUTABLE) === 0)
      );
    }
    if (before.links !== after.links || before.generation !== after.generation || after.size < before.size) {
      return false;
    }
    if (!isSealed(before, this.nowMs)) return onlyLosesSetIds(before.mode, after.mode);
    const sameContent =
      before.allocatedBytes === after.allocatedBytes && before.etag === after.etag && before.changes === after.changes;
    return (
      before.mode === after.mode &&
      before.size === after.size &&
      sameTimes &&
      (sameContent || isExempt(this.change, 'layout'))
    );
  }

  #checkName(parent: number, old: DirentRow | undefined, row: DirentRow | undefined): Awaitable<void> {
    if (old?.ino === row?.ino) return;
    if (old?.type === S_IFDIR) {
      this.#outdated.add(old.ino);
      this.#moved.push(old.ino);
    }
    return when(this.committed.inode(parent), (above) => {
      const forbidding = old === undefined ? INODE_IMMUTABLE : CHATTR_FLAGS;
      if (above !== undefined && (above.flags & forbidding) !== 0 && !isExempt(this.change, 'replica')) {
        refuse(above, (above.flags & INODE_IMMUTABLE) === 0 ? 'is append-only' : 'is immutable');
      }
      return when(old && this.#checkNamed(old.ino), () => row && this.#checkNamed(row.ino));
    });
  }

  /** Checks an inode that gains or loses a name. */
  #checkNamed(ino: number): Awaitable<void> {
    return when(this.committed.inode(ino), (before) => {
      const protection = this.#protection(before);
      if (before === undefined || protection === undefined) return;
      const flags = this.change.inodes.get(ino)?.flags ?? before.flags;
      if (((flags ^ before.flags) & INODE_HIDDEN) === 0 || !this.#allows(before, 'versioning')) {
        refuse(before, protection);
      }
    });
  }

  #checkKey({ key, isDeleted }: WrittenKey): Awaitable<void> {
    const extent = key[0] === TABLES.extent ? parseExtentKey(key) : undefined;
    const xattr = key[0] === TABLES.xattr ? parseXattrKey(key) : undefined;
    return when(this.committed.inode(extent?.ino ?? xattr?.ino ?? parseNumberKey(key)), (before) => {
      const protection = this.#protection(before);
      if (before === undefined || protection === undefined) return;
      // An earlier generation is garbage. An overwrite always deletes the extents in its way, and an append never does.
      if (
        extent !== undefined &&
        (extent.generation !== before.generation || (!isDeleted && !isSealed(before, this.nowMs)))
      ) {
        return;
      }
      if (xattr?.name === ACCESS_ACL && this.#returns(before)) return;
      if (!UNLOCKED_XATTRS.includes(xattr?.name ?? '') || !this.#allows(before, 'tags')) refuse(before, protection);
    });
  }

  async #updateEntries(): Promise<void> {
    const { change, committed } = this;
    for (const ino of this.#outdated) {
      const row = change.inodes.get(ino);
      if (row === undefined || !hasLock(row) || isDirectory(row.mode) || (row.flags & INODE_HIDDEN) !== 0) continue;
      // An outdated hint would keep an unrelated directory from being renamed.
      if ((await findEntryName(change, row)) === undefined) {
        change.putInode(changedInode(row, { parent: NO_DIRECTORY, cookie: 0 }));
      }
    }
    for (const ino of this.#outdated) {
      if (
        change.inodes.has(ino) &&
        unrecordedUntilMs(await committed.inode(ino)) !== unrecordedUntilMs(change.inodes.get(ino))
      ) {
        change.onCommit(() => this.linked.changed());
      }
    }
    await new LockedEntries(change, (ino) => committed.inode(ino)).update(this.#outdated);
    if (isExempt(change, 'replica')) return;
    // The check of moved directories comes last, because a transaction may take the last locked file out of a directory
    // and then remove that.
    for (const ino of this.#moved) {
      await checkNothingLockedBelow(change, ino, this.nowMs);
      if (((await change.inode(ino))?.size ?? 0) > 0 && (await this.linked.below(ino)) > 0) {
        throw new LockError('the directory holds locked files');
      }
    }
  }
}

/** Returns true if a change of an inode's row cannot affect its locked entry. */
function sameForEntries(a: InodeRow | undefined, b: InodeRow | undefined): boolean {
  if (a === undefined || b === undefined) return false;
  return (
    a.flags === b.flags &&
    a.lockedUntilMs === b.lockedUntilMs &&
    a.parent === b.parent &&
    a.cookie === b.cookie &&
    a.links === b.links
  );
}

function refuse({ mode }: InodeRow, protection: string): never {
  throw new LockError(`the ${isDirectory(mode) ? 'directory' : 'file'} ${protection}`);
}
