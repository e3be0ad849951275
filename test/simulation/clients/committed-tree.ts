/**
 * Builds the tree that the live rows of an index describe, with the bytes that were given to the storage layer. It
 * reads no saved row.
 */
import { must } from '../../../src/base/assert.js';
import type { BlobId } from '../../../src/base/data/ids.js';
import { decodeBytes, decodeOrder } from '../../../src/metadata/index/schema/dirent-row.js';
import { decodeExtent } from '../../../src/metadata/index/schema/extent-row.js';
import { decodeInode, ROOT_INO, type InodeRow } from '../../../src/metadata/index/schema/inode-row.js';
import {
  extentRange,
  inodeKey,
  orderRange,
  parseExtentKey,
  parseNumberKey,
  parseXattrKey,
  tableRange,
  TABLES,
  xattrRange,
} from '../../../src/metadata/index/schema/tables.js';
import type { IndexRange, Row } from '../../../src/metadata/index/api/index-store.js';
import { isRegular } from '../../../src/engine/namespace/api/modes.js';
import type { Ino } from '../../../src/engine/namespace/api/namespace.js';
import type { Rows } from '../world/replicas.js';

export interface CommittedFile {
  readonly row: InodeRow;
  readonly content: Buffer;
  readonly xattrs: ReadonlyMap<string, string>;
  /** In the order of a listing. */
  readonly entries: ReadonlyMap<string, Ino>;
}

/** It has the older versions too. */
export type CommittedTree = ReadonlyMap<Ino, CommittedFile>;

export function committedTree(rows: Rows, blobs: ReadonlyMap<BlobId, Buffer>): CommittedTree {
  const hex = (key: Uint8Array): string => Buffer.from(key).toString('hex');
  const sorted = [...rows];
  const scan = (range: IndexRange): Row[] => {
    const start = hex(range.start);
    const end = hex(range.end);
    return sorted.flatMap(([key, value]) => (key >= start && key < end ? { key: Buffer.from(key, 'hex'), value } : []));
  };
  const tree = new Map<Ino, CommittedFile>();
  const visit = (ino: Ino): void => {
    const row = decodeInode(ino, must(rows.get(hex(inodeKey(ino))), `inode ${ino}`));
    const content = Buffer.alloc(isRegular(row.mode) ? row.size : 0);
    for (const { key, value } of scan(extentRange(ino, row.generation, 0, content.length, 1))) {
      const extent = decodeExtent(parseExtentKey(key).offset, value);
      const data =
        extent.kind === 'inline'
          ? extent.data
          : must(blobs.get(extent.blob), 'it was stored').subarray(extent.blobOffset);
      data.copy(content, extent.offset, 0, extent.bytes);
    }
    const xattrs = new Map(
      scan(xattrRange(ino)).map(({ key, value }) => [parseXattrKey(key).name, decodeBytes(value, 'xattr').toString()]),
    );
    const entries = new Map(
      scan(orderRange(ino, 0, 1)).map(({ value }) => [decodeOrder(value).name, decodeOrder(value).ino]),
    );
    tree.set(ino, { row, content, xattrs, entries });
    for (const child of entries.values()) visit(child);
  };
  visit(ROOT_INO);
  for (const { key } of scan(tableRange(TABLES.versionLink, 1))) visit(parseNumberKey(key));
  return tree;
}

/**
 * The tables beyond the tree that describe files and buckets. This list is independent of the one that the pool
 * follows.
 */
export const DESCRIBING_TABLES = [
  'object',
  'objectParts',
  'version',
  'versionLink',
  'quota',
  'bucket',
  'storageClass',
] as const;

/** Returns the live rows of those tables, each as its key and its value in hexadecimal. */
export function describingRows(rows: Rows): string[] {
  const tags: number[] = DESCRIBING_TABLES.map((name) => TABLES[name]);
  return [...rows]
    .flatMap(([key, value]) => (tags.includes(parseInt(key.slice(0, 2), 16)) ? `${key} ${value.toString('hex')}` : []))
    .sort();
}
