/**
 * Remembers where the ranges of lost blobs were put back, so that the other files with those ranges share the new
 * blobs.
 */
import { LRUCache } from 'lru-cache';
import type { BlobId } from '../../base/data/ids.js';
import { GIVEN_UP } from '../../metadata/index/schema/extent-row.js';
import type { LostExtent } from '../../engine/durability/recover/lost-file.js';
import type { SalvagedPiece, SharedPiece } from '../../engine/namespace/content/lost-extents.js';
import type { Pool } from '../../pool/pool.js';

/** The remembered ranges, which take about 30 MiB. */
const RANGES_MAX = 250_000;

interface Replacement {
  /** The range in the lost blob, which is the whole of the new one. */
  readonly start: number;
  readonly end: number;
  readonly blob: BlobId;
}

type Lost = Pick<LostExtent, 'row' | 'extent'>;

export class SharedRepairs {
  readonly #replacements = new LRUCache<BlobId, readonly Replacement[]>({
    maxSize: RANGES_MAX,
    sizeCalculation: ({ length }) => length,
  });

  constructor(private readonly pool: Pool) {}

  get blobs(): ReadonlySet<BlobId> {
    return new Set(this.#replacements.keys());
  }

  /** Stores the data of an extent. Only a given-up extent may have pieces without data. */
  async replace({ row, extent }: Lost, pieces: readonly SalvagedPiece[], storageClass: number): Promise<void> {
    const blob = await this.pool.namespace.lostExtents.replace(row, pieces, storageClass);
    if (blob === undefined || extent.blob === GIVEN_UP) return;
    const replacement = { start: extent.blobOffset, end: extent.blobOffset + extent.bytes, blob };
    this.#replacements.set(extent.blob, [...(this.#replacements.get(extent.blob) ?? []), replacement]);
  }

  /** Returns false unless all bytes of the extent were put back for other files. */
  async share({ row, extent: { blob, blobOffset, bytes } }: Lost): Promise<boolean> {
    const pieces: SharedPiece[] = [];
    for (let at = blobOffset; at < blobOffset + bytes;) {
      const found = this.#replacements.get(blob)?.find(({ start, end }) => start <= at && at < end);
      if (found === undefined) return false;
      pieces.push({
        blob: found.blob,
        blobOffset: at - found.start,
        bytes: Math.min(found.end, blobOffset + bytes) - at,
      });
      at = found.end;
    }
    await this.pool.namespace.lostExtents.share(row, pieces);
    return true;
  }
}
