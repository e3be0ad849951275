/** Extent rows. An extent is a range of a file's content, stored either inline in the row or in a range of a blob. */
import { Arena } from '../../../base/data/arena.js';
import { ByteReader, ByteWriter, DecodeError } from '../../../base/data/bytes.js';
import type { BlobId } from '../../../base/data/ids.js';
import { checkVersion } from './inode-row.js';

const VERSION = 1;
const KIND_INLINE = 0;
const KIND_BLOB = 1;
/** Before the bytes of an inline extent: version, kind. */
const INLINE_HEADER_BYTES = 2;

/** The blob of an extent whose data is lost and was given up. No blob has this id. It needs the feature `lost-data`. */
export const GIVEN_UP: BlobId = 0;

export type Extent =
  | { readonly kind: 'inline'; readonly offset: number; readonly bytes: number; readonly data: Buffer }
  | {
      readonly kind: 'blob';
      readonly offset: number;
      readonly bytes: number;
      readonly blob: BlobId;
      readonly blobOffset: number;
    };

export type BlobExtent = Extract<Extent, { kind: 'blob' }>;

const writer = new ByteWriter(64);
const arena = new Arena();

export function encodeExtent(extent: Extent): Buffer {
  if (extent.kind === 'inline') {
    const value = arena.take(INLINE_HEADER_BYTES + extent.data.length);
    value[0] = VERSION;
    value[1] = KIND_INLINE;
    value.set(extent.data, INLINE_HEADER_BYTES);
    return value;
  }
  return writer
    .reset()
    .u8(VERSION)
    .u8(KIND_BLOB)
    .varint(extent.bytes)
    .varint(extent.blob)
    .varint(extent.blobOffset)
    .copy();
}

/**
 * Inline data is returned as a view into `value`.
 * @param offset the file offset from the row's key
 * @throws DecodeError
 */
export function decodeExtent(offset: number, value: Buffer): Extent {
  const reader = new ByteReader(value);
  checkVersion(reader, VERSION, 'extent');
  const kind = reader.u8();
  if (kind === KIND_INLINE) {
    const data = reader.bytes(reader.remaining);
    if (data.length === 0) throw new DecodeError('empty extent');
    return { kind: 'inline', offset, bytes: data.length, data };
  }
  if (kind !== KIND_BLOB) throw new DecodeError(`extent of unknown kind ${kind}`);
  const extent = {
    kind: 'blob' as const,
    offset,
    bytes: reader.varint(),
    blob: reader.varint(),
    blobOffset: reader.varint(),
  };
  if (extent.bytes === 0) throw new DecodeError('empty extent');
  reader.end();
  return extent;
}

/** The part of an extent from file offset `start` to `end`, which lie within it. */
export function sliceExtent(extent: Extent, start: number, end: number): Extent {
  const skip = start - extent.offset;
  const bytes = end - start;
  if (bytes === extent.bytes) return extent;
  return extent.kind === 'inline'
    ? { kind: 'inline', offset: start, bytes, data: extent.data.subarray(skip, skip + bytes) }
    : { kind: 'blob', offset: start, bytes, blob: extent.blob, blobOffset: extent.blobOffset + skip };
}
