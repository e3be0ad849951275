/** The rows that record which versions a migration has copied. A row outlives its version, so it holds only digests. */
import { sha256Of } from '../../../base/crypto/sha256.js';
import { ByteWriter } from '../../../base/data/bytes.js';
import type { IndexRange, Row } from '../api/index-store.js';
import { startKey, parseKey } from '../kv/keys.js';
import { TABLES } from './tables.js';
import { decodeRow } from './values.js';

const VERSION = 1;
const writer = new ByteWriter(32);

/** Records that a migration has copied one version from its source. */
export interface OriginRow {
  /** The digest of the version's id at the source. */
  readonly origin: string;
  /** The id of the copy. */
  readonly version: number;
  /** The version's time at the source. */
  readonly modifiedMs: number;
}

/** Returns the short digest that an origin row stores in place of a key or an id. */
export const originDigest = (text: string): string => sha256Of(text).toString('base64url').slice(0, 20);

export function originKey(bucket: number, key: string, origin: string): Buffer {
  return startKey(TABLES.origin).number(bucket).text(originDigest(key)).text(origin).end();
}
export const originRange = (bucket: number, key: string, limit: number): IndexRange =>
  startKey(TABLES.origin).number(bucket).text(originDigest(key)).range(limit);
export const bucketOriginRange = (bucket: number, limit: number): IndexRange =>
  startKey(TABLES.origin).number(bucket).range(limit);
/** The key of a bucket's first origin row, whose time is the start of the last run that has recorded every key. */
export const recordedKey = (bucket: number): Buffer => startKey(TABLES.origin).number(bucket).text('').text('').end();

export function encodeOrigin({ version, modifiedMs }: Omit<OriginRow, 'origin'>): Buffer {
  return writer.reset().u8(VERSION).varint(version).varint(modifiedMs).copy();
}

/** @throws DecodeError */
export function decodeOrigin({ key, value }: Row): OriginRow {
  const { origin } = parseKey(key, (reader) => ({
    bucket: reader.number(),
    key: reader.text(),
    origin: reader.text(),
  }));
  return decodeRow(value, 'origin', (reader) => ({ origin, version: reader.varint(), modifiedMs: reader.varint() }));
}
