/**
 * Joins the small extents of files that were written page by page, such as databases and disk images, which otherwise
 * read sequentially at a fraction of the disks' rate. A write queues the window of each small extent in the index, and
 * the data of a window with many is rewritten into one blob (pack-store.ts). File contents never change, and an extent
 * that changes meanwhile is left alone.
 */
import { Buffer } from 'node:buffer';
import type { CoreDependencies } from '../inodes/core-dependencies.js';
import { OperatingError } from '../../../base/errors.js';
import { CHANGE_STEP_ROWS, MiB } from '../../../base/limits.js';
import type { Row } from '../../../metadata/index/api/index-store.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import type { BlobExtent, Extent } from '../../../metadata/index/schema/extent-row.js';
import { extentRange, parseExtentKey, tableRange, TABLES } from '../../../metadata/index/schema/tables.js';
import type { BackReference, FragmentedWindow } from '../../../metadata/index/schema/usage-rows.js';
import { extentOfRow } from '../content/content.js';
import { countBlobUses } from '../content/kept-blobs.js';
import { readBlobUsage } from '../transactions/usage-change.js';
import { readBackReferences } from '../usage/back-references.js';
import { packedRow, type Packed, type PackStore } from './pack-store.js';
import { FRAGMENTS_MIN, FRAGMENTS_PER_RUN_MIN, PACK_EXTENTS_MAX } from '../limits.js';

/**
 * The most that one pass defragments, in bytes and as a share of the free and reclaimable space. The old blobs are
 * freed only later.
 */
const DEFRAGMENTED_BYTES_MAX = 1024 * MiB;
const DEFRAGMENTED_FREE_SHARE = 0.25;
/** Data that shares more than this fraction with copies of the file is not defragmented. */
const SHARED_BYTES_SHARE = 0.25;
/** The extents that the defragmenter reads concurrently. */
const REPACK_READS_MAX = 16;
/** The pause between two steps of the defragmenter. A step takes a few milliseconds. */
const REPACK_PAUSE_MS = 5;

export interface DefragmenterOptions extends Pick<
  CoreDependencies,
  'metadataStore' | 'storage' | 'space' | 'pins' | 'clock' | 'stopped'
> {
  readonly packs: PackStore;
  /** Called between two steps. */
  readonly between: () => Promise<void>;
}

/** The windows of files that a pass has defragmented, and their bytes. */
export interface Defragmented {
  windows: number;
  windowBytes: number;
}

export class Defragmenter {
  readonly #options: DefragmenterOptions;
  /**
   * The key at which the last pass reached its limit. The next one starts there, so that busy files do not use up every
   * pass.
   */
  #from: Buffer | undefined;

  constructor(options: DefragmenterOptions) {
    this.#options = options;
  }

