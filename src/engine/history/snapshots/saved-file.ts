/**
 * Reads the content of one file of a snapshot, and remembers its extents. The bytes of a snapshot never change, but a
 * repack may move them to another blob. A remembered extent is therefore either right, or its blob has no row and the
 * read starts again. A blob is pinned before its location is looked up, so the collector cannot free one that is found
 * (I5).
 */
import { withFinally, when, type Awaitable } from '../../../base/async/awaitable.js';
import type { Clock } from '../../../base/async/clock.js';
import { OperatingError, refuse } from '../../../base/errors.js';
import { MiB } from '../../../base/limits.js';
import type { Extent } from '../../../metadata/index/schema/extent-row.js';
import type { InodeRow } from '../../../metadata/index/schema/inode-row.js';
import type { OffsetSpan } from '../../namespace/content/saved-ranges.js';
import { SNAPSHOT_CACHE_BYTES_MAX } from '../limits.js';
import { BlobGone, type Fetched } from '../../namespace/read/fetcher.js';
import { KnownExtents } from '../../namespace/read/manifest.js';
import {
  extentPiece,
  noteRead,
  zeros,
  type ReadPattern,
  type ReadPiece,
  type PieceFetcher,
  type ReadHistory,
} from '../../namespace/read/pieces.js';
import type { Extents } from './saved-state.js';

/** A read is repeated if a repack has replaced one of its blobs. */
const READ_TRIES_MAX = 8;
/** A random reader looks up the extents of an aligned range of this size, which has eight if they are full blobs. */
const WINDOW_BYTES = 64 * MiB;

/** What a `SavedFile` needs from the reader of its snapshot. */
export interface SavedFileSource {
  readonly pieces: PieceFetcher;
  readonly clock: Pick<Clock, 'yield'>;
  /** See `SavedState.wholeExtent`. */
  wholeExtent(row: InodeRow): Awaitable<Extent | undefined>;
  /** Returns the first extents in a range. */
  extents(row: InodeRow, range: OffsetSpan): Promise<Extents>;
  /** Is called when `SavedFile.bytes` has changed. */
  resized(file: SavedFile): void;
}

export class SavedFile {
  #known: KnownExtents | undefined;
  /** True if a window has more extents than one lookup returns. A random reader then looks up only what it reads. */
  #isFragmented = false;
  /** A snapshot's files have no handles of their own, so all readers of a file share this. */
  readonly #history: ReadHistory = { expectedOffset: 0, nearReads: 0, sequentialBytes: 0 };

  constructor(
    private readonly source: SavedFileSource,
    readonly row: InodeRow,
  ) {}

  /** The estimated memory use of the remembered extents. */
  get bytes(): number {
    return this.#known?.bytes ?? 0;
  }

  async read(offset: number, bytes: number): Promise<Fetched> {
    const range = { start: offset, end: Math.min(offset + bytes, this.row.size) };
    if (offset === 0) {
      this.#history.sequentialBytes = 0;
      this.#history.nearReads = 0;
      this.#history.expectedOffset = 0;
    }
    const pattern = noteRead(this.#history, offset, bytes);
    for (let tries = 1; ; tries++) {
      const mayBeOutdated = tries === 1 && this.#known !== undefined;
      try {
        return await when(this.#find(range, pattern.onwards), (extents) => this.#fetch(extents, range, pattern));
      } catch (error) {
        this.#known = undefined;
        // Data that was given up may have been restored since its extent was remembered.
        if (!(error instanceof BlobGone || (mayBeOutdated && error instanceof OperatingError))) throw error;
        if (tries === READ_TRIES_MAX) {
          refuse('EIO', `inode ${this.row.ino} of the snapshot refers to a blob that is missing from the index`);
        }
      }
    }
  }

  /** Returns the extents that overlap a range, in order. */
  #find({ start, end }: OffsetSpan, onwards: boolean): Awaitable<Extent[]> {
    const found: Extent[] = [];
    // A small file that is read whole stays in the kernel's cache, so nothing is remembered of it.
    if (start === 0 && end === this.row.size && end > 0 && this.#known === undefined) {
      return when(this.source.wholeExtent(this.row), (whole) =>
        whole ? [whole] : this.#lookUp({ start, end }, onwards, found),
      );
    }
    const at = this.#known?.gather(start, end, found) ?? start;
    return at >= end ? found : this.#lookUp({ start: at, end }, onwards, found);
  }

  /** @param found the extents before the range */
  async #lookUp({ start, end }: OffsetSpan, onwards: boolean, found: Extent[]): Promise<Extent[]> {
    const { source, row } = this;
    let at = start;
    for (;;) {
      const asked = this.#rangeAround({ start: at, end }, onwards);
      const { extents, end: reached } = await source.extents(row, asked);
      if (!onwards && reached < asked.end) this.#isFragmented = true;
      const known =
        this.#known !== undefined && this.#known.bytes <= SNAPSHOT_CACHE_BYTES_MAX / 2
          ? this.#known
          : new KnownExtents();
      known.add({ start: asked.start, end: reached, extents });
      this.#known = known;
      source.resized(this);
      at = known.gather(at, end, found);
      if (at >= end) return found;
      await source.clock.yield();
    }
  }

  #rangeAround(range: OffsetSpan, onwards: boolean): OffsetSpan {
    const { size } = this.row;
    if (onwards) return { start: range.start, end: size };
    const start = range.start - (range.start % WINDOW_BYTES);
    return this.#isFragmented ? range : { start, end: Math.min(size, start + WINDOW_BYTES) };
  }

  #fetch(extents: readonly Extent[], { start, end }: OffsetSpan, { access, steady }: ReadPattern): Awaitable<Fetched> {
    const fetcher = this.source.pieces;
    const pieces: ReadPiece[] = [];
    let at = start;
    for (const extent of extents) {
      // Extents from different lookups may overlap, and then hold the same bytes.
      const from = Math.max(extent.offset, at);
      const to = Math.min(extent.offset + extent.bytes, end);
      if (from >= to) continue;
      zeros(pieces, from - at);
      pieces.push(extentPiece(extent, from, to));
      at = to;
    }
    zeros(pieces, end - at);
    fetcher.pin(pieces);
    if (!steady) return fetcher.fetch(pieces, access);
    return withFinally(
      () => fetcher.fetch(pieces, access),
      () => {
        fetcher.readAhead(this.#known?.from(end) ?? [], end, this.#history);
      },
    );
  }
}
