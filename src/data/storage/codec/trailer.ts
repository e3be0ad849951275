/**
 * Encodes and decodes the trailer of an encoded blob, from which a lost location gets its encoding. README.md has the
 * format.
 */
import { Buffer } from 'node:buffer';
import type { Random } from '../../../base/async/clock.js';
import type { PoolKeys } from '../../../base/crypto/pool-keys.js';
import { seal, unseal } from '../../../base/crypto/sealed.js';
import { getU32, putU32, putU64 } from '../../../base/data/bytes.js';
import type { BlobEncoding, Location } from '../../../base/data/location.js';
import { KiB } from '../../../base/limits.js';
import { isEncryptedBlob, SALT_BYTES, type EncodedBlobLayout } from './layout.js';

/** The largest size of a trailer. The table of the most and smallest chunks takes 4 KiB. */
export const TRAILER_BYTES_MAX = 5 * KiB;

type Identity = Pick<Location, 'blob' | 'codec'>;

function contextOf({ blob, codec }: Identity): Uint8Array {
  const context = new Uint8Array(9);
  putU64(context, 0, blob);
  context[8] = codec;
  return context;
}

/**
 * Encodes the trailer of a blob. In an encrypted blob the table of chunks is encrypted too, because their compressed
 * sizes would identify a known file.
 */
export function encodeBlobTrailer(layout: EncodedBlobLayout, key: Uint8Array, random: Random): Buffer {
  const { salt, encoding } = layout;
  const description = Buffer.concat([new Uint8Array(4), encoding.parameters.subarray(salt.length)]);
  putU32(description, 0, encoding.contentBytes);
  const body = isEncryptedBlob(layout) ? seal(key, description, contextOf(layout), random) : description;
  const trailer = Buffer.concat([salt, body, new Uint8Array(2)]);
  trailer.writeUInt16LE(trailer.length, trailer.length - 2);
  return trailer;
}

/**
 * Returns the encoding that the trailer at the end of `tail` describes, or undefined if there is none or it is not
 * authentic.
 */
export function decodeTrailer(
  identity: Identity,
  tail: Uint8Array,
  keys: PoolKeys | undefined,
): BlobEncoding | undefined {
  const bytes = (tail.at(-2) ?? 0) | ((tail.at(-1) ?? 0) << 8);
  const saltBytes = isEncryptedBlob(identity) ? SALT_BYTES : 0;
  if (bytes > tail.length || bytes < saltBytes + 2) return undefined;
  const trailer = tail.subarray(tail.length - bytes, -2);
  const salt = trailer.subarray(0, saltBytes);
  const body = trailer.subarray(saltBytes);
  const description = saltBytes === 0 ? body : keys && unseal(keys.derive('blob', salt), body, contextOf(identity));
  if (description === undefined || description.length < 4) return undefined;
  return {
    contentBytes: getU32(description, 0),
    parameters: Uint8Array.from(Buffer.concat([salt, description.subarray(4)])),
  };
}
