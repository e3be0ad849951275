/**
 * Tells which blobs a reader, scrub, heal or a recovery has found to be lost. It reads only those with more than m bad
 * shards, whose damage may lie in different frames.
 */
import type { Clock } from '../../../base/async/clock.js';
import { attempt } from '../../../base/data/bytes.js';
import type { BlobId } from '../../../base/data/ids.js';
import type { Location } from '../../../base/data/location.js';
import type { IndexStore } from '../../../metadata/index/api/index-store.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import {
  borrowedKey,
  decodeEndangered,
  decodeLocationRow,
  borrowedRange,
  parseLoanKey,
  usedKey,
} from '../../../metadata/index/schema/blob-rows.js';
import { blobKey, endangeredKey, parseBlobKey, tableRange, TABLES } from '../../../metadata/index/schema/tables.js';
import type { Storage } from '../../../data/storage/api/storage.js';
import { decodeLocation } from '../../../data/storage/format/location-codec.js';
import { LOST_BLOBS_MAX, LOST_LOANS_MAX } from '../limits.js';

const PAGE_ROWS = 256;

interface LossDependencies {
  readonly index: Pick<IndexStore, 'get' | 'scan'>;
  readonly storage: Pick<Storage, 'isReadable'>;
}

export async function isKnownLost(
  { index, storage }: LossDependencies,
  location: Location | undefined,
): Promise<boolean> {
  if (location === undefined) return false;
  if (location.loan !== undefined) return (await index.get(borrowedKey('lost', location.blob))) !== undefined;
  if (location.inconsistent === true) return true;
  const row = await index.get(endangeredKey(location.blob));
  const bad = (row && attempt(() => decodeEndangered(row))) ?? [];
  return bad.length > location.m && !(await storage.isReadable(location));
}

/** Returns the local ids of the borrowed blobs that are in use and marked as lost, at most about LOST_LOANS_MAX. */
export async function lostBorrowed(
  index: Pick<IndexStore, 'get' | 'scan'>,
  clock: Pick<Clock, 'yield'>,
): Promise<BlobId[]> {
  const lost: BlobId[] = [];
  for await (const rows of pages(index, borrowedRange('lost', PAGE_ROWS), clock)) {
    for (const [, local] of rows.map(({ key }) => parseLoanKey(key))) {
      if ((await index.get(usedKey(local))) !== undefined) lost.push(local);
    }
    if (lost.length >= LOST_LOANS_MAX) break;
  }
  return lost;
}

export async function knownLostBlobs(
  dependencies: LossDependencies,
  clock: Pick<Clock, 'yield'>,
): Promise<Set<BlobId>> {
  const { index } = dependencies;
  const lost = new Set(await lostBorrowed(index, clock));
  for await (const rows of pages(index, tableRange(TABLES.endangered, PAGE_ROWS), clock)) {
    const decoded = rows.map(({ key }) => attempt(() => parseBlobKey(key))).filter((blob) => blob !== undefined);
    for (const blob of decoded) {
      if (lost.size >= LOST_BLOBS_MAX) return lost;
      const row = await index.get(blobKey(blob));
      if (await isKnownLost(dependencies, row && decodeLocation(decodeLocationRow(row)))) lost.add(blob);
    }
  }
  return lost;
}
