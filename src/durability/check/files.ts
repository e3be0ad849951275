/** Finds the files that have data in given blobs, in one pass over all extents. Check and recovery use it to name affected files. */
import type { BlobId } from '../../base/data/ids.js';
import { extents, type Reading } from '../survey/rows.js';

/** Returns the inodes that refer to each blob, without duplicates. */
export async function filesOfBlobs(reading: Reading, blobs: ReadonlySet<BlobId>): Promise<Map<BlobId, number[]>> {
  const files = new Map<BlobId, number[]>();
  if (blobs.size === 0) return files;
  for await (const { ino, extent } of extents(reading)) {
    if (extent.kind !== 'blob' || !blobs.has(extent.blob)) continue;
    const known = files.get(extent.blob);
    if (known === undefined) files.set(extent.blob, [ino]);
    // Extents come in the order of inodes.
    else if (known.at(-1) !== ino) known.push(ino);
  }
  return files;
}
