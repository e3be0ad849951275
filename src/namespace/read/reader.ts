/**
 * Serves reads: the committed extents, overlaid with the file's write buffers, and zeros for holes. The blobs of a read plan are pinned
 * synchronously with the check that the plan is valid, so the collector cannot free them before the bytes arrive (I5). Bytes from blobs are
 * verified (I6).
 */
import { Buffer } from 'node:buffer';
import { withFinally, when, type Awaitable } from '../../base/async/awaitable.js';
import { DecodeError } from '../../base/data/bytes.js';
import { allSettled, asOperatingError, OperatingError } from '../../base/errors.js';
import type { BlobId } from '../../base/data/ids.js';
import type { Pins } from '../../base/data/pins.js';
import { FUSE_IO_BYTES_MAX, KiB } from '../../base/limits.js';
import type { Extent } from '../../index/schema/extent-row.js';
import type { InodeRow } from '../../index/schema/inode-row.js';
import { onlyExtent } from '../content/content.js';
import type { Access, Fetched, Fetcher, FetchHint } from './fetcher.js';
import { BlobGone } from './fetcher.js';
import type { MetadataStore } from '../transactions/metadata-store.js';
import type { Manifests } from './manifest.js';
import type { Chunk } from '../inodes/memory.js';
import type { ActiveInode, OpenFile } from '../inodes/active-inode.js';
import { RangeMap } from '../../base/data/range-map.js';
import { READ_AHEAD_EXTENTS, READ_SEQUENTIAL_SLACK_BYTES } from '../limits.js';

export interface ReadResult {
  readonly pieces: readonly Uint8Array[];
  release(): void;
}

interface BlobPiece {
  readonly blob: BlobId;
  readonly blobOffset: number;
  readonly bytes: number;
  readonly extent: Extent | undefined;
}

type Piece = Uint8Array | BlobPiece;

/** One read request. */
interface ReadRequest {
  readonly active: ActiveInode;
  readonly offset: number;
  readonly bytes: number;
  readonly access: Access;
  /** True if the read continues the previous one. */
  readonly onwards: boolean;
  /** True if the reader has been sequential for a while, and is not merely reading the head of a file. */
  readonly steady: boolean;
}

const EMPTY: ReadResult = { pieces: [], release: () => undefined };
const ZEROS = Buffer.alloc(FUSE_IO_BYTES_MAX);
/** After losing this many races with commits, a read takes the lock. */
const OPTIMISTIC_TRIES = 4;
const TRIES_MAX = 64;
/** A first read of at least this size starts a sequential read. */
const SEQUENTIAL_START_BYTES = 64 * KiB;
/** A reader counts as sequential after this many adjacent reads. In a small file, a few random reads are adjacent by chance. */
const ONWARDS_READS = 4;
/** This many reads elsewhere do not end a sequence. A congested kernel skips read-ahead pages and requests them megabytes later. */
const STRAY_READS = 4;

export class Reader {
  readonly #metadataStore: MetadataStore;
  readonly #manifests: Manifests;
  readonly #fetcher: Fetcher;
  readonly #pins: Pins;

  constructor(metadataStore: MetadataStore, manifests: Manifests, fetcher: Fetcher, pins: Pins) {
    this.#metadataStore = metadataStore;
    this.#manifests = manifests;
    this.#fetcher = fetcher;
    this.#pins = pins;
  }

  /** @throws OperatingError EIO if a needed blob has fewer than k good shards */
  read(file: OpenFile, offset: number, bytes: number): Awaitable<ReadResult> {
    const { active } = file;
    const access = this.#noteAccess(file, offset, bytes);
    const sequential = access === 'sequential';
    const steady = sequential && file.nearReads > ONWARDS_READS;
    const onwards = steady || (sequential && offset === 0);
    return this.#try({ active, offset, bytes, access, onwards, steady }, 0);
  }

