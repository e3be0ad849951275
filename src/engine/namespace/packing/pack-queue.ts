/**
 * The packer's queue: the files that have a row in the packable table, and the search for their inline extents. Only
 * the packer calls it, one round at a time.
 */
import type { CoreDependencies } from '../inodes/core-dependencies.js';
import { CHANGE_STEP_ROWS } from '../../../base/limits.js';
import type { IndexRange, Row } from '../../../metadata/index/api/index-store.js';
import { keyAfter } from '../../../metadata/index/kv/keys.js';
import type { InodeRow } from '../../../metadata/index/schema/inode-row.js';
import {
  extentKey,
  extentRange,
  packableKey,
  parseExtentKey,
  parseNumberKey,
  tableRange,
  TABLES,
} from '../../../metadata/index/schema/tables.js';
import { extentOfRow } from '../content/content.js';
import { classOfExtent } from './extent-class.js';
import { packedRow, type Packed } from './pack-store.js';
import type { SmallExtents } from './small-extents.js';
import { PACK_EXTENT_BYTES_MIN, PACK_EXTENTS_MAX } from '../limits.js';

/** The extents of one file that are packed at a time. */
const PACK_FILE_EXTENTS_MAX = 256;

/** The extents of one pack. */
export interface Pack {
  readonly extents: Packed[];
  readonly bytes: number;
  /** The files that have nothing left to pack after this pack. */
  readonly files: number[];
  /** The key at which the next search begins. */
  readonly next: Buffer | undefined;
}

/** An inline extent that is worth packing. */
interface Inline {
  readonly row: Row;
  readonly data: Buffer;
}

function packable(row: Row): Inline | undefined {
  const extent = extentOfRow(row);
  return extent.kind === 'inline' && extent.bytes > PACK_EXTENT_BYTES_MIN ? { row, data: extent.data } : undefined;
}

export interface PackQueueOptions extends Pick<
  CoreDependencies,
  'metadataStore' | 'storage' | 'space' | 'activeInodes' | 'clock'
> {
  /** Called when a search skips a file that is about to change, so that a later round looks at it again. */
  readonly onSkipped: () => void;
}

export class PackQueue {
  readonly #options: PackQueueOptions;
  readonly #small: SmallExtents;
  /** The rows read since the last yield. */
  #rowsSinceYield = 0;

  constructor(options: PackQueueOptions, small: SmallExtents) {
    this.#options = options;
    this.#small = small;
  }

  /** Collects the inline extents for one pack, file by file, starting at the queue key `from`. */
  async collect(from: Buffer | undefined, bytesMax: number): Promise<Pack> {
    const { metadataStore } = this.#options;
    const extents: Packed[] = [];
    const files: number[] = [];
    let bytes = 0;
    let range = tableRange(TABLES.packable, CHANGE_STEP_ROWS);
    if (from !== undefined) range = { ...range, start: from };
    for (;;) {
      const queue = await metadataStore.index.scan(range);
      for (const { key } of queue) {
        const ino = parseNumberKey(key);
        if (this.#isChanging(ino)) {
          this.#options.onSkipped();
          continue;
        }
        if (metadataStore.classes.areUsed && !(await this.#hasRoom(ino, bytesMax))) continue;
        const inline = await this.#inlineExtents(ino).catch((error: unknown) => {
          // The offsets that were already taken are found again by the next scan of the file.
          this.#small.forget(ino);
          return metadataStore.skipDamaged(`inode ${ino}`, error);
        });
        if (inline === undefined) continue;
        const { found, complete } = inline;
        for (const [at, { row, data }] of found.entries()) {
          if (extents.length >= PACK_EXTENTS_MAX || bytes + data.length > bytesMax) {
            this.putBack(found.slice(at).map((inline) => inline.row));
            return { extents, bytes, files, next: key };
          }
          extents.push(packedRow(row, data, bytes));
          bytes += data.length;
        }
        if (!complete) return { extents, bytes, files, next: key };
        files.push(ino);
      }
      const last = queue.at(-1);
      if (last === undefined || queue.length < CHANGE_STEP_ROWS) return { extents, bytes, files, next: undefined };
      if (files.length >= PACK_EXTENTS_MAX) return { extents, bytes, files, next: keyAfter(last.key) };
      range = { ...range, start: keyAfter(last.key) };
      await this.#options.clock.yield();
    }
  }

