/**
 * Cleans up after deletions and random writes. One slow scan of all extents finds sparse packs and fragmented files, and their live data is
 * rewritten into new blobs (pack-store.ts). An old blob is freed as usual (I5), once no index backup needs it (I14). File contents never
 * change, and an extent that changes meanwhile is left alone.
 */
import { Buffer } from 'node:buffer';
import type { CoreParts } from '../inodes/core-parts.js';
import { OperatingError } from '../../base/errors.js';
import type { BlobId } from '../../base/data/ids.js';
import { contentBytesOf } from '../../base/data/location.js';
import { CHANGE_STEP_ROWS } from '../../base/limits.js';
import type { Row } from '../../index/api/index-store.js';
import { compareKeys, keyAfter } from '../../index/kv/keys.js';
import { pages } from '../../index/kv/pages.js';
import type { Extent } from '../../index/schema/extent-row.js';
import { extentKey, extentRange, tableRange, TABLES } from '../../index/schema/tables.js';
import { extentOfRow } from '../content/content.js';
import { usesOf } from '../content/kept-blobs.js';
import { Fragments, type FragmentedFile } from './fragments.js';
import { packedRow, type Packed, type PackStore } from './pack-store.js';
import {
  CONVERT_EXTENTS_MAX,
  DEFRAGMENTED_BYTES_MAX,
  DEFRAGMENTED_FREE_SHARE,
  FRAGMENTS_MIN,
  FRAGMENTS_PER_RUN_MIN,
  PACK_BYTES_MAX,
  PACK_EXTENTS_MAX,
  REPACK_PAUSE_MS,
  REPACK_READS_MAX,
  SHARED_BYTES_SHARE,
} from '../limits.js';
import { sourceOf, type BlobRewriter, type Source } from './blob-rewriter.js';
import { blobUserOf, locationOf, type BlobUser } from './blob-users.js';
import { SparsePacks, type SparsePack } from './sparse-packs.js';

export interface RepackerOptions extends Pick<CoreParts, 'metadataStore' | 'storage' | 'space' | 'pins' | 'clock' | 'stopped'> {
  readonly packs: PackStore;
  readonly rewriter: BlobRewriter;
  /** Called between two steps. */
  readonly between: () => Promise<void>;
}

/** The result of a scan. */
export interface Repacked {
  /** The sparse packs that were rewritten. */
  sparsePacks: number;
  /** The windows of files that were defragmented, and their bytes. */
  windows: number;
  windowBytes: number;
}

/** Bounds the defragmentation of one scan: it starts at key `from` and rewrites at most `bytesMax`. */
interface Limits {
  readonly from: Buffer | undefined;
  readonly bytesMax: number;
}

/** The extents of sparse packs that one pass over their files collects, at about 400 bytes each. */
const ROWS_MAX = 16_384;

export class Repacker {
  readonly #options: RepackerOptions;
  /** The key at which the last scan reached its limit. The next one starts there, so that busy files do not use up every scan. */
  #from: Buffer | undefined;

  constructor(options: RepackerOptions) {
    this.#options = options;
  }

