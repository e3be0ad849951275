/**
 * Encodes and decodes the parts of an index export: the header, chunks of rows in key order, and the trailer. Every
 * part has a checksum, and the trailer's covers the order and number of the chunks, so a truncated, damaged or spliced
 * stream is always detected. In the export of an encrypted pool every part is also sealed (I13). README.md has the
 * layout.
 */
import { Buffer } from 'node:buffer';
import { deflateSync, inflateSync } from 'node:zlib';
import { assert } from '../../base/assert.js';
import { MESSAGE_OVERHEAD_BYTES, type MessageCipher } from '../../base/crypto/message-cipher.js';
import { ByteReader, ByteWriter, DecodeError } from '../../base/data/bytes.js';
import { crashOnBug } from '../../base/errors.js';
import { checksum, CHECKSUM_BYTES, sameBytes } from '../../base/native/checksums.js';
import { KiB, MiB } from '../../base/limits.js';
import type { Row } from './api/index-store.js';
import { compareKeys } from './kv/keys.js';
import { INDEX_KEY_BYTES_MAX } from './limits.js';

/** The maximum size of a chunk. It is far larger than the usual size, because a chunk can end with very large rows. */
const EXPORT_CHUNK_BYTES_MAX = 64 * MiB;
const MAGIC = Buffer.from('OSTRAIDX', 'latin1');
const PLAIN_VERSION = 1;
const SEALED_VERSION = 2;
const NOTHING = Buffer.alloc(0);
/** The size of the fixed fields that begin the header, each chunk and the trailer. */
export const PREAMBLE_BYTES = 16;
const HEADER_BODY_BYTES_MAX = 64 * KiB;
const CHUNK = 1;
const TRAILER = 2;
const PLAIN = 0;
const ZLIB = 1;
/** The level is low, because compression blocks the event loop. */
const COMPRESSION_LEVEL = 2;

/** The content of an export's header. */
export interface ExportAbout {
  readonly poolId: string;
  readonly poolName: string;
  /** The pool's code for new blobs, as K+M. */
  readonly code: string;
  /** The log position at which the index was exported. */
  readonly position: number;
  readonly epoch: number;
  /** ISO 8601, UTC. */
  readonly created: string;
}

/**
 * Seals the chunks and the trailer of one export, or unseals them, in their order. Each is bound to the header and to
 * its place.
 */
export class PartCipher {
  readonly #cipher: MessageCipher;
  readonly #headerSeal: Buffer;
  #parts = 0;

  /** @param header the encoded header, or its end */
  constructor(cipher: MessageCipher, header: Buffer) {
    this.#cipher = cipher;
    this.#headerSeal = Buffer.from(header.subarray(-CHECKSUM_BYTES - MESSAGE_OVERHEAD_BYTES, -CHECKSUM_BYTES));
  }

  #nextContext(preamble: Uint8Array): Uint8Array {
    const partIndex = this.#parts++;
    return new ByteWriter().bytes(this.#headerSeal).u64(partIndex).bytes(preamble).view();
  }

  seal(preamble: Uint8Array, content: Uint8Array): Buffer {
    return this.#cipher.seal(content, this.#nextContext(preamble));
  }

  /** @throws DecodeError */
  unseal(preamble: Uint8Array, sealed: Buffer): Buffer {
    const content = this.#cipher.unseal(sealed, this.#nextContext(preamble));
    if (content === undefined) {
      throw new DecodeError('a part of it fails authentication: it was altered, moved or replaced');
    }
    return content;
  }
}

export function encodeExportHeader(about: ExportAbout, cipher?: MessageCipher): Buffer {
  const { poolId, poolName, code, position, epoch, created } = about;
  const body = Buffer.from(JSON.stringify({ poolId, poolName, code, position, epoch, created }));
  const writer = new ByteWriter().bytes(MAGIC);
  if (cipher === undefined) {
    writer.u32(PLAIN_VERSION).u32(body.length).bytes(body);
  } else {
    writer
      .u32(SEALED_VERSION)
      .u32(body.length + MESSAGE_OVERHEAD_BYTES)
      .bytes(body);
    writer.bytes(cipher.seal(NOTHING, writer.view()));
  }
  return Buffer.concat([writer.view(), checksum(writer.view())]);
}

