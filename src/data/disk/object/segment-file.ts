/**
 * A segment on a store, presented as a sparse file. Each write is one object, which is durable at once and never
 * written again (I1). What lies between the objects reads as zeros. Opening a segment sends no request, so a missing
 * one looks empty.
 */
import { Buffer } from 'node:buffer';
import { assert } from '../../../base/assert.js';
import { Semaphore } from '../../../base/async/semaphore.js';
import { ignoreCodes } from '../../../base/expected-errors.js';
import { SHARD_ALIGN_BYTES } from '../../../base/limits.js';
import { STORE_RECORD_BYTES_MAX } from '../limits.js';
import type { ObjectReadRange } from './object-client.js';
import { ObjectFile, type Opening } from './object-file.js';
import { segmentPieceKey, type SegmentPiece, type SegmentObjects } from './segment-objects.js';

/** The requests that one read of a file or segment has in flight. */
const STORE_READS_MAX = 16;
/** An object that the store has lost reads as damaged bytes, so that a walk goes on to the other records (I16). */
const LOST_BYTE = 0xff;
const ignoreLost = ignoreCodes('EBADMSG');

export class SegmentFile extends ObjectFile {
  readonly #objects: SegmentObjects;
  /** The last object that `size` has seen. Like a file, a segment does not shrink when that is freed. */
  #last: SegmentPiece = { offset: 0, bytes: 0 };

  constructor(opening: Opening, objects: SegmentObjects) {
    super(opening);
    this.#objects = objects;
  }

  write(offset: number, buffers: readonly Uint8Array[]): Promise<void> {
    const content = Buffer.concat(buffers);
    return content.every((byte) => byte === 0) ? Promise.resolve() : this.put(offset, content);
  }

  /** Like `write`, without a copy. `content` must not change unless the call has succeeded. */
  async put(offset: number, content: Uint8Array): Promise<void> {
    this.checkWritable();
    assert(content.length <= STORE_RECORD_BYTES_MAX, () => `a record of ${content.length} bytes`);
    await this.#objects.put(this.path, offset, content.length, (key) => this.store.create(key, content));
  }

  /** Accounts for a record that another node writes, and settles like `written`. */
  lease(offset: number, bytes: number, written: Promise<unknown>): Promise<void> {
    return this.#objects.put(this.path, offset, bytes, () => this.store.countWrite(bytes, written));
  }

  /** Reads a range of the object at `offset`, in one request. The result is empty if there is no such object. */
  async readObject(offset: number, range: ObjectReadRange): Promise<Buffer> {
    return (await this.store.read(segmentPieceKey(this.path, offset), range)) ?? Buffer.alloc(0);
  }

  async read(offset: number, bytes: number): Promise<Buffer> {
    this.store.checkUsable();
    if (bytes === 0) return Buffer.alloc(0);
    // Most reads are for a header, which begins an object and needs no listing.
    if (offset % SHARD_ALIGN_BYTES === 0 && this.#objects.cached(this.path, offset, offset + bytes) === undefined) {
      const content = await this.readObject(offset, { offset: 0, bytes }).catch(ignoreLost);
      if (content?.length === bytes) return content;
    }
    const { pieces, to } = await this.#objects.list(this.path, offset, offset + bytes);
    const size = to === Infinity ? Math.max(endOf(this.#last), endOf(pieces.at(-1))) : Infinity;
    const out = Buffer.alloc(Math.max(0, Math.min(bytes, size - offset)));
    const end = offset + out.length;
    const requests = new Semaphore(STORE_READS_MAX);
    const readPiece = async (piece: SegmentPiece): Promise<void> => {
      const from = Math.max(offset, piece.offset);
      const until = Math.min(end, endOf(piece));
      const range = { offset: from - piece.offset, bytes: until - from };
      const content = await this.readObject(piece.offset, range).catch(ignoreLost);
      if (content === undefined) out.fill(LOST_BYTE, from - offset, until - offset);
      else content.copy(out, from - offset);
    };
    const wanted = pieces.filter((piece) => Math.max(offset, piece.offset) < Math.min(end, endOf(piece)));
    await Promise.all(wanted.map((piece) => requests.run(() => readPiece(piece))));
    return out;
  }

  /** Shortens a range so that it does not end inside an object. */
  async wholeBytes(offset: number, bytes: number): Promise<number> {
    const end = offset + bytes;
    const { pieces } = await this.#objects.list(this.path, offset, end);
    return Math.max(0, (pieces.find((piece) => piece.offset < end && endOf(piece) > end)?.offset ?? end) - offset);
  }

  /**
   * Every walk over a segment begins here. It therefore drops the cached listing, so that the walk sees an object that
   * arrived late.
   */
  async size(): Promise<number> {
    this.#objects.forget(this.path);
    for await (const pieces of this.#objects.from(this.path, this.#last.offset)) {
      for (const piece of pieces) {
        if (endOf(piece) > endOf(this.#last)) this.#last = piece;
      }
    }
    return endOf(this.#last);
  }

  async nextData(offset: number): Promise<number> {
    const { pieces } = await this.#objects.list(this.path, offset, offset + 1);
    const next = pieces.find((piece) => endOf(piece) > offset);
    return Math.max(offset, next?.offset ?? endOf(this.#last));
  }

  /** Deletes the object that begins at `offset`. Callers free one record at a time. */
  async punch(offset: number, bytes: number): Promise<boolean> {
    this.checkWritable();
    await this.#objects.free(this.path, offset, bytes);
    return true;
  }

  dropCache(): Promise<void> {
    this.#objects.forget(this.path);
    return Promise.resolve();
  }

  sync(): Promise<void> {
    return this.poisonOnFailure(() => Promise.resolve().then(() => this.checkWritable()));
  }

  close(): Promise<void> {
    return Promise.resolve();
  }
}

function endOf(piece: SegmentPiece | undefined): number {
  return piece === undefined ? 0 : piece.offset + piece.bytes;
}
