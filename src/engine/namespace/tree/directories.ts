/**
 * Creates, looks up, removes and lists names. Each change is one transaction that updates the entry, the inode and the
 * directory together (I3). The kernel checks permissions (default_permissions); this file checks only what the file
 * system itself must refuse.
 */
import { Buffer } from 'node:buffer';
import { each, repeat, when, type Awaitable } from '../../../base/async/awaitable.js';
import { DecodeError } from '../../../base/data/bytes.js';
import type { Clock, Time } from '../../../base/async/clock.js';
import { refuse } from '../../../base/errors.js';
import { NAME_BYTES_MAX, SYMLINK_BYTES_MAX } from '../../../base/limits.js';
import type { Committed, Row } from '../../../metadata/index/api/index-store.js';
import type { DirentRow } from '../../../metadata/index/schema/dirent-row.js';
import { decodeBytes, decodeOrder, encodeBytes } from '../../../metadata/index/schema/dirent-row.js';
import {
  changedInode,
  draftInode,
  INODE_HAD_NAMES,
  INODE_HAS_XATTRS,
  type InodeDraft,
  type InodeRow,
  hasName,
  INODE_CLASS_MASK,
} from '../../../metadata/index/schema/inode-row.js';
import {
  direntRange,
  orderRange,
  orphanKey,
  parseOrderKey,
  symlinkKey,
  xattrKey,
} from '../../../metadata/index/schema/tables.js';
import { encodeNumber } from '../../../metadata/index/schema/work-rows.js';
import {
  ACCESS_ACL,
  DEFAULT_ACL,
  decodePosixAcl,
  encodePosixAcl,
  inheritedAcl,
  isPlain,
  type PosixAcl,
} from '../api/acl.js';
import { LockError, inodeLock } from '../api/locks.js';
import { emptyInode } from '../inodes/inode-writer.js';
import type { MetadataTransaction } from '../transactions/metadata-transaction.js';
import type { MetadataStore } from '../transactions/metadata-store.js';
import { fileType, isDirectory, S_IFDIR, S_IFLNK, S_ISGID, isRegular } from '../api/modes.js';
import type { Attributes, FileCaller, DirectoryEntry, Ino, RecordChange } from '../api/namespace.js';
import type { ActiveInodes } from '../inodes/active-inodes.js';
import { LINKS_MAX } from '../limits.js';
import { checkNotBucket } from './bucket-directories.js';

/**
 * The entries fetched at once for a listing. The first batch fills one page, which is all that many kernels ask for;
 * later ones grow.
 */
const LIST_ROWS_MIN = 32;
const LIST_ROWS_MAX = 128;
/** The cookies of . and ..; see also FIRST_COOKIE. */
const COOKIE_SELF = 1;
const COOKIE_PARENT = 2;
const DAMAGED = 'damaged';

/**
 * Checks that a string is a valid name for a directory entry.
 * @throws OperatingError ENAMETOOLONG, EINVAL
 */
export function checkFileName(name: string): void {
  if (name.length > NAME_BYTES_MAX) refuse('ENAMETOOLONG', `a name of ${name.length} bytes is too long`);
  if (name === '' || name === '.' || name === '..' || name.includes('/') || name.includes('\0')) {
    refuse('EINVAL', 'the name is not valid');
  }
}

/**
 * Returns the row of a directory.
 * @throws OperatingError ENOENT, ENOTDIR
 */
export function directory(change: MetadataTransaction, ino: Ino): Awaitable<InodeRow> {
  return when(change.inode(ino), asDirectory);
}

function asDirectory(row: InodeRow | undefined): InodeRow {
  if (row === undefined || row.links === 0) refuse('ENOENT', 'the directory does not exist any more');
  return checkType(row);
}

/** @throws OperatingError ENOTDIR */
function checkType(row: InodeRow): InodeRow {
  if (!isDirectory(row.mode)) refuse('ENOTDIR', 'a part of the path is not a directory');
  return row;
}

/**
 * Returns the directory entry with this name, which must exist.
 * @throws OperatingError ENOENT
 */
