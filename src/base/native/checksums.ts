/** Checksums of small records (log entries, superblocks, content digests): XXH3-128, natively. Frames of data use CRC32C instead, fused with their I/O. */
import { Buffer } from 'node:buffer';
import { nativeIo } from './native-io.js';

/** Length of a checksum, bytes. */
export const CHECKSUM_BYTES = 16;

/** Parts that one native call takes. */
const PARTS_MAX = 7;

/** XXH3-128 over the parts one after the other, in canonical (big-endian) byte order. */
export function checksum(...parts: readonly Uint8Array[]): Buffer {
  const sum = Buffer.allocUnsafe(CHECKSUM_BYTES);
  putChecksum(sum, 0, ...parts);
  return sum;
}

/** The same, written into `target` at `at`. */
export function putChecksum(target: Uint8Array, at: number, ...parts: readonly Uint8Array[]): void {
  if (parts.length > PARTS_MAX) nativeIo().putXxh128(target, at, Buffer.concat(parts));
  else nativeIo().putXxh128(target, at, ...parts);
}

/** True when both are the same bytes. */
export function sameBytes(a: Uint8Array, b: Uint8Array): boolean {
  return a.length === b.length && Buffer.compare(a, b) === 0;
}
