/**
 * Copies one inode of a snapshot, in steps that each fit in a transaction. The copy has a new number and change time.
 * The caller gives it its permissions, class, lock and quota.
 */
import type { Time } from '../../../base/async/clock.js';
import { refuse } from '../../../base/errors.js';
import { CHANGE_STEP_BYTES, CHANGE_STEP_ROWS } from '../../../base/limits.js';
import type { IndexRange } from '../../../metadata/index/api/index-store.js';
import { keyAfter } from '../../../metadata/index/kv/keys.js';
import {
  changedInode,
  INODE_HAS_XATTRS,
  INODE_IMPLICIT,
  type InodeRow,
  UNCHARGED,
} from '../../../metadata/index/schema/inode-row.js';
import { objectKey, objectPartsKey } from '../../../metadata/index/schema/object-rows.js';
import { orphanKey, parseXattrKey, symlinkKey, xattrKey, xattrRange } from '../../../metadata/index/schema/tables.js';
import { encodeNumber } from '../../../metadata/index/schema/work-rows.js';
import { sameTime } from '../../namespace/api/file-times.js';
import { fileType, isDirectory, S_IFLNK } from '../../namespace/api/modes.js';
import type { Ino } from '../../namespace/api/namespace.js';
import { allocateInode, withExtents, withXattr } from '../../namespace/inodes/inode-writer.js';
import type { Packer } from '../../namespace/packing/packer.js';
import type { MetadataTransaction } from '../../namespace/transactions/metadata-transaction.js';
import { directory } from '../../namespace/tree/directories.js';
import type { Xattrs } from '../../namespace/tree/xattrs.js';
import { ACCESS_XATTRS } from '../../namespace/tree/restored-access.js';
import type { SavedState } from './saved-state.js';

/**
 * The extended attributes of a directory that one step replaces. Each has up to 64 KiB, and so has the one that a
 * snapshot saves.
 */
const REPLACED_XATTRS = 4;
/** A step reads this many groups of extents at most. */
const EXTENT_READS = CHANGE_STEP_ROWS / 32;

export interface CopierDependencies {
  readonly packer: Pick<Packer, 'noteCopied'>;
  readonly xattrs: Pick<Xattrs, 'changedBy'>;
  readonly epoch: number;
}

/** Where the copying of a file continues. */
export interface CopyCursor {
  /** The copy, which is an orphan. */
  readonly ino: Ino;
  /** The extended attributes that are left. */
  readonly xattrs: IndexRange | undefined;
  readonly offset: number;
}

export class InodeCopier {
  constructor(
    private readonly dependencies: CopierDependencies,
    private readonly state: SavedState,
  ) {}

  /** Returns the row of a new inode without a name, content or extended attributes. A directory is private. */
  emptyCopy(change: MetadataTransaction, source: InodeRow, ctime: Time): InodeRow {
    const { mode, uid, gid, rdev, atime, mtime, etag, writer } = source;
    const row = Object.assign(allocateInode(change, mode, 0, ctime), { uid, gid, rdev, atime, mtime, etag, writer });
    if (!isDirectory(mode)) return changedInode(row, { size: source.size, flags: source.flags & INODE_HAS_XATTRS });
    // A restored file is new to lifecycle rules. For a directory, S3 shows the creation time as the object's time.
    return Object.assign(row, { btime: source.btime, mode: mode & ~0o077, flags: source.flags & INODE_IMPLICIT });
  }

