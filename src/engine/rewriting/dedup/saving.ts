/**
 * Counts the space that shared data saves, whether deduplication, a copy or a version has shared it. For each blob that
 * is the length of its extents less its own, in the proportion in which the blob is compressed.
 */
import type { BlobId } from '../../../base/data/ids.js';
import { blobContentBytes } from '../../../base/data/location.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import { referencesKey, tableRange, TABLES } from '../../../metadata/index/schema/tables.js';
import { CONVERT_SCAN_ROWS } from '../../namespace/limits.js';
import { tryDecodeBlobExtent, findBlobLocation, countReferences } from '../../namespace/packing/blob-users.js';
import type { MetadataStore } from '../../namespace/transactions/metadata-store.js';

/** The shared blobs that are counted at one time for the saving, at about 100 bytes each. */
const DEDUP_COUNTED_BLOBS_MAX = 65_536;

interface Counted {
  readonly references: number;
  extents: number;
  bytes: number;
}

export async function countSavedBytes(metadataStore: MetadataStore, pause: () => Promise<void>): Promise<number> {
  const { index } = metadataStore;
  const counted = new Map<BlobId, Counted>();
  let savedBytes = 0;
  /** A blob whose extents were not all seen bears their share of its size. */
  const settle = async (blob: BlobId, { references, extents, bytes }: Counted): Promise<void> => {
    counted.delete(blob);
    const location = await findBlobLocation(metadataStore, blob);
    if (location === undefined || location.bytes === 0 || references === 0) return;
    const saved = location.bytes * (bytes / blobContentBytes(location) - extents / references);
    savedBytes += extents < references ? saved : Math.max(0, saved);
  };
  const settleAll = async (): Promise<void> => {
    for (const [blob, seen] of counted) {
      await settle(blob, seen);
      if (counted.size % CONVERT_SCAN_ROWS === 0) await pause();
    }
  };
  for await (const rows of pages(index, tableRange(TABLES.extent, CONVERT_SCAN_ROWS), { yield: pause })) {
    const decoded = rows.map((row) => tryDecodeBlobExtent(metadataStore, row)).filter((extent) => extent !== undefined);
    for (const { blob, bytes } of decoded) {
      if (!counted.has(blob) && (await index.get(referencesKey(blob))) === undefined) continue;
      const seen = counted.get(blob) ?? {
        references: await countReferences(metadataStore, blob),
        extents: 0,
        bytes: 0,
      };
      counted.set(blob, seen);
      seen.bytes += bytes;
      seen.extents++;
      if (seen.extents >= seen.references) await settle(blob, seen);
    }
    if (counted.size >= DEDUP_COUNTED_BLOBS_MAX) await settleAll();
  }
  await settleAll();
  return Math.max(0, Math.round(savedBytes));
}
