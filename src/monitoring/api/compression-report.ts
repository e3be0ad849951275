/** Reports how well a pool's data is compressed. The field names appear in `ostraka status --json`. */
import { compressionRatio, formatCompression } from '../../base/values/compression.js';
import type { BlobTotals } from '../../durability/survey/survey.js';

export interface CompressionReport {
  /** The pool's setting. A storage class may have another. */
  readonly setting: string;
  /** This field and the following ones are null until the blobs have been counted. */
  readonly compressed_blobs: number | null;
  /** The content of all blobs, compressed or not. */
  readonly content_bytes: number | null;
  /** The size of the same blobs as they are stored, without parity. */
  readonly stored_bytes: number | null;
  readonly ratio: number | null;
}

export function compressionReport(level: number, totals: BlobTotals | undefined): CompressionReport {
  return {
    setting: formatCompression(level),
    compressed_blobs: totals?.compressedBlobs ?? null,
    content_bytes: totals?.contentBytes ?? null,
    stored_bytes: totals?.storedBytes ?? null,
    ratio: totals === undefined ? null : compressionRatio(totals.contentBytes, totals.storedBytes),
  };
}
