/** Reports where an inode's committed content is stored, one page of extents at a time. `ostraka where` shows it. */
import type { Location } from '../../../base/data/location.js';
import { extentRange } from '../../../metadata/index/schema/tables.js';
import { extentOfRow } from '../content/content.js';
import type { MetadataStore } from '../transactions/metadata-store.js';
import type { Ino } from '../api/namespace.js';
import type { ActiveInodes } from '../inodes/active-inodes.js';
import { EXTENT_RANGE_ROWS } from '../limits.js';

/** A blob that holds a part of a file. */
export interface BlobUse {
  readonly location: Location;
  /** The bytes of the file that the blob holds, within this page. */
  readonly bytes: number;
}

/** Where one page of a file's extents is stored. */
export interface Placement {
  /** The file's size, including uncommitted changes. */
  readonly size: number;
  /** The bytes that are written but not committed. */
  readonly pendingBytes: number;
  readonly extents: number;
  /** The bytes that are stored in the index itself. */
  readonly inlineBytes: number;
  /** Each blob once, in file order. */
  readonly blobs: readonly BlobUse[];
  /** The offset of the next page, or undefined after the last one. */
  readonly next: number | undefined;
}

/**
 * Returns the page that starts at offset `from`.
 * @throws OperatingError ESTALE
 */
export async function readPlacementPage(
  metadataStore: MetadataStore,
  activeInodes: ActiveInodes,
  ino: Ino,
  from: number,
): Promise<Placement> {
  const row = await activeInodes.row(ino);
  const rows = await metadataStore.index.scan(extentRange(ino, row.generation, from, undefined, EXTENT_RANGE_ROWS));
  const extents = rows.map(extentOfRow);
  let inlineBytes = 0;
  const used = new Map<number, number>();
  for (const extent of extents) {
    if (extent.kind === 'inline') inlineBytes += extent.bytes;
    else used.set(extent.blob, (used.get(extent.blob) ?? 0) + extent.bytes);
  }
  const blobs: BlobUse[] = [];
  for (const [blob, bytes] of used) {
    // A blob that was deleted meanwhile is no longer part of the file.
    const location = await metadataStore.locations.find(blob);
    if (location !== undefined) blobs.push({ location, bytes });
  }
  const active = activeInodes.get(ino);
  const last = extents.at(-1);
  return {
    size: active?.size ?? row.size,
    pendingBytes: (active?.current?.liveBytes ?? 0) + (active?.committing?.liveBytes ?? 0),
    extents: extents.length,
    inlineBytes,
    blobs,
    next: rows.length < EXTENT_RANGE_ROWS || last === undefined ? undefined : last.offset + last.bytes,
  };
}
