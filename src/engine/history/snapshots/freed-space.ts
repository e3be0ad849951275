/**
 * Computes what deleting one snapshot would free: the data that no older snapshot needs. A blob in which extents
 * overlap, or which older versions use, counts only if nothing else refers to it.
 */
import { Buffer } from 'node:buffer';
import type { Clock } from '../../../base/async/clock.js';
import type { BlobId } from '../../../base/data/ids.js';
import { CHANGE_STEP_ROWS } from '../../../base/limits.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import { referencesOf } from '../../../metadata/index/schema/blob-rows.js';
import type { Extent } from '../../../metadata/index/schema/extent-row.js';
import { changeKey, parseChangeKey, parseContentKey } from '../../../metadata/index/schema/snapshot-rows.js';
import { extentRange, referencesKey, TABLES } from '../../../metadata/index/schema/tables.js';
import { extentOfRow, type ContentId } from '../../namespace/content/content.js';
import { savedContent, unsavedIn } from '../../namespace/content/saved-ranges.js';
import { FREED_BLOBS_MAX } from '../limits.js';
import type { MetadataStore } from '../../namespace/transactions/metadata-store.js';
import { usageOf } from '../../namespace/transactions/usage-change.js';

/** The extents that are examined under the lock at a time. */
const STEP_ROWS = 32;

export async function freedBytesOf(
  metadataStore: MetadataStore,
  clock: Pick<Clock, 'yield'>,
  id: number,
): Promise<number> {
  const { index, snapshots, locations } = metadataStore;
  /** The references that would be left, for the blobs that were seen last. */
  const left = new Map<BlobId, number>();
  let freedBytes = 0;
  let steps = 0;

  const neededBytes = async (content: ContentId, { offset, bytes }: Extent): Promise<number> => {
    let sum = 0;
    for (let start = offset; start < offset + bytes;) {
      const { spans, reached } = await unsavedIn(index, snapshots, content, { start, end: offset + bytes }, id);
      for (const span of spans) sum += span.end - span.start;
      start = reached;
    }
    return sum;
  };
  const count = async (content: ContentId, extent: Extent): Promise<void> => {
    const needed = await neededBytes(content, extent);
    if (extent.kind === 'inline') freedBytes += extent.bytes - needed;
    if (extent.kind === 'inline') return;
    const { blob } = extent;
    const usage = await usageOf(index, blob);
    // No other extent covers the range, so the repacker can reclaim it (I18).
    if (usage?.state === 'plain') {
      freedBytes += Math.round(((extent.bytes - needed) * usage.storedBytes) / usage.contentBytes);
    }
    if (usage?.state === 'plain' || needed > 0) return;
    const references = (left.get(blob) ?? referencesOf(await index.get(referencesKey(blob)))) - 1;
    left.delete(blob);
    if (references === 0) {
      freedBytes += (await locations.find(blob))?.bytes ?? 0;
    } else {
      left.set(blob, references);
      if (left.size > FREED_BLOBS_MAX) left.delete(left.keys().next().value ?? blob);
    }
  };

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
          for (const row of rows) await count(content, extentOfRow(row));
        });
      }
      steps++;
      if (steps % STEP_ROWS === 0) await clock.yield();
    }
  }
  return freedBytes;
}
