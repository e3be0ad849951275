/**
 * The interface to the native functions that compress, encrypt and decode chunks, with one implementation on threads
 * and one without.
 */
import { constants } from 'node:os';
import { when, type Awaitable } from '../../../base/async/awaitable.js';
import type { BlobId } from '../../../base/data/ids.js';
import { OperatingError } from '../../../base/errors.js';
import { KiB } from '../../../base/limits.js';
import { nativeIo } from '../../../base/native/native-io.js';

/**
 * Up to this much is encrypted or decoded on the event loop, which takes less time than handing it to a thread and
 * back.
 */
const CODEC_INLINE_BYTES_MAX = 64 * KiB;

/** Consecutive chunks of one blob. */
export interface Chunks {
  readonly blob: BlobId;
  /** The number of the first chunk. */
  readonly first: number;
  readonly chunkBytes: number;
  /** The content of all these chunks. */
  readonly contentBytes: number;
  /** The part of the chunk table for these chunks. Empty if the blob is not compressed. */
  readonly table: Uint8Array;
}

/**
 * Compresses, encrypts and decodes the chunks of a blob. `NativeChunks` describes these calls. An empty key means no
 * encryption.
 */
export interface ChunkCodec {
  compress(chunks: Chunks, level: number, content: Uint8Array, work: Uint8Array): Awaitable<unknown>;
  pack(chunks: Chunks, key: Uint8Array, content: Uint8Array, work: Uint8Array): Awaitable<unknown>;
  /** Yields the number of chunks before the first bad one. */
  decode(chunks: Chunks, key: Uint8Array, stored: Uint8Array, skip: number, out: Uint8Array): Awaitable<number>;
}

/** Native code copies this within the call, so one array serves all calls. */
const shape = new Float64Array(4);

function shapeOf({ chunkBytes, contentBytes, blob, first }: Chunks): Float64Array {
  shape[0] = chunkBytes;
  shape[1] = contentBytes;
  shape[2] = blob;
  shape[3] = first;
  return shape;
}

function checked(result: number): number {
  if (result >= 0) return result;
  if (result === -constants.errno.ENOTSUP) {
    throw new OperatingError('EIO', "the system's OpenSSL library does not provide AES-256-GCM", {
      hint: 'Check its configuration with "openssl list -cipher-algorithms".',
    });
  }
  throw new OperatingError('ENOMEM', 'there is not enough memory to compress, encrypt or decode data');
}

function nativeCodec(threads: boolean): ChunkCodec {
  const isLarge = ({ contentBytes }: Chunks): boolean => threads && contentBytes > CODEC_INLINE_BYTES_MAX;
  return {
    // At a high level even one chunk takes milliseconds.
    compress: (chunks, level, content, work) =>
      when(nativeIo().compressChunks(threads, shapeOf(chunks), chunks.table, level, content, work), checked),
    pack: (chunks, key, content, work) =>
      when(nativeIo().packChunks(isLarge(chunks), shapeOf(chunks), chunks.table, key, content, work), checked),
    decode: (chunks, key, stored, skip, out) =>
      when(nativeIo().decodeChunks(isLarge(chunks), shapeOf(chunks), chunks.table, key, stored, out, skip), checked),
  };
}

/** The codec that runs all but the smallest work on threads, off the event loop. */
export const threadedCodec = nativeCodec(true);
/** The codec that finishes each call before it returns, so that a simulation stays deterministic. */
export const synchronousCodec = nativeCodec(false);
