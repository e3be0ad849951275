/** Reads an object in a worker. The owner puts verified bytes into shared memory, from which they go to the socket. */
import type { Buffer } from 'node:buffer';
import { must } from '../../../base/assert.js';
import type { ObjectInfo, ObjectPart, ObjectReader } from '../../../engine/namespace/api/object-store.js';
import type { PinnedRange } from '../../../data/storage/api/direct.js';
import { PIECE_BYTES } from './limits.js';
import type { OwnerLink } from './link.js';
import type { WorkerHandle } from './protocol.js';
import { ignoreReportedElsewhere } from '../../../base/expected-errors.js';

interface Piece {
  readonly buffer: Buffer;
  readonly bytes: number;
  readonly filled: Promise<void>;
}

function pinRange(link: OwnerLink, reader: WorkerHandle, start: number, end: number): PinnedRange {
  const { channel } = link;
  const range = link.newHandle();
  channel.notify('pinRange', reader, range, start, end);
  return {
    next: (bytesMax) => channel.call('nextSpan', range, bytesMax),
    read: async (offset, target) => {
      const supply = link.piecesFor(target.length, Infinity);
      const buffer = must(supply.take(target.length, 0), 'the first piece is never refused');
      try {
        for (let at = 0; at < target.length; at += buffer.length) {
          const bytes = Math.min(buffer.length, target.length - at);
          await channel.call('readSpan', range, offset + at, link.placeOf(buffer, bytes));
          buffer.copy(target, at, 0, bytes);
        }
      } finally {
        supply.give(buffer);
        supply.close();
      }
    },
    close: async () => channel.notify('release', range),
  };
}

export class RemoteReader implements ObjectReader {
  readonly pinRange: ObjectReader['pinRange'];

  /**
   * @param handle undefined if the owner has closed the object already, which then has no parts
   * @param content a small buffer that holds all of the object
   */
  constructor(
    private readonly link: OwnerLink,
    readonly info: ObjectInfo,
    public handle: WorkerHandle | undefined,
    private content: Buffer | undefined,
    canPin: boolean,
  ) {
    if (canPin && handle !== undefined) this.pinRange = (start, end) => pinRange(link, handle, start, end);
  }

  async parts(): Promise<readonly ObjectPart[]> {
    return this.handle === undefined ? [] : this.link.channel.call('partsOfObject', this.handle);
  }

  async *read(start: number, end: number, isUncached = false): AsyncGenerator<Uint8Array, void, undefined> {
    if (start >= end) return;
    if (this.content !== undefined) return yield this.content.subarray(start, end);
    const { link } = this;
    const reader = must(this.handle, 'the object was opened for reading');
    const range = link.newHandle();
    const supply = link.piecesFor(end - start, this.info.size);
    const pieces: Piece[] = [];
    link.channel.notify('beginRange', reader, range, start, end, isUncached || supply.isDirect);
    try {
      for (let at = start; at < end || pieces.length > 0;) {
        while (at < end) {
          const buffer = supply.take(end - at, pieces.length);
          if (buffer === undefined) break;
          const bytes = Math.min(buffer.length, end - at);
          const filled = link.channel.call('read', range, link.placeOf(buffer, bytes));
          filled.catch(ignoreReportedElsewhere);
          pieces.push({ buffer, bytes, filled });
          at += bytes;
        }
        const { buffer, bytes, filled } = must(pieces[0], 'a piece was asked for');
        await filled;
        for (let done = 0; done < bytes; done += PIECE_BYTES) {
          yield buffer.subarray(done, Math.min(done + PIECE_BYTES, bytes));
        }
        pieces.shift();
        supply.give(buffer);
      }
    } finally {
      // The owner may write to a buffer until it has answered.
      for (const { buffer, filled } of pieces) {
        await filled.catch(ignoreReportedElsewhere).then(() => supply.give(buffer));
      }
      supply.close();
      link.channel.notify('release', range);
    }
  }

  async close(): Promise<void> {
    const { link, handle, content } = this;
    this.handle = undefined;
    this.content = undefined;
    if (handle !== undefined) link.channel.notify('release', handle);
    if (content !== undefined) link.small.give(content);
  }
}
