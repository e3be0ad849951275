/**
 * XXH3-128 checksums of small records, such as log entries and superblocks. Data frames use CRC32C instead, computed
 * with their I/O.
 */
import { Buffer } from 'node:buffer';
import { nativeIo } from './native-io.js';

/** The length of a checksum. */
export const CHECKSUM_BYTES = 16;

/** The parts that one native call accepts. */
const PARTS_MAX = 7;

/** Returns the XXH3-128 of the concatenated parts, in canonical (big-endian) byte order. */
export function checksum(...parts: readonly Uint8Array[]): Buffer {
  const sum = Buffer.allocUnsafe(CHECKSUM_BYTES);
  putChecksum(sum, 0, ...parts);
  return sum;
}

/** Works like `checksum`, and writes the result into `target` at `at`. */
export function putChecksum(target: Uint8Array, at: number, ...parts: readonly Uint8Array[]): void {
  if (parts.length > PARTS_MAX) nativeIo().putXxh128(target, at, Buffer.concat(parts));
  else nativeIo().putXxh128(target, at, ...parts);
}

/** Returns true if both arrays have the same bytes. */
export function sameBytes(a: Uint8Array, b: Uint8Array): boolean {
  return a.length === b.length && Buffer.compare(a, b) === 0;
}
