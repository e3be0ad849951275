/** Preallocation rows. Each holds the space that fallocate(2) has promised to one file, until the file is written. */
import { ByteReader, ByteWriter, DecodeError } from '../../../base/data/bytes.js';
import { startKey } from '../kv/keys.js';
import { checkVersion } from './inode-row.js';
import { TABLES } from './tables.js';

const VERSION = 1;

/** Writes into the holes between `start` and `end` have room for `bytes`. */
export interface Preallocation {
  readonly start: number;
  readonly end: number;
  readonly bytes: number;
}

export const preallocationKey = (ino: number): Buffer => startKey(TABLES.preallocation).number(ino).end();

export function encodePreallocation({ start, end, bytes }: Preallocation): Buffer {
  return new ByteWriter(32).u8(VERSION).varint(start).varint(end).varint(bytes).copy();
}

/** @throws DecodeError */
export function decodePreallocation(value: Uint8Array): Preallocation {
  const reader = new ByteReader(value);
  checkVersion(reader, VERSION, 'preallocation');
  const row = { start: reader.varint(), end: reader.varint(), bytes: reader.varint() };
  reader.end();
  if (row.bytes > row.end - row.start) throw new DecodeError('a preallocation is larger than its range');
  return row;
}