  /**
   * Copies the next part of an inode other than a directory. After the last part, `next` is undefined and the caller
   * must link `row`.
   */
  async copyStep(
    change: MetadataTransaction,
    source: InodeRow,
    from: CopyCursor | undefined,
    now: Time,
  ): Promise<{ row: InodeRow; next: CopyCursor | undefined }> {
    let row = from
      ? changedInode((await change.inode(from.ino)) ?? refuse('EIO', 'the copy of a file is missing'), {
          writer: source.writer,
        })
      : this.emptyCopy(change, source, now);
    const { ino } = row;
    const link = fileType(source.mode) === S_IFLNK ? await this.state.get(symlinkKey(source.ino)) : undefined;
    if (link !== undefined) change.put(symlinkKey(ino), link);
    if (from === undefined) await this.copyObjectRows(change, source, ino);
    const first = (source.flags & INODE_HAS_XATTRS) === 0 ? undefined : xattrRange(source.ino);
    const xattrs = await this.#copyXattrs(change, from ? from.xattrs : first, ino);
    let offset = from?.offset ?? (source.allocatedBytes === 0 ? source.size : 0);
    for (
      let reads = 0;
      offset < source.size && reads < EXTENT_READS && change.entryBytes < CHANGE_STEP_BYTES / 2;
      reads++
    ) {
      const { extents, end } = await this.state.extents(source, { start: offset, end: source.size });
      row = withExtents(change, row, extents, this.dependencies.packer);
      offset = end;
    }
    // A long list of parts leaves no room for what the snapshots must save of a replaced file.
    const isDone = xattrs === undefined && offset >= source.size && change.entryBytes < 2 * CHANGE_STEP_BYTES;
    // The copy may replace a file, so it counts in the quotas of its owners only when it is complete.
    change.putInode(isDone ? row : changedInode(row, { writer: change.ownerQuotas.writerOf(UNCHARGED) }));
    if (!isDone) change.put(orphanKey(ino), encodeNumber(this.dependencies.epoch));
    else if (from !== undefined) change.delete(orphanKey(ino));
    return { row, next: isDone ? undefined : { ino, xattrs, offset } };
  }

  /** Copies the S3 checksum and the list of parts. */
  async copyObjectRows(change: MetadataTransaction, source: InodeRow, ino: Ino): Promise<void> {
    if (source.etag === '') return;
    for (const keyOf of [objectKey, objectPartsKey]) {
      const value = await this.state.get(keyOf(source.ino));
      if (value !== undefined) change.put(keyOf(ino), value);
    }
  }

  /** Returns the range that is left. */
  async #copyXattrs(
    change: MetadataTransaction,
    range: IndexRange | undefined,
    ino: Ino,
  ): Promise<IndexRange | undefined> {
    if (range === undefined) return undefined;
    const rows = await this.state.scan(range);
    for (const [at, { key, value }] of rows.entries()) {
      change.put(xattrKey(ino, parseXattrKey(key).name), value);
      if (at === range.limit - 1 || change.entryBytes > CHANGE_STEP_BYTES / 2) {
        return { ...range, start: keyAfter(key) };
      }
    }
    return undefined;
  }

  /**
   * Replaces some extended attributes of an existing inode, except those that grant access.
   * @param from the name at which this step begins
   * @returns the name at which the next one begins, or undefined after the last
   */
  async copyDirectoryAttributes(
    change: MetadataTransaction,
    source: InodeRow,
    ino: Ino,
    from: string,
    ctime: Time,
  ): Promise<string | undefined> {
    let row = await change.inode(ino);
    if (row === undefined || row.links === 0) refuse('ENOENT', 'the file does not exist any more');
    const page = async (of: Pick<SavedState, 'scan'>, owner: InodeRow): Promise<Map<string, Buffer>> => {
      const range = { ...xattrRange(owner.ino, REPLACED_XATTRS + 1), start: xattrKey(owner.ino, from) };
      const rows = (owner.flags & INODE_HAS_XATTRS) === 0 ? [] : await of.scan(range);
      return new Map(rows.map(({ key, value }) => [parseXattrKey(key).name, value]));
    };
    const wanted = await page(this.state, source);
    const present = await page({ scan: async (range) => change.scan(range) }, row);
    const names = [...new Set([...wanted.keys(), ...present.keys()])].sort();
    for (const name of names.slice(0, REPLACED_XATTRS)) {
      if (ACCESS_XATTRS.includes(name)) continue;
      const value = wanted.get(name);
      if (value === undefined || present.get(name)?.equals(value) !== true) {
        row = await withXattr(change, row, name, value);
      }
    }
    this.dependencies.xattrs.changedBy(change, ino);
    change.putInode(changedInode(row, { ctime }));
    return names[REPLACED_XATTRS];
  }

  /** Sets the times of a directory, after its entries were restored. */
  async copyTimes(change: MetadataTransaction, { atime, mtime }: InodeRow, ino: Ino, ctime: Time): Promise<void> {
    const row = await directory(change, ino);
    if (!sameTime(row.atime, atime) || !sameTime(row.mtime, mtime)) {
      change.putInode(changedInode(row, { atime, mtime, ctime }));
    }
  }
}
