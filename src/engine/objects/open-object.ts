/**
 * Reads one version of an object. It holds the inode, which keeps the content if the key is replaced or deleted. It
 * also pins the blobs of the range before the first byte, which keeps the content if the mount overwrites the file in
 * place (I5). It never sees uncommitted writes.
 */
import { Buffer } from 'node:buffer';
import type { NamespaceDependencies } from '../namespace/dependencies.js';
import type { Clock } from '../../base/async/clock.js';
import type { BlobId } from '../../base/data/ids.js';
import { refuse } from '../../base/errors.js';
import { MiB, KiB } from '../../base/limits.js';
import { decodeLocationRow } from '../../metadata/index/schema/blob-rows.js';
import { sliceExtent, type Extent } from '../../metadata/index/schema/extent-row.js';
import type { InodeRow } from '../../metadata/index/schema/inode-row.js';
import { decodeObjectParts, objectPartsKey } from '../../metadata/index/schema/object-rows.js';
import { extentRange, freeKey } from '../../metadata/index/schema/tables.js';
import type { PinnedRange } from '../../data/storage/api/direct.js';
import type { Storage } from '../../data/storage/api/storage.js';
import { decodeLocation } from '../../data/storage/format/location-codec.js';
import type { Activity } from '../namespace/api/activity.js';
import {
  ObjectError,
  type ObjectInfo,
  type ObjectPart,
  type ObjectRange,
  type ObjectReader,
} from '../namespace/api/object-store.js';
import { extentOfRow } from '../namespace/content/content.js';
import type { ActiveInode } from '../namespace/inodes/active-inode.js';
import { DirectRange, type RangeSource } from '../namespace/read/direct-range.js';
import { BlobGone, type Fetched, type FetchHint } from '../namespace/read/fetcher.js';
import { LocatedRange } from '../namespace/read/located-range.js';
import { ignoreOptionalStep, ignoreUntilRetry } from '../../base/expected-errors.js';

/**
 * A reader of objects holds one piece while its client takes it. Only this many readers get full pieces, and the others
 * small ones.
 */
export const OBJECT_FULL_PIECES_MAX = 48;
export const OBJECT_SMALL_PIECE_BYTES = 64 * KiB;
/** The extents that a reader of an object pins in advance, at about 100 bytes each. As full blobs they cover 64 GiB. */
const OBJECT_EXTENTS_MAX = 8192;
/** The inline data among those extents. */
const OBJECT_INLINE_BYTES_MAX = 1 * MiB;
const PIECE_BYTES = 1 * MiB;
const ZEROS = Buffer.alloc(PIECE_BYTES);
/** The extents that are read under the lock at a time. Inline ones may take 128 KiB each. */
const SCAN_ROWS = 32;
/** The fetcher uses its cache only for a known extent. */
const UNCACHED: FetchHint = { extent: undefined, access: 'random' };

export interface OpenObjectOptions extends Pick<
  NamespaceDependencies,
  'metadataStore' | 'activeInodes' | 'fetcher' | 'pins'
> {
  readonly activity: Pick<Activity, 'during'>;
  readonly storage: Pick<Storage, 'read' | 'sourceOf'>;
  /** Counts the full pieces that all readers hold. */
  readonly fullPieces: { count: number };
  readonly clock: Pick<Clock, 'yield'>;
}

function* zeros(bytes: number): Generator<Uint8Array> {
  for (let left = bytes; left > 0; left -= PIECE_BYTES) yield ZEROS.subarray(0, Math.min(left, PIECE_BYTES));
}

export class OpenObject implements ObjectReader {
  readonly #options: OpenObjectOptions;
  /** Undefined after `close`. */
  #active: ActiveInode | undefined;

  /** The caller holds the lock of the `MetadataStore`, and `row` is the committed one. */
  constructor(
    options: OpenObjectOptions,
    readonly row: InodeRow,
    readonly info: ObjectInfo,
  ) {
    this.#options = options;
    // A directory has no content, and may be removed at any time.
    if ((info.customerKey?.storedBytes ?? info.size) === 0) return;
    this.#active = options.activeInodes.get(row.ino) ?? options.activeInodes.adopt(row);
    this.#active.holds++;
    this.#active.readers++;
  }

  /** @throws ObjectError ObjectChanged unless `now` has the content that was opened */
  unchanged(now: InodeRow | undefined): InodeRow {
    if (now?.changes !== this.row.changes) {
      throw new ObjectError('ObjectChanged', 'the file was written to while it was being read');
    }
    return now;
  }

  async parts(): Promise<readonly ObjectPart[]> {
    const { metadataStore } = this.#options;
    if (this.info.upload === 0) return [];
    const value = await metadataStore.index.get(objectPartsKey(this.row.ino));
    this.unchanged(await metadataStore.inode(this.row.ino));
    return value === undefined ? [] : decodeObjectParts(value);
  }

  async *read(start: number, end: number, isUncached = false): AsyncGenerator<Uint8Array, void, undefined> {
    for (let at = start; at < end;) {
      const extents: Extent[] = [];
      try {
        const reached = await this.#pin(extents, at, end);
        for (const extent of extents) {
          yield* zeros(extent.offset - at);
          if (extent.kind === 'inline') yield extent.data;
          else yield* this.#blobPieces(extent, extents, end - start, isUncached);
          at = extent.offset + extent.bytes;
        }
        yield* zeros(reached - at);
        at = reached;
      } finally {
        for (const extent of extents) {
          if (extent.kind === 'blob') this.#options.pins.unpin(extent.blob);
        }
      }
    }
  }