  async run(): Promise<Defragmented> {
    const { metadataStore, space, clock, between } = this.#options;
    const done = { windows: 0, windowBytes: 0 };
    const table = tableRange(TABLES.fragmentedWindow, CHANGE_STEP_ROWS);
    const range = { ...table, start: this.#from ?? table.start };
    this.#from = undefined;
    let bytesMax: number | undefined;
    for await (const rows of pages(metadataStore.index, range)) {
      bytesMax ??= Math.min(DEFRAGMENTED_BYTES_MAX, (await space.capacity()).availableBytes * DEFRAGMENTED_FREE_SHARE);
      const finished: Buffer[] = [];
      for (const { key } of rows) {
        if (!(await this.#tryDefragment(key, bytesMax, done))) continue;
        finished.push(key);
        await clock.yield();
      }
      await metadataStore.cleanUp((change) => {
        for (const key of finished) change.delete(key);
      });
      if (this.#isOver) break;
      await clock.sleep(REPACK_PAUSE_MS);
      await between();
    }
    return done;
  }

  get #isOver(): boolean {
    return this.#from !== undefined || this.#options.stopped();
  }

  /** Returns true if the window can leave the queue. */
  async #tryDefragment(key: Buffer, bytesMax: number, done: Defragmented): Promise<boolean> {
    const { metadataStore } = this.#options;
    const window = this.#isOver
      ? undefined
      : metadataStore.unlessDamaged('a fragmented window', () => parseExtentKey(key));
    if (window === undefined) return false;
    const outcome = await metadataStore.unlessDamaged(`inode ${window.ino}`, () =>
      this.#defragment(window, bytesMax, done),
    );
    if (outcome === 'limit') this.#from = Buffer.from(key);
    return outcome === 'done';
  }

  async #defragment(
    window: FragmentedWindow,
    bytesMax: number,
    done: Defragmented,
  ): Promise<'done' | 'limit' | 'later'> {
    const { metadataStore, clock, stopped, between, storage } = this.#options;
    // A deleted or replaced content is already being dropped in steps.
    if ((await metadataStore.inode(window.ino))?.generation !== window.generation) return 'done';
    const end = window.offset + storage.blobBytesMax;
    let isComplete = true;
    // A window with very many extents takes several rounds.
    for (let from = window.offset; from < end;) {
      const fromMs = clock.monotonicMs();
      if (stopped()) return 'later';
      const rows = await this.#extents(window, from, end);
      const last = rows.length < PACK_EXTENTS_MAX ? undefined : rows.at(-1);
      const isFirst = from === window.offset;
      from = last === undefined ? end : endOf(last);
      if (!(await this.#isWorthIt(window, rows.map(extentOfRow), isFirst && last === undefined))) continue;
      if (done.windowBytes + storage.blobBytesMax > bytesMax) return 'limit';
      const packed = await this.#read(rows);
      const isStored = packed.length > 0 && !stopped() && (await this.#options.packs.store(packed));
      isComplete &&= isStored;
      done.windows++;
      done.windowBytes += packed.reduce((sum, { data }) => sum + data.length, 0);
      // The pause leaves half of the time to other work.
      await clock.sleep(Math.max(REPACK_PAUSE_MS, clock.monotonicMs() - fromMs));
      await between();
    }
    return isComplete ? 'done' : 'later';
  }

  /** Returns the current extents that begin in the range, at most PACK_EXTENTS_MAX. */
  async #extents({ ino, generation }: FragmentedWindow, start: number, end: number): Promise<Row[]> {
    const { metadataStore, clock } = this.#options;
    const found: Row[] = [];
    for await (const rows of pages(
      metadataStore.index,
      extentRange(ino, generation, start, end, CHANGE_STEP_ROWS),
      clock,
    )) {
      found.push(...rows);
      if (found.length >= PACK_EXTENTS_MAX) break;
    }
    return found.slice(0, PACK_EXTENTS_MAX);
  }

  /** @param isWhole these are all extents of the window */
  async #isWorthIt(window: FragmentedWindow, extents: readonly Extent[], isWhole: boolean): Promise<boolean> {
    const { smallBytesMax } = this.#options.storage;
    const bytes = extents.reduce((sum, extent) => sum + extent.bytes, 0);
    // A window with less data than one small extent is left to the packer.
    if (bytes >= extents.length * smallBytesMax || (isWhole && bytes < smallBytesMax)) return false;
    if (extents.length < FRAGMENTS_MIN || extents.length < runsOf(extents) * FRAGMENTS_PER_RUN_MIN) return false;
    return (await this.#sharedBytes(window, extents)) <= bytes * SHARED_BYTES_SHARE;
  }

  /**
   * Returns the length of the extents whose data a copy uses too. They would take extra space once rewritten.
   * @throws DecodeError
   */
  async #sharedBytes({ ino, generation }: FragmentedWindow, extents: readonly Extent[]): Promise<number> {
    const { metadataStore, clock } = this.#options;
    const inBlobs = extents.filter((extent) => extent.kind === 'blob');
    const byBlob = Map.groupBy(inBlobs, ({ blob }) => blob);
    let sharedBytes = 0;
    for (const [blob, own] of byBlob) {
      const isAlone =
        (await countBlobUses(metadataStore.index, blob)) === 1 ||
        (await readBlobUsage(metadataStore.index, blob))?.state === 'plain';
      if (isAlone) continue;
      const references = await readBackReferences(metadataStore.index, blob, clock);
      const others = references.filter((other) => other.ino !== ino || other.generation !== generation);
      for (const extent of own) {
        if (others.some((other) => overlaps(other, extent))) sharedBytes += extent.bytes;
      }
      await clock.yield();
    }
    return sharedBytes;
  }

  /** Reads as many extents as fit in one blob. It skips unreadable ones, which are for heal to repair. */
  async #read(rows: readonly Row[]): Promise<Packed[]> {
    const { storage } = this.#options;
    const packed: Packed[] = [];
    let bytes = 0;
    for (let at = 0; at < rows.length; at += REPACK_READS_MAX) {
      const some = rows.slice(at, at + REPACK_READS_MAX).map((row) => ({ row, extent: extentOfRow(row) }));
      const contents = await Promise.all(some.map(({ extent }) => this.#contentOf(extent)));
      for (const [each, { row, extent }] of some.entries()) {
        const data = contents[each];
        if (data === undefined || bytes + data.length > storage.blobBytesMax) continue;
        packed.push(packedRow(row, data, bytes, extent.kind === 'blob' ? extent : undefined));
        bytes += data.length;
      }
    }
    return packed;
  }

  async #contentOf(extent: Extent): Promise<Buffer | undefined> {
    if (extent.kind === 'inline') return extent.data;
    const { metadataStore, storage, pins } = this.#options;
    pins.pin(extent.blob);
    try {
      const location = await metadataStore.locations.find(extent.blob);
      if (location === undefined) return undefined;
      const data = Buffer.allocUnsafe(extent.bytes);
      await metadataStore.locations.read(storage, location, extent.blobOffset, data);
      return data;
    } catch (error) {
      if (error instanceof OperatingError) return undefined;
      throw error;
    } finally {
      pins.unpin(extent.blob);
    }
  }
}

function overlaps({ extent: other }: BackReference, { blobOffset, bytes }: BlobExtent): boolean {
  return other.blobOffset < blobOffset + bytes && blobOffset < other.blobOffset + other.bytes;
}

/** Returns the offset at which an extent ends. */
function endOf(row: Row): number {
  const { offset, bytes } = extentOfRow(row);
  return offset + bytes;
}

/** Returns how many extents remain if adjacent ones are merged. Holes stay holes. */
function runsOf(extents: readonly Extent[]): number {
  let end: number | undefined;
  let runs = 0;
  for (const { offset, bytes } of extents) {
    if (offset !== end) runs++;
    end = offset + bytes;
  }
  return runs;
}
