/**
 * Collects small replies. Those made during a batch are written after the batch and the promise jobs that it caused.
 * Later ones, for example after a disk read, are written together at the end of the event-loop tick. Large replies are
 * written at once from their pieces, without copying.
 */
import { assert } from '../../../base/assert.js';
import { totalLength } from '../../../base/data/bytes.js';
import type { FuseChannel } from '../../../base/native/native-fuse.js';
import type { Ino } from '../../../engine/namespace/api/namespace.js';
import { encodeReplyHeader, encodeStore } from '../wire/encode.js';
import { OUT_HEADER_BYTES, STORE_OUT_BYTES } from '../wire/protocol.js';
import type { FuseRequest } from '../wire/request.js';

/** The part of a channel that the outbox uses. Tests supply a fake. */
export type ReplyChannel = Pick<FuseChannel, 'outbox' | 'outboxUsed' | 'delivering' | 'flush' | 'reply'>;

export class ReplyOutbox {
  /** The buffer to which the offsets from `reserve` refer. */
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

  /** Allocates room for a message and returns its offset. */
  #place(bytes: number): number {
    const channel = this.#channel;
    const padded = (bytes + 7) & ~7;
    assert(padded <= this.memory.length, 'reply larger than the outbox');
    if (channel.outboxUsed + padded > this.memory.length) {
      channel.flush();
      // A closed channel does not empty the outbox.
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

  #header(request: FuseRequest, bodyBytes: number, errno: number): number {
    const bytes = OUT_HEADER_BYTES + bodyBytes;
    return encodeReplyHeader(this.memory, this.#place(bytes), bytes, errno, request.uniqueLow, request.uniqueHigh);
  }

  /**
   * Answers with a body of `bodyBytes` bytes. The caller must write the body at the returned offset of `memory`
   * immediately.
   */
  reserve(request: FuseRequest, bodyBytes: number): number {
    return this.#header(request, bodyBytes, 0);
  }

  /** Answers with success and no body. */
  done(request: FuseRequest): void {
    this.#header(request, 0, 0);
  }

  /** Answers with a positive errno. */
  error(request: FuseRequest, errno: number): void {
    this.#header(request, 0, errno);
  }

  /** Puts an inode's content into the kernel's page cache, ahead of the replies that follow. The pieces are copied. */
  store(ino: Ino, pieces: readonly Uint8Array[]): void {
    const bytes = totalLength(pieces);
    let at = encodeStore(this.memory, this.#place(OUT_HEADER_BYTES + STORE_OUT_BYTES + bytes), ino, bytes);
    for (const piece of pieces) {
      this.memory.set(piece, at);
      at += piece.length;
    }
  }

  /** Answers with these bytes. The caller may reuse them when this returns. */
  pieces(request: FuseRequest, pieces: readonly Uint8Array[]): void {
    this.#channel.reply(request.uniqueLow, request.uniqueHigh, pieces);
  }
}