export function entry(change: MetadataTransaction, parent: Ino, name: string): Awaitable<DirentRow> {
  return when(change.dirent(parent, name), (dirent) => dirent ?? refuse('ENOENT', 'no such entry'));
}

/** @throws OperatingError EEXIST */
function checkFree(change: MetadataTransaction, parent: Ino, name: string): Awaitable<void> {
  return when(change.dirent(parent, name), (dirent) => {
    if (dirent !== undefined) refuse('EEXIST', 'the name exists');
  });
}

/** Returns the inode that an entry points to. */
export function target(change: MetadataTransaction, { ino }: DirentRow): Awaitable<InodeRow> {
  return when(
    change.inode(ino),
    (row) => row ?? refuse('EIO', `an entry points to inode ${ino}, which does not exist`),
  );
}

/**
 * Checks that a directory has no entries.
 * @throws OperatingError ENOTEMPTY
 */
export function checkEmpty(change: MetadataTransaction, ino: Ino): Awaitable<void> {
  return when(change.scan(direntRange(ino, 1)), (entries) => {
    if (entries.length > 0) refuse('ENOTEMPTY', 'directory is not empty');
  });
}

/**
 * Refuses to take a name from, or out of, any of these directories if it is immutable or append-only. The lock guard
 * would refuse that too, but only after the other checks, and Linux reports EPERM before ENOTEMPTY.
 * @throws LockError
 */
export function checkNotProtected(change: MetadataTransaction, directories: readonly Ino[]): Awaitable<void> {
  return each(directories, (ino) =>
    when(directory(change, ino), (row) => {
      const { immutable, appendOnly } = inodeLock(row);
      if (immutable) throw new LockError('the directory is immutable');
      if (appendOnly) throw new LockError('the directory is append-only');
    }),
  );
}

function damaged(error: unknown): typeof DAMAGED {
  if (error instanceof DecodeError) return DAMAGED;
  throw error;
}

export class Directories {
  readonly #metadataStore: MetadataStore;
  readonly #activeInodes: ActiveInodes;
  readonly #clock: Clock;

  constructor(metadataStore: MetadataStore, activeInodes: ActiveInodes, clock: Clock) {
    this.#metadataStore = metadataStore;
    this.#activeInodes = activeInodes;
    this.#clock = clock;
  }

