/** Writes and deletes extent rows, together with their references and back references. No other code may do that. */
import { encodeExtent, type Extent, GIVEN_UP } from '../../index/schema/extent-row.js';
import { extentKey } from '../../index/schema/tables.js';
import type { MetadataTransaction } from '../transactions/metadata-transaction.js';

/** Identifies a content. */
export interface ContentId {
  readonly ino: number;
  readonly generation: number;
}

/** The caller must first delete an extent that begins at the same offset, unless that is inline. */
export function putExtentRow(change: MetadataTransaction, content: ContentId, extent: Extent): void {
  change.put(extentKey(content.ino, content.generation, extent.offset), encodeExtent(extent));
  count(change, content, extent, 1);
}

export function deleteExtentRow(change: MetadataTransaction, content: ContentId, extent: Extent): void {
  change.delete(extentKey(content.ino, content.generation, extent.offset));
  count(change, content, extent, -1);
}

function count(change: MetadataTransaction, { ino, generation }: ContentId, extent: Extent, weight: 1 | -1): void {
  if (extent.kind !== 'blob' || extent.blob === GIVEN_UP) return;
  change.addReferences(extent.blob, weight);
  change.usage.count(ino, generation, extent, weight);
}
