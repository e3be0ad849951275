/**
 * Decides whether a file has changed between two states, without reading its content, and whether one is a copy of
 * another.
 */
import { Buffer } from 'node:buffer';
import { isDeepStrictEqual } from 'node:util';
import { orElse } from '../../../base/errors.js';
import { MiB } from '../../../base/limits.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import { INODE_HAS_XATTRS, type InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { hasCustomerKey } from '../../../metadata/index/schema/object-rows.js';
import { parseXattrKey, xattrRange } from '../../../metadata/index/schema/tables.js';
import { sameTime } from '../../namespace/api/file-times.js';
import { fileType, isDirectory, isRegular, S_IFLNK } from '../../namespace/api/modes.js';
import type { Snapshot } from '../../namespace/api/snapshots.js';
import { summariseObject } from '../../objects/key-lookup.js';
import { ACCESS_XATTRS } from '../../namespace/tree/restored-access.js';
import type { SavedState } from './saved-state.js';
import { SnapshotFiles, type SnapshotFilesOptions } from './snapshot-tree.js';

/** An inode in one state of the tree. */
export interface Seen {
  readonly state: SavedState;
  readonly row: InodeRow;
}

/**
 * Compares the content, the owner, the mode and the extended attributes of one inode, and the modification time unless
 * it is a directory.
 */
export async function hasChanged(before: Seen, after: Seen): Promise<boolean> {
  const a = before.row;
  const b = after.row;
  if (a.mode !== b.mode || a.uid !== b.uid || a.gid !== b.gid) return true;
  if (!isDirectory(a.mode)) {
    if (a.size !== b.size || a.generation !== b.generation || !sameTime(a.mtime, b.mtime)) return true;
    // A program can set the time back after a write.
    if ((await before.state.firstSaving(a)) < after.state.id) return true;
  }
  return haveOtherXattrs(before, after);
}

/**
 * Returns true if a live file that cannot change has the content and the time of a file in a snapshot. It reads both.
 */
export async function equalsSnapshotFile(
  options: SnapshotFilesOptions,
  snapshot: Snapshot,
  source: InodeRow,
  row: InodeRow,
): Promise<boolean> {
  if (fileType(source.mode) !== fileType(row.mode) || source.size !== row.size || !sameTime(source.mtime, row.mtime)) {
    return false;
  }
  if (hasCustomerKey(source) || hasCustomerKey(row)) return source.etag === row.etag;
  const old = new SnapshotFiles(options, snapshot);
  const live = new SnapshotFiles(options, undefined);
  if (fileType(row.mode) === S_IFLNK) return (await old.readlink(source.ino)).equals(await live.readlink(row.ino));
  for (let at = 0; isRegular(row.mode) && at < row.size; at += MiB) {
    const a = await old.read(source.ino, at, MiB);
    const b = await live.read(row.ino, at, MiB);
    const isEqual = Buffer.concat(a.pieces).equals(Buffer.concat(b.pieces));
    for (const fetched of [a, b]) fetched.release();
    if (!isEqual) return false;
    await options.clock.yield();
  }
  return source.rdev === row.rdev;
}

/** Returns true if two files of one size have the same extents, as a restored file and its source do. */
async function shareExtents(a: Seen, b: Seen): Promise<boolean> {
  const end = a.row.size;
  for (let start = 0; start < end;) {
    const own = await a.state.extents(a.row, { start, end });
    const other = await b.state.extents(b.row, { start, end });
    if (!isDeepStrictEqual(own, other)) return false;
    start = own.end;
  }
  return true;
}

/**
 * Returns true if a live file has the content and the time of a file in a snapshot. It reads them only if they share no
 * data, and a damaged file counts as another.
 */
export async function hasSameContent(
  options: SnapshotFilesOptions,
  snapshot: Snapshot,
  saved: Seen,
  live: Seen,
): Promise<boolean> {
  const source = saved.row;
  const row = live.row;
  if (source.size !== row.size || !sameTime(source.mtime, row.mtime)) return false;
  if (isRegular(source.mode) && isRegular(row.mode) && (await shareExtents(saved, live))) return true;
  return equalsSnapshotFile(options, snapshot, source, row).catch(orElse(false));
}

/**
 * Returns true if a live file has the content, the time and the S3 metadata of a file in a snapshot. A damaged file
 * counts as another.
 */
export async function isSameObject(
  options: SnapshotFilesOptions,
  snapshot: Snapshot,
  saved: Seen,
  live: Seen,
): Promise<boolean> {
  const source = saved.row;
  const row = live.row;
  if (
    !isRegular(source.mode) ||
    !isRegular(row.mode) ||
    source.size !== row.size ||
    !sameTime(source.mtime, row.mtime)
  ) {
    return false;
  }
  if (await haveOtherXattrs(saved, live, ACCESS_XATTRS)) return false;
  // Any write clears a stored ETag, so an equal one saves reading the content.
  if (source.etag !== '' || row.etag !== '') return row.etag === (source.etag || summariseObject('', source).etag);
  return equalsSnapshotFile(options, snapshot, source, row).catch(orElse(false));
}

async function* xattrsOf(
  { state, row }: Seen,
  ignored: readonly string[],
): AsyncGenerator<[string, Buffer], undefined> {
  for await (const rows of pages(state, xattrRange(row.ino))) {
    for (const { key, value } of rows) {
      if (!ignored.includes(parseXattrKey(key).name)) yield [parseXattrKey(key).name, value];
    }
  }
}

export async function haveOtherXattrs(a: Seen, b: Seen, ignored: readonly string[] = []): Promise<boolean> {
  if (((a.row.flags | b.row.flags) & INODE_HAS_XATTRS) === 0) return false;
  const others = xattrsOf(b, ignored);
  for await (const [name, value] of xattrsOf(a, ignored)) {
    const { value: other } = await others.next();
    if (other?.[0] !== name || !other[1].equals(value)) return true;
  }
  return (await others.next()).done !== true;
}
