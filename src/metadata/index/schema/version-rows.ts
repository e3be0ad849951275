/** The rows of older versions and delete markers. An object's key is a string with one character for each byte here. */
import type { Time } from '../../../base/async/clock.js';
import { ByteWriter, DecodeError } from '../../../base/data/bytes.js';
import { KEY_BYTES_MAX } from '../../../base/limits.js';
import type { IndexRange, Row } from '../api/index-store.js';
import { KeyReader, startKey } from '../kv/keys.js';
import { parseNumberKey, TABLES } from './tables.js';
import { decodeRow } from './values.js';

const VERSION = 1;
const writer = new ByteWriter(256);

export interface VersionRow {
  /** The bucket's directory. */
  readonly bucket: number;
  readonly key: string;
  /** The id, which is 0 for the null version. */
  readonly version: number;
  /**
   * The version's rank among those of its key. It is higher for a newer version of the key. It equals the id, except
   * for the null version.
   */
  readonly order: number;
  /** The inode that holds the content, or 0 for a delete marker. This row is its only link. */
  readonly ino: number;
  /** The time of a delete marker. */
  readonly deleted: Time | undefined;
}

/** The null version comes first, and the others follow from the newest to the oldest. */
const flipped = (number: number): number => (number === 0 ? 0 : Number.MAX_SAFE_INTEGER - number);

export const versionKey = (bucket: number, key: string, version: number): Buffer =>
  startKey(TABLES.version).number(bucket).text(key).number(flipped(version)).end();
export const bucketVersionRange = (bucket: number, limit: number): IndexRange =>
  startKey(TABLES.version).number(bucket).range(limit);
export const versionRange = (bucket: number, key: string, limit: number): IndexRange =>
  startKey(TABLES.version).number(bucket).text(key).range(limit);
/** The row that leads from the inode of an older version back to its key. */
export const versionLinkKey = (ino: number): Buffer => startKey(TABLES.versionLink).number(ino).end();

export function encodeVersion({ version, order, ino, deleted }: VersionRow): Buffer {
  writer.reset().u8(VERSION).varint(ino);
  if (version === 0) writer.varint(order);
  if (deleted !== undefined) writer.varint(deleted.seconds).varint(deleted.nanoseconds);
  return writer.copy();
}

/** @throws DecodeError */
export function decodeVersion({ key, value }: Row): VersionRow {
  const parsed = new KeyReader(key);
  const name = { bucket: parsed.number(), key: parsed.text(), version: flipped(parsed.number()) };
  parsed.end();
  return decodeRow(value, 'version', (reader) => {
    const ino = reader.varint();
    const order = name.version === 0 ? reader.varint() : name.version;
    return {
      ...name,
      order,
      ino,
      deleted: ino === 0 ? { seconds: reader.varint(), nanoseconds: reader.varint() } : undefined,
    };
  });
}

export function encodeVersionLink({ bucket, key, version, order }: VersionRow): Buffer {
  return writer.reset().u8(VERSION).varint(bucket).varint(version).varint(order).text(key).copy();
}

/** Returns the version row that points to the inode. @throws DecodeError */
export function decodeVersionLink({ key, value }: Row): VersionRow {
  const ino = parseNumberKey(key);
  return decodeRow(value, 'version link', (reader) => {
    const numbers = { bucket: reader.varint(), version: reader.varint(), order: reader.varint() };
    const text = reader.text();
    if (text.length > KEY_BYTES_MAX || /[\u0100-\uffff]/.test(text)) {
      throw new DecodeError('version link row with an invalid key');
    }
    return { ...numbers, key: text, ino, deleted: undefined };
  });
}
