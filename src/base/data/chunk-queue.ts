/**
 * Queues the chunks that a socket delivers, and hands them on in larger pieces. TLS delivers 16 KiB at a time, and each
 * piece costs its reader a system call or a chain of promises. None of the memory becomes garbage.
 */
import type { Buffer } from 'node:buffer';
import { systemClock } from '../async/clock.js';
import { KiB } from '../limits.js';
import { BufferPool } from './buffers.js';
import { freeChunk } from './free-chunk.js';

/** A piece of this size stays in the processor's cache. */
const PIECE_BYTES = 256 * KiB;
/** Less than this is not worth a buffer of that size. */
const JOINED_BYTES_MIN = 32 * KiB;
/** After a chunk of this size, more are likely to arrive in the same event-loop tick. */
const FULL_CHUNK_BYTES = 12 * KiB;
const PIECES_KEPT = 32;

const pool = new BufferPool(PIECE_BYTES, { keepMax: PIECES_KEPT, resting: { keepMax: 0, clock: systemClock } });
/** The pooled buffer of each piece that has one. */
const joined = new WeakMap<Buffer, Buffer>();

/** Frees what `ChunkQueue.shift` has returned. The caller must have kept no view of it. */
export function freePiece(piece: Buffer): void {
  const buffer = joined.get(piece);
  if (buffer === undefined) return freeChunk(piece);
  joined.delete(piece);
  pool.give(buffer);
}

export class ChunkQueue {
  bytes = 0;
  #chunks: Buffer[] = [];
  #isWaking = false;

  /** @param wake is called when it is worth taking a piece */
  constructor(private readonly wake: () => void) {}

  get length(): number {
    return this.#chunks.length;
  }

  /** The queue takes the chunk over. */
  push(chunk: Buffer): void {
    this.#chunks.push(chunk);
    this.bytes += chunk.length;
    if (chunk.length < FULL_CHUNK_BYTES || this.bytes >= PIECE_BYTES) return this.wake();
    if (this.#isWaking) return;
    this.#isWaking = true;
    setImmediate(() => {
      this.#isWaking = false;
      if (this.bytes > 0) this.wake();
    });
  }

  /** Returns the unused end of a piece. */
  unshift(rest: Buffer): void {
    if (rest.length === 0) return;
    this.#chunks.unshift(rest);
    this.bytes += rest.length;
  }

  /** Returns the next chunk as it is. */
  shiftChunk(): Buffer | undefined {
    const chunk = this.#chunks.shift();
    this.bytes -= chunk?.length ?? 0;
    return chunk;
  }

  /** Returns the next piece, which stays valid until `freePiece`. */
  shift(bytesMax = Infinity): Buffer | undefined {
    let count = 0;
    let bytes = 0;
    for (const { length } of this.#chunks) {
      if (bytes + length > Math.min(bytesMax, PIECE_BYTES)) break;
      count++;
      bytes += length;
    }
    if (count > 1 && bytes >= JOINED_BYTES_MIN) return this.#join(count);
    const chunk = this.shiftChunk();
    if (chunk === undefined || chunk.length <= bytesMax) return chunk;
    this.unshift(chunk.subarray(bytesMax));
    return chunk.subarray(0, bytesMax);
  }

  clear(): void {
    this.#chunks = [];
    this.bytes = 0;
  }

  #join(count: number): Buffer {
    const buffer = pool.take();
    let filled = 0;
    for (const chunk of this.#chunks.splice(0, count)) {
      buffer.set(chunk, filled);
      filled += chunk.length;
      freeChunk(chunk);
    }
    this.bytes -= filled;
    const piece = buffer.subarray(0, filled);
    joined.set(piece, buffer);
    return piece;
  }
}
