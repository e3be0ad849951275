/**
 * Serves reads: the committed extents, overlaid with the file's write buffers, and zeros for holes. The blobs of a read
 * plan are pinned synchronously with the check that the plan is valid, so the collector cannot free them before the
 * bytes arrive (I5). Bytes from blobs are verified (I6).
 */
import { Buffer } from 'node:buffer';
import { withFinally, when, type Awaitable } from '../../../base/async/awaitable.js';
import { DecodeError } from '../../../base/data/bytes.js';
import { OperatingError } from '../../../base/errors.js';
import type { Pins } from '../../../base/data/pins.js';
import type { Extent } from '../../../metadata/index/schema/extent-row.js';
import type { InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { onlyExtent } from '../content/content.js';
import type { Fetcher } from './fetcher.js';
import { BlobGone } from './fetcher.js';
import type { MetadataStore } from '../transactions/metadata-store.js';
import type { Manifests } from './manifest.js';
import type { DirtyChunk } from '../inodes/memory.js';
import type { ActiveInode, OpenFile } from '../inodes/active-inode.js';
import { RangeMap } from '../../../base/data/range-map.js';
import { extentPiece, noteRead, PieceFetcher, zeros, type ReadPattern, type ReadPiece } from './pieces.js';

export interface ReadResult {
  readonly pieces: readonly Uint8Array[];
  release(): void;
}

/** One read request. */
interface ReadRequest extends ReadPattern {
  readonly active: ActiveInode;
  readonly file: OpenFile;
  readonly offset: number;
  readonly bytes: number;
}

/** After losing this many races with commits, a read takes the lock. */
const OPTIMISTIC_TRIES = 4;
const TRIES_MAX = 64;

export class FileDataReader {
  readonly #metadataStore: MetadataStore;
  readonly #manifests: Manifests;
  readonly #fetcher: Fetcher;
  readonly #pieceFetcher: PieceFetcher;

  constructor(metadataStore: MetadataStore, manifests: Manifests, fetcher: Fetcher, pins: Pins) {
    this.#metadataStore = metadataStore;
    this.#manifests = manifests;
    this.#fetcher = fetcher;
    this.#pieceFetcher = new PieceFetcher(fetcher, pins);
  }

  /** @throws OperatingError EIO if a needed blob has fewer than k good shards */
  read(file: OpenFile, offset: number, bytes: number): Awaitable<ReadResult> {
    const { active } = file;
    const { access, onwards, steady } = noteRead(file, offset, bytes);
    return this.#try({ active, file, offset, bytes, access, onwards, steady }, 0);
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
    if (tries === TRIES_MAX) {
      throw new OperatingError('EIO', `inode ${request.active.ino} refers to a blob that is missing from the index`, {
        hint: 'Run "ostraka check" on the pool.',
      });
    }
    const planned =
      tries < OPTIMISTIC_TRIES ? this.#plan(request) : this.#metadataStore.exclusively(() => this.#plan(request));
    return when(planned, (pieces) => {
      if (pieces === undefined) return this.#try(request, tries + 1);
      const fetched = request.steady
        ? this.#fetchOnwards(pieces, request)
        : this.#pieceFetcher.fetch(pieces, request.access);
      if (!(fetched instanceof Promise)) return fetched;
      return fetched.catch((error: unknown) => {
        if (!(error instanceof BlobGone)) throw error;
        return this.#try(request, tries + 1);
      });
    });
  }

  #fetchOnwards(pieces: readonly ReadPiece[], { active, file, offset, bytes }: ReadRequest): Awaitable<ReadResult> {
    return withFinally(
      () => this.#pieceFetcher.fetch(pieces, 'sequential'),
      () => {
        const end = offset + bytes;
        if (end < baseEnd(active, Infinity)) {
          this.#pieceFetcher.readAhead(this.#manifests.known(active, end), end, file);
        }
      },
    );
  }

  /** Returns the pieces of the range with their blobs pinned, or undefined if a commit intervened. */
  #plan(request: ReadRequest): Awaitable<ReadPiece[] | undefined> {
    const { active, offset, bytes, onwards } = request;
    const scannedEnd = baseEnd(active, offset + bytes);
    const version = active.contentVersion;
    const found = scannedEnd > offset ? this.#manifests.find(active, offset, scannedEnd, onwards) : [];
    return when(found, (base) =>
      base === undefined || active.contentVersion !== version ? undefined : this.#planOver(base, scannedEnd, request),
    );
  }

  /** Builds the plan from `base`, the committed extents up to `scannedEnd`. */
  #planOver(
    base: readonly Extent[],
    scannedEnd: number,
    { active, offset, bytes }: ReadRequest,
  ): ReadPiece[] | undefined {
    const end = Math.min(offset + bytes, active.size);
    if (baseEnd(active, end) > Math.max(scannedEnd, offset)) return undefined;
    if (end <= offset) return [];
    const plan = new RangeMap<Extent | DirtyChunk>();
    const visible = baseEnd(active, end);
    for (const extent of base) {
      const start = Math.max(extent.offset, offset);
      const stop = Math.min(extent.offset + extent.bytes, visible);
      if (start < stop) plan.set(start, stop, extent);
    }
    const { committing, current } = active;
    if (committing !== undefined) {
      for (const { start, end: stop, value } of committing.ranges.within(
        offset,
        Math.min(end, current?.cutOffset ?? Infinity),
      )) {
        plan.set(start, stop, value);
      }
    }
    if (current !== undefined) {
      for (const { start, end: stop, value } of current.ranges.within(offset, end)) plan.set(start, stop, value);
    }
    return this.#pieces(plan, offset, end);
  }

  #pieces(plan: RangeMap<Extent | DirtyChunk>, offset: number, end: number): ReadPiece[] {
    const pieces: ReadPiece[] = [];
    let at = offset;
    for (const { start, end: stop, value } of plan.ranges) {
      zeros(pieces, start - at);
      pieces.push('kind' in value ? extentPiece(value, start, stop) : chunkPiece(value, start, stop));
      at = stop;
    }
    zeros(pieces, end - at);
    this.#pieceFetcher.pin(pieces);
    return pieces;
  }
}

/** Returns the end of the committed content that write buffers do not hide, or `end` if that is less. */
function baseEnd(active: ActiveInode, end: number): number {
  return Math.min(
    end,
    active.row.size,
    active.committing?.cutOffset ?? Infinity,
    active.current?.cutOffset ?? Infinity,
  );
}

function chunkPiece(chunk: DirtyChunk, start: number, stop: number): ReadPiece {
  const skip = start - chunk.base;
  // The data is copied, because the buffer may be overwritten or reused before the reply is sent.
  if (chunk.buffer !== undefined) return Buffer.from(chunk.buffer.subarray(skip, skip + stop - start));
  if (chunk.stored === undefined) throw new OperatingError('EIO', 'the data written to this range is lost');
  return {
    blob: chunk.stored.location.blob,
    blobOffset: start - chunk.storedFrom,
    bytes: stop - start,
    extent: undefined,
  };
}

/** Leaves index errors for the real read to report, and rethrows programmer errors. */
function leaveToRead(thrown: unknown): void {
  if (!(thrown instanceof OperatingError || thrown instanceof DecodeError)) throw thrown;
}
