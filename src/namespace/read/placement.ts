/** Where an inode's committed content is, for people who ask: extents, the blobs behind them, and where those are. A page at a time. */
import type { Location } from '../../base/data/location.js';
import { extentRange } from '../../index/schema/tables.js';
import { extentOfRow } from '../content/content.js';
import type { MetadataStore } from '../transactions/metadata-store.js';
import type { Ino } from '../api/namespace.js';
import type { ActiveInodes } from '../inodes/active-inodes.js';
import { EXTENT_RANGE_ROWS } from '../limits.js';

export interface BlobUse {
  readonly location: Location;
  /** Bytes of the file that are in it, as far as this page goes. */
  readonly bytes: number;
}

export interface Placement {
  /** Length of the file, with what is not committed yet. */
  readonly size: number;
  /** Written, and not committed yet: nowhere on the disks that a reader would look at. */
  readonly pendingBytes: number;
  readonly extents: number;
  /** Content that is in the index itself. */
  readonly inlineBytes: number;
  /** In the order of the file, each once. */
  readonly blobs: readonly BlobUse[];
  /** Where the next page begins; undefined: this was the last one. */
  readonly next: number | undefined;
}

/** A page from the offset `from` on. @throws OperatingError ESTALE */
export async function placementOf(metadataStore: MetadataStore, activeInodes: ActiveInodes, ino: Ino, from: number): Promise<Placement> {
  const row = await activeInodes.row(ino);
  const rows = await metadataStore.index.scan(extentRange(ino, row.generation, from, undefined, EXTENT_RANGE_ROWS));
  const extents = rows.map(extentOfRow);
  let inlineBytes = 0;
  const used = new Map<number, number>();
  for (const extent of extents)
    if (extent.kind === 'inline') inlineBytes += extent.bytes;
    else used.set(extent.blob, (used.get(extent.blob) ?? 0) + extent.bytes);
  const blobs: BlobUse[] = [];
  for (const [blob, bytes] of used) {
    // One that went meanwhile is no part of the file any more.
    const location = await metadataStore.locations.find(blob);
    if (location !== undefined) blobs.push({ location, bytes });
  }
  const active = activeInodes.get(ino);
  const last = extents.at(-1);
  return {
    size: active?.size ?? row.size,
    pendingBytes: (active?.current?.liveBytes() ?? 0) + (active?.committing?.liveBytes() ?? 0),
    extents: extents.length,
    inlineBytes,
    blobs,
    next: rows.length < EXTENT_RANGE_ROWS || last === undefined ? undefined : last.offset + last.bytes,
  };
}