  /** Returns a committed content of one extent if it is inline or in a cached pack. It pins nothing. */
  atHand(row: InodeRow): readonly Uint8Array[] | undefined {
    const extent = this.#onlyExtentAtHand(row);
    if (extent?.bytes !== row.size) return undefined;
    return extent.kind === 'inline' ? [extent.data] : this.#fetcher.peek(extent.blob, extent.blobOffset, extent.bytes);
  }

  #onlyExtentAtHand(row: InodeRow): Extent | undefined {
    try {
      const only = onlyExtent(this.#metadataStore.index, row);
      if (!(only instanceof Promise)) return only;
      only.catch(leaveToRead);
    } catch (thrown) {
      leaveToRead(thrown);
    }
    return undefined;
  }

  #try(request: ReadRequest, tries: number): Awaitable<ReadResult> {
    if (tries === TRIES_MAX)
      throw new OperatingError('EIO', `inode ${request.active.ino} refers to a blob that is missing from the index`, {
        hint: 'Run "ostraka check" on the pool.',
      });
    const planned = tries < OPTIMISTIC_TRIES ? this.#plan(request) : this.#metadataStore.exclusively(() => this.#plan(request));
    return when(planned, (pieces) => {
      if (pieces === undefined) return this.#try(request, tries + 1);
      const fetched = request.steady ? this.#fetchOnwards(pieces, request) : this.#fetch(pieces, request.access);
      if (!(fetched instanceof Promise)) return fetched;
      return fetched.catch((error: unknown) => {
        if (!(error instanceof BlobGone)) throw error;
        return this.#try(request, tries + 1);
      });
    });
  }

  #fetchOnwards(pieces: readonly Piece[], { active, offset, bytes }: ReadRequest): Awaitable<ReadResult> {
    return withFinally(
      () => this.#fetch(pieces, 'sequential'),
      () => {
        this.#readAhead(active, offset + bytes);
      },
    );
  }

  #noteAccess(file: OpenFile, offset: number, bytes: number): Access {
    const near = Math.abs(offset - file.expectedOffset) <= READ_SEQUENTIAL_SLACK_BYTES;
    if (!near && file.nearReads > ONWARDS_READS) {
      file.nearReads = Math.min(file.nearReads, ONWARDS_READS + STRAY_READS) - 1;
      return 'stray';
    }
    const sequential = near && (file.nearReads > 0 || (offset === 0 && bytes >= SEQUENTIAL_START_BYTES));
    file.nearReads = near ? file.nearReads + 1 : 0;
    file.expectedOffset = near ? Math.max(file.expectedOffset, offset + bytes) : offset + bytes;
    return sequential ? 'sequential' : 'random';
  }

  /** Returns the pieces of the range with their blobs pinned, or undefined if a commit intervened. */
  #plan(request: ReadRequest): Awaitable<Piece[] | undefined> {
    const { active, offset, bytes, onwards } = request;
    const scannedEnd = baseEnd(active, offset + bytes);
    const version = active.contentVersion;
    const found = scannedEnd > offset ? this.#manifests.find(active, offset, scannedEnd, onwards) : [];
    return when(found, (base) =>
      base === undefined || active.contentVersion !== version ? undefined : this.#planOver(base, scannedEnd, request),
    );
  }

  /** Builds the plan from `base`, the committed extents up to `scannedEnd`. */
  #planOver(base: readonly Extent[], scannedEnd: number, { active, offset, bytes }: ReadRequest): Piece[] | undefined {
    const end = Math.min(offset + bytes, active.size);
    if (baseEnd(active, end) > Math.max(scannedEnd, offset)) return undefined;
    if (end <= offset) return [];
    const plan = new RangeMap<Extent | Chunk>();
    const visible = baseEnd(active, end);
    for (const extent of base) {
      const start = Math.max(extent.offset, offset);
      const stop = Math.min(extent.offset + extent.bytes, visible);
      if (start < stop) plan.set(start, stop, extent);
    }
    const { committing, current } = active;
    if (committing !== undefined)
      for (const { start, end: stop, value } of committing.ranges.within(offset, Math.min(end, current?.cutOffset ?? Infinity)))
        plan.set(start, stop, value);
    if (current !== undefined) for (const { start, end: stop, value } of current.ranges.within(offset, end)) plan.set(start, stop, value);
    return this.#pieces(plan, offset, end);
  }

  #pieces(plan: RangeMap<Extent | Chunk>, offset: number, end: number): Piece[] {
    const pieces: Piece[] = [];
    let at = offset;
    for (const { start, end: stop, value } of plan.ranges) {
      zeros(pieces, start - at);
      pieces.push('kind' in value ? extentPiece(value, start, stop) : chunkPiece(value, start, stop));
      at = stop;
    }
    zeros(pieces, end - at);
    for (const piece of pieces) if (!(piece instanceof Uint8Array)) this.#pins.pin(piece.blob);
    return pieces;
  }

  /** Fetches the pieces that are in blobs, and unpins them. */
  #fetch(pieces: readonly Piece[], access: Access): Awaitable<ReadResult> {
    const [first] = pieces;
    if (first === undefined) return EMPTY;
    return pieces.length === 1 ? this.#fetchPiece(first, access) : this.#fetchPieces(pieces, access);
  }

  async #fetchPieces(pieces: readonly Piece[], access: Access): Promise<ReadResult> {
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

  #fetchPiece(piece: Piece, access: Access): Awaitable<Fetched> {
    if (piece instanceof Uint8Array) return { pieces: [piece], release: () => undefined };
    return withFinally(
      () => this.#fetcher.fetch(piece.blob, piece.blobOffset, piece.bytes, hintOf(piece.extent, access)),
      () => {
        this.#pins.unpin(piece.blob);
      },
    );
  }

  /** Starts to fetch the next extents of a sequential reader. */
  #readAhead(active: ActiveInode, offset: number): void {
    if (offset >= baseEnd(active, Infinity)) return;
    let extents = 0;
    for (const extent of this.#manifests.known(active, offset)) {
      if (++extents > READ_AHEAD_EXTENTS) return;
      if (extent.kind === 'blob' && extent.offset >= offset && !this.#fetcher.fetchAhead(extent)) return;
    }
  }
}

