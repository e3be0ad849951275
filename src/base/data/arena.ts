/**
 * Memory for buffers of some KiB that come in quick succession and go in about the same order, such as the entries of a log: cut from larger pieces, each of
 * which goes when all that was cut from it has gone. V8 makes, counts and frees one object outside of its heap for each piece, not for each buffer, and those are dear.
 * Not for what stays: it would keep its neighbours.
 */
import { Buffer } from 'node:buffer';
import { ARENA_PIECE_BYTES } from '../limits.js';

export class Arena {
  #piece: ArrayBufferLike | undefined;
  #used = 0;

  /** A buffer of so many bytes, with anything in it. It begins where the last one ends, if both are of one piece. */
  take(bytes: number): Buffer {
    if (bytes > ARENA_PIECE_BYTES / 4) return Buffer.allocUnsafeSlow(bytes);
    if (this.#piece === undefined || this.#used + bytes > ARENA_PIECE_BYTES) {
      this.#piece = Buffer.allocUnsafeSlow(ARENA_PIECE_BYTES).buffer;
      this.#used = 0;
    }
    const start = this.#used;
    this.#used += bytes;
    // In a third of the time of `subarray`.
    return Buffer.from(this.#piece, start, bytes);
  }
}

/** Buffers one after the other: what lies side by side in memory is one of them then. */
export function joined(buffers: readonly Buffer[]): Buffer[] {
  const runs: Buffer[] = [];
  for (let at = 0; at < buffers.length;) {
    const first = buffers[at++];
    if (first === undefined) break;
    const { buffer, byteOffset } = first;
    let end = byteOffset + first.length;
    for (let next = buffers[at]; next?.buffer === buffer && next.byteOffset === end; next = buffers[++at]) end += next.length;
    runs.push(Buffer.from(buffer, byteOffset, end - byteOffset));
  }
  return runs;
}
