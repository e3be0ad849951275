/**
 * Cuts content into chunks, and names each by a keyed hash. A cut depends only on the 32 bytes before it, so an
 * insertion moves no distant cut. If the sizes here change, no stored chunk is recognised any more.
 */
import { Buffer } from 'node:buffer';
import { KeyedHash } from '../../../../base/crypto/keyed-hash.js';
import { KiB, MiB } from '../../../../base/limits.js';
import type { PackExtent } from '../packs/pack-format.js';
import type { PackSealer } from '../packs/sealer.js';

/** The keyed hash that names a chunk, with one character for each byte. */
export type ChunkId = string;
/** The length of a `ChunkId`. */
export const ID_BYTES = 20;

const CUT_BYTES_MIN = 256 * KiB;
export const CHUNK_BYTES_MAX = 2 * MiB;
/** A cut follows where the highest 19 bits of the rolling hash are zero. */
const CUT_SHIFT = 13;
/** The entry of a smaller chunk would take as much room as its content. */
const NAMED_BYTES_MIN = 128;
/** A larger chunk is hashed in Node's thread pool. */
const INLINE_BYTES_MAX = 64 * KiB;

/** A piece of content between two cuts. Chunks are the unit in which a repository deduplicates. */
export interface BackupChunk {
  bytes: number;
  /** The chunk's id. It is set by `take`, except for a tiny chunk. */
  id: ChunkId | undefined;
  /** Where the repository has the chunk, or as much of it as has been stored. */
  extents: PackExtent[];
  /** The repository had it before. */
  isKnown: boolean;
}

/** The part of a buffer that belongs to one chunk, and its offset there. */
export interface Slice {
  readonly chunk: BackupChunk;
  readonly offset: number;
  readonly data: Buffer;
}

const newChunk = (): BackupChunk => ({ bytes: 0, id: undefined, extents: [], isKnown: false });

export class Cutter {
  readonly #gear = new Int32Array(256);
  readonly #ids: KeyedHash;
  readonly #ended: { readonly chunk: BackupChunk; readonly parts: readonly Buffer[] }[] = [];
  #open = newChunk();
  #parts: Buffer[] = [];
  #hash = 0;

  constructor(sealer: PackSealer) {
    this.#ids = new KeyedHash(sealer.keyOf(Buffer.from('chunk ids')));
    const keys = Array.from({ length: 32 }, (_, at) => sealer.keyOf(Buffer.from(`chunk cuts ${at}`)));
    const gear = Buffer.concat(keys);
    for (const at of this.#gear.keys()) this.#gear[at] = gear.readInt32LE(4 * at);
  }

  /** The chunk that the next bytes will belong to. */
  get open(): BackupChunk {
    return this.#open;
  }

  /** Continues the content. The buffer must not change until `take` has returned its chunks. */
  push(content: Buffer): Slice[] {
    const slices: Slice[] = [];
    for (let at = 0; at < content.length;) {
      const chunk = this.#open;
      const cut = this.#findCut(content, at);
      const data = at === 0 && cut === undefined ? content : content.subarray(at, cut);
      slices.push({ chunk, offset: chunk.bytes, data });
      this.#parts.push(data);
      chunk.bytes += data.length;
      at += data.length;
      if (cut !== undefined) this.end();
    }
    return slices;
  }

  #findCut(content: Buffer, from: number): number | undefined {
    const gear = this.#gear;
    const chunkStart = from - this.#open.bytes;
    const limit = chunkStart + CHUNK_BYTES_MAX;
    // With `| 0`, V8 keeps all values of the loop in integer registers.
    const start = Math.max(from, chunkStart + CUT_BYTES_MIN) | 0;
    const end = Math.min(content.length, limit) | 0;
    const shift = CUT_SHIFT | 0;
    let hash = this.#hash | 0;
    for (let at = start; at < end; at++) {
      hash = ((hash << 1) + (gear[content[at] as number] as number)) | 0;
      if (hash >>> shift === 0) return at + 1;
    }
    this.#hash = hash;
    return end === limit ? end : undefined;
  }

  /** Ends the open chunk, as the end of a file or a hole does. */
  end(): void {
    if (this.#open.bytes === 0) return;
    this.#ended.push({ chunk: this.#open, parts: this.#parts });
    this.#open = newChunk();
    this.#parts = [];
    this.#hash = 0;
  }

  /** Gives the chunks that have ended since the last call their ids, and returns them. */
  async take(): Promise<BackupChunk[]> {
    const ended = this.#ended.splice(0);
    const hashing: Promise<void>[] = [];
    for (const { chunk, parts } of ended) {
      if (chunk.bytes > INLINE_BYTES_MAX) hashing.push(this.#hashInThread(chunk, parts));
      else if (chunk.bytes >= NAMED_BYTES_MIN) chunk.id = this.#ids.of(parts).slice(0, ID_BYTES);
    }
    await Promise.all(hashing);
    return ended.map(({ chunk }) => chunk);
  }

  async #hashInThread(chunk: BackupChunk, parts: readonly Buffer[]): Promise<void> {
    const digest = await this.#ids.inThread(parts);
    chunk.id = digest.slice(0, ID_BYTES);
  }
}
