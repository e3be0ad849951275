/**
 * Extended attributes, stored as one row each. A flag in the inode says whether it has any, because most have none and
 * the kernel asks before every first write. Their total size for one inode is bounded. The total is cached, so that
 * adding one does not read all others.
 */
import { Buffer } from 'node:buffer';
import { LRUCache } from 'lru-cache';
import { when, type Awaitable } from '../../../base/async/awaitable.js';
import type { Clock } from '../../../base/async/clock.js';
import { refuse } from '../../../base/errors.js';
import { NAME_BYTES_MAX, XATTR_VALUE_BYTES_MAX, KiB } from '../../../base/limits.js';
import { decodeBytes, encodeBytes } from '../../../metadata/index/schema/dirent-row.js';
import { changedInode, INODE_HAS_XATTRS, type InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { parseXattrKey, xattrKey, xattrRange } from '../../../metadata/index/schema/tables.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import { ACCESS_ACL, DEFAULT_ACL, decodePosixAcl, encodePosixAcl, isAcl, isPlain, modeWithAcl } from '../api/acl.js';
import type { MetadataTransaction } from '../transactions/metadata-transaction.js';
import type { MetadataStore } from '../transactions/metadata-store.js';
import { fileType, isDirectory, S_IFLNK, XATTR_CREATE, XATTR_REPLACE } from '../api/modes.js';
import type { Ino, RecordChange } from '../api/namespace.js';
import type { ActiveInodes } from '../inodes/active-inodes.js';
import { XATTR_ROW_BYTES, XATTRS_BYTES_MAX } from '../limits.js';

/** The total size of the names of one inode's extended attributes (XATTR_LIST_MAX). */
export const XATTR_LIST_BYTES_MAX = 64 * KiB;
/** The inodes for which the total size of the extended attributes is cached. */
const XATTR_TOTALS_MAX = 1024;
const CLASSES = ['user.', 'trusted.', 'security.'];

/**
 * Checks the name of an extended attribute.
 * @throws OperatingError unless the name is valid
 */
export function checkXattr(name: string): void {
  if (isAcl(name)) return;
  if (name.length > NAME_BYTES_MAX) refuse('ERANGE', `an attribute name of ${name.length} bytes is too long`);
  const prefix = CLASSES.find((start) => name.startsWith(start));
  if (prefix === undefined || name.includes('\0')) refuse('ENOTSUP', 'attributes of this class are not supported');
  if (name === prefix) refuse('EINVAL', 'the attribute has a class but no name');
}

/** The total size of an inode's attributes. */
interface Total {
  /** The size of the names as listxattr(2) returns them, each with a NUL. */
  readonly listBytes: number;
  readonly bytes: number;
}

/**
 * The total without attributes. It always includes the names of both ACLs, so that there is always room to add an ACL.
 */
const NONE: Total = { listBytes: ACCESS_ACL.length + DEFAULT_ACL.length + 2, bytes: 0 };

function grown({ listBytes, bytes }: Total, name: string, valueBytes: number, oldBytes: number | undefined): Total {
  if (oldBytes !== undefined) return { listBytes, bytes: bytes + valueBytes - oldBytes };
  return { listBytes: listBytes + name.length + 1, bytes: bytes + name.length + valueBytes + XATTR_ROW_BYTES };
}

async function count(change: MetadataTransaction, ino: Ino): Promise<Total> {
  let total = NONE;
  for await (const rows of pages(change, xattrRange(ino))) {
    for (const { key, value } of rows) {
      const { name } = parseXattrKey(key);
      if (!isAcl(name)) total = grown(total, name, value.length, undefined);
    }
  }
  return total;
}

export class Xattrs {
  readonly #metadataStore: MetadataStore;
  readonly #activeInodes: ActiveInodes;
  readonly #clock: Clock;
  readonly #totals = new LRUCache<Ino, Total>({ max: XATTR_TOTALS_MAX });

  constructor(metadataStore: MetadataStore, activeInodes: ActiveInodes, clock: Clock) {
    this.#metadataStore = metadataStore;
    this.#activeInodes = activeInodes;
    this.#clock = clock;
  }

  /** @throws OperatingError ENOTSUP, ESTALE */
  get(ino: Ino, name: string): Awaitable<Buffer | undefined> {
    checkXattr(name);
    return when(this.#activeInodes.row(ino), ({ flags }) =>
      (flags & INODE_HAS_XATTRS) === 0 ? undefined : this.#read(ino, name),
    );
  }

  #read(ino: Ino, name: string): Awaitable<Buffer | undefined> {
    return when(this.#metadataStore.index.get(xattrKey(ino, name)), (value) => {
      this.#checkThere(ino);
      return value === undefined ? undefined : Buffer.from(decodeBytes(value, 'xattr'));
    });
  }

  /** @throws OperatingError ESTALE */
  list(ino: Ino): Awaitable<string[]> {
    return when(this.#activeInodes.row(ino), ({ flags }) => ((flags & INODE_HAS_XATTRS) === 0 ? [] : this.#names(ino)));
  }

  async #names(ino: Ino): Promise<string[]> {
    const found: string[] = [];
    for await (const rows of pages(this.#metadataStore.index, xattrRange(ino))) {
      for (const { key } of rows) found.push(parseXattrKey(key).name);
    }
    this.#checkThere(ino);
    return found;
  }

  /**
   * A ghost has no attributes, because they were removed with the inode.
   * @throws OperatingError ESTALE
   */
  #checkThere(ino: Ino): void {
    if (this.#activeInodes.ghost(ino) !== undefined) refuse('ESTALE', 'the file does not exist any more');
  }

  /** @throws OperatingError EEXIST, ENODATA, E2BIG, ENOSPC, ENOTSUP */
  set(ino: Ino, name: string, value: Uint8Array, flags: number, record?: RecordChange): Awaitable<void> {
    checkXattr(name);
    if (value.length > XATTR_VALUE_BYTES_MAX) refuse('E2BIG', `an attribute of ${value.length} bytes is too large`);
    if (isAcl(name)) return this.#setAcl(ino, name, value, record);
    const encoded = encodeBytes(value);
    return this.#change(ino, record, (change, row) =>
      when(change.get(xattrKey(ino, name)), (old) => {
        if (old !== undefined && (flags & XATTR_CREATE) !== 0) refuse('EEXIST', 'the attribute exists');
        if (old === undefined && (flags & XATTR_REPLACE) !== 0) refuse('ENODATA', 'no such attribute');
        return when(this.#total(change, row), (before) => {
          const after = grown(before, name, encoded.length, old?.length);
          if (
            after.listBytes > Math.max(before.listBytes, XATTR_LIST_BYTES_MAX) ||
            after.bytes > Math.max(before.bytes, XATTRS_BYTES_MAX)
          ) {
            refuse('ENOSPC', 'too many attributes');
          }
          change.onCommit(() => {
            this.#totals.set(ino, after);
          });
          change.put(xattrKey(ino, name), encoded);
          return { flags: row.flags | INODE_HAS_XATTRS };
        });
      }),
    );
  }

  /** Returns the total before the change. */
  #total(change: MetadataTransaction, { ino, flags }: InodeRow): Awaitable<Total> {
    if ((flags & INODE_HAS_XATTRS) === 0) return NONE;
    return this.#totals.get(ino) ?? count(change, ino);
  }

  /**
   * An access ACL that the mode can express is stored as the mode alone.
   * @throws OperatingError EINVAL, EACCES, ENOTSUP
   */
  #setAcl(ino: Ino, name: string, value: Uint8Array, record: RecordChange | undefined): Awaitable<void> {
    const acl = decodePosixAcl(value);
    return this.#change(ino, record, (change, row) => {
      if (fileType(row.mode) === S_IFLNK) refuse('ENOTSUP', 'a symbolic link has no ACL');
      if (name === DEFAULT_ACL && !isDirectory(row.mode)) refuse('EACCES', 'only a directory has a default ACL');
      if (name === DEFAULT_ACL || !isPlain(acl)) change.put(xattrKey(ino, name), encodeBytes(encodePosixAcl(acl)));
      else change.delete(xattrKey(ino, name));
      const mode = name === ACCESS_ACL ? modeWithAcl(row.mode, acl) : row.mode;
      return when(this.#left(change, row), (flags) => ({ flags, mode }));
    });
  }

  /** @throws OperatingError ENODATA, ENOTSUP, ESTALE */
  remove(ino: Ino, name: string, record?: RecordChange): Awaitable<void> {
    checkXattr(name);
    return this.#change(ino, record, (change, row) =>
      when(change.get(xattrKey(ino, name)), (old) => {
        // Removing a missing ACL succeeds, as on other file systems.
        if (old === undefined) return isAcl(name) ? undefined : refuse('ENODATA', 'no such attribute');
        change.delete(xattrKey(ino, name));
        return when(this.#left(change, row), (flags) => ({ flags }));
      }),
    );
  }

  /** Drops the cached total of an inode whose attributes a transaction changes without `set`. */
  changedBy(change: MetadataTransaction, ino: Ino): void {
    change.onCommit(() => {
      this.#totals.delete(ino);
    });
  }

  /** Returns the inode's flags after a removal or an ACL change, and drops the cached total. */
  #left(change: MetadataTransaction, { ino, flags }: InodeRow): Awaitable<number> {
    this.changedBy(change, ino);
    return when(change.scan(xattrRange(ino, 1)), (left) =>
      left.length > 0 ? flags | INODE_HAS_XATTRS : flags & ~INODE_HAS_XATTRS,
    );
  }

  /**
   * Runs one transaction on an inode's attributes. `make` returns the further changes to the inode row, or undefined if
   * nothing changed.
   */
  #change(
    ino: Ino,
    record: RecordChange | undefined,
    make: (change: MetadataTransaction, row: InodeRow) => Awaitable<Partial<InodeRow> | undefined>,
  ): Awaitable<void> {
    const ctime = this.#clock.now();
    const changed = this.#metadataStore.change((change) =>
      when(change.inode(ino), (row = refuse('ESTALE', 'the file does not exist any more')) =>
        when(make(change, row), (more) => {
          if (more === undefined) return;
          change.putInode(changedInode(row, { ...more, ctime }));
          record?.(change);
        }),
      ),
    );
    return when(changed, () => undefined);
  }
}