  readDirectly(start: number, end: number): ObjectRange {
    return new DirectRange(this.#rangeSource(), start, end);
  }

  readonly pinRange = (start: number, end: number): PinnedRange => {
    const { activity, metadataStore, storage } = this.#options;
    return new LocatedRange(
      {
        ...this.#rangeSource(),
        sourceOf: async ({ blob }, bytes) =>
          activity.during(() => metadataStore.locations.sourceOf(blob, bytes, storage).catch(ignoreOptionalStep)),
      },
      start,
      end,
    );
  };

  #rangeSource(): RangeSource {
    const { pins, activity, fetcher } = this.#options;
    const load = ({ blob, blobOffset }: Extent & { kind: 'blob' }, into: Uint8Array): Promise<void> =>
      fetcher.load(blob, blobOffset, into).catch((error: unknown) => this.#loadQueued(error, blob, blobOffset, into));
    const pin = (extents: Extent[], from: number, to: number): Promise<number> => this.#pin(extents, from, to);
    return { pins, pin, load: async (extent, into) => activity.during(() => load(extent, into)) };
  }

  /**
   * Adds the extents from `start` on to `extents`, and pins their blobs. Returns the offset up to which the list is
   * complete.
   */
  async #pin(extents: Extent[], start: number, end: number): Promise<number> {
    const { metadataStore, pins, clock } = this.#options;
    let at = start;
    let inlineBytes = 0;
    const step = async (): Promise<void> => {
      const { ino, generation } = this.unchanged(await metadataStore.inode(this.row.ino));
      const before = at === 0 ? [] : await metadataStore.index.scan(extentRange(ino, generation, 0, at, 1, true));
      const rows = await metadataStore.index.scan(extentRange(ino, generation, at, end, SCAN_ROWS));
      for (const whole of [...before, ...rows].map(extentOfRow)) {
        const stop = Math.min(whole.offset + whole.bytes, end);
        if (stop <= at) continue;
        const extent = sliceExtent(whole, Math.max(whole.offset, at), stop);
        if (extent.kind === 'blob') pins.pin(extent.blob);
        else inlineBytes += extent.bytes;
        extents.push(extent);
        at = stop;
      }
      if (rows.length < SCAN_ROWS) at = end;
    };
    for (;;) {
      await metadataStore.exclusively(step);
      if (at === end || extents.length >= OBJECT_EXTENTS_MAX || inlineBytes >= OBJECT_INLINE_BYTES_MAX) return at;
      await clock.yield();
    }
  }

  /**
   * @param rangeBytes the length of the range. The client has asked for all of it, so the read-ahead needs no further
   * evidence.
   */
  async *#blobPieces(
    extent: Extent & { kind: 'blob' },
    all: readonly Extent[],
    rangeBytes: number,
    isUncached: boolean,
  ): AsyncGenerator<Uint8Array, void, undefined> {
    const { activity, fetcher, fullPieces } = this.#options;
    const inBlob = { offset: extent.blobOffset, bytes: extent.bytes };
    const hint: FetchHint = isUncached ? UNCACHED : { extent: inBlob, access: 'sequential' };
    for (let done = 0; done < extent.bytes;) {
      const bytes = Math.min(
        fullPieces.count < OBJECT_FULL_PIECES_MAX ? PIECE_BYTES : OBJECT_SMALL_PIECE_BYTES,
        extent.bytes - done,
      );
      const full = Number(bytes > OBJECT_SMALL_PIECE_BYTES);
      let fetched: Fetched | undefined;
      fullPieces.count += full;
      try {
        const fetching = activity.during(() => this.#fetch(extent.blob, extent.blobOffset + done, bytes, hint));
        const readsAhead = !isUncached && (full === 1 || done === 0);
        if (readsAhead) fetcher.readAhead.advance(all, extent.offset + extent.bytes, rangeBytes);
        fetched = await fetching;
        yield* fetched.pieces;
      } finally {
        fetched?.release();
        fullPieces.count -= full;
      }
      done += bytes;
    }
  }

  async #fetch(blob: BlobId, offset: number, bytes: number, hint: FetchHint): Promise<Fetched> {
    try {
      return await this.#options.fetcher.fetch(blob, offset, bytes, hint);
    } catch (error) {
      const piece = Buffer.allocUnsafeSlow(bytes);
      await this.#loadQueued(error, blob, offset, piece);
      return { pieces: [piece], release: () => undefined };
    }
  }

  /**
   * Reads a blob that has lost its last reference, and that the pin keeps in the collector's queue.
   * @throws any other `failure`
   */
  async #loadQueued(failure: unknown, blob: BlobId, offset: number, into: Uint8Array): Promise<void> {
    const { metadataStore, storage } = this.#options;
    if (!(failure instanceof BlobGone)) throw failure;
    const queued =
      (await metadataStore.index.get(freeKey(blob, 0))) ?? refuse('EIO', `the index has no location of blob ${blob}`);
    await storage.read(decodeLocation(decodeLocationRow(queued)), offset, into);
  }

  async close(): Promise<void> {
    const active = this.#active;
    if (active === undefined) return;
    this.#active = undefined;
    active.holds--;
    active.readers--;
    // If the removal of a deleted file fails, `ActiveInodes` tries it again later.
    await this.#options.activeInodes.settle(active)?.catch(ignoreUntilRetry);
  }
}