  #attributes(row: InodeRow): Attributes {
    return this.#activeInodes.attributes(row);
  }

  /**
   * Runs one transaction on the directory `parent`.
   * @throws OperatingError ENOENT, ENOTDIR; whatever `make` throws
   */
  #changeIn<T>(
    parent: Ino,
    make: (change: MetadataTransaction, parentRow: InodeRow, now: Time) => Awaitable<T>,
  ): Awaitable<Committed<T>> {
    const now = this.#clock.now();
    return this.#metadataStore.change((change) =>
      when(directory(change, parent), (parentRow) => make(change, parentRow, now)),
    );
  }

  /**
   * Returns the attributes for a name, or undefined, and counts the lookup.
   * @throws OperatingError ENAMETOOLONG, ENOTDIR, ESTALE
   */
  lookup(parent: Ino, name: string): Awaitable<Attributes | undefined> {
    if (name.length > NAME_BYTES_MAX) refuse('ENAMETOOLONG', `a name of ${name.length} bytes is too long`);
    if (name === '.') return this.#lookUpInode(parent);
    if (name === '..') return when(this.#activeInodes.row(parent), (row) => this.#lookUpInode(row.parent));
    return this.#lookUpName(parent, name, 0);
  }

  /**
   * @param gone the inode that the name led to a moment ago, or 0 at the first attempt. The object store can replace
   * an inode even while the kernel has the directory locked.
   */
  #lookUpName(parent: Ino, name: string, gone: Ino): Awaitable<Attributes | undefined> {
    return when(this.#metadataStore.dirent(parent, name), (dirent) => {
      if (dirent === undefined || dirent.ino === gone) return this.#noSuchName(parent);
      return when(
        this.#lookUpInode(dirent.ino),
        (attributes) => attributes ?? this.#lookUpName(parent, name, dirent.ino),
      );
    });
  }

  #noSuchName(parent: Ino): Awaitable<undefined> {
    return when(this.check(parent), () => undefined);
  }

  #lookUpInode(ino: Ino): Awaitable<Attributes | undefined> {
    return when(this.#metadataStore.inode(ino), (row) => {
      // The inode was removed during the lookup.
      if (row === undefined) return undefined;
      this.#activeInodes.remember(ino);
      return this.#attributes(row);
    });
  }

  /**
   * Creates an inode and its name. `putExtraRows` runs in the same transaction, and `made` once that is committed.
   * @throws OperatingError EEXIST, ENOENT, ENOTDIR, …
   */
  make(
    parent: Ino,
    name: string,
    mode: number,
    caller: FileCaller,
    options: {
      rdev?: number;
      size?: number;
      putExtraRows?: (change: MetadataTransaction, row: InodeRow) => void;
      made?: (row: InodeRow) => void;
    } = {},
  ): Awaitable<Committed<InodeRow>> {
    checkFileName(name);
    const isDir = isDirectory(mode);
    const create = (
      change: MetadataTransaction,
      parentRow: InodeRow,
      defaultAcl: PosixAcl | undefined,
      now: Time,
    ): InodeRow => {
      const row = newInodeRow(change, parentRow, defaultAcl, mode, caller, now);
      row.parent = parent;
      row.cookie = parentRow.nextCookie;
      row.rdev = options.rdev ?? 0;
      row.size = options.size ?? 0;
      change.putInode(row);
      change.count(1, 0); // One more inode, and no more bytes.
      change.putDirent(parent, name, { ino: row.ino, type: fileType(mode), cookie: parentRow.nextCookie });
      change.putInode(changedDirectory(parentRow, 1, isDir ? 1 : 0, now, parentRow.nextCookie + 1));
      options.putExtraRows?.(change, row);
      caller.recordChange?.(change, row.ino);
      change.onCommit(() => {
        this.#activeInodes.remember(row.ino);
        options.made?.(row);
      });
      return row;
    };
    return this.#changeIn(parent, (change, parentRow, now) =>
      when(checkFree(change, parent, name), () =>
        when(findDefaultAcl(change, parentRow, mode), (defaultAcl) => create(change, parentRow, defaultAcl, now)),
      ),
    );
  }

  /**
   * Creates a file without a name, which is an orphan from the start. `made` runs as an `onCommit` effect.
   * @throws OperatingError ENOENT, ENOTDIR
   */
  makeUnnamed(
    parent: Ino,
    mode: number,
    caller: FileCaller,
    session: number,
    made: (row: InodeRow) => void,
  ): Awaitable<Committed<InodeRow>> {
    return this.#changeIn(parent, (change, parentRow, now) =>
      when(findDefaultAcl(change, parentRow, mode), (defaultAcl) => {
        const row = changedInode(newInodeRow(change, parentRow, defaultAcl, mode, caller, now), { links: 0 });
        change.putInode(row);
        change.count(1, 0);
        change.put(orphanKey(row.ino), encodeNumber(session));
        caller.recordChange?.(change, row.ino);
        change.onCommit(() => {
          this.#activeInodes.remember(row.ino);
          made(row);
        });
        return row;
      }),
    );
  }

  symlink(parent: Ino, name: string, target: Uint8Array, caller: FileCaller): Awaitable<Committed<InodeRow>> {
    if (target.length === 0) refuse('ENOENT', 'the link target is empty');
    if (target.length > SYMLINK_BYTES_MAX) {
      refuse('ENAMETOOLONG', `a link target of ${target.length} bytes is too long`);
    }
    return this.make(parent, name, S_IFLNK | 0o777, caller, {
      size: target.length,
      putExtraRows: (change, row) => {
        change.put(symlinkKey(row.ino), encodeBytes(target));
      },
    });
  }

  readlink(ino: Ino): Awaitable<Buffer> {
    return when(this.#metadataStore.index.get(symlinkKey(ino)), (value) => {
      // The link may have been replaced since the lookup. ESTALE makes the kernel look it up again.
      if (this.#activeInodes.ghost(ino) !== undefined) refuse('ESTALE', 'the file does not exist any more');
      if (value === undefined) refuse('EINVAL', 'the file is not a symbolic link');
      return Buffer.from(decodeBytes(value, 'symlink'));
    });
  }

  link(ino: Ino, parent: Ino, name: string, record?: RecordChange): Awaitable<Committed<InodeRow>> {
    checkFileName(name);
    return this.#changeIn(parent, (change, parentRow, now) =>
      when(change.inode(ino), (row) => {
        // A file that has lost its last name cannot get a new one (linkat(2)).
        if (row === undefined || (!hasName(row) && this.#activeInodes.get(ino)?.linkable !== true)) {
          refuse('ENOENT', 'the file does not exist any more');
        }
        if (isDirectory(row.mode)) refuse('EPERM', 'a directory cannot have hard links');
        if (row.links >= LINKS_MAX) refuse('EMLINK', `the file already has ${row.links} links`);
        record?.(change, ino);
        return when(checkFree(change, parent, name), () => this.#addLink(change, row, parentRow, name, now));
      }),
    );
  }

  #addLink(change: MetadataTransaction, row: InodeRow, parentRow: InodeRow, name: string, now: Time): InodeRow {
    const { ino } = row;
    const quota = change.quotas.effective(parentRow.quota);
    // A file counts in only one quota, and EXDEV makes programs such as mv copy it. An unnamed file joins the quota of
    // its first name.
    if (row.links > 0 && change.quotas.effective(row.quota) !== quota) {
      refuse('EXDEV', 'all names of a file must be in the same quota');
    }
    const flags = row.links > 0 ? row.flags | INODE_HAD_NAMES : row.flags;
    const first = row.links === 0 ? { parent: parentRow.ino, cookie: parentRow.nextCookie } : {};
    const movedSeconds = this.#metadataStore.buckets.size > 0 ? now.seconds : undefined;
    const linked = changedInode(row, { links: row.links + 1, ctime: now, movedSeconds, quota, flags, ...first });
    change.putInode(linked);
    if (row.links === 0) change.delete(orphanKey(ino));
    change.putDirent(parentRow.ino, name, { ino, type: fileType(row.mode), cookie: parentRow.nextCookie });
    change.putInode(changedDirectory(parentRow, 1, 0, now, parentRow.nextCookie + 1));
    change.onCommit(() => {
      const active = this.#activeInodes.get(ino);
      if (active !== undefined) active.linkable = false;
      this.#activeInodes.remember(ino);
    });
    return linked;
  }

  unlink(parent: Ino, name: string, record?: RecordChange): Awaitable<Committed<void>> {
    return this.#changeIn(parent, (change, parentRow, now) => {
      record?.(change);
      return this.unlinkIn(change, parentRow, name, now);
    });
  }

  /** Works like `unlink`, in the caller's transaction. */
  unlinkIn(change: MetadataTransaction, parentRow: InodeRow, name: string, now: Time): Awaitable<void> {
    return when(entry(change, parentRow.ino, name), (dirent) => {
      if (dirent.type === S_IFDIR) refuse('EISDIR', 'is a directory');
      change.deleteDirent(parentRow.ino, name, dirent);
      change.putInode(changedDirectory(parentRow, -1, 0, now));
      return when(target(change, dirent), (row) => this.dropLink(change, row, now));
    });
  }

  rmdir(parent: Ino, name: string, record?: RecordChange): Awaitable<Committed<void>> {
    return this.#changeIn(parent, (change, parentRow, now) => {
      record?.(change);
      return when(this.#checkUnlocked(change, parent, name), () => this.rmdirIn(change, parentRow, name, now));
    });
  }

  #checkUnlocked(change: MetadataTransaction, parent: Ino, name: string): Awaitable<void> {
    if (!this.#metadataStore.hasLocks) return;
    return when(entry(change, parent, name), ({ ino, type }) =>
      type === S_IFDIR ? checkNotProtected(change, [parent, ino]) : undefined,
    );
  }

  /** Works like `rmdir`, in the caller's transaction. */
  rmdirIn(change: MetadataTransaction, parentRow: InodeRow, name: string, now: Time): Awaitable<void> {
    return when(entry(change, parentRow.ino, name), (dirent) => {
      if (dirent.type !== S_IFDIR) refuse('ENOTDIR', 'not a directory');
      checkNotBucket(this.#metadataStore.buckets, dirent.ino);
      return when(checkEmpty(change, dirent.ino), () => {
        change.deleteDirent(parentRow.ino, name, dirent);
        change.putInode(changedDirectory(parentRow, -1, -1, now));
        return when(target(change, dirent), (row) =>
          this.#activeInodes.remove(change, changedInode(row, { ctime: now })),
        );
      });
    });
  }

  /** Removes one link from an inode other than a directory. */
  dropLink(change: MetadataTransaction, row: InodeRow, now: Time): Awaitable<void> {
    const left = changedInode(row, { links: row.links - 1, ctime: now });
    if (left.links !== 0) {
      change.putInode(changedInode(left, { flags: left.flags | INODE_HAD_NAMES }));
      return;
    }
    if (change.unlinked === undefined) return this.#activeInodes.unlinked(change, left);
    // This transaction collects the inodes that lose their last name, and deals with them later.
    change.unlinked.add(left.ino);
    change.putInode(left);
  }

  /**
   * Returns the row of an inode that must be a directory.
   * @throws OperatingError ESTALE, ENOTDIR
   */
  check(ino: Ino): Awaitable<InodeRow> {
    return when(this.#activeInodes.row(ino), checkType);
  }

  /** Passes the entries after `offset` to `offer` until that returns false. */
  list(ino: Ino, offset: number, withAttributes: boolean, offer: (entry: DirectoryEntry) => boolean): Awaitable<void> {
    return when(this.check(ino), ({ parent, nextCookie }) => {
      const dots: [number, string, Ino][] = [
        [COOKIE_SELF, '.', ino],
        [COOKIE_PARENT, '..', parent],
      ];
      for (const [cookie, name, dotIno] of dots) {
        if (offset >= cookie) continue;
        const lastOffset = cookie === COOKIE_SELF ? nextCookie - 1 : undefined;
        if (!offer({ ino: dotIno, name, type: S_IFDIR, nextOffset: cookie, lastOffset, attributes: undefined })) return;
      }
      // A program can seek to any offset, and nothing follows the largest one.
      return offset === Number.MAX_SAFE_INTEGER
        ? undefined
        : this.#listAfter(ino, Math.max(offset, COOKIE_PARENT), withAttributes, offer);
    });
  }

  /**
   * A damaged inode row must not hide the rest of its directory. A caller that asks for that inode alone gets the
   * error.
   */
  #inodeForListing(ino: Ino): Awaitable<InodeRow | typeof DAMAGED | undefined> {
    try {
      const inode = this.#metadataStore.inode(ino);
      return inode instanceof Promise ? inode.catch(damaged) : inode;
    } catch (error) {
      return damaged(error);
    }
  }

  #listAfter(
    ino: Ino,
    offset: number,
    withAttributes: boolean,
    offer: (entry: DirectoryEntry) => boolean,
  ): Awaitable<void> {
    let after = offset;
    let rows: readonly Row[] = [];
    let at = 0;
    let more = true;
    let limit = LIST_ROWS_MIN;
    return repeat(() => {
      const row = rows[at++];
      if (row === undefined) {
        if (!more) return false;
        return when(this.#metadataStore.index.scan(orderRange(ino, after, limit)), (found) => {
          rows = found;
          at = 0;
          more = found.length === limit;
          limit = Math.min(2 * limit, LIST_ROWS_MAX);
          return true;
        });
      }
      after = parseOrderKey(row.key).cookie;
      const { ino: listed, name, type } = decodeOrder(row.value);
      if (!withAttributes) return offer({ ino: listed, name, type, nextOffset: after, attributes: undefined });
      return when(this.#inodeForListing(listed), (inode) => {
        // The inode was removed since the scan, but another one may have taken its place.
        if (inode === undefined) {
          return when(this.#metadataStore.dirent(ino, name), (current) => {
            // The entry is skipped unless another inode now has its name and its position.
            if (current?.cookie !== after || current.ino === listed) return true;
            return offer({ ino: current.ino, name, type: current.type, nextOffset: after, attributes: undefined });
          });
        }
        const attributes = inode === DAMAGED ? undefined : this.#attributes(inode);
        const taken = offer({ ino: listed, name, type, nextOffset: after, attributes });
        if (taken && attributes !== undefined) this.#activeInodes.remember(listed);
        return taken;
      });
    });
  }
}