/** Returns the end of the committed content that write buffers do not hide, or `end` if that is less. */
function baseEnd(active: ActiveInode, end: number): number {
  return Math.min(end, active.row.size, active.committing?.cutOffset ?? Infinity, active.current?.cutOffset ?? Infinity);
}

function zeros(pieces: Piece[], bytes: number): void {
  for (let left = bytes; left > 0; left -= ZEROS.length) pieces.push(ZEROS.subarray(0, Math.min(left, ZEROS.length)));
}

function extentPiece(extent: Extent, start: number, stop: number): Piece {
  const skip = start - extent.offset;
  return extent.kind === 'inline'
    ? extent.data.subarray(skip, skip + stop - start)
    : { blob: extent.blob, blobOffset: extent.blobOffset + skip, bytes: stop - start, extent };
}

function chunkPiece(chunk: Chunk, start: number, stop: number): Piece {
  const skip = start - chunk.base;
  // The data is copied, because the buffer may be overwritten or reused before the reply is sent.
  if (chunk.buffer !== undefined) return Buffer.from(chunk.buffer.subarray(skip, skip + stop - start));
  if (chunk.stored === undefined) throw new OperatingError('EIO', 'the data written to this range is lost');
  return { blob: chunk.stored.location.blob, blobOffset: skip, bytes: stop - start, extent: undefined };
}

function hintOf(extent: Extent | undefined, access: Access): FetchHint {
  return { extent: extent?.kind === 'blob' ? { offset: extent.blobOffset, bytes: extent.bytes } : undefined, access };
}

/** Leaves index errors for the real read to report, and rethrows programmer errors. */
function leaveToRead(thrown: unknown): void {
  if (!(thrown instanceof OperatingError || thrown instanceof DecodeError)) throw thrown;
}