/**
 * Returns the size of the rest of the header, given its preamble.
 * @throws DecodeError
 */
export function headerRestBytes(preamble: Buffer): number {
  const reader = new ByteReader(preamble);
  if (!sameBytes(reader.bytes(8), MAGIC)) throw new DecodeError('it is not an index export');
  const version = reader.u32();
  if (version !== PLAIN_VERSION && version !== SEALED_VERSION) {
    throw new DecodeError(
      `the export has version ${version}, but this program supports versions ${PLAIN_VERSION} and ${SEALED_VERSION}`,
    );
  }
  const bytes = reader.u32();
  if (bytes > HEADER_BODY_BYTES_MAX) throw new DecodeError(`the header is too long (${bytes} bytes)`);
  return bytes + CHECKSUM_BYTES;
}

/**
 * Verifies and decodes the header of an export.
 * @param cipher the export must be sealed with its key. Without it, the export must be plain.
 * @throws DecodeError
 */
export function decodeExportHeader(preamble: Buffer, rest: Buffer, cipher: MessageCipher | undefined): ExportAbout {
  const body = rest.subarray(0, rest.length - CHECKSUM_BYTES);
  if (!sameBytes(checksum(preamble, body), rest.subarray(body.length))) {
    throw new DecodeError('the header does not match its checksum');
  }
  const sealed = preamble.readUInt32LE(MAGIC.length) === SEALED_VERSION;
  const text = sealed ? body.subarray(0, -MESSAGE_OVERHEAD_BYTES) : body;
  const about = JSON.parse(text.toString()) as ExportAbout | null;
  if (about === null) throw new DecodeError('the header is empty');
  const { poolId, poolName, code, position, epoch, created } = about;
  for (const field of [poolId, poolName, code, created]) {
    if (typeof field !== 'string') throw new DecodeError('a header field is missing or invalid');
  }
  for (const number of [position, epoch]) {
    if (!Number.isSafeInteger(number)) throw new DecodeError('a header field is missing or invalid');
  }
  const owner = `the pool "${poolName}" (${poolId})`;
  if (sealed && cipher === undefined) {
    throw new DecodeError(`it is the encrypted index of ${owner}, and this pool is not encrypted`);
  }
  if (!sealed && cipher !== undefined) {
    throw new DecodeError(`it is an unencrypted index of ${owner}, and this pool is encrypted`);
  }
  if (
    cipher !== undefined &&
    cipher.unseal(body.subarray(text.length), Buffer.concat([preamble, text])) === undefined
  ) {
    throw new DecodeError(`it is the index of ${owner}, and was encrypted with another key or altered`);
  }
  return about;
}

/** Extends the checksum chain with the checksum of the next chunk. */
export function chain(before: Uint8Array, chunk: Uint8Array): Buffer {
  return checksum(before, chunk);
}

export interface EncodedChunk {
  readonly bytes: Buffer;
  readonly checksum: Buffer;
}

/**
 * Encodes rows as one chunk of an export.
 * @param rows in ascending key order, and few enough to compress in about a millisecond
 */
export function encodeChunk(rows: readonly Row[], compressed = true, cipher?: PartCipher): EncodedChunk {
  const writer = new ByteWriter(64 * KiB);
  for (const { key, value } of rows) writer.sized(key).sized(value);
  const raw = writer.view();
  assert(raw.length <= EXPORT_CHUNK_BYTES_MAX, `a chunk of ${raw.length} bytes`);
  const packed = compressed ? deflateSync(raw, { level: COMPRESSION_LEVEL }) : raw;
  const smaller = packed.length < raw.length;
  const content = smaller ? packed : raw;
  const preamble = new ByteWriter(PREAMBLE_BYTES);
  preamble
    .u8(CHUNK)
    .u8(smaller ? ZLIB : PLAIN)
    .u16(0)
    .u32(rows.length)
    .u32(raw.length)
    .u32(content.length);
  const stored = cipher?.seal(preamble.view(), content) ?? content;
  const sum = checksum(preamble.view(), stored);
  return { bytes: Buffer.concat([preamble.view(), sum, stored]), checksum: sum };
}

