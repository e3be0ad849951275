/**
 * Allocates short-lived buffers of a few KiB, such as log entries, by cutting them from larger blocks. Off-heap objects
 * are expensive for V8, and this needs only one for each block. A block is freed when all its buffers are, so
 * long-lived data must not come from here.
 */
import { Buffer } from 'node:buffer';
import { ARENA_PIECE_BYTES } from '../limits.js';

export class Arena {
  #piece: ArrayBufferLike | undefined;
  #used = 0;

  /** Returns an uninitialised buffer. It directly follows the previous one if both come from the same block. */
  take(bytes: number): Buffer {
    if (bytes > ARENA_PIECE_BYTES / 4) return Buffer.allocUnsafeSlow(bytes);
    if (this.#piece === undefined || this.#used + bytes > ARENA_PIECE_BYTES) {
      this.#piece = Buffer.allocUnsafeSlow(ARENA_PIECE_BYTES).buffer;
      this.#used = 0;
    }
    const start = this.#used;
    this.#used += bytes;
    // Making the view this way takes a third of the time of `subarray`.
    return Buffer.from(this.#piece, start, bytes);
  }
}

/** Merges the buffers of a list that are adjacent in memory. */
export function joined(buffers: readonly Buffer[]): Buffer[] {
  const runs: Buffer[] = [];
  for (let at = 0; at < buffers.length;) {
    const first = buffers[at++];
    if (first === undefined) break;
    const { buffer, byteOffset } = first;
    let end = byteOffset + first.length;
    for (let next = buffers[at]; next?.buffer === buffer && next.byteOffset === end; next = buffers[++at]) {
      end += next.length;
    }
    runs.push(Buffer.from(buffer, byteOffset, end - byteOffset));
  }
  return runs;
}
