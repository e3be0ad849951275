/**
 * Extended attributes: one row each. Most inodes have none, and a bit in the inode says so, since the kernel asks for some before every first write. What those of an
 * inode take together has a bound, and is counted once while the inode is in use: or each new one would have all others read.
 */
import { Buffer } from 'node:buffer';
import { LRUCache } from 'lru-cache';
import { when, type Awaitable } from '../../base/async/awaitable.js';
import type { Clock } from '../../base/async/clock.js';
import { refuse } from '../../base/errors.js';
import { NAME_BYTES_MAX, XATTR_TOTALS_MAX, XATTR_VALUE_BYTES_MAX } from '../../base/limits.js';
import { decodeBytes, encodeBytes } from '../../index/schema/dirent-row.js';
import { changedInode, INODE_HAS_XATTRS, type InodeRow } from '../../index/schema/inode-row.js';
import { parseXattrKey, xattrKey, xattrRange } from '../../index/schema/tables.js';
import { pages } from '../../index/kv/pages.js';
import { ACCESS_ACL, DEFAULT_ACL, decodeAcl, encodeAcl, isAcl, isPlain, modeWithAcl } from '../api/acl.js';
import type { MetadataTransaction } from '../transactions/metadata-transaction.js';
import type { MetadataStore } from '../transactions/metadata-store.js';
import { fileType, isDirectory, S_IFLNK, XATTR_CREATE, XATTR_REPLACE } from '../api/modes.js';
import type { Ino } from '../api/namespace.js';
import type { ActiveInodes } from '../inodes/active-inodes.js';
import { XATTR_LIST_BYTES_MAX, XATTR_ROW_BYTES, XATTRS_BYTES_MAX } from '../limits.js';

const CLASSES = ['user.', 'trusted.', 'security.'];

function checkXattr(name: string): void {
  if (isAcl(name)) return;
  if (name.length > NAME_BYTES_MAX) refuse('ERANGE', `attribute name of ${name.length} bytes`);
  const prefix = CLASSES.find((start) => name.startsWith(start));
  if (prefix === undefined || name.includes('\0')) refuse('ENOTSUP', `attributes of this kind are not kept`);
  if (name === prefix) refuse('EINVAL', 'a kind is not a name');
}

/** What an inode's attributes take. */
interface Total {
  /** As listxattr(2) returns their names: each with a NUL. */
  readonly listBytes: number;
  readonly bytes: number;
}

/** Of none. The names of both ACLs are counted, there or not: an ACL finds room whenever it comes. */
const NONE: Total = { listBytes: ACCESS_ACL.length + DEFAULT_ACL.length + 2, bytes: 0 };

function grown({ listBytes, bytes }: Total, name: string, valueBytes: number, oldBytes: number | undefined): Total {
  if (oldBytes !== undefined) return { listBytes, bytes: bytes + valueBytes - oldBytes };
  return { listBytes: listBytes + name.length + 1, bytes: bytes + name.length + valueBytes + XATTR_ROW_BYTES };
}