export function encodeExportTrailer(chunks: number, rows: number, chained: Uint8Array, cipher?: PartCipher): Buffer {
  const preamble = new ByteWriter(PREAMBLE_BYTES).u8(TRAILER).u8(0).u16(0).u32(chunks).u64(rows);
  return Buffer.concat([
    preamble.view(),
    checksum(preamble.view(), chained),
    cipher?.seal(preamble.view(), NOTHING) ?? NOTHING,
  ]);
}

/** The decoded fixed fields that begin a chunk or the trailer. */
export type Preamble =
  | {
      readonly kind: 'chunk';
      readonly compressed: boolean;
      readonly rows: number;
      readonly rawBytes: number;
      readonly storedBytes: number;
    }
  | { readonly kind: 'trailer'; readonly chunks: number; readonly rows: number };

/** @throws DecodeError */
export function decodePreamble(bytes: Buffer): Preamble {
  const reader = new ByteReader(bytes);
  const kind = reader.u8();
  const compression = reader.u8();
  const reserved = reader.u16();
  if (reserved !== 0) throw new DecodeError('reserved bytes are not zero');
  if (kind === TRAILER) return { kind: 'trailer', chunks: reader.u32(), rows: reader.u64() };
  if (kind !== CHUNK || compression > ZLIB) {
    throw new DecodeError(`a chunk has the unknown kind ${kind}/${compression}`);
  }
  const chunk = {
    kind: 'chunk' as const,
    compressed: compression === ZLIB,
    rows: reader.u32(),
    rawBytes: reader.u32(),
    storedBytes: reader.u32(),
  };
  if (chunk.rawBytes > EXPORT_CHUNK_BYTES_MAX || chunk.storedBytes > chunk.rawBytes) {
    throw new DecodeError(`a chunk has an invalid size (${chunk.rawBytes} bytes)`);
  }
  return chunk;
}

/**
 * Decodes the rows of a chunk whose checksum has been verified.
 * @param last the last key of the previous chunk
 * @throws DecodeError
 */
export function decodeChunk(
  chunk: Extract<Preamble, { kind: 'chunk' }>,
  stored: Buffer,
  last: Buffer | undefined,
): Row[] {
  const raw = chunk.compressed ? unpack(stored, chunk.rawBytes) : stored;
  if (raw.length !== chunk.rawBytes) {
    throw new DecodeError(`a chunk has ${raw.length} bytes instead of ${chunk.rawBytes}`);
  }
  const reader = new ByteReader(raw);
  const rows: Row[] = [];
  let before = last;
  for (let i = 0; i < chunk.rows; i++) {
    const key = reader.sized();
    const value = reader.sized();
    if (key.length === 0 || key.length > INDEX_KEY_BYTES_MAX) {
      throw new DecodeError(`a key has an invalid length (${key.length} bytes)`);
    }
    if (before !== undefined && compareKeys(before, key) >= 0) {
      throw new DecodeError('the keys are not in ascending order');
    }
    before = key;
    rows.push({ key, value });
  }
  reader.end();
  return rows;
}

function unpack(stored: Buffer, rawBytes: number): Buffer {
  try {
    return inflateSync(stored, { maxOutputLength: rawBytes });
  } catch (cause) {
    // zlib reports a stated length that is too small or impossible as a RangeError.
    if (!(cause instanceof RangeError)) crashOnBug(cause);
    throw new DecodeError(`a chunk cannot be decompressed: ${cause instanceof Error ? cause.message : String(cause)}`);
  }
}