/** Returns a directory's row after it gained or lost entries and subdirectories. */
export function changedDirectory(
  row: InodeRow,
  entries: number,
  subdirectories: number,
  now: Time,
  nextCookie = row.nextCookie,
): InodeRow {
  const draft = draftInode(row);
  draft.size += entries;
  draft.links += subdirectories;
  draft.ctime = now;
  draft.mtime = now;
  draft.nextCookie = nextCookie;
  return draft;
}

/**
 * Returns the row of a new inode. Its owner, group, mode and ACLs follow from the caller and the directory `parentRow`.
 */
export function newInodeRow(
  change: MetadataTransaction,
  parentRow: InodeRow,
  defaultAcl: PosixAcl | undefined,
  mode: number,
  caller: FileCaller,
  now: Time,
  ino = change.newIno(),
): InodeDraft {
  const isDir = isDirectory(mode);
  const inheritsGroup = (parentRow.mode & S_ISGID) !== 0;
  const made = fileType(mode) === S_IFLNK ? { mode, flags: 0 } : inherit(change, defaultAcl, ino, mode, caller);
  const contexts = caller.contexts ?? [];
  for (const { name, value } of contexts) change.put(xattrKey(ino, name), encodeBytes(value));
  const row = emptyInode(ino, isDir && inheritsGroup ? made.mode | S_ISGID : made.mode, now);
  if (!isDir) row.links = 1;
  row.uid = caller.uid;
  row.gid = inheritsGroup ? parentRow.gid : caller.gid;
  row.flags =
    made.flags |
    (contexts.length > 0 ? INODE_HAS_XATTRS : 0) |
    (isDir || isRegular(mode) ? parentRow.flags & INODE_CLASS_MASK : 0);
  row.quota = parentRow.quota === 0 ? 0 : change.quotas.effective(parentRow.quota);
  return row;
}