  /**
   * The files of a class whose disks are full or offline stay in the queue, and do not keep those of other classes from
   * being packed.
   */
  async #hasRoom(ino: number, bytes: number): Promise<boolean> {
    const { space, metadataStore } = this.#options;
    const storageClass = await classOfExtent(metadataStore, ino, undefined);
    const freeBytes = space.freeBytesOf(storageClass);
    if (freeBytes >= bytes) return true;
    // The store then waits for the repacker, or uses the room that is reserved for this data in the next index backup.
    const { sparseBytes, keptBytes } = await space.reclaimableOf(storageClass);
    return (
      space.refusalOf(storageClass) === undefined &&
      freeBytes + sparseBytes + keptBytes + metadataStore.unpackedBytes >= bytes
    );
  }

  /**
   * Skips a small file that is about to be rewritten. A large file is not skipped, because a database is always about
   * to change.
   */
  #isChanging(ino: number): boolean {
    const active = this.#options.activeInodes.get(ino);
    return active?.top !== undefined && active.row.size < this.#options.storage.blobBytesMax;
  }

  /** Returns a file's first inline extents that are worth packing. `complete` is true if there are no more. */
  async #inlineExtents(ino: number): Promise<{ found: Inline[]; complete: boolean }> {
    const { metadataStore } = this.#options;
    const inode = await metadataStore.inode(ino);
    if (inode === undefined) return { found: [], complete: true };
    if ((this.#small.count(ino) ?? 0) < PACK_FILE_EXTENTS_MAX && this.#small.end(ino) < Infinity) {
      const looked = await this.#scanFile(inode);
      if (this.#small.count(ino) === undefined) return looked;
    }
    const found: Inline[] = [];
    for (const offset of this.#small.take(ino, PACK_FILE_EXTENTS_MAX)) {
      const key = extentKey(ino, inode.generation, offset);
      const value = await metadataStore.index.get(key);
      const inline = value === undefined ? undefined : packable({ key, value });
      if (inline !== undefined) found.push(inline);
    }
    return { found, complete: this.#small.count(ino) === 0 && this.#small.end(ino) === Infinity };
  }

  /**
   * Scans the extents of a file that were not scanned yet. For a file with many extents, `SmallExtents` records the
   * offsets of the small ones (the first ones, if there are very many). For other files, the first small extents are
   * returned.
   */
  async #scanFile({ ino, generation }: InodeRow): Promise<{ found: Inline[]; complete: boolean }> {
    const { metadataStore } = this.#options;
    const small = this.#small;
    const found: Inline[] = [];
    let start = small.end(ino);
    for (;;) {
      const rows = await metadataStore.index.scan(extentRange(ino, generation, start, undefined, CHANGE_STEP_ROWS));
      const last = rows.at(-1);
      const ended = last === undefined || rows.length < CHANGE_STEP_ROWS;
      const end = ended ? Infinity : parseExtentKey(last.key).offset + 1;
      const some = rows.map((row) => packable(row)).filter((file) => file !== undefined);
      // Later commits report their inline extents themselves.
      if (small.count(ino) !== undefined || (start === 0 && !ended)) {
        const offsets = some.map(({ row }) => parseExtentKey(row.key).offset);
        small.found(ino, offsets, end);
      }
      if (found.length < PACK_FILE_EXTENTS_MAX) found.push(...some);
      await this.#pause(rows.length);
      // The file's record may have been evicted meanwhile, with the offsets found earlier.
      if (ended) return { found, complete: start === 0 || small.count(ino) !== undefined };
      const enough = small.count(ino) === undefined ? found.length >= PACK_FILE_EXTENTS_MAX : small.end(ino) < end;
      if (enough) return { found: found.slice(0, PACK_FILE_EXTENTS_MAX), complete: false };
      start = end;
    }
  }

  /** Yields after a fixed number of rows, whether they belong to one file or to many. */
  async #pause(rows: number): Promise<void> {
    this.#rowsSinceYield += rows;
    if (this.#rowsSinceYield < CHANGE_STEP_ROWS) return;
    this.#rowsSinceYield = 0;
    await this.#options.clock.yield();
  }

  /** Returns extents to the queue that were not packed after all. */
  putBack(extents: readonly { readonly key: Buffer }[]): void {
    for (const { key } of extents) {
      const { ino, offset } = parseExtentKey(key);
      this.#small.note(ino, [offset]);
    }
  }

  /** Removes files from the queue, unless they have gained small extents meanwhile. */
  async remove(files: readonly number[]): Promise<void> {
    const { metadataStore, clock } = this.#options;
    let at = 0;
    while (at < files.length) {
      const rest = files.slice(at, at + CHANGE_STEP_ROWS);
      const { value: looked } = await metadataStore.change(async (change) => {
        // A step is bounded by rows, so it handles fewer files if they have many extents.
        let rows = 0;
        const scan = async (range: IndexRange): Promise<Row[]> => {
          const found = await change.scan(range);
          rows += found.length;
          return found;
        };
        for (const [count, ino] of rest.entries()) {
          if (rows >= CHANGE_STEP_ROWS) return count;
          if (!(await this.#hasSmall(scan, ino))) change.delete(packableKey(ino));
        }
        return rest.length;
      });
      at += looked;
      await clock.yield();
    }
  }

  /** Returns true if one of the file's first extents is inline and worth packing. */
  async #hasSmall(scan: (range: IndexRange) => Promise<Row[]>, ino: number): Promise<boolean> {
    const inode = this.#options.metadataStore.cachedInode(ino) ?? (await this.#options.metadataStore.inode(ino));
    if (inode === undefined) return false;
    const known = this.#small.count(ino);
    if (known !== undefined) return known > 0 || this.#small.end(ino) < Infinity;
    const first = await scan(extentRange(ino, inode.generation, 0, undefined, PACK_FILE_EXTENTS_MAX));
    return first.some((row) => packable(row) !== undefined);
  }
}
