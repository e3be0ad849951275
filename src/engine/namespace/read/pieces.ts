/**
 * The steps of a read that live files and snapshots share: recognising a sequential reader, and fetching the pieces of
 * a range.
 */
import { Buffer } from 'node:buffer';
import { withFinally, type Awaitable } from '../../../base/async/awaitable.js';
import type { BlobId } from '../../../base/data/ids.js';
import type { Pins } from '../../../base/data/pins.js';
import { allSettled, asOperatingError } from '../../../base/errors.js';
import { FUSE_IO_BYTES_MAX, KiB, MiB } from '../../../base/limits.js';
import type { Extent } from '../../../metadata/index/schema/extent-row.js';
import type { OpenFile } from '../inodes/active-inode.js';
import type { ReadAccessKind, Fetched, Fetcher, FetchHint } from './fetcher.js';

/**
 * A read this far from the end of the previous one still counts as sequential, because the kernel's read-ahead arrives
 * out of order.
 */
const READ_SEQUENTIAL_SLACK_BYTES = 2 * MiB;

interface BlobPiece {
  readonly blob: BlobId;
  readonly blobOffset: number;
  readonly bytes: number;
  readonly extent: Extent | undefined;
}

/** A piece of a read: bytes in memory, or a range of a blob to fetch. */
export type ReadPiece = Uint8Array | BlobPiece;

/** What is remembered of a reader's earlier reads. */
export type ReadHistory = Pick<OpenFile, 'expectedOffset' | 'nearReads' | 'sequentialBytes'>;

/** How a reader moves through a file. */
export interface ReadPattern {
  readonly access: ReadAccessKind;
  /** True if the read continues the previous one. */
  readonly onwards: boolean;
  /** True if the reader has been sequential for a while, and is not merely reading the head of a file. */
  readonly steady: boolean;
}

const EMPTY: Fetched = { pieces: [], release: () => undefined };
const ZEROS = Buffer.alloc(FUSE_IO_BYTES_MAX);
/** A first read of at least this size starts a sequential read. */
const SEQUENTIAL_START_BYTES = 64 * KiB;
/**
 * A reader counts as sequential after this many adjacent reads. In a small file, a few random reads are adjacent by
 * chance.
 */
const ONWARDS_READS = 4;
/**
 * How many reads elsewhere a sequential read tolerates without ending. A congested kernel skips read-ahead pages and
 * requests them megabytes later.
 */
const STRAY_READS = 4;

/** Adds a read to the history, and classifies it. */
export function noteRead(history: ReadHistory, offset: number, bytes: number): ReadPattern {
  const near = Math.abs(offset - history.expectedOffset) <= READ_SEQUENTIAL_SLACK_BYTES;
  if (!near && history.nearReads > ONWARDS_READS) {
    history.nearReads = Math.min(history.nearReads, ONWARDS_READS + STRAY_READS) - 1;
    return { access: 'stray', onwards: false, steady: false };
  }
  const sequential = near && (history.nearReads > 0 || (offset === 0 && bytes >= SEQUENTIAL_START_BYTES));
  history.nearReads = near ? history.nearReads + 1 : 0;
  history.sequentialBytes = near ? history.sequentialBytes + bytes : 0;
  history.expectedOffset = near ? Math.max(history.expectedOffset, offset + bytes) : offset + bytes;
  const steady = sequential && history.nearReads > ONWARDS_READS;
  return { access: sequential ? 'sequential' : 'random', onwards: steady || (sequential && offset === 0), steady };
}

export function zeros(pieces: ReadPiece[], bytes: number): void {
  for (let left = bytes; left > 0; left -= ZEROS.length) pieces.push(ZEROS.subarray(0, Math.min(left, ZEROS.length)));
}

export function extentPiece(extent: Extent, start: number, stop: number): ReadPiece {
  const skip = start - extent.offset;
  return extent.kind === 'inline'
    ? extent.data.subarray(skip, skip + stop - start)
    : { blob: extent.blob, blobOffset: extent.blobOffset + skip, bytes: stop - start, extent };
}

export class PieceFetcher {
  readonly #fetcher: Fetcher;
  readonly #pins: Pins;

  constructor(fetcher: Fetcher, pins: Pins) {
    this.#fetcher = fetcher;
    this.#pins = pins;
  }

  pin(pieces: readonly ReadPiece[]): void {
    for (const piece of pieces) {
      if (!(piece instanceof Uint8Array)) this.#pins.pin(piece.blob);
    }
  }

  /** Fetches the pieces that are in blobs, and unpins them. */
  fetch(pieces: readonly ReadPiece[], access: ReadAccessKind): Awaitable<Fetched> {
    const [first] = pieces;
    if (first === undefined) return EMPTY;
    return pieces.length === 1 ? this.#fetchPiece(first, access) : this.#fetchPieces(pieces, access);
  }

  async #fetchPieces(pieces: readonly ReadPiece[], access: ReadAccessKind): Promise<Fetched> {
    const results = await allSettled(pieces.map(async (piece) => this.#fetchPiece(piece, access)));
    const fetched: Fetched[] = [];
    let failure: Error | undefined;
    for (const result of results) {
      if (result.status === 'fulfilled') fetched.push(result.value);
      else failure ??= result.reason instanceof Error ? result.reason : asOperatingError(result.reason);
    }
    const release = (): void => {
      for (const one of fetched) one.release();
    };
    if (failure !== undefined) {
      release();
      throw failure;
    }
    return { pieces: fetched.flatMap((one) => one.pieces), release };
  }

  #fetchPiece(piece: ReadPiece, access: ReadAccessKind): Awaitable<Fetched> {
    if (piece instanceof Uint8Array) return { pieces: [piece], release: () => undefined };
    return withFinally(
      () => this.#fetcher.fetch(piece.blob, piece.blobOffset, piece.bytes, hintOf(piece.extent, access)),
      () => {
        this.#pins.unpin(piece.blob);
      },
    );
  }

  /** See `ReadAhead.advance`. */
  readAhead(known: Iterable<Extent>, offset: number, history: ReadHistory): void {
    this.#fetcher.readAhead.advance(known, offset, history.sequentialBytes);
  }
}

function hintOf(extent: Extent | undefined, access: ReadAccessKind): FetchHint {
  return { extent: extent?.kind === 'blob' ? { offset: extent.blobOffset, bytes: extent.bytes } : undefined, access };
}
