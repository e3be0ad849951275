/** The MD5 of a large body, for protocols that take no other checksum. */
import { createHash } from 'node:crypto';
import type { Clock } from '../async/clock.js';
import { KiB } from '../limits.js';

/** The event loop runs after this many bytes, which take about a millisecond. */
const SLICE_BYTES = 512 * KiB;

/** Returns the digest in base64. */
export async function computeMd5(
  content: Iterable<Uint8Array> | AsyncIterable<Uint8Array>,
  clock: Pick<Clock, 'yield'>,
  signal?: AbortSignal,
): Promise<string> {
  const hash = createHash('md5');
  for await (const buffer of content) {
    for (let at = 0; at < buffer.length; at += SLICE_BYTES) {
      hash.update(buffer.subarray(at, at + SLICE_BYTES));
      await clock.yield();
      signal?.throwIfAborted();
    }
  }
  return hash.digest('base64');
}