async function count({ tx }: MetadataTransaction, ino: Ino): Promise<Total> {
  let total = NONE;
  for await (const rows of pages(tx, xattrRange(ino)))
    for (const { key, value } of rows) {
      const { name } = parseXattrKey(key);
      if (!isAcl(name)) total = grown(total, name, value.length, undefined);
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
    return when(this.#activeInodes.row(ino), ({ flags }) => ((flags & INODE_HAS_XATTRS) === 0 ? undefined : this.#read(ino, name)));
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
    for await (const rows of pages(this.#metadataStore.index, xattrRange(ino)))
      for (const { key } of rows) found.push(parseXattrKey(key).name);
    this.#checkThere(ino);
    return found;
  }

  /** The attributes of an inode go with it, whoever still knows it. @throws OperatingError ESTALE */
  #checkThere(ino: Ino): void {
    if (this.#activeInodes.ghost(ino) !== undefined) refuse('ESTALE', `inode ${ino} is gone`);
  }

  /** @throws OperatingError EEXIST, ENODATA, E2BIG, ENOSPC, ENOTSUP */
  set(ino: Ino, name: string, value: Uint8Array, flags: number): Awaitable<void> {
    checkXattr(name);
    if (value.length > XATTR_VALUE_BYTES_MAX) refuse('E2BIG', `attribute of ${value.length} bytes`);
    if (isAcl(name)) return this.#setAcl(ino, name, value);
    const encoded = encodeBytes(value);
    return this.#change(ino, (change, row) =>
      when(change.tx.get(xattrKey(ino, name)), (old) => {
        if (old !== undefined && (flags & XATTR_CREATE) !== 0) refuse('EEXIST', 'the attribute exists');
        if (old === undefined && (flags & XATTR_REPLACE) !== 0) refuse('ENODATA', 'no such attribute');
        return when(this.#total(change, row), (before) => {
          const after = grown(before, name, encoded.length, old?.length);
          if (after.listBytes > Math.max(before.listBytes, XATTR_LIST_BYTES_MAX) || after.bytes > Math.max(before.bytes, XATTRS_BYTES_MAX))
            refuse('ENOSPC', 'too many attributes');
          change.onCommit(() => {
            this.#totals.set(ino, after);
          });
          change.tx.put(xattrKey(ino, name), encoded);
          return { flags: row.flags | INODE_HAS_XATTRS };
        });
      }),
    );
  }

  /** What the attributes of an inode take, before a change. */
  #total(change: MetadataTransaction, { ino, flags }: InodeRow): Awaitable<Total> {
    if ((flags & INODE_HAS_XATTRS) === 0) return NONE;
    return this.#totals.get(ino) ?? count(change, ino);
  }

  /** An access ACL that says what a mode can say becomes the mode alone. @throws OperatingError EINVAL, EACCES, ENOTSUP */
  #setAcl(ino: Ino, name: string, value: Uint8Array): Awaitable<void> {
    const acl = decodeAcl(value);
    return this.#change(ino, (change, row) => {
      if (fileType(row.mode) === S_IFLNK) refuse('ENOTSUP', 'a symbolic link has no ACL');
      if (name === DEFAULT_ACL && !isDirectory(row.mode)) refuse('EACCES', 'only a directory has a default ACL');
      if (name === DEFAULT_ACL || !isPlain(acl)) change.tx.put(xattrKey(ino, name), encodeBytes(encodeAcl(acl)));
      else change.tx.delete(xattrKey(ino, name));
      const mode = name === ACCESS_ACL ? modeWithAcl(row.mode, acl) : row.mode;
      return when(this.#left(change, row), (flags) => ({ flags, mode }));
    });
  }

  /** @throws OperatingError ENODATA, ENOTSUP, ESTALE */
  remove(ino: Ino, name: string): Awaitable<void> {
    checkXattr(name);
    return this.#change(ino, (change, row) =>
      when(change.tx.get(xattrKey(ino, name)), (old) => {
        // An ACL that is not there may be taken away, as on other file systems.
        if (old === undefined) return isAcl(name) ? undefined : refuse('ENODATA', 'no such attribute');
        change.tx.delete(xattrKey(ino, name));
        return when(this.#left(change, row), (flags) => ({ flags }));
      }),
    );
  }

  /** After one went, or an ACL changed: the flags, which say whether any are left. They are counted anew when the next one comes. */
  #left(change: MetadataTransaction, { ino, flags }: InodeRow): Awaitable<number> {
    change.onCommit(() => {
      this.#totals.delete(ino);
    });
    return when(change.tx.scan(xattrRange(ino, 1)), (left) => (left.length > 0 ? flags | INODE_HAS_XATTRS : flags & ~INODE_HAS_XATTRS));
  }

  /** One change of an inode's attributes; `make` returns what changes in its row besides; undefined: nothing changes at all. */
  #change(ino: Ino, make: (change: MetadataTransaction, row: InodeRow) => Awaitable<Partial<InodeRow> | undefined>): Awaitable<void> {
    const ctime = this.#clock.now();
    const changed = this.#metadataStore.change((change) =>
      when(change.inode(ino), (row = refuse('ESTALE', `inode ${ino} is gone`)) =>
        when(make(change, row), (more) => {
          if (more !== undefined) change.putInode(changedInode(row, { ...more, ctime }));
        }),
      ),
    );
    return when(changed, () => undefined);
  }
}
