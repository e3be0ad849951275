/**
 * Writes and deletes extent rows, together with their references and back references. Only the packer replaces inline
 * rows directly.
 */
import { encodeExtent, type Extent, GIVEN_UP } from '../../../metadata/index/schema/extent-row.js';
import { extentKey } from '../../../metadata/index/schema/tables.js';
import { PACK_EXTENT_BYTES_MIN } from '../limits.js';
import type { MetadataTransaction } from '../transactions/metadata-transaction.js';

/** Identifies a content. */
export interface ContentId {
  readonly ino: number;
  readonly generation: number;
}

/**
 * Writes an extent's row, and counts its references. The caller must first delete an extent that begins at the same
 * offset, unless that is inline.
 */
export function putExtentRow(change: MetadataTransaction, content: ContentId, extent: Extent): void {
  change.put(extentKey(content.ino, content.generation, extent.offset), encodeExtent(extent));
  count(change, content, extent, 1);
}

export function deleteExtentRow(change: MetadataTransaction, content: ContentId, extent: Extent): void {
  change.delete(extentKey(content.ino, content.generation, extent.offset));
  count(change, content, extent, -1);
}

/** Counts inline data that is added (1) or leaves the index (-1). */
export function countInline(change: MetadataTransaction, bytes: number, weight: 1 | -1): void {
  if (bytes > PACK_EXTENT_BYTES_MIN) change.unpackedBytes += weight * bytes;
}

function count(change: MetadataTransaction, { ino, generation }: ContentId, extent: Extent, weight: 1 | -1): void {
  if (extent.kind === 'inline') countInline(change, extent.bytes, weight);
  if (extent.kind !== 'blob' || extent.blob === GIVEN_UP) return;
  change.addReferences(extent.blob, weight);
  change.usage.count(ino, generation, extent, weight);
}
