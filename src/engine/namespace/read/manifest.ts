/**
 * Finds committed extents for readers. A file's list of extents is its manifest. It is read from the index one range at
 * a time and cached until the content changes. A sequential reader thus reads the index once in many reads, and a
 * random reader of a file with few or large extents soon not at all. A random reader of a file with many small extents
 * reads only the rows that it needs.
 */
import { Buffer } from 'node:buffer';
import { LRUCache } from 'lru-cache';
import { when, type Awaitable } from '../../../base/async/awaitable.js';
import { KiB, MiB } from '../../../base/limits.js';
import type { IndexStore } from '../../../metadata/index/api/index-store.js';
import type { Extent } from '../../../metadata/index/schema/extent-row.js';
import { extentRange } from '../../../metadata/index/schema/tables.js';
import { extentOfRow, readExtentsBackwards, onlyExtent } from '../content/content.js';
import type { ActiveInode } from '../inodes/active-inode.js';
import { RangeMap, type MappedRange } from '../../../base/data/range-map.js';
import { EXTENT_RANGE_ROWS } from '../limits.js';

/** The size of the cache of extent lists. Inline data counts in full. */
const EXTENT_CACHE_BYTES_MAX = 4 * MiB;

/** All extents that overlap `start` … `end`. */
interface Found {
  readonly start: number;
  readonly end: number;
  readonly extents: readonly Extent[];
}

/** Measured V8 heap sizes: of a file with its inode, a range, an extent, and an inline extent without its data. */
const FILE_OBJECT_BYTES = 800;
const RANGE_OBJECT_BYTES = 64;
const EXTENT_OBJECT_BYTES = 128;
const INLINE_OBJECT_BYTES = 200;
/** The cached manifest of one file is dropped when it exceeds this. */
const FILE_BYTES_MAX = EXTENT_CACHE_BYTES_MAX / 2;
/**
 * If extents are this large and the file has not changed during CALM_SCANS scans, a random reader fetches many extents
 * at once.
 */
const LARGE_EXTENT_BYTES = MiB;
const CALM_SCANS = 4;
const SMALL_BUFFER_BYTES = 8 * KiB;

/** Copies inline data that is a view into a large log buffer, which the cache would otherwise keep alive. */
function kept(extent: Extent): Extent {
  if (extent.kind === 'blob' || extent.data.buffer.byteLength <= 2 * Math.max(extent.bytes, SMALL_BUFFER_BYTES)) {
    return extent;
  }
  // A copy in Node's pool would keep 64 KiB alive.
  const data = Buffer.allocUnsafeSlow(extent.data.length);
  data.set(extent.data);
  return { ...extent, data };
}

/** The cached extents of some ranges of a content. */
export class KnownExtents {
  /** Undefined marks a hole. */
  readonly #ranges = new RangeMap<Extent | undefined>();
  /** The estimated memory use. */
  bytes = FILE_OBJECT_BYTES;

  /** Yields the cached ranges from `at` to `end`, up to the first gap. */
  *#onwards(at: number, end: number): Generator<MappedRange<Extent | undefined>> {
    for (const range of this.#ranges.within(at, end)) {
      if (range.start > at) return;
      yield range;
      at = range.end;
    }
  }

  /** Appends the cached extents from `at` to `end` to `found`, and returns the offset at which the cache ends. */
  gather(at: number, end: number, found: Extent[]): number {
    let reached = at;
    for (const range of this.#onwards(at, end)) {
      if (range.value !== undefined) found.push(range.value);
      reached = range.end;
    }
    return reached;
  }

  /** Yields the cached extents from `at` on, up to the first gap. */
  *from(at: number): Generator<Extent> {
    for (const { value } of this.#onwards(at, Infinity)) {
      if (value !== undefined) yield value;
    }
  }

  /** Returns true if the byte before `at` is cached. */
  reaches(at: number): boolean {
    return at > 0 && this.gather(at - 1, at, []) === at;
  }

  add({ start, end, extents }: Found): void {
    let at = start;
    for (const extent of extents) {
      if (extent.offset > at) this.#put(at, extent.offset, undefined);
      at = extent.offset + extent.bytes;
      this.#put(extent.offset, at, kept(extent));
      this.bytes += EXTENT_OBJECT_BYTES + (extent.kind === 'inline' ? INLINE_OBJECT_BYTES + extent.bytes : 0);
    }
    if (at < end) this.#put(at, end, undefined);
  }

  #put(start: number, end: number, value: Extent | undefined): void {
    this.#ranges.set(start, end, value);
    this.bytes += RANGE_OBJECT_BYTES;
  }
}

/** The cached extents of one version of a live file's content. */
class Known extends KnownExtents {
  scans = 0;

  /** @param extentBytes the mean size of the extents read last, or Infinity if there were none */
  constructor(
    readonly active: ActiveInode,
    readonly version: number,
    public extentBytes: number,
  ) {
    super();
  }

  get current(): boolean {
    return this.version === this.active.contentVersion;
  }

