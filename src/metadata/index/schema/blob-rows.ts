/**
 * Rows about blobs. Locations are opaque here, because storage encodes them. Every referenced blob has a row in the
 * blob table, and a row in the references table if it has more than one reference. When the last reference is dropped,
 * the location moves to the free table.
 */
import { ByteReader, ByteWriter, DecodeError } from '../../../base/data/bytes.js';
import { decodeBytes } from './dirent-row.js';
import { checkVersion } from './inode-row.js';
import { TABLES, blobKey, freeKey } from './tables.js';
import { isBorrowed, type BlobId } from '../../../base/data/ids.js';
import type { Loan } from '../../../base/data/location.js';
import type { IndexRange } from '../api/index-store.js';
import { startKey, parseKey } from '../kv/keys.js';
import { decodeRow } from './values.js';

const VERSION = 1;
const writer = new ByteWriter(256);

/** Encodes the value of a row in the blob or free table. */
export function encodeLocationRow(location: Uint8Array): Buffer {
  return writer.reset().u8(VERSION).bytes(location).copy();
}

/**
 * Returns the encoded location, as a view into `value`.
 * @throws DecodeError
 */
export function decodeLocationRow(value: Uint8Array): Buffer {
  return decodeBytes(value, 'location');
}

export function encodeReferences(count: number): Buffer {
  return writer.reset().u8(VERSION).varint(count).copy();
}

/**
 * Decodes the number of references to a blob.
 * @throws DecodeError
 */
export function decodeReferences(value: Uint8Array): number {
  const count = decodeRow(value, 'references', (reader) => reader.varint());
  if (count < 2) throw new DecodeError(`reference count ${count} has a row`);
  return count;
}

/**
 * Returns a blob's reference count, given its references row. A blob without that row has one reference.
 * @throws DecodeError
 */
export function referenceCount(row: Buffer | undefined): number {
  return row === undefined ? 1 : decodeReferences(row);
}

/**
 * Encodes the row of an endangered blob.
 * @param missing the numbers of the missing shards, in ascending order
 */
export function encodeEndangered(missing: readonly number[]): Buffer {
  writer.reset().u8(VERSION).varint(missing.length);
  for (const shard of missing) writer.u8(shard);
  return writer.copy();
}

/**
 * Decodes the row of an endangered blob into the numbers of its missing shards.
 * @throws DecodeError
 */
export function decodeEndangered(value: Uint8Array): number[] {
  return decodeRow(value, 'endangered', (reader) => [...reader.bytes(reader.varint())]);
}

/**
 * Returns the encoded location if the row is in the blob table. Recovery verifies these locations in the entries after
 * the last barrier (I4), and the search for stranded records looks them up (I10). Rows of the free table do not keep
 * data alive.
 * @throws DecodeError
 */
export function pointedLocation(key: Uint8Array, value: Uint8Array): Buffer | undefined {
  return key[0] === TABLES.blob ? decodeLocationRow(value) : undefined;
}

/**
 * The parts of the table of borrowed blobs. `used` and `returning` correspond to the blob and free tables, and `lost`
 * holds markers.
 */
export const BORROWED = { used: 0, returning: 1, lost: 2 } as const;
type BorrowedPart = keyof typeof BORROWED;

/** The key of a borrowed blob's row, by its id in this partition. */
export const borrowedKey = (part: BorrowedPart, local: BlobId): Buffer =>
  startKey(TABLES.borrowed).number(BORROWED[part]).number(local).end();
export const borrowedRange = (part: BorrowedPart, limit: number): IndexRange =>
  startKey(TABLES.borrowed).number(BORROWED[part]).range(limit);
/** The key of the row that leads from a lender's id of a blob to its id in this partition. */
export const borrowedIdKey = (lender: number, blob: BlobId): Buffer =>
  startKey(TABLES.borrowedId).number(lender).number(blob).end();
export const borrowedIdRange = (lender: number, limit: number): IndexRange =>
  startKey(TABLES.borrowedId).number(lender).range(limit);
/** The key of the row that records the loan of a blob to a borrower. */
export const lentKey = (blob: BlobId, borrower: number): Buffer =>
  startKey(TABLES.lent).number(blob).number(borrower).end();
export const lentRange = (blob: BlobId, limit: number): IndexRange => startKey(TABLES.lent).number(blob).range(limit);
/** The key of the row that holds the highest serial number of a borrower's requests. No blob has the id 0. */
export const loanFenceKey = (borrower: number): Buffer => lentKey(0, borrower);

/** Returns the two numbers in a key of any of the three tables of loans. @throws DecodeError */
export function parseLoanKey(key: Uint8Array): [number, number] {
  return parseKey(key, (reader) => [reader.number(), reader.number()]);
}

/** Returns the key of the row that a blob, own or borrowed, has while something refers to it. */
export const usedKey = (blob: BlobId): Buffer => (isBorrowed(blob) ? borrowedKey('used', blob) : blobKey(blob));
/** Returns the key to which that row moves when the last reference is dropped. */
export const unusedKey = (blob: BlobId): Buffer =>
  isBorrowed(blob) ? borrowedKey('returning', blob) : freeKey(blob, 0);

export function encodeLoan({ lender, blob, storageClass, layout, hint }: Loan): Buffer {
  return writer.reset().u8(VERSION).varint(lender).varint(blob).u8(storageClass).text(layout).bytes(hint).copy();
}

/** @throws DecodeError */
export function decodeLoan(value: Uint8Array): Loan {
  const reader = new ByteReader(value);
  checkVersion(reader, VERSION, 'borrowed blob');
  const fields = { lender: reader.varint(), blob: reader.varint(), storageClass: reader.u8(), layout: reader.text() };
  return { ...fields, hint: Uint8Array.from(reader.bytes(reader.remaining)) };
}
