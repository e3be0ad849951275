/**
 * Decodes the stream format of S2, which minio-go sends, and that of Snappy, which S2 extends and minio-java sends. npm
 * has no library for S2. Snappy's format_description.txt and framing_format.txt define the formats. S2 adds blocks of
 * up to 4 MiB, and a copy that repeats the previous offset.
 */
import { Buffer } from 'node:buffer';
import { crc32c } from '../../../base/data/store-protocol.js';
import { MiB } from '../../../base/limits.js';
import { unreadableArchive } from './errors.js';
import { ARCHIVE_BYTES_MAX } from './limits.js';

/** The chunks of S2 or Snappy, which may be empty. That is two for each block of the largest archive. */
const S2_CHUNKS_MAX = (2 * ARCHIVE_BYTES_MAX) / 512;
const BLOCK_BYTES_MAX = 4 * MiB;
const CHECKSUM_MASK = 0xa282ead8;

const COMPRESSED_CHUNK = 0x00;
const PLAIN_CHUNK = 0x01;
/** A decoder may skip the chunks from this type on: padding, an index, and the identifier of the stream. */
const FIRST_SKIPPABLE_CHUNK = 0x80;

/** The low two bits of a tag say what follows. The fourth value is a copy with an offset of four bytes. */
const LITERAL = 0;
const SHORT_COPY = 1;
const COPY_WITH_TWO_BYTES = 2;

function damaged(): never {
  throw unreadableArchive('its S2 or Snappy compression is damaged');
}

class Input {
  #at = 0;

  constructor(private readonly data: Buffer) {}

  get left(): number {
    return this.data.length - this.#at;
  }

  take(bytes: number): Buffer {
    const start = this.#advance(bytes);
    return this.data.subarray(start, start + bytes);
  }

  /** Reads a little-endian number. */
  number(bytes: number): number {
    const start = this.#advance(bytes);
    return this.data.readUIntLE(start, bytes);
  }

  varint(): number {
    let value = 0;
    for (let shift = 0; shift < 32; shift += 7) {
      const byte = this.number(1);
      value += (byte & 0x7f) * 2 ** shift;
      if (byte < 0x80) return value;
    }
    return damaged();
  }

  #advance(bytes: number): number {
    if (bytes > this.left) damaged();
    const start = this.#at;
    this.#at += bytes;
    return start;
  }
}

/** A copy of `length` bytes that lie `offset` bytes back in the output. */
interface Copy {
  readonly offset: number;
  readonly length: number;
}

function readLiteral(input: Input, tag: number): Buffer {
  const code = tag >> 2;
  // The codes from 60 on say that the length follows in one to four bytes.
  const lengthLessOne = code < 60 ? code : input.number(code - 59);
  return input.take(lengthLessOne + 1);
}

function readRepeatLength(input: Input, code: number): number {
  if (code === 5) return 8 + input.number(1);
  if (code === 6) return 260 + input.number(2);
  if (code === 7) return 65_540 + input.number(3);
  return 4 + code;
}

function readCopy(input: Input, tag: number, previousOffset: number): Copy {
  const kind = tag & 3;
  if (kind !== SHORT_COPY) {
    const offset = input.number(kind === COPY_WITH_TWO_BYTES ? 2 : 4);
    return { offset, length: 1 + (tag >> 2) };
  }
  const code = (tag >> 2) & 7;
  const offset = 256 * (tag >> 5) + input.number(1);
  if (offset !== 0) return { offset, length: 4 + code };
  return { offset: previousOffset, length: readRepeatLength(input, code) };
}

function decodeBlock(input: Input): Buffer {
  const bytes = input.varint();
  if (bytes > BLOCK_BYTES_MAX) damaged();
  const output = Buffer.alloc(bytes);
  let filled = 0;
  let previousOffset = 0;
  while (input.left > 0) {
    const tag = input.number(1);
    if ((tag & 3) === LITERAL) {
      const literal = readLiteral(input, tag);
      if (literal.length > bytes - filled) damaged();
      filled += literal.copy(output, filled);
      continue;
    }
    const { offset, length } = readCopy(input, tag, previousOffset);
    if (offset === 0 || offset > filled || length > bytes - filled) damaged();
    // A copy may read its own output, so it goes byte by byte.
    for (let at = filled; at < filled + length; at++) output[at] = output[at - offset] ?? 0;
    filled += length;
    previousOffset = offset;
  }
  return filled === bytes ? output : damaged();
}

function maskedChecksum(content: Buffer): number {
  const crc = crc32c(content, 0);
  const rotated = (crc >>> 15) | (crc << 17);
  return (rotated + CHECKSUM_MASK) >>> 0;
}

/** Yields the content of each chunk, which may be empty. @throws S3Error InvalidRequest */
export function* decodeS2(stream: Buffer): Generator<Uint8Array> {
  const input = new Input(stream);
  for (let chunks = 1; input.left > 0; chunks++) {
    if (chunks > S2_CHUNKS_MAX) throw unreadableArchive(`it has more than ${S2_CHUNKS_MAX} compressed chunks`);
    const type = input.number(1);
    const bytes = input.number(3);
    const chunk = new Input(input.take(bytes));
    if (type >= FIRST_SKIPPABLE_CHUNK) {
      yield Buffer.alloc(0);
      continue;
    }
    if (type !== COMPRESSED_CHUNK && type !== PLAIN_CHUNK) damaged();
    const checksum = chunk.number(4);
    const content = type === COMPRESSED_CHUNK ? decodeBlock(chunk) : chunk.take(chunk.left);
    if (maskedChecksum(content) !== checksum) damaged();
    yield content;
  }
}
