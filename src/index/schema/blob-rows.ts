/**
 * Rows about blobs. Locations are opaque here, because storage encodes them. Every referenced blob has a row in the blob table, and a row
 * in the references table if it has more than one reference. When the last reference is dropped, the location moves to the free table.
 */
import { ByteReader, ByteWriter, DecodeError } from '../../base/data/bytes.js';
import { checkVersion } from './inode-row.js';
import { TABLES } from './tables.js';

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
  const reader = new ByteReader(value);
  checkVersion(reader, VERSION, 'location');
  return reader.bytes(reader.remaining);
}

export function encodeReferences(count: number): Buffer {
  return writer.reset().u8(VERSION).varint(count).copy();
}

/** @throws DecodeError */
export function decodeReferences(value: Uint8Array): number {
  const reader = new ByteReader(value);
  checkVersion(reader, VERSION, 'references');
  const count = reader.varint();
  reader.end();
  if (count < 2) throw new DecodeError(`reference count ${count} has a row`);
  return count;
}

/**
 * Returns a blob's reference count, given its references row. A blob without that row has one reference.
 * @throws DecodeError
 */
export function referencesOf(row: Buffer | undefined): number {
  return row === undefined ? 1 : decodeReferences(row);
}

/** @param missing the numbers of the missing shards, in ascending order */
export function encodeEndangered(missing: readonly number[]): Buffer {
  writer.reset().u8(VERSION).varint(missing.length);
  for (const shard of missing) writer.u8(shard);
  return writer.copy();
}

/** @throws DecodeError */
export function decodeEndangered(value: Uint8Array): number[] {
  const reader = new ByteReader(value);
  checkVersion(reader, VERSION, 'endangered');
  const missing = [...reader.bytes(reader.varint())];
  reader.end();
  return missing;
}

/**
 * Returns the encoded location if the row is in the blob table. Recovery verifies these locations in the entries after the last barrier
 * (I4), and the search for stranded records looks them up (I10). Rows of the free table do not keep data alive.
 * @throws DecodeError
 */
export function pointedLocation(key: Uint8Array, value: Uint8Array): Buffer | undefined {
  return key[0] === TABLES.blob ? decodeLocationRow(value) : undefined;
}
