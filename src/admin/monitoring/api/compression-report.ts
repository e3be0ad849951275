/** Reports how well a pool's data is compressed. The field names appear in `ostraka status --json`. */
import * as v from 'valibot';
import { about, text, count, decimal, type Infer } from '../../../base/data/schemas.js';
import { compressionRatio, formatCompression } from '../../../base/values/compression.js';
import type { BlobTotals } from '../../../engine/durability/survey/survey.js';

export const compressionReportSchema = v.object({
  setting: about("The pool's setting. A storage class may have another.", text),
  compressed_blobs: about(
    'The number of compressed blobs. This field and the following ones are null until the blobs have been counted.',
    v.nullable(count),
  ),
  content_bytes: about('The content of all blobs, compressed or not.', v.nullable(count)),
  stored_bytes: about('The size of the same blobs as they are stored, without parity.', v.nullable(count)),
  ratio: v.nullable(decimal),
});
export type CompressionReport = Infer<typeof compressionReportSchema>;

export function compressionReport(level: number, totals: BlobTotals | undefined): CompressionReport {
  return {
    setting: formatCompression(level),
    compressed_blobs: totals?.compressedBlobs ?? null,
    content_bytes: totals?.contentBytes ?? null,
    stored_bytes: totals?.storedBytes ?? null,
    ratio: totals === undefined ? null : compressionRatio(totals.contentBytes, totals.storedBytes),
  };
}