  async run(): Promise<Repacked> {
    const { metadataStore, storage, clock, stopped, between, space } = this.#options;
    const done: Repacked = { sparsePacks: 0, windows: 0, windowBytes: 0 };
    const sparse = new SparsePacks(metadataStore, clock, storage.blobBytesMax);
    const fragments = new Fragments(storage.blobBytesMax, storage.smallBytesMax);
    const { usableFreeBytes } = await space.capacity();
    const limits = { from: this.#from, bytesMax: Math.min(DEFRAGMENTED_BYTES_MAX, usableFreeBytes * DEFRAGMENTED_FREE_SHARE) };
    this.#from = undefined;
    const packs: SparsePack[] = [];
    let extents = 0;
    let range = tableRange(TABLES.extent, CHANGE_STEP_ROWS);
    for (let ended = false; !ended && !stopped();) {
      const rows = await metadataStore.index.scan(range);
      const last = rows.at(-1);
      ended = last === undefined || rows.length < CHANGE_STEP_ROWS;
      for (const row of rows) {
        const extent = this.#readable(row);
        if (extent === undefined) continue;
        sparse.add(row.key, extent);
        const file = fragments.add(row.key, extent);
        if (file !== undefined) await this.#tryDefragment(file, limits, done);
      }
      const file = ended ? fragments.end() : undefined;
      if (file !== undefined) await this.#tryDefragment(file, limits, done);
      for await (const pack of sparse.found(ended)) {
        packs.push(pack);
        extents += pack.extents;
        if (extents < ROWS_MAX) continue;
        await this.#repack(packs.splice(0), done);
        extents = 0;
      }
      if (last !== undefined) range = { ...range, start: keyAfter(last.key) };
      await clock.sleep(REPACK_PAUSE_MS);
      await between();
    }
    await this.#repack(packs, done);
    return done;
  }

  /** Combines the live data of several packs. Extents that overlap go through the rewriter, so that they still share their data. */
  async #repack(packs: readonly SparsePack[], done: Repacked): Promise<void> {
    const { metadataStore, storage, rewriter, clock, stopped, between } = this.#options;
    const found = await this.#extentsOf(packs);
    const plain: Source[] = [];
    const shared = new Map<number, Source[]>();
    for (const [blob, users] of found) {
      const source = sourceOf(blob, users);
      if (source.bytes === users.reduce((sum, { extent }) => sum + extent.bytes, 0)) plain.push(source);
      else {
        const { number } = metadataStore.classes.get((await locationOf(metadataStore, blob))?.storageClass);
        if (shared.get(number)?.push(source) === undefined) shared.set(number, [source]);
        await clock.yield();
      }
    }
    for (const [storageClass, sources] of [[undefined, plain] as const, ...shared])
      for (const group of groupsOf(sources, storage.blobBytesMax)) {
        if (stopped()) return;
        done.sparsePacks += group.length;
        if (storageClass !== undefined) await rewriter.rewrite(group, storageClass);
        else await this.#store(await this.#read(group.flatMap(({ blob }) => found.get(blob) ?? [])));
        await between();
      }
  }

