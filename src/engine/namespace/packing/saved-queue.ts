/**
 * Finds the inline extents that snapshots have saved, so that they leave the index like those of files. Only the packer
 * calls it, one round at a time.
 */
import type { Clock } from '../../../base/async/clock.js';
import { CHANGE_STEP_ROWS } from '../../../base/limits.js';
import type { Row } from '../../../metadata/index/api/index-store.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import { parseContentKey } from '../../../metadata/index/schema/snapshot-rows.js';
import { extentRange, tableRange, TABLES } from '../../../metadata/index/schema/tables.js';
import { extentOfRow } from '../content/content.js';
import { PACK_EXTENT_BYTES_MIN, PACK_EXTENTS_MAX } from '../limits.js';
import type { MetadataStore } from '../transactions/metadata-store.js';
import { packedRow, type Packed } from './pack-store.js';

/** Inline extents have up to 128 KiB each. */
const SCAN_ROWS = 32;

export interface SavedQueueOptions {
  readonly metadataStore: MetadataStore;
  readonly clock: Pick<Clock, 'yield'>;
  readonly stopped: () => boolean;
  /** A smaller blob costs more than it saves, so such a rest waits for more. */
  readonly packBytesMin: number;
  readonly packBytesMax: number;
}

export class SavedQueue {
  /**
   * The contents of the pack that is being collected. Their rows leave the queue with it, unless they have gained
   * extents meanwhile.
   */
  readonly #scanned = new Map<string, Buffer>();

  constructor(private readonly options: SavedQueueOptions) {}

  /** Records that a commit has saved inline extents under this key of the queue. */
  note(key: Buffer): void {
    this.#scanned.delete(key.toString('latin1'));
  }

  /** Passes all queued extents to `store`, one pack at a time. Returns false if that did. */
  async packAll(store: (extents: readonly Packed[]) => Promise<boolean>): Promise<boolean> {
    const { metadataStore, clock, stopped, packBytesMin, packBytesMax } = this.options;
    let extents: Packed[] = [];
    let bytes = 0;
    let done: Buffer[] = [];
    const flush = async (): Promise<boolean> => {
      const isStored = extents.length === 0 || bytes >= packBytesMin;
      if (extents.length > 0 && isStored && !(await store(extents))) return false;
      if (isStored) await this.#remove(done);
      for (const key of done) this.note(key);
      extents = [];
      bytes = 0;
      done = [];
      return true;
    };
    this.#scanned.clear();
    for await (const queue of pages(metadataStore.index, tableRange(TABLES.savedPackable, CHANGE_STEP_ROWS), clock)) {
      for (const { key } of queue) {
        this.#scanned.set(key.toString('latin1'), key);
        for await (const { row, data } of this.#inlineExtents(key)) {
          if ((bytes + data.length > packBytesMax || extents.length >= PACK_EXTENTS_MAX) && !(await flush())) {
            return false;
          }
          if (stopped()) return true;
          extents.push(packedRow(row, data, bytes));
          bytes += data.length;
        }
        done.push(key);
        if (done.length >= PACK_EXTENTS_MAX && !(await flush())) return false;
      }
    }
    return flush();
  }

  async *#inlineExtents(key: Buffer): AsyncGenerator<{ row: Row; data: Buffer }, void, undefined> {
    const { metadataStore, clock } = this.options;
    try {
      const { ino, generation } = parseContentKey(key);
      for await (const rows of pages(
        metadataStore.index,
        extentRange(ino, generation, 0, undefined, SCAN_ROWS),
        clock,
      )) {
        for (const row of rows) {
          const extent = extentOfRow(row);
          if (extent.kind === 'inline' && extent.bytes > PACK_EXTENT_BYTES_MIN) yield { row, data: extent.data };
        }
      }
    } catch (error) {
      metadataStore.skipDamaged('a file of a snapshot', error);
    }
  }

  async #remove(keys: readonly Buffer[]): Promise<void> {
    for (let at = 0; at < keys.length; at += CHANGE_STEP_ROWS) {
      await this.options.metadataStore.change((change) => {
        for (const key of keys.slice(at, at + CHANGE_STEP_ROWS)) {
          if (this.#scanned.has(key.toString('latin1'))) change.delete(key);
        }
      });
    }
  }
}