  override add(found: Found): void {
    super.add(found);
    const { extents } = found;
    this.extentBytes =
      extents.length === 0 ? Infinity : extents.reduce((sum, { bytes }) => sum + bytes, 0) / extents.length;
    this.scans++;
  }
}

export class Manifests {
  readonly #index: IndexStore;
  readonly #known = new LRUCache<number, Known>({
    maxSize: EXTENT_CACHE_BYTES_MAX,
    sizeCalculation: ({ bytes }) => bytes,
  });

  constructor(index: IndexStore) {
    this.#index = index;
  }

  /**
   * Returns the extents that overlap `start` … `end`, in order. If the content changed meanwhile it returns undefined,
   * and the caller retries.
   * @param onwards true if the reader is sequential and will want what follows
   */
  find(active: ActiveInode, start: number, end: number, onwards: boolean): Awaitable<Extent[] | undefined> {
    if (start > 0 || end < active.row.size || this.#known.has(active.ino)) {
      return this.#findOn(this.#of(active), start, end, onwards, []);
    }
    // A small file that is read whole stays in the kernel's cache, so nothing is cached here.
    const version = active.contentVersion;
    return when(onlyExtent(this.#index, active.row), (only) => {
      if (active.contentVersion !== version) return undefined;
      return only === undefined ? this.#findOn(this.#of(active), start, end, onwards, []) : [only];
    });
  }

  /** @param found the extents before `from` */
  #findOn(known: Known, from: number, end: number, onwards: boolean, found: Extent[]): Awaitable<Extent[] | undefined> {
    const at = known.gather(from, end, found);
    if (at >= end) return found;
    return when(this.#scan(known, at, end, onwards), (scanned) => {
      if (!known.current) return undefined;
      known.add(scanned);
      // The cache measures only new entries, and this one may have grown too large to keep.
      this.#known.delete(known.active.ino);
      this.#known.set(known.active.ino, known);
      return this.#findOn(known, at, end, onwards, found);
    });
  }

  /** Returns the cached extents that extend past `start`, in order. */
  known(active: ActiveInode, start: number): Iterable<Extent> {
    const known = this.#known.get(active.ino);
    return known?.active === active && known.current ? known.from(start) : [];
  }

  #of(active: ActiveInode): Known {
    const known = this.#known.get(active.ino);
    if (known?.active !== active) return new Known(active, active.contentVersion, Infinity);
    return known.current && known.bytes <= FILE_BYTES_MAX
      ? known
      : new Known(active, active.contentVersion, known.extentBytes);
  }

  /** Reads extents from `at` up to at least `end`, unless there are very many. */
  #scan(known: Known, at: number, end: number, onwards: boolean): Awaitable<Found> {
    const { active, extentBytes } = known;
    const few = active.row.allocatedBytes <= extentBytes * EXTENT_RANGE_ROWS;
    const large = extentBytes >= LARGE_EXTENT_BYTES && known.scans >= CALM_SCANS;
    const expected = few || large || onwards ? Infinity : Math.ceil((end - at) / extentBytes) + 1;
    const exact = expected < EXTENT_RANGE_ROWS ? this.#exactly(active, at, end, expected) : undefined;
    return when(exact ?? (at === 0 ? this.#only(active) : undefined), (some) => some ?? this.#widely(known, at));
  }

  #exactly({ ino, row }: ActiveInode, at: number, end: number, limit: number): Awaitable<Found | undefined> {
    return when(readExtentsBackwards(this.#index, { ino, generation: row.generation }, at, end, limit), (extents) => {
      if (extents === undefined) return undefined;
      const latest = extents.at(-1);
      return {
        start: extents.length < limit ? 0 : Math.min(at, extents[0]?.offset ?? at),
        end: Math.max(end, latest === undefined ? 0 : latest.offset + latest.bytes),
        extents,
      };
    });
  }

  #only({ row }: ActiveInode): Awaitable<Found | undefined> {
    return when(onlyExtent(this.#index, row), (only) => only && { start: 0, end: Infinity, extents: [only] });
  }

  /**
   * Reads the extents from `at` on, and those before it unless they are cached, because the last of those may extend
   * past `at`.
   */
  #widely(known: Known, at: number): Awaitable<Found> {
    const { ino, row } = known.active;
    const reached = at === 0 || known.reaches(at);
    const behind = reached ? [] : this.#index.scan(extentRange(ino, row.generation, 0, at, EXTENT_RANGE_ROWS, true));
    return when(behind, (back) =>
      when(this.#index.scan(extentRange(ino, row.generation, at, undefined, EXTENT_RANGE_ROWS)), (rows) => {
        const before = back.reverse().map(extentOfRow);
        const extents = [...before, ...rows.map(extentOfRow)];
        const latest = extents.at(-1);
        const start = back.length < EXTENT_RANGE_ROWS ? 0 : Math.min(at, before[0]?.offset ?? at);
        return {
          start: reached ? at : start,
          end: rows.length < EXTENT_RANGE_ROWS || latest === undefined ? Infinity : latest.offset + latest.bytes,
          extents,
        };
      }),
    );
  }
}
