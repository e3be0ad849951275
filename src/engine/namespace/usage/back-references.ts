/** Reads the extents of a blob from its back references, and derives the blob's figures from them. */
import type { BlobId } from '../../../base/data/ids.js';
import type { Location } from '../../../base/data/location.js';
import { tryDecode } from '../../../base/data/bytes.js';
import type { Clock } from '../../../base/async/clock.js';
import { CHANGE_STEP_ROWS } from '../../../base/limits.js';
import type { IndexStore } from '../../../metadata/index/api/index-store.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import { SAVED_GENERATION } from '../../../metadata/index/schema/snapshot-rows.js';
import {
  type BackReference,
  backReferenceRange,
  decodeBackReference,
} from '../../../metadata/index/schema/usage-rows.js';
import { versionLinkKey } from '../../../metadata/index/schema/version-rows.js';
import { isCompressed, EncodedBlobLayout, Undecodable } from '../../../data/storage/codec/layout.js';
import { CONVERT_EXTENTS_MAX } from '../limits.js';
import { type BlobCoverage, coveredBytes, type WeightedRange } from '../transactions/blob-usage.js';

type Source = Pick<IndexStore, 'get' | 'scan'>;

/** Returns the extents of a blob, at most CONVERT_EXTENTS_MAX. It skips damaged rows. */
export async function readBackReferences(
  from: Source,
  blob: BlobId,
  clock: Pick<Clock, 'yield'>,
): Promise<BackReference[]> {
  const found: BackReference[] = [];
  for await (const rows of pages(from, backReferenceRange(blob, CHANGE_STEP_ROWS), clock)) {
    found.push(
      ...rows.map((row) => tryDecode(() => decodeBackReference(row))).filter((reference) => reference !== undefined),
    );
    if (found.length >= CONVERT_EXTENTS_MAX) break;
  }
  return found.slice(0, CONVERT_EXTENTS_MAX);
}

/** Returns the range of its blob that an extent covers. */
export function coveredBlobRange({ extent: { blobOffset, bytes } }: BackReference): WeightedRange {
  return { blobOffset, bytes, weight: 1 };
}

export interface MeasureOptions {
  /** False if the pool has never had an older version. */
  readonly hasVersions: boolean;
  /** The blob's location. Without it, a blob counts as evenly compressed. */
  readonly location?: Location | undefined;
  readonly clock: Pick<Clock, 'yield'>;
}

/** Returns the figures of a blob as this partition sees it. */
export async function measure(
  from: Source,
  blob: BlobId,
  empty: BlobCoverage,
  options: MeasureOptions,
): Promise<BlobCoverage> {
  const { hasVersions, location, clock } = options;
  const references = await readBackReferences(from, blob, clock);
  // A repack could not hold all of its extents in memory.
  if (references.length === CONVERT_EXTENTS_MAX) {
    return { ...empty, state: 'measured', liveBytes: empty.contentBytes, historyBytes: 0 };
  }
  const present = references.filter(({ generation }) => generation < SAVED_GENERATION);
  const versions = new Set<number>();
  const inodes = hasVersions ? [...new Set(present.map(({ ino }) => ino))] : [];
  for (const [at, ino] of inodes.entries()) {
    if ((await from.get(versionLinkKey(ino))) !== undefined) versions.add(ino);
    if ((at + 1) % CHANGE_STEP_ROWS === 0) await clock.yield();
  }
  const all = coveredBytes(references.map(coveredBlobRange));
  const live = coveredBytes(present.filter(({ ino }) => !versions.has(ino)).map(coveredBlobRange));
  const state = all.repeatedly === 0 && versions.size === 0 ? empty.state : 'measured';
  const coverage = { ...empty, state, liveBytes: live.once, historyBytes: all.once - live.once };
  const layout = location && compressedLayoutOf(location);
  if (layout === undefined || all.once === 0) return coverage;
  const stored = coveredBytes(references.map((reference) => storedRangeOf(layout, reference)));
  const storedShare = stored.once / layout.trailerAt;
  const contentShare = all.once / empty.contentBytes;
  return { ...coverage, scaledBytes: Math.max(1, Math.round((empty.storedBytes * storedShare) / contentShare)) };
}

/** Returns undefined if the blob is not compressed. Reads and `check` report an encoding that is not valid. */
function compressedLayoutOf(location: Location): EncodedBlobLayout | undefined {
  try {
    return isCompressed(location) ? new EncodedBlobLayout(location) : undefined;
  } catch (thrown) {
    if (thrown instanceof Undecodable) return undefined;
    throw thrown;
  }
}

function storedRangeOf(layout: EncodedBlobLayout, { extent }: BackReference): WeightedRange {
  const start = layout.storedBytesBefore(extent.blobOffset);
  const end = layout.storedBytesBefore(extent.blobOffset + extent.bytes);
  return { blobOffset: start, bytes: end - start, weight: 1 };
}
