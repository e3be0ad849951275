/**
 * What the drafts and readers of one worker share: the channel to the owner, and the buffers in their common memory.
 */
import type { Buffer } from 'node:buffer';
import type { Clock } from '../../../base/async/clock.js';
import { BufferPool } from '../../../base/data/buffers.js';
import type { Counts } from '../../../base/data/counts.js';
import { KiB } from '../../../base/limits.js';
import type { DraftSizes } from '../../../engine/namespace/api/draft-sizes.js';
import { DraftBuffers } from '../../../engine/objects/draft-buffers.js';
import type { BlobSender } from '../../../data/storage/api/direct.js';
import type { WorkerChannel } from './channel.js';
import { PIECE_BYTES } from './limits.js';
import type { WorkerHandle, StoreCalls } from './protocol.js';
import { SlabAllocator, type SharedMemoryRange, type Slabs } from './shared-memory.js';

/**
 * A worker keeps its free buffers for this long. Large requests come in bursts, and both processes must fault in the
 * pages of a new buffer, which halves the rate of a short burst.
 */
const SHARED_BUFFERS_REST_MS = 60_000;
/**
 * Content up to this size passes with the call that opens or publishes its object. Only the pages that it touches take
 * memory.
 */
export const SMALL_CONTENT_BYTES = 64 * KiB;
const SMALL_BUFFERS_KEPT = 128;
/**
 * The pieces of one response that are being read or sent, so that the owner fills the next while the client takes one.
 */
const PIECES_AHEAD = 3;
/**
 * All workers together have this many pieces, and read ahead only with the first half. Further readers get small
 * buffers.
 */
export const PIECES_MAX = 64;
/**
 * An object of this many blobs would displace all else from the read cache, and is read past it in pieces of a whole
 * blob.
 */
const DIRECT_OBJECT_BLOBS_MIN = 4;
/** How many pieces a response that bypasses the read cache keeps until its end. */
export const DIRECT_PIECES_AHEAD = 2;
/**
 * All workers together have as many of them as `upload-memory` would hold, within these bounds. Further responses use
 * the cache.
 */
const DIRECT_PIECES_MIN = 4;
export const DIRECT_PIECES_MAX = 12;
/** Parallel uploads are stored in runs of this many blobs, while `upload-memory` has the room. */
const RUN_BLOBS_MAX = 4;

export interface LinkOptions extends DraftSizes {
  readonly channel: Pick<WorkerChannel<StoreCalls>, 'call' | 'notify' | 'serve'>;
  readonly slabs: Slabs;
  /** Returns counts that include those of the other workers. */
  readonly counts: (kind: 'uploadBytes' | 'uploads' | 'pieces' | 'directPieces') => Counts;
  readonly clock: Clock;
  /** The stores of a cluster place their data themselves, so runs would gain nothing. */
  readonly isPartition?: boolean;
}

/** Supplies the buffers of one range. */
export interface PieceSupply {
  /** Whether the owner should read past its cache. */
  readonly isDirect: boolean;
  /** Returns a buffer for some of `wanted` bytes. If the caller holds any, the result may be undefined. */
  take(wanted: number, held: number): Buffer | undefined;
  give(piece: Buffer): void;
  close(): void;
}

export class OwnerLink {
  readonly channel: LinkOptions['channel'];
  readonly blobs: DraftBuffers;
  /** For each draft, the blob that another node is storing. */
  readonly senders = new Map<WorkerHandle, BlobSender>();
  readonly small: BufferPool;
  /** A small content is at most one blob. */
  readonly smallBytesMax: number;
  readonly runBlobsMax: number;
  readonly #pieces: BufferPool;
  readonly #piecesTaken: Counts;
  readonly #directPiecesMax: number;
  readonly #directPieces: BufferPool;
  readonly #directPiecesTaken: Counts;
  readonly #memory: SlabAllocator;
  #lastHandle = 0;

  constructor({ channel, slabs, blobBytesMax, uploadMemoryBytes, counts, clock, isPartition = false }: LinkOptions) {
    const memory = new SlabAllocator(slabs);
    this.#memory = memory;
    const resting = { keepMax: 0, clock, afterMs: SHARED_BUFFERS_REST_MS };
    this.channel = channel;
    this.runBlobsMax = isPartition ? 1 : RUN_BLOBS_MAX;
    this.blobs = new DraftBuffers(
      { blobBytesMax, uploadMemoryBytes },
      resting,
      counts('uploadBytes'),
      counts('uploads'),
      memory,
    );
    this.smallBytesMax = Math.min(SMALL_CONTENT_BYTES, blobBytesMax);
    this.small = new BufferPool(this.smallBytesMax, { keepMax: SMALL_BUFFERS_KEPT, resting, memory });
    this.#pieces = new BufferPool(PIECE_BYTES, { keepMax: PIECES_MAX / 4, resting, memory });
    this.#piecesTaken = counts('pieces');
    this.#directPiecesMax = Math.min(
      DIRECT_PIECES_MAX,
      Math.max(DIRECT_PIECES_MIN, Math.floor(uploadMemoryBytes / blobBytesMax)),
    );
    this.#directPieces = new BufferPool(blobBytesMax, { keepMax: this.#directPiecesMax, resting, memory });
    this.#directPiecesTaken = counts('directPieces');
  }

  newHandle(): WorkerHandle {
    this.#lastHandle++;
    return this.#lastHandle;
  }

  placeOf(buffer: Buffer, bytes: number): SharedMemoryRange {
    return this.#memory.placeOf(buffer, bytes);
  }

  /** Returns the buffers for a range of an object. */
  piecesFor(rangeBytes: number, objectBytes: number): PieceSupply {
    const pool = this.#directPieces;
    const taken = this.#directPiecesTaken;
    const count = Math.min(Math.ceil(rangeBytes / pool.bytes), DIRECT_PIECES_AHEAD);
    const isLarge = rangeBytes >= pool.bytes / 2 && objectBytes >= DIRECT_OBJECT_BLOBS_MIN * pool.bytes;
    if (!isLarge || taken.get('') + count > this.#directPiecesMax) return this.#cachedPieces;
    taken.add('', count);
    return {
      isDirect: true,
      take: (_wanted, held) => (held < count ? pool.take() : undefined),
      give: (piece) => pool.give(piece),
      close: () => taken.add('', -count),
    };
  }

  readonly #cachedPieces: PieceSupply = {
    isDirect: false,
    take: (wanted, held) => {
      const taken = this.#piecesTaken.get('');
      if (held >= PIECES_AHEAD || (held > 0 && taken >= PIECES_MAX / 2)) return undefined;
      if (wanted <= this.small.bytes || taken >= PIECES_MAX) return this.small.take();
      const piece = this.#pieces.take();
      this.#piecesTaken.add('', 1);
      return piece;
    },
    give: (piece) => {
      if (piece.length !== PIECE_BYTES) return this.small.give(piece);
      this.#piecesTaken.add('', -1);
      this.#pieces.give(piece);
    },
    close: () => undefined,
  };

  close(): void {
    for (const pool of [this.blobs, this.small, this.#pieces, this.#directPieces]) pool.close();
  }
}
