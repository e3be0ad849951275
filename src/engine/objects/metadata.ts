/** Stores an object's metadata as extended attributes of its file, so that the mount shows it and `cp -a` copies it. */
import { Buffer } from 'node:buffer';
import { NAME_BYTES_MAX, KiB } from '../../base/limits.js';
import type { IndexStore } from '../../metadata/index/api/index-store.js';
import { prefixEnd } from '../../metadata/index/kv/keys.js';
import { pages } from '../../metadata/index/kv/pages.js';
import { decodeBytes, encodeBytes } from '../../metadata/index/schema/dirent-row.js';
import { changedInode, INODE_HAS_XATTRS, type InodeRow } from '../../metadata/index/schema/inode-row.js';
import { parseXattrKey, xattrKey, xattrRange } from '../../metadata/index/schema/tables.js';
import { ACL_ENTRY, ObjectError, S3_ACL_XATTR, type Metadata } from '../namespace/api/object-store.js';
import { CONTENT_METADATA, METADATA_PREFIX as PREFIX } from '../namespace/api/content-metadata.js';
import type { MetadataTransaction } from '../namespace/transactions/metadata-transaction.js';

/** The content headers, user metadata and tags of one object. */
export const METADATA_BYTES_MAX = 48 * KiB;

/** Returns true for an extended attribute that belongs to the object, and not to its file. */
export const isMetadata = (name: string): boolean => name.startsWith(PREFIX) || name === S3_ACL_XATTR;

const textOf = (value: Uint8Array): string => Buffer.from(decodeBytes(value, 'xattr')).toString('latin1');

export type MetadataChanges = ReadonlyMap<string, string | undefined>;

/**
 * Checks that an object's metadata is within the size limits.
 * @throws ObjectError MetadataTooLarge
 */
export function checkMetadataSize(metadata: MetadataChanges): void {
  let bytes = 0;
  for (const [name, value = ''] of metadata) {
    if (PREFIX.length + name.length > NAME_BYTES_MAX) {
      throw new ObjectError(
        'MetadataTooLarge',
        `a metadata name of ${name.length} bytes does not fit in an extended attribute`,
      );
    }
    bytes += PREFIX.length + name.length + value.length;
  }
  if (bytes > METADATA_BYTES_MAX) {
    throw new ObjectError('MetadataTooLarge', `the metadata has ${bytes} bytes; the limit is ${METADATA_BYTES_MAX}`);
  }
}

export async function readMetadata(
  index: Pick<IndexStore, 'get' | 'scan'>,
  { ino, flags, etag }: InodeRow,
): Promise<Metadata> {
  const metadata = new Map<string, string>();
  if ((flags & INODE_HAS_XATTRS) === 0) return metadata;
  const start = xattrKey(ino, PREFIX);
  for await (const rows of pages(index, { ...xattrRange(ino), start, end: prefixEnd(start) })) {
    for (const { key, value } of rows) metadata.set(parseXattrKey(key).name.slice(PREFIX.length), textOf(value));
  }
  // An editor copies the attributes to the file that it writes.
  if (etag === '') for (const name of CONTENT_METADATA) metadata.delete(name);
  const acl = await index.get(xattrKey(ino, S3_ACL_XATTR));
  return acl === undefined ? metadata : metadata.set(ACL_ENTRY, textOf(acl));
}

/** Sets or removes entries, and returns the inode's new row, which the caller must write. */
export async function writeMetadata(
  change: MetadataTransaction,
  row: InodeRow,
  changes: MetadataChanges,
): Promise<InodeRow> {
  if (changes.size === 0) return row;
  let added = false;
  for (const [name, value] of changes) {
    const key = xattrKey(row.ino, name === ACL_ENTRY ? S3_ACL_XATTR : PREFIX + name);
    if (value === undefined) change.delete(key);
    else change.put(key, encodeBytes(Buffer.from(value, 'latin1')));
    added ||= value !== undefined;
  }
  const hasAny = added || (await change.scan(xattrRange(row.ino, 1))).length > 0;
  return changedInode(row, { flags: hasAny ? row.flags | INODE_HAS_XATTRS : row.flags & ~INODE_HAS_XATTRS });
}

/** Works like `writeMetadata`, and removes all other entries. */
export async function replaceMetadata(
  change: MetadataTransaction,
  row: InodeRow,
  metadata: Metadata,
): Promise<InodeRow> {
  const removed = [...(await readMetadata(change, row)).keys()].map((name) => [name, undefined] as const);
  return writeMetadata(change, row, new Map([...removed, ...metadata]));
}
