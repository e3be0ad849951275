/**
 * Finds the files that have data in given blobs, in one pass over all extents. Check and recovery use it to name
 * affected files.
 */
import type { BlobId } from '../../../base/data/ids.js';
import { SAVED_GENERATION } from '../../../metadata/index/schema/snapshot-rows.js';
import { extents, type Reading } from '../survey/rows.js';

/** A file, live or in a snapshot, that has data in a blob. */
export interface BlobOwner {
  readonly ino: number;
  /** The snapshot that has saved the data, or undefined for the live file. */
  readonly snapshot: number | undefined;
}

/** Returns the files that refer to each blob, without duplicates. */
export async function findBlobOwners(reading: Reading, blobs: ReadonlySet<BlobId>): Promise<Map<BlobId, BlobOwner[]>> {
  const files = new Map<BlobId, BlobOwner[]>();
  if (blobs.size === 0) return files;
  for await (const { ino, generation, extent } of extents(reading)) {
    if (extent.kind !== 'blob' || !blobs.has(extent.blob)) continue;
    const snapshot = generation < SAVED_GENERATION ? undefined : generation - SAVED_GENERATION;
    const known = files.get(extent.blob);
    if (known === undefined) files.set(extent.blob, [{ ino, snapshot }]);
    // Extents come in the order of inodes and generations.
    else if (known.at(-1)?.ino !== ino || known.at(-1)?.snapshot !== snapshot) known.push({ ino, snapshot });
  }
  return files;
}