/** Returns the default ACL that applies to a new inode in this directory. None applies to a symbolic link. */
export function findDefaultAcl(
  change: MetadataTransaction,
  parentRow: InodeRow,
  mode: number,
): Awaitable<PosixAcl | undefined> {
  return (parentRow.flags & INODE_HAS_XATTRS) === 0 || fileType(mode) === S_IFLNK
    ? undefined
    : readDefaultAcl(change, parentRow.ino);
}

function readDefaultAcl(change: MetadataTransaction, ino: Ino): Awaitable<PosixAcl | undefined> {
  return when(change.get(xattrKey(ino, DEFAULT_ACL)), (value) =>
    value === undefined ? undefined : decodePosixAcl(decodeBytes(value, 'xattr')),
  );
}

/** Writes the inherited ACLs and returns the mode. Without a default ACL, the umask applies. */
function inherit(
  change: MetadataTransaction,
  defaultAcl: PosixAcl | undefined,
  ino: Ino,
  mode: number,
  { umask = 0 }: FileCaller,
): { mode: number; flags: number } {
  if (defaultAcl === undefined) return { mode: mode & ~(umask & 0o777), flags: 0 };
  const inherited = inheritedAcl(defaultAcl, mode);
  const needsAccessAcl = !isPlain(inherited.acl);
  const needsDefaultAcl = isDirectory(mode);
  if (needsAccessAcl) change.put(xattrKey(ino, ACCESS_ACL), encodeBytes(encodePosixAcl(inherited.acl)));
  if (needsDefaultAcl) change.put(xattrKey(ino, DEFAULT_ACL), encodeBytes(encodePosixAcl(defaultAcl)));
  return { mode: inherited.mode, flags: needsAccessAcl || needsDefaultAcl ? INODE_HAS_XATTRS : 0 };
}