  /**
   * Returns the current extent rows of these packs. The packs of a randomly written file are spread all over it, so one pass finds them
   * all.
   */
  async #extentsOf(packs: readonly SparsePack[]): Promise<Map<BlobId, BlobUser[]>> {
    const { metadataStore, clock, stopped, between } = this.#options;
    const found = new Map<BlobId, BlobUser[]>(packs.map(({ blob }) => [blob, []]));
    for (const { firstKey, lastKey } of keyRangesOf(packs)) {
      const range = { ...tableRange(TABLES.extent, CHANGE_STEP_ROWS), start: firstKey, end: keyAfter(lastKey) };
      for await (const rows of pages(metadataStore.index, range, clock)) {
        if (stopped()) return found;
        for (const row of rows) {
          const extent = this.#readable(row);
          const own = extent?.kind === 'blob' ? found.get(extent.blob) : undefined;
          const user = own !== undefined && own.length < CONVERT_EXTENTS_MAX ? blobUserOf(metadataStore, row) : undefined;
          if (user !== undefined) own?.push(user);
        }
        await between();
      }
    }
    return found;
  }

  /** Returns undefined for a damaged row. Its blob then shows fewer extents than references, and is left alone too. */
  #readable(row: Row): Extent | undefined {
    return this.#options.metadataStore.unlessDamaged('an extent', () => extentOfRow(row));
  }

  async #tryDefragment(file: FragmentedFile, limits: Limits, done: Repacked): Promise<void> {
    await this.#options.metadataStore.unlessDamaged(`inode ${file.content.ino}`, () => this.#defragment(file, limits, done));
  }

  async #defragment(file: FragmentedFile, { from: firstKey, bytesMax }: Limits, done: Repacked): Promise<void> {
    const { metadataStore, clock, stopped, between, storage } = this.#options;
    const { ino, generation } = file.content;
    // A deleted or replaced content is already being dropped in steps.
    if ((await metadataStore.inode(ino))?.generation !== generation) return;
    for (const start of file.windows) {
      const key = extentKey(ino, generation, start);
      if (firstKey !== undefined && compareKeys(key, firstKey) < 0) continue;
      const end = start + storage.blobBytesMax;
      // A window with very many extents takes several rounds, and its extents may be gone since they were counted.
      for (let from = start; from < end;) {
        const fromMs = clock.monotonicMs();
        if (stopped()) return;
        if (done.windowBytes + storage.blobBytesMax > bytesMax) {
          this.#from ??= key;
          return;
        }
        const rows = await this.#extents(file, from, end);
        const last = rows.length < PACK_EXTENTS_MAX ? undefined : rows.at(-1);
        from = last === undefined ? end : endOf(last);
        if (!(await this.#isWorthIt(rows.map(extentOfRow), file))) continue;
        const packed = await this.#read(rows);
        await this.#store(packed);
        done.windows++;
        done.windowBytes += packed.reduce((sum, { data }) => sum + data.length, 0);
        // This leaves half of the time to other work.
        await clock.sleep(Math.max(REPACK_PAUSE_MS, clock.monotonicMs() - fromMs));
        await between();
      }
    }
  }

  /** Returns the current extents that begin in the range, at most PACK_EXTENTS_MAX. */
  async #extents({ content: { ino, generation } }: FragmentedFile, start: number, end: number): Promise<Row[]> {
    const { metadataStore, clock } = this.#options;
    const found: Row[] = [];
    for await (const rows of pages(metadataStore.index, extentRange(ino, generation, start, end, CHANGE_STEP_ROWS), clock)) {
      found.push(...rows);
      if (found.length >= PACK_EXTENTS_MAX) break;
    }
    return found.slice(0, PACK_EXTENTS_MAX);
  }

  async #isWorthIt(extents: readonly Extent[], file: FragmentedFile): Promise<boolean> {
    if (extents.length < FRAGMENTS_MIN || extents.length < runsOf(extents) * FRAGMENTS_PER_RUN_MIN) return false;
    return !(await this.#isShared(extents, file));
  }

  /**
   * Returns true if copies of the file share much of this data, which would take extra space once rewritten. A pack belongs to many files
   * without being shared, so it counts as shared only if this file uses most of it and others refer to it as often.
   */
  async #isShared(extents: readonly Extent[], { uses }: FragmentedFile): Promise<boolean> {
    const { metadataStore, clock } = this.#options;
    let bytes = 0;
    let sharedBytes = 0;
    const known = new Map<BlobId, boolean>();
    for (const [at, extent] of extents.entries()) {
      if (at % CHANGE_STEP_ROWS === 0) await clock.yield();
      bytes += extent.bytes;
      if (extent.kind === 'inline') continue;
      const { blob } = extent;
      let shared = known.get(blob);
      if (shared === undefined) {
        const use = uses.get(blob) ?? { extents: 1, bytes: extent.bytes };
        const references = await usesOf(metadataStore.index, blob);
        const location = await metadataStore.locations.find(blob);
        const blobBytes = location === undefined ? 0 : contentBytesOf(location);
        shared = blobBytes > PACK_BYTES_MAX ? references > use.extents : references >= 2 * use.extents && 2 * use.bytes >= blobBytes;
        known.set(blob, shared);
      }
      if (shared) sharedBytes += extent.bytes;
    }
    return sharedBytes > bytes * SHARED_BYTES_SHARE;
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
        packed.push(packedRow(row, data, bytes, extent.kind === 'blob' ? extent.blob : undefined));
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

  async #store(packed: readonly Packed[]): Promise<void> {
    if (packed.length > 0 && !this.#options.stopped()) await this.#options.packs.store(packed);
  }
}

/** Returns the key ranges that hold the extents of these packs, in order and without overlaps. */
function keyRangesOf(packs: readonly SparsePack[]): Pick<SparsePack, 'firstKey' | 'lastKey'>[] {
  const ranges: { firstKey: Buffer; lastKey: Buffer }[] = [];
  for (const { firstKey, lastKey } of [...packs].sort((a, b) => compareKeys(a.firstKey, b.firstKey))) {
    const last = ranges.at(-1);
    if (last === undefined || compareKeys(firstKey, last.lastKey) > 0) ranges.push({ firstKey, lastKey });
    else if (compareKeys(lastKey, last.lastKey) > 0) last.lastKey = lastKey;
  }
  return ranges;
}

/** Groups neighbouring packs whose live data fits in one blob. */
function groupsOf(packs: readonly Source[], blobBytesMax: number): Source[][] {
  const groups: Source[][] = [];
  for (const pack of packs) {
    const group = groups.at(-1);
    if (group !== undefined && fits(group, pack, blobBytesMax)) group.push(pack);
    else groups.push([pack]);
  }
  return groups;
}

function fits(group: readonly Source[], pack: Source, blobBytesMax: number): boolean {
  return (
    group.reduce((sum, { bytes }) => sum + bytes, pack.bytes) <= Math.min(PACK_BYTES_MAX, blobBytesMax) &&
    group.reduce((sum, { users }) => sum + users.length, pack.users.length) <= PACK_EXTENTS_MAX
  );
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
