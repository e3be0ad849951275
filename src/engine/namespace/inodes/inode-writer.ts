/**
 * Builds an inode from parts that exist already, as a restore, a rollback, a received backup and a move do. It keeps
 * the pool's counters, the queue of the packer and the inode's flags in step with the rows. Each function returns the
 * new row, which the caller must write.
 */
import type { Time } from '../../../base/async/clock.js';
import type { Extent } from '../../../metadata/index/schema/extent-row.js';
import { FIRST_COOKIE } from '../../../metadata/index/schema/dirent-row.js';
import {
  changedInode,
  INODE_HAS_XATTRS,
  type InodeDraft,
  type InodeRow,
} from '../../../metadata/index/schema/inode-row.js';
import { packableKey, xattrKey, xattrRange } from '../../../metadata/index/schema/tables.js';
import { encodeNumber } from '../../../metadata/index/schema/work-rows.js';
import { isDirectory } from '../api/modes.js';
import type { Ino } from '../api/namespace.js';
import { putExtent } from '../content/content.js';
import { PACK_EXTENT_BYTES_MIN } from '../limits.js';
import type { MetadataTransaction } from '../transactions/metadata-transaction.js';

/** Returns a row of root's without a name or content. The fields have the order that `draftInode` gives them. */
export function emptyInode(ino: Ino, mode: number, now: Time): InodeDraft {
  const isDir = isDirectory(mode);
  return {
    ino,
    mode,
    links: isDir ? 2 : 0,
    uid: 0,
    gid: 0,
    rdev: 0,
    movedSeconds: 0,
    size: 0,
    allocatedBytes: 0,
    generation: 0,
    flags: 0,
    parent: 0,
    nextCookie: isDir ? FIRST_COOKIE : 0,
    atime: now,
    mtime: now,
    ctime: now,
    btime: now,
    quota: 0,
    changes: 0,
    etag: '',
    cookie: 0,
    version: 0,
    lockedUntilMs: 0,
    writer: '',
  };
}

/** Allocates and counts an empty inode. */
export function allocateInode(change: MetadataTransaction, mode: number, size: number, now: Time): InodeDraft {
  change.count(1, 0);
  const row = emptyInode(change.newIno(), mode, now);
  row.size = size;
  return row;
}

/** Returns true for an inline extent that is large enough to be moved into a pack. */
export const isPackable = ({ kind, bytes }: Extent): boolean => kind === 'inline' && bytes > PACK_EXTENT_BYTES_MIN;

/** Adds extents where the file has none. The packer learns of the packable bytes at the commit. */
export function withExtents(
  change: MetadataTransaction,
  row: InodeRow,
  extents: readonly Extent[],
  packer: { noteCopied(ino: Ino, bytes: number): void },
): InodeRow {
  let bytes = 0;
  let packableBytes = 0;
  for (const extent of extents) {
    putExtent(change, row, extent);
    bytes += extent.bytes;
    if (isPackable(extent)) packableBytes += extent.bytes;
  }
  change.count(0, bytes);
  if (packableBytes > 0) {
    change.put(packableKey(row.ino), encodeNumber(0));
    change.onCommit(() => packer.noteCopied(row.ino, packableBytes));
  }
  return changedInode(row, { allocatedBytes: row.allocatedBytes + bytes });
}

/**
 * Sets an extended attribute to an encoded value, or removes it. If the inode is not new, the caller must call
 * `Xattrs.changedBy`.
 */
export async function withXattr(
  change: MetadataTransaction,
  row: InodeRow,
  name: string,
  value: Buffer | undefined,
): Promise<InodeRow> {
  const key = xattrKey(row.ino, name);
  if (value === undefined) change.delete(key, (await change.get(key))?.length);
  else change.put(key, value);
  const hasAny = value !== undefined || (await change.scan(xattrRange(row.ino, 1))).length > 0;
  return changedInode(row, { flags: hasAny ? row.flags | INODE_HAS_XATTRS : row.flags & ~INODE_HAS_XATTRS });
}
