/** Rows of directories (name → inode and cookie → entry), symbolic link targets and extended attributes. */
import { Buffer } from 'node:buffer';
import { ByteReader, ByteWriter } from '../../../base/data/bytes.js';
import type { Row } from '../api/index-store.js';
import { KeyReader } from '../kv/keys.js';
import { checkVersion } from './inode-row.js';

/** The cookie of a directory's first entry. Cookies 1 and 2 belong to `.` and `..`. */
export const FIRST_COOKIE = 3;

const VERSION = 1;
const writer = new ByteWriter(512);

export interface DirentRow {
  readonly ino: number;
  /** File type bits of the mode (S_IFMT). */
  readonly type: number;
  /** The entry's position in creation order. It is the key of the matching row in the order table. */
  readonly cookie: number;
}

export function encodeDirent(row: DirentRow): Buffer {
  return writer
    .reset()
    .u8(VERSION)
    .varint(row.ino)
    .u8(row.type >>> 12)
    .varint(row.cookie)
    .copy();
}

/** @throws DecodeError */
export function decodeDirent(value: Uint8Array): DirentRow {
  const reader = new ByteReader(value);
  checkVersion(reader, VERSION, 'dirent');
  const row = { ino: reader.varint(), type: reader.u8() << 12, cookie: reader.varint() };
  reader.end();
  return row;
}

/** A directory entry with everything that a listing needs, so that a listing takes one scan. */
export interface OrderRow {
  readonly ino: number;
  /** File type bits of the mode (S_IFMT). */
  readonly type: number;
  /** The name as a latin1 string, with one character per byte. */
  readonly name: string;
}

export function encodeOrder(row: OrderRow): Buffer {
  return writer
    .reset()
    .u8(VERSION)
    .varint(row.ino)
    .u8(row.type >>> 12)
    .bytes(Buffer.from(row.name, 'latin1'))
    .copy();
}

/**
 * Decodes an `OrderRow`.
 * @throws DecodeError
 */
export function decodeOrder(value: Uint8Array): OrderRow {
  const reader = new ByteReader(value);
  checkVersion(reader, VERSION, 'order');
  return { ino: reader.varint(), type: reader.u8() << 12, name: reader.bytes(reader.remaining).toString('latin1') };
}

/** Encodes a version byte followed by raw bytes: a symbolic link's target or an extended attribute's value. */
export function encodeBytes(bytes: Uint8Array): Buffer {
  return writer.reset().u8(VERSION).bytes(bytes).copy();
}

/**
 * Returns the raw bytes, as a view into `value`.
 * @throws DecodeError
 */
export function decodeBytes(value: Uint8Array, what: string): Buffer {
  const reader = new ByteReader(value);
  checkVersion(reader, VERSION, what);
  return reader.bytes(reader.remaining);
}

export interface Dirent extends DirentRow {
  readonly parent: number;
  readonly name: string;
}

export function parseDirent({ key, value }: Row): Dirent {
  const reader = new KeyReader(key);
  return { parent: reader.number(), name: reader.restText(), ...decodeDirent(value) };
}
