/**
 * Reads and writes the rows that say where a chunk is stored, and which blobs were examined. A damaged row counts as a
 * missing one.
 */
import type { BlobId } from '../../../base/data/ids.js';
import { refuse } from '../../../base/errors.js';
import { CHANGE_STEP_ROWS } from '../../../base/limits.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import {
  decodeCopies,
  encodeCopies,
  examinedKey,
  FINISHED,
  type DuplicateRange,
} from '../../../metadata/index/schema/dedup-rows.js';
import { blobKey, parseBlobKey, tableRange, TABLES } from '../../../metadata/index/schema/tables.js';
import { decodeNumber, encodeNumber } from '../../../metadata/index/schema/work-rows.js';
import type { Row } from '../../../metadata/index/api/index-store.js';
import { FRAGMENTS_MIN } from '../../namespace/limits.js';
import { withDuplicate } from './copies.js';
import type { DedupDependencies } from './dependencies.js';

/** The table of hashes is swept when this share of the examined blobs is gone. */
const DEDUP_STALE_SHARE = 0.25;

/** A part of the chunk whose row has this key. */
export interface ChunkPart extends DuplicateRange {
  readonly key: Buffer;
}

export class HashTable {
  constructor(private readonly dependencies: DedupDependencies) {}

  async copiesOf(key: Buffer): Promise<DuplicateRange[]> {
    return this.#decoded(decodeCopies, await this.dependencies.metadataStore.index.get(key)) ?? [];
  }

  /** Returns true unless the blob is finished, or this run has left it for a later one. */
  async isDue(blob: BlobId, run: number): Promise<boolean> {
    const mark = this.#decoded(decodeNumber, await this.dependencies.metadataStore.index.get(examinedKey(blob)));
    return mark !== FINISHED && mark !== run;
  }

  /** Makes a blob due again, even in this run. */
  async reopen(blob: BlobId): Promise<void> {
    await this.dependencies.metadataStore.cleanUp((change) => change.delete(examinedKey(blob)));
  }

  #decoded<T>(decode: (bytes: Buffer) => T, bytes: Buffer | undefined): T | undefined {
    return this.dependencies.metadataStore.unlessDamaged('a row of deduplication', () => bytes && decode(bytes));
  }

  /**
   * Records the chunks of a blob, and then marks it as examined.
   * @param mark FINISHED, or the number of the run
   * @throws OperatingError ENOSPC if the index may not grow
   */
  async record(blob: BlobId, mark: number, chunks: readonly ChunkPart[] = []): Promise<void> {
    const { metadataStore, space, clock } = this.dependencies;
    if (!(await space.makeIndexRoom())) refuse('ENOSPC', 'the index has no room for hashes; delete data or add a disk');
    for (let at = 0; ; at += CHANGE_STEP_ROWS) {
      const isLast = at + CHANGE_STEP_ROWS >= chunks.length;
      await metadataStore.change(async (change) => {
        for (const chunk of chunks.slice(at, at + CHANGE_STEP_ROWS)) {
          const copies = withDuplicate(this.#decoded(decodeCopies, await change.get(chunk.key)) ?? [], chunk);
          change.put(chunk.key, encodeCopies(copies.length > FRAGMENTS_MIN ? [chunk] : copies));
        }
        if (isLast) change.put(examinedKey(blob), encodeNumber(mark));
      });
      if (isLast) return;
      await clock.yield();
    }
  }

  /**
   * Removes the rows of blobs that are gone, if there are many. The marks go last, so that an interrupted sweep is
   * repeated.
   */
  async sweep(pause: () => Promise<void>): Promise<void> {
    const { index } = this.dependencies.metadataStore;
    const ofMark = ({ key }: Row): BlobId[] => [this.#decoded(parseBlobKey, key) ?? []].flat();
    let all = 0;
    let gone = 0;
    for await (const rows of pages(index, tableRange(TABLES.examined, CHANGE_STEP_ROWS), { yield: pause })) {
      all += rows.length;
      for (const row of rows) {
        if (await this.#areGone(ofMark(row))) gone++;
      }
    }
    if (gone <= all * DEDUP_STALE_SHARE) return;
    await this.#sweep(
      TABLES.chunkHash,
      ({ value }) => this.#decoded(decodeCopies, value)?.map(({ blob }) => blob) ?? [],
      pause,
    );
    await this.#sweep(TABLES.examined, ofMark, pause);
  }

  async #sweep(table: number, blobsOf: (row: Row) => BlobId[], pause: () => Promise<void>): Promise<void> {
    const { metadataStore } = this.dependencies;
    for await (const rows of pages(metadataStore.index, tableRange(table, CHANGE_STEP_ROWS), { yield: pause })) {
      await metadataStore.cleanUp(async (change) => {
        for (const row of rows) {
          if ((await this.#areGone(blobsOf(row))) && (await change.get(row.key))?.equals(row.value) === true) {
            change.delete(row.key);
          }
        }
      });
    }
  }

  async #areGone(blobs: readonly BlobId[]): Promise<boolean> {
    for (const blob of blobs) {
      if ((await this.dependencies.metadataStore.index.get(blobKey(blob))) !== undefined) return false;
    }
    return true;
  }
}
