/** What a pool and the Ostraka server that is its store agree on for reads and writes. */
import { nativeIo } from '../native/native-io.js';

/**
 * A PutObject with this header and a checksum gets an ETag that is no MD5, so the server need not compute one. Earlier
 * releases ignore it.
 */
export const OPAQUE_ETAG_HEADER = 'x-ostraka-opaque-etag';

/** A GetObject with this header bypasses the server's own cache. Other stores and earlier releases ignore it. */
export const UNCACHED_HEADER = 'x-ostraka-uncached';

/** Continues a standard CRC-32C, in the way of `zlib.crc32`. */
export function crc32c(data: Uint8Array, value: number): number {
  return ~nativeIo().crc32c(data, ~value >>> 0) >>> 0;
}
