/**
 * Small replies on their way out. During a batch they collect and are written behind it, after the promise jobs that it caused; those that
 * come later (a disk answered) are written together at the end of the tick. Large ones go at once, in pieces, without being copied.
 */
import { assert } from '../../../base/assert.js';
import { lengthOf } from '../../../base/data/bytes.js';
import type { FuseChannel } from '../../../base/native/native-fuse.js';
import type { Ino } from '../../../namespace/api/namespace.js';
import { encodeHeader, encodeStore } from '../wire/encode.js';
import { OUT_HEADER_BYTES, STORE_OUT_BYTES } from '../wire/protocol.js';
import type { Request } from '../wire/request.js';

/** What the outbox needs of the channel; tests put their own in its place. */
export type ReplyChannel = Pick<FuseChannel, 'outbox' | 'outboxUsed' | 'delivering' | 'flush' | 'reply'>;

export class Outbox {
  /** Where `reserve`'s offsets point. */
  readonly memory: Buffer;
  readonly #channel: ReplyChannel;
  #scheduled = false;

  constructor(channel: ReplyChannel) {
    this.#channel = channel;
    this.memory = channel.outbox;
  }

  readonly #flush = (): void => {
    this.#scheduled = false;
    this.#channel.flush();
  };

  /** Where a message of so many bytes goes. */
  #place(bytes: number): number {
    const channel = this.#channel;
    const padded = (bytes + 7) & ~7;
    assert(padded <= this.memory.length, 'reply larger than the outbox');
    if (channel.outboxUsed + padded > this.memory.length) {
      channel.flush();
      // One that is closed leaves them where they are.
      channel.outboxUsed = 0;
    }
    const at = channel.outboxUsed;
    channel.outboxUsed = at + padded;
    if (!channel.delivering && !this.#scheduled) {
      this.#scheduled = true;
      process.nextTick(this.#flush);
    }
    return at;
  }

  #header(request: Request, bodyBytes: number, errno: number): number {
    const bytes = OUT_HEADER_BYTES + bodyBytes;
    return encodeHeader(this.memory, this.#place(bytes), bytes, errno, request.uniqueLow, request.uniqueHigh);
  }

  /** Answers with a body of `bodyBytes` bytes, which the caller writes at the returned offset of `memory` before anything else happens. */
  reserve(request: Request, bodyBytes: number): number {
    return this.#header(request, bodyBytes, 0);
  }

  /** Answers: done. */
  done(request: Request): void {
    this.#header(request, 0, 0);
  }

  /** Answers with a positive errno. */
  error(request: Request, errno: number): void {
    this.#header(request, 0, errno);
  }

  /** Has the kernel cache an inode's content before it gets the answers that follow. The pieces are copied. */
  store(ino: Ino, pieces: readonly Uint8Array[]): void {
    const bytes = lengthOf(pieces);
    let at = encodeStore(this.memory, this.#place(OUT_HEADER_BYTES + STORE_OUT_BYTES + bytes), ino, bytes);
    for (const piece of pieces) {
      this.memory.set(piece, at);
      at += piece.length;
    }
  }

  /** Answers with these bytes; they are free again when this returns. */
  pieces(request: Request, pieces: readonly Uint8Array[]): void {
    this.#channel.reply(request.uniqueLow, request.uniqueHigh, pieces);
  }
}
