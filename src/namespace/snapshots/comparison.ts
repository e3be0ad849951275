/** Decides whether a file has changed between two states, without reading its content, and whether one is a copy of another. */
import { Buffer } from 'node:buffer';
import { MiB } from '../../base/limits.js';
import { keyAfter } from '../../index/kv/keys.js';
import { INODE_HAS_XATTRS, type InodeRow } from '../../index/schema/inode-row.js';
import { hasCustomerKey } from '../../index/schema/object-rows.js';
import { xattrRange } from '../../index/schema/tables.js';
import { sameTime } from '../api/file-clock.js';
import { fileType, isDirectory, isRegular, S_IFLNK } from '../api/modes.js';
import type { Snapshot } from '../api/snapshots.js';
import type { SavedState } from './saved-state.js';
import { SnapshotFiles, type SnapshotFilesOptions } from './snapshot-tree.js';

/** An inode in one state of the tree. */
export interface Seen {
  readonly state: SavedState;
  readonly row: InodeRow;
}

/** Compares the content, the owner, the mode and the extended attributes of one inode, and the modification time unless it is a directory. */
export async function hasChanged(before: Seen, after: Seen): Promise<boolean> {
  const [a, b] = [before.row, after.row];
  if (a.mode !== b.mode || a.uid !== b.uid || a.gid !== b.gid) return true;
  if (!isDirectory(a.mode)) {
    if (a.size !== b.size || a.generation !== b.generation || !sameTime(a.mtime, b.mtime)) return true;
    // A program can set the time back after a write.
    if ((await before.state.firstSaving(a)) < after.state.id) return true;
  }
  return ((a.flags | b.flags) & INODE_HAS_XATTRS) !== 0 && haveOtherXattrs(before.state, after.state, a.ino);
}

/** Returns true if a live file that cannot change has the content and the time of a file in a snapshot. It reads both. */
export async function isCopyOf(options: SnapshotFilesOptions, snapshot: Snapshot, source: InodeRow, row: InodeRow): Promise<boolean> {
  if (fileType(source.mode) !== fileType(row.mode) || source.size !== row.size || !sameTime(source.mtime, row.mtime)) return false;
  if (hasCustomerKey(source) || hasCustomerKey(row)) return source.etag === row.etag;
  const [old, live] = [new SnapshotFiles(options, snapshot), new SnapshotFiles(options, undefined)];
  if (fileType(row.mode) === S_IFLNK) return (await old.readlink(source.ino)).equals(await live.readlink(row.ino));
  for (let at = 0; isRegular(row.mode) && at < row.size; at += MiB) {
    const [a, b] = [await old.read(source.ino, at, MiB), await live.read(row.ino, at, MiB)];
    const isEqual = Buffer.concat(a.pieces).equals(Buffer.concat(b.pieces));
    for (const fetched of [a, b]) fetched.release();
    if (!isEqual) return false;
    await options.clock.yield();
  }
  return source.rdev === row.rdev;
}

async function haveOtherXattrs(before: SavedState, after: SavedState, ino: number): Promise<boolean> {
  for (let range = xattrRange(ino); ;) {
    const [a, b] = [await before.scan(range), await after.scan(range)];
    if (a.length !== b.length || a.some(({ key, value }, at) => b[at]?.key.equals(key) !== true || !b[at].value.equals(value))) return true;
    const last = a.at(-1);
    if (last === undefined || a.length < range.limit) return false;
    range = { ...range, start: keyAfter(last.key) };
  }
}
