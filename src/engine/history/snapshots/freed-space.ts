/**
 * Computes what the release of saved extents would free: the data that no older snapshot needs, and that no other
 * extent covers. The repacker reclaims that from blobs which stay in use (I18). When in doubt, it counts too little.
 */
import { Buffer } from 'node:buffer';
import type { Clock } from '../../../base/async/clock.js';
import type { BlobId } from '../../../base/data/ids.js';
import { CHANGE_STEP_ROWS } from '../../../base/limits.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import { referenceCount } from '../../../metadata/index/schema/blob-rows.js';
import type { Extent } from '../../../metadata/index/schema/extent-row.js';
import { changeKey, parseChangeKey, parseContentKey } from '../../../metadata/index/schema/snapshot-rows.js';
import { extentRange, referencesKey, TABLES } from '../../../metadata/index/schema/tables.js';
import { extentOfRow, type ContentId } from '../../namespace/content/content.js';
import { bytesOfSpans, savedContent, findUnsavedRanges } from '../../namespace/content/saved-ranges.js';
import type { MetadataStore } from '../../namespace/transactions/metadata-store.js';
import { coveredBytes, type WeightedRange } from '../../namespace/transactions/blob-usage.js';
import { readBlobUsage } from '../../namespace/transactions/usage-change.js';
import { readBackReferences, coveredBlobRange } from '../../namespace/usage/back-references.js';
import type { RowSource } from './saved-state.js';

/**
 * The extents in shared or compressed blobs that are counted for the space that a deletion frees, at about 100 bytes
 * each. Further ones count as freeing nothing.
 */
const FREED_EXTENTS_MAX = 1_048_576;
/** The extents that are examined under the lock at a time. */
const STEP_ROWS = 32;

type Keepers = Parameters<typeof findUnsavedRanges>[1];

export class FreedSpace {
  #bytes = 0;
  /** The extents that would go, for the blobs in which extents may overlap. */
  readonly #dropped = new Map<BlobId, WeightedRange[]>();
  #droppedCount = 0;

  constructor(
    private readonly source: RowSource,
    private readonly clock: Pick<Clock, 'yield'>,
  ) {}

  /**
   * Counts one extent that is saved for the snapshot `id`.
   * @param keepers the snapshots that stay
   */
  async add(keepers: Keepers, content: ContentId, extent: Extent, id: number): Promise<void> {
    const unneededBytes = extent.bytes - (await this.#neededBytes(keepers, content, extent, id));
    if (extent.kind === 'inline') {
      this.#bytes += unneededBytes;
      return;
    }
    const { blob, blobOffset, bytes } = extent;
    const usage = await readBlobUsage(this.source, blob);
    if (usage?.state === 'plain') {
      this.#bytes += Math.round((unneededBytes * usage.storedBytes) / usage.contentBytes);
    } else if (unneededBytes === bytes && this.#droppedCount < FREED_EXTENTS_MAX) {
      const ranges = this.#dropped.getOrInsert(blob, []);
      ranges.push({ blobOffset, bytes, weight: 1 });
      this.#droppedCount++;
    }
  }

  async #neededBytes(keepers: Keepers, content: ContentId, { offset, bytes }: Extent, id: number): Promise<number> {
    const end = offset + bytes;
    let sum = 0;
    for (let start = offset; start < end;) {
      const { spans, reached } = await findUnsavedRanges(this.source, keepers, content, { start, end }, id);
      sum += bytesOfSpans(spans);
      start = reached;
    }
    return sum;
  }

  /** Follows the last call of `add`. */
  async total(): Promise<number> {
    let bytes = this.#bytes;
    let steps = 0;
    for (const [blob, ranges] of this.#dropped) {
      bytes += await this.#freedIn(blob, ranges);
      steps += ranges.length;
      if (steps < CHANGE_STEP_ROWS) continue;
      steps = 0;
      await this.clock.yield();
    }
    return bytes;
  }

  async #freedIn(blob: BlobId, dropped: readonly WeightedRange[]): Promise<number> {
    const { source } = this;
    const usage = await readBlobUsage(source, blob);
    const references = referenceCount(await source.get(referencesKey(blob)));
    if (usage === undefined) return 0;
    const { storedBytes, contentBytes } = usage;
    if (references === dropped.length) return Math.round((coveredBytes(dropped).once * storedBytes) / contentBytes);
    // The parts of a compressed blob differ widely in their stored size.
    if (storedBytes !== contentBytes) return 0;
    const all = await readBackReferences(source, blob, this.clock);
    // A loan or a write-back keeps the whole blob.
    if (all.length !== references) return 0;
    const before = all.map(coveredBlobRange);
    const after = [...before, ...dropped.map((range) => ({ ...range, weight: -1 }) as const)];
    return Math.max(0, coveredBytes(before).once - coveredBytes(after).once);
  }
}

/** Returns what deleting one snapshot would free. */
export async function countFreedBytes(
  metadataStore: MetadataStore,
  clock: Pick<Clock, 'yield'>,
  id: number,
): Promise<number> {
  const { index, snapshots } = metadataStore;
  const freed = new FreedSpace(index, clock);
  let steps = 0;
  const listed = {
    start: changeKey(id, Buffer.of(TABLES.savedRange)),
    end: changeKey(id, Buffer.of(TABLES.savedRange + 1)),
  };
  for await (const changes of pages(index, { ...listed, limit: CHANGE_STEP_ROWS }, clock)) {
    for (const change of changes) {
      const content = parseContentKey(parseChangeKey(change.key).key);
      const { ino, generation } = savedContent(content.ino, id);
      for await (const rows of pages(index, extentRange(ino, generation, 0, undefined, STEP_ROWS), clock)) {
        await metadataStore.exclusively(async () => {
          for (const row of rows) await freed.add(snapshots, content, extentOfRow(row), id);
        });
      }
      steps++;
      if (steps % STEP_ROWS === 0) await clock.yield();
    }
  }
  return freed.total();
}
