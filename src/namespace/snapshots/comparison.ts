/** Decides whether a file has changed between two states of the tree, without reading its content. */
import { keyAfter } from '../../index/kv/keys.js';
import { INODE_HAS_XATTRS, type InodeRow } from '../../index/schema/inode-row.js';
import { xattrRange } from '../../index/schema/tables.js';
import { sameTime } from '../api/file-clock.js';
import { isDirectory } from '../api/modes.js';
import type { SavedState } from './saved-state.js';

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

async function haveOtherXattrs(before: SavedState, after: SavedState, ino: number): Promise<boolean> {
  for (let range = xattrRange(ino); ;) {
    const [a, b] = [await before.scan(range), await after.scan(range)];
    if (a.length !== b.length || a.some(({ key, value }, at) => b[at]?.key.equals(key) !== true || !b[at].value.equals(value))) return true;
    const last = a.at(-1);
    if (last === undefined || a.length < range.limit) return false;
    range = { ...range, start: keyAfter(last.key) };
  }
}
