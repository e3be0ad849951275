/** Stores the data of a transfer, except for the chunks that the repository has already. */
import { assert } from '../../../base/assert.js';
import { inParallel } from '../../../base/async/in-parallel.js';
import type { NodeId } from '../../../engine/namespace/api/tree-changes.js';
import { REQUESTS_MAX } from '../limits.js';
import type { RepositoryDependencies } from './dependencies.js';
import type { TreeReference } from './log.js';
import { addExtent, type PackExtent, packRunNumber } from './packs/pack-format.js';
import type { PackWriter } from './packs/pack-writer.js';
import { ACCOUNTS } from './rows.js';
import type { IncomingOptions } from './api.js';
import type { ChunkIndex } from './chunk-index.js';
import type { Slice } from './chunks/cutter.js';
import { PointScan } from './point-scan.js';
import { type ReuseRules, UsableExtents } from './usable-extents.js';
import type { Window } from './chunks/windows.js';

/** A base that is older than the index is read once, when a transfer brings this share of its size as new chunks. */
const SCAN_SHARE = 0.01;

export interface ChunkStoreOptions extends ReuseRules, Pick<IncomingOptions, 'onScan'> {
  /** The base, or without one the newest point. */
  readonly earlier: TreeReference | undefined;
  readonly hasBase: boolean;
  /** The file with which the scan for chunks continues, and the bytes added so far. Both come from the checkpoint. */
  readonly scanned: NodeId | undefined;
  readonly resumedBytes: number;
  /** Lets the transfer write the index during a scan. */
  readonly saveIfDue: () => Promise<void>;
}

const FIRST_FILE = ACCOUNTS + 1;
const LAST_FILE = Number.MAX_SAFE_INTEGER;

export class ChunkStore {
  /** The scan of the newest point continues with this file. */
  scanned: NodeId;
  #scannedEpoch: number;
  #unknownBytes = 0;
  readonly #usable: UsableExtents;

  constructor(
    private readonly store: RepositoryDependencies,
    private readonly index: ChunkIndex,
    private readonly writer: PackWriter,
    private readonly options: ChunkStoreOptions,
  ) {
    this.scanned = options.scanned ?? FIRST_FILE;
    this.#scannedEpoch = index.epoch;
    this.#usable = new UsableExtents(store, options);
  }

  /**
   * Without a base, any file of the newest point may arrive again. With one, files that are older than the index may
   * arrive under other names, which is worth a scan once much seems to be new. Returns false if no scan was due.
   */
  async scanIfDue(): Promise<boolean> {
    const { earlier, hasBase, resumedBytes, onScan, saveIfDue } = this.options;
    const { root = '', bytes: totalBytes = 0 } = earlier ?? {};
    const isMuchNew = resumedBytes + this.#unknownBytes > SCAN_SHARE * totalBytes;
    if (this.scanned === LAST_FILE || (hasBase && !(this.index.lacksOldFiles && isMuchNew))) return false;

    let doneBytes = 0;
    const scan = new PointScan(this.store, this.index, root, (file, bytes) => {
      this.scanned = Math.max(this.scanned, file);
      doneBytes += bytes;
      onScan?.(doneBytes, totalBytes);
      return saveIfDue();
    });
    await scan.add(this.scanned, LAST_FILE);
    await scan.finish();
    this.scanned = LAST_FILE;
    this.index.lacksOldFiles = this.index.epoch !== this.#scannedEpoch;
    if (doneBytes > 0) onScan?.(totalBytes, totalBytes);
    return true;
  }

  async #scanRewritten(files: readonly NodeId[]): Promise<void> {
    const { earlier, saveIfDue } = this.options;
    if (files.length === 0 || this.scanned === LAST_FILE || earlier === undefined) return;
    const scan = new PointScan(this.store, this.index, earlier.root, saveIfDue);
    for (const file of files) await scan.add(file, file);
    await scan.finish();
  }

  /** Finds out which chunks the repository has. It must precede `put` for the window's slices. */
  async lookUp(window: Window): Promise<void> {
    await this.#scanRewritten(window.rewritten);
    const chunks = await window.chunks;
    const found = await this.index.find(chunks.flatMap(({ id }) => id ?? []));
    if (this.index.epoch !== this.#scannedEpoch) {
      this.#scannedEpoch = this.index.epoch;
      this.scanned = FIRST_FILE;
      return this.lookUp(window);
    }
    for (const { id = '', bytes } of chunks) this.#unknownBytes += found.has(id) ? 0 : bytes;
    const hasScanned = await this.scanIfDue();
    if (hasScanned) return this.lookUp({ ...window, rewritten: [] });

    const listed = chunks.filter(({ id = '' }) => found.has(id));
    await inParallel(listed, REQUESTS_MAX, async (chunk) => {
      const extents = found.get(chunk.id ?? '') ?? [];
      chunk.isKnown = await this.#usable.has(extents);
      if (chunk.isKnown) chunk.extents = extents;
    });
  }

  /** Returns the extents that hold a slice, in order. */
  put({ chunk, offset, data }: Slice): PackExtent[] {
    // An equal chunk may have come earlier in the window.
    const twin = offset === 0 && !chunk.isKnown ? this.index.recent(chunk.id ?? '') : undefined;
    if (twin?.every(({ pack }) => packRunNumber(pack) >= this.options.run) === true) {
      chunk.isKnown = true;
      chunk.extents = twin;
    }
    if (chunk.isKnown) return partOf(chunk.extents, offset, offset + data.length);

    const extent = this.writer.append(data);
    addExtent(chunk.extents, extent);
    if (offset + data.length === chunk.bytes) this.index.add(chunk);
    return [extent];
  }
}

/** Returns the extents of a range of the bytes that `extents` hold together. */
function partOf(extents: readonly PackExtent[], start: number, end: number): PackExtent[] {
  const parts: PackExtent[] = [];
  let at = 0;
  for (const { pack, offset, bytes } of extents) {
    const from = Math.max(start, at);
    const to = Math.min(end, at + bytes);
    if (from < to) parts.push({ pack, offset: offset + from - at, bytes: to - from });
    at += bytes;
  }
  assert(at >= end, 'chunks with one id have one size');
  return parts;
}
