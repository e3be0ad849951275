/** Converts between the rows of an inode and the attributes that travel. */
import { Buffer } from 'node:buffer';
import { isDeepStrictEqual } from 'node:util';
import { pages } from '../../../metadata/index/kv/pages.js';
import { inodeStorageClass, withClass } from '../../../metadata/index/schema/class-rows.js';
import { decodeBytes, encodeBytes } from '../../../metadata/index/schema/dirent-row.js';
import { draftInode, INODE_HAS_XATTRS, type InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { objectKey, objectPartsKey } from '../../../metadata/index/schema/object-rows.js';
import { parseXattrKey, symlinkKey, xattrRange } from '../../../metadata/index/schema/tables.js';
import type { TablesWith } from '../../../metadata/index/schema/traits.js';
import { CARRIED_FLAGS } from '../../namespace/api/change-codec.js';
import { fileType, isDirectory, isRegular, S_IFLNK } from '../../namespace/api/modes.js';
import type { ClassNames } from '../../namespace/api/object-store.js';
import type { NodeAttributes } from '../../namespace/api/tree-changes.js';
import { summariseObject } from '../../objects/key-lookup.js';
import type { SavedState } from '../snapshots/saved-state.js';
import type { MetadataTransaction } from '../../namespace/transactions/metadata-transaction.js';

const NOTHING = Buffer.alloc(0);

type AttributeRows = Record<TablesWith<'sent', 'attribute'> | TablesWith<'moved', 'attribute'>, Buffer | undefined>;

export async function readNodeAttributes(
  state: SavedState,
  row: InodeRow,
  classes: Pick<ClassNames, 'nameOf'>,
): Promise<NodeAttributes> {
  const { ino, mode, uid, gid, rdev, atime, mtime, ctime, btime, lockedUntilMs, version } = row;
  const { symlink, object, objectParts }: AttributeRows = {
    symlink: fileType(mode) === S_IFLNK ? await state.get(symlinkKey(ino)) : undefined,
    object: row.etag === '' ? undefined : await state.get(objectKey(ino)),
    objectParts: row.etag.includes('-') ? await state.get(objectPartsKey(ino)) : undefined,
  };
  return {
    mode,
    uid,
    gid,
    rdev,
    size: isDirectory(mode) ? 0 : row.size,
    atime,
    mtime,
    ctime,
    btime,
    flags: row.flags & CARRIED_FLAGS,
    lockedUntilMs,
    version,
    // The ETag of a file that the mount wrote follows from its inode number, which the copy does not keep.
    etag: row.etag === '' && isRegular(mode) ? summariseObject('', row).etag : row.etag,
    storageClass: inodeStorageClass(row) === 0 ? '' : classes.nameOf(inodeStorageClass(row)),
    target: symlink === undefined ? NOTHING : Buffer.from(decodeBytes(symlink, 'symlink')),
    object: object === undefined ? NOTHING : Buffer.from(object),
    parts: objectParts === undefined ? NOTHING : Buffer.from(objectParts),
  };
}

export const haveSameAttributes = (a: NodeAttributes, b: NodeAttributes): boolean => isDeepStrictEqual(a, b);

/** Yields the extended attributes of an inode in the order of their names. */
export async function* scanXattrs(
  state: SavedState,
  row: InodeRow,
): AsyncGenerator<{ name: string; value: Buffer }, undefined> {
  if ((row.flags & INODE_HAS_XATTRS) === 0) return;
  for await (const rows of pages(state, xattrRange(row.ino))) {
    for (const { key, value } of rows) {
      yield { name: parseXattrKey(key).name, value: Buffer.from(decodeBytes(value, 'xattr')) };
    }
  }
}

/**
 * Writes the link target and the object rows, and returns the row with the attributes. The caller must write that row.
 */
export async function withAttributes(
  change: MetadataTransaction,
  row: InodeRow,
  attributes: NodeAttributes,
  storageClass: number,
): Promise<InodeRow> {
  const { mode, uid, gid, rdev, atime, mtime, ctime, btime, lockedUntilMs, version, etag, target } = attributes;
  if (target.length > 0 && row.links === 0) change.put(symlinkKey(row.ino), encodeBytes(target));
  for (const [keyOf, value] of [
    [objectKey, attributes.object],
    [objectPartsKey, attributes.parts],
  ] as const) {
    const present = (row.etag === '' ? undefined : await change.get(keyOf(row.ino))) ?? NOTHING;
    if (value.length > 0 && !present.equals(value)) change.put(keyOf(row.ino), value);
    else if (value.length === 0 && present.length > 0) change.delete(keyOf(row.ino));
  }
  const flags = (row.flags & ~CARRIED_FLAGS) | attributes.flags;
  const changed = Object.assign(draftInode(row), {
    mode,
    uid,
    gid,
    rdev,
    atime,
    mtime,
    ctime,
    btime,
    lockedUntilMs,
    version,
    etag,
    flags,
  });
  return isDirectory(mode) || isRegular(mode) ? withClass(changed, storageClass) : changed;
}
