/**
 * Tells the storage layer whether a blob whose unsynced records are lost still belongs to a file
 * (`Storage.onLostBlob`).
 */
import type { Clock } from '../../../base/async/clock.js';
import type { BlobId } from '../../../base/data/ids.js';
import { CHANGE_STEP_ROWS } from '../../../base/limits.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import { freeKey, parseGarbageKey, tableRange, TABLES } from '../../../metadata/index/schema/tables.js';
import { decodeNumber } from '../../../metadata/index/schema/work-rows.js';
import { dropGarbage } from './content.js';
import type { MetadataStore } from '../transactions/metadata-store.js';

/**
 * Returns true if a committed transaction dropped the last reference to the blob. The proof is its free row: a blob
 * without any row may be one whose commit is still to come.
 * @throws OperatingError if the index takes no changes; DecodeError
 */
export async function isBlobDeleted(
  metadataStore: MetadataStore,
  blob: BlobId,
  clock: Pick<Clock, 'yield'>,
): Promise<boolean> {
  const hasFreeRow = async (): Promise<boolean> => (await metadataStore.index.get(freeKey(blob, 0))) !== undefined;
  if (await hasFreeRow()) return true;
  // A deleted file with many extents keeps its references until the collector drops them. That work is done now.
  for await (const rows of pages(metadataStore.index, tableRange(TABLES.garbage, CHANGE_STEP_ROWS))) {
    for (const { key, value } of rows) {
      // Other values mark an unfinished cut of a file that still exists.
      if (decodeNumber(value) !== 0) continue;
      const content = parseGarbageKey(key);
      while (!(await metadataStore.cleanUp((change) => dropGarbage(change, content))).value) await clock.yield();
    }
  }
  return hasFreeRow();
}
