/** The rows of storage classes: their definitions, the groups of disks, and the work of converting existing data. */
import { ByteWriter, DecodeError } from '../../../base/data/bytes.js';
import type { BlobId, DiskNumber } from '../../../base/data/ids.js';
import { BLOB_SHARDS_MAX } from '../../../base/limits.js';
import type { Row } from '../api/index-store.js';
import { startKey, KeyReader } from '../kv/keys.js';
import { changedInode, INODE_CLASS_MASK, INODE_CLASS_SHIFT, type InodeRow } from './inode-row.js';
import { parseNumberKey, TABLES } from './tables.js';
import { decodeRow } from './values.js';

const VERSION = 1;
const CLASS_NUMBER_MAX = INODE_CLASS_MASK >>> INODE_CLASS_SHIFT;
const writer = new ByteWriter(128);

/** Returns the number of an inode's storage class. */
export const inodeStorageClass = ({ flags }: Pick<InodeRow, 'flags'>): number =>
  (flags & INODE_CLASS_MASK) >>> INODE_CLASS_SHIFT;

/** Returns the row in another class, or the same object if it has that class. */
export function withClass(row: InodeRow, storageClass: number): InodeRow {
  if (inodeStorageClass(row) === storageClass) return row;
  return changedInode(row, { flags: (row.flags & ~INODE_CLASS_MASK) | (storageClass << INODE_CLASS_SHIFT) });
}

export interface ClassRow {
  /** Class 0 is STANDARD. It has a row only if it was redefined. */
  readonly number: number;
  readonly name: string;
  readonly k: number;
  readonly m: number;
  /** The zstd level, or 0 for none. Class 0 uses the pool's setting instead. */
  readonly compressionLevel: number;
  /** The group of disks that holds the class's blobs, or empty for all disks. */
  readonly group: string;
  /**
   * Blobs with a lower id were stored under another compression setting. A location cannot tell, because some data does
   * not shrink.
   */
  readonly firstBlob: BlobId;
}

export const classKey = (number: number): Buffer => startKey(TABLES.storageClass).number(number).end();

export function encodeClass({ name, k, m, compressionLevel, group, firstBlob }: ClassRow): Buffer {
  return writer.reset().u8(VERSION).text(name).u8(k).u8(m).u8(compressionLevel).text(group).varint(firstBlob).copy();
}

/** @throws DecodeError */
export function decodeClass({ key, value }: Row): ClassRow {
  const number = parseNumberKey(key);
  const row = decodeRow(value, 'class', (reader) => {
    const head = { number, name: reader.text(), k: reader.u8(), m: reader.u8() };
    return { ...head, compressionLevel: reader.u8(), group: reader.text(), firstBlob: reader.varint() };
  });
  if (number > CLASS_NUMBER_MAX || row.k === 0 || row.k + row.m > BLOB_SHARDS_MAX) {
    throw new DecodeError(`class ${number} with the code ${row.k}+${row.m}`);
  }
  return row;
}

export const diskGroupKey = (disk: DiskNumber): Buffer => startKey(TABLES.diskGroup).number(disk).end();
export const encodeDiskGroup = (group: string): Buffer => writer.reset().u8(VERSION).text(group).copy();

/** @throws DecodeError */
export function decodeDiskGroup({ key, value }: Row): { disk: DiskNumber; group: string } {
  return { disk: parseNumberKey(key), group: decodeRow(value, 'disk group', (reader) => reader.text()) };
}

/** An inode that may have extents in blobs that do not match its class. */
export interface ConversionRow {
  readonly ino: number;
  /** The class for its extents if the inode has lost its links. If undefined, each blob keeps its class. */
  readonly storageClass: number | undefined;
  /** An estimate of the data. With 0 the inode is still being filled, and is not converted until it has a link. */
  readonly bytes: number;
}

export const conversionKey = (ino: number): Buffer => startKey(TABLES.conversion).number(ino).end();

export function encodeConversion({ storageClass = -1, bytes }: ConversionRow): Buffer {
  writer.reset().u8(VERSION);
  return writer
    .varint(storageClass + 1)
    .varint(bytes)
    .copy();
}

/** @throws DecodeError */
export function decodeConversion({ key, value }: Row): ConversionRow {
  return decodeRow(value, 'conversion', (reader) => {
    const stored = reader.varint();
    return { ino: parseNumberKey(key), storageClass: stored === 0 ? undefined : stored - 1, bytes: reader.varint() };
  });
}

/**
 * What a walk visits:
 * - `tree`: the inode and, for a directory, its entries. The cursor is the last cookie.
 * - `versions`: the older versions of keys below the directory. The cursor is the next inode, as in the remaining
 *   kinds.
 * - `deleted`: the files below the directory that only snapshots have.
 * - `extents`: all extents of the pool, to find the blobs that do not match their class.
 */
const WALK_KINDS = ['tree', 'versions', 'deleted', 'extents'] as const;

/** One part of a change of class that is still to be applied. Rows are worked off in the order of their keys. */
export interface ClassWalkRow {
  /** All parts of one change share it, and later changes have higher ones. */
  readonly serial: number;
  readonly kind: (typeof WALK_KINDS)[number];
  readonly ino: number;
  readonly storageClass: number;
  readonly cursor: number;
}

export const classWalkKey = ({ serial, kind, ino }: ClassWalkRow): Buffer =>
  startKey(TABLES.classWalk).number(serial).number(WALK_KINDS.indexOf(kind)).number(ino).end();

export const encodeClassWalk = ({ storageClass, cursor }: ClassWalkRow): Buffer =>
  writer.reset().u8(VERSION).u8(storageClass).varint(cursor).copy();

/** @throws DecodeError */
export function decodeClassWalk({ key, value }: Row): ClassWalkRow {
  const parsed = new KeyReader(key);
  const serial = parsed.number();
  const kind = WALK_KINDS[parsed.number()];
  const ino = parsed.number();
  parsed.end();
  if (kind === undefined) throw new DecodeError('class walk of unknown kind');
  return decodeRow(value, 'class walk', (reader) => ({
    serial,
    kind,
    ino,
    storageClass: reader.u8(),
    cursor: reader.varint(),
  }));
}
