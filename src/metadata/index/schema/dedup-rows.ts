/** The rows of deduplication. They are hints: a wrong or missing one costs space or time, and never data. */
import * as v from 'valibot';
import { ByteReader, ByteWriter, DecodeError } from '../../../base/data/bytes.js';
import type { BlobId } from '../../../base/data/ids.js';
import { integer, type Infer } from '../../../base/data/schemas.js';
import { startKey } from '../kv/keys.js';
import { checkVersion } from './inode-row.js';
import { settingRowKey } from './pool-rows.js';
import { TABLES } from './tables.js';

const VERSION = 1;
/** A collision only leaves one chunk unshared. */
const HASH_BYTES = 8;
const writer = new ByteWriter(64);

/** The key of the row that says where the bytes of a chunk with this hash are stored. */
export const chunkHashKey = (storageClass: number, hash: Uint8Array): Buffer =>
  startKey(TABLES.chunkHash).number(storageClass).rest(hash.subarray(0, HASH_BYTES)).end();

/** Says that the bytes from `start` to `end` are stored in a blob, from `blobOffset` on. */
export interface DuplicateRange {
  readonly start: number;
  readonly end: number;
  readonly blob: BlobId;
  readonly blobOffset: number;
}

/**
 * Encodes the row that says where the bytes of a chunk are stored.
 * @param copies ranges of the chunk, in order and without overlaps
 */
export function encodeCopies(copies: readonly DuplicateRange[]): Buffer {
  writer.reset().u8(VERSION);
  for (const { start, end, blob, blobOffset } of copies) {
    writer.varint(start).varint(end).varint(blob).varint(blobOffset);
  }
  return writer.copy();
}

/**
 * Reverses `encodeCopies`.
 * @throws DecodeError
 */
export function decodeCopies(value: Uint8Array): DuplicateRange[] {
  const reader = new ByteReader(value);
  checkVersion(reader, VERSION, 'chunk hash');
  const copies: DuplicateRange[] = [];
  while (reader.remaining > 0) {
    const copy = { start: reader.varint(), end: reader.varint(), blob: reader.varint(), blobOffset: reader.varint() };
    if (copy.end <= copy.start || copy.start < (copies.at(-1)?.end ?? 0)) {
      throw new DecodeError('the ranges of a chunk are out of order');
    }
    copies.push(copy);
  }
  return copies;
}

/** The key of the row that records that deduplication has examined a blob. */
export const examinedKey = (blob: BlobId): Buffer => startKey(TABLES.examined).number(blob).end();
/** The value of a blob that no later run examines. */
export const FINISHED = 0;

/** The key of the marker that holds a `Saving`. */
export const savingKey = (): Buffer => settingRowKey('.dedup-saving');

export const savingSchema = v.object({
  /** The space that shared data would take if each file had its own copy, less what it takes. Parity does not count. */
  savedBytes: integer(0),
  /** The data of all files, versions and snapshots at the time of the count. */
  contentBytes: integer(0),
  /** Seconds since 1970. */
  countedAt: integer(0),
});
/** The space that shared data saves, as it was last counted. */
export type Saving = Infer<typeof savingSchema>;
