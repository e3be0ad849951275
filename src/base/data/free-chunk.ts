/**
 * Frees the chunks of an HTTP body, and other large buffers. Leaving them to the garbage collector would make V8 mark
 * its whole heap after every few megabytes.
 */
import type { Buffer } from 'node:buffer';
import { KiB } from '../limits.js';
import { nativeIo } from '../native/native-io.js';

/** A smaller chunk is not worth the call. */
const FREED_BYTES_MIN = 12 * KiB;

/**
 * Frees a buffer's memory at once, if the buffer is large and covers its whole `ArrayBuffer`. The chunk may be empty
 * afterwards.
 */
export function freeChunk({ buffer, length }: Buffer): void {
  if (length >= FREED_BYTES_MIN && length === buffer.byteLength) nativeIo().detachBuffer(buffer);
}
