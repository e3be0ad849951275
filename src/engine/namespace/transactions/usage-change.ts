/**
 * Updates the usage rows of the blobs whose extents one transaction changes, together with the order of sparse blobs
 * and the totals. Where the new figures do not follow from the old ones, the blob is queued to be measured
 * (../usage/meter.ts). Until then its figures may show too little reclaimable space, but never too much.
 *
 * A damaged row counts as a missing one, because a hint must not keep a file from being written or deleted.
 */
import { each, when, type Awaitable } from '../../../base/async/awaitable.js';
import { tryDecode } from '../../../base/data/bytes.js';
import { type BlobId, isBorrowed } from '../../../base/data/ids.js';
import type { Transaction } from '../../../metadata/index/api/index-store.js';
import { parseLoanKey } from '../../../metadata/index/schema/blob-rows.js';
import type { BlobExtent, Extent } from '../../../metadata/index/schema/extent-row.js';
import { SAVED_GENERATION } from '../../../metadata/index/schema/snapshot-rows.js';
import { parseNumberKey, TABLES } from '../../../metadata/index/schema/tables.js';
import {
  addTotals,
  backReferenceKey,
  encodeBackReference,
  fragmentedWindowKey,
  unmeasuredInodeKey,
  type BlobUsage,
  decodeSpaceTotals,
  decodeUsage,
  encodeSpaceTotals,
  encodeUsage,
  NO_SPACE,
  sameTotals,
  type SpaceTotals,
  spaceTotalsKey,
  sparseBlobKey,
  unmeasuredBlobKey,
  usageKey,
} from '../../../metadata/index/schema/usage-rows.js';
import { encodeNumber } from '../../../metadata/index/schema/work-rows.js';
import type { Storage } from '../../../data/storage/api/storage.js';
import {
  type BlobCoverage,
  coveredBytes,
  emptyBlobCoverage,
  repackRank,
  type WeightedRange,
  withSpace,
} from './blob-usage.js';
import type { Locations } from './locations.js';

type Rows = Pick<Transaction, 'get' | 'put' | 'delete'>;

export type BlobSizes = Pick<Storage, 'blobBytesMax' | 'smallBytesMax'>;

/** Returns true for a row that changes what a blob's extents count as: the link of an older version, or a loan. */
export const changesUsage = (key: Uint8Array): boolean => key[0] === TABLES.versionLink || key[0] === TABLES.lent;

/** What the transaction does to one blob. */
interface BlobChange {
  readonly ranges: WeightedRange[];
  /** The length of the extents that files and snapshots gain. */
  liveBytes: number;
  savedBytes: number;
  /** The figures that replace all others. `gone` removes the row, and `outdated` queues the blob. */
  outcome: BlobCoverage | 'gone' | 'outdated' | undefined;
}

/** Returns undefined if the row is absent or damaged. */
export function readBlobUsage(from: Pick<Transaction, 'get'>, blob: BlobId): Awaitable<BlobUsage | undefined> {
  return when(from.get(usageKey(blob)), (value) => value && tryDecode(() => decodeUsage(value)));
}

/** Returns the key of a blob among the sparse ones, if it belongs there. */
export function sparseKeyIfSparse(blob: BlobId, usage: BlobUsage | undefined): Buffer | undefined {
  const rank = usage && repackRank(usage);
  return usage === undefined || rank === undefined
    ? undefined
    : sparseBlobKey({ storageClass: usage.storageClass, rank, blob });
}

export class UsageChange {
  /** True if the transaction leaves work for the meter. */
  isUnmeasured = false;
  readonly #blobs = new Map<BlobId, BlobChange>();
  /** The changes of the totals, by class. */
  readonly #totals = new Map<number, SpaceTotals>();

  constructor(
    private readonly rows: Rows,
    private readonly locations: Pick<Locations, 'known' | 'find'>,
    private readonly sizes: BlobSizes,
  ) {}

  #changeOf(blob: BlobId): BlobChange {
    const change = this.#blobs.getOrInsertComputed(blob, () => ({
      ranges: [],
      liveBytes: 0,
      savedBytes: 0,
      outcome: undefined,
    }));
    return change;
  }

  /** Records an extent that is added (1) or dropped (-1), and writes its back reference. */
  count(ino: number, generation: number, extent: BlobExtent, weight: 1 | -1): void {
    const { blob, blobOffset, bytes } = extent;
    const key = backReferenceKey(ino, generation, extent);
    if (weight > 0) this.rows.put(key, encodeBackReference(extent));
    else this.rows.delete(key);
    const change = this.#changeOf(blob);
    change.ranges.push({ blobOffset, bytes, weight });
    if (generation >= SAVED_GENERATION) change.savedBytes += weight * bytes;
    else change.liveBytes += weight * bytes;
  }

  /** Queues the window of a small extent for the defragmenter. An extent at offset 0 is usually a whole file. */
  noteFragment(ino: number, generation: number, { offset, bytes }: Extent): void {
    const { blobBytesMax, smallBytesMax } = this.sizes;
    if (offset === 0 || bytes >= smallBytesMax || generation >= SAVED_GENERATION) return;
    this.rows.put(fragmentedWindowKey({ ino, generation, offset: offset - (offset % blobBytesMax) }), encodeNumber(0));
  }

  /** Records that a row for which `changesUsage` is true was written or deleted. */
  wroteHolder(key: Uint8Array): void {
    const isLoan = key[0] === TABLES.lent;
    const number = tryDecode(() => (isLoan ? parseLoanKey(key)[0] : parseNumberKey(key))) ?? 0;
    if (number === 0) return;
    if (isLoan) this.outdate(number);
    else this.rows.put(unmeasuredInodeKey(number), encodeNumber(0));
    this.isUnmeasured = true;
  }

  /** Queues a blob to be measured. */
  outdate(blob: BlobId): void {
    this.#changeOf(blob).outcome ??= 'outdated';
  }

  /** Sets the figures that were measured in this transaction. */
  set(blob: BlobId, coverage: BlobCoverage): void {
    this.#changeOf(blob).outcome = coverage;
  }

  /** Removes the rows of a blob that nothing refers to any more. */
  remove(blob: BlobId): void {
    this.#changeOf(blob).outcome = 'gone';
  }

  finish(): Awaitable<void> {
    const settled = each(this.#blobs, ([blob, change]) =>
      when(readBlobUsage(this.rows, blob), (before) =>
        when(this.#coverageAfter(blob, before, change), (after) => this.#put(blob, before, after)),
      ),
    );
    return when(settled, () =>
      each(this.#totals, ([storageClass, difference]) => this.#addToTotals(storageClass, difference)),
    );
  }

  #coverageAfter(blob: BlobId, before: BlobUsage | undefined, change: BlobChange): Awaitable<BlobCoverage | undefined> {
    if (change.outcome === 'gone') return undefined;
    if (typeof change.outcome === 'object') return change.outcome;
    if (before !== undefined) return changed(before, change);
    return when(this.locations.known(blob) ?? tryDecode(() => this.locations.find(blob)), (location) => {
      const empty = location && emptyBlobCoverage(location);
      return empty && firstCoverage(blob, empty, change);
    });
  }

  #put(blob: BlobId, before: BlobUsage | undefined, coverage: BlobCoverage | undefined): void {
    const { rows } = this;
    const after = coverage && withSpace(coverage, this.sizes.blobBytesMax);
    if (after === undefined) rows.delete(usageKey(blob));
    else rows.put(usageKey(blob), encodeUsage(after));

    const wasQueued = before?.state === 'outdated';
    const isQueued = after?.state === 'outdated';
    if (isQueued && !wasQueued) rows.put(unmeasuredBlobKey(blob), encodeNumber(0));
    if (wasQueued && !isQueued) rows.delete(unmeasuredBlobKey(blob));

    const oldKey = sparseKeyIfSparse(blob, before);
    const newKey = sparseKeyIfSparse(blob, after);
    if (oldKey === undefined || newKey === undefined || !oldKey.equals(newKey)) {
      if (oldKey !== undefined) rows.delete(oldKey);
      if (newKey !== undefined) rows.put(newKey, encodeNumber(0));
    }

    if (before !== undefined) this.#count(before, -1);
    if (after !== undefined) this.#count(after, 1);
    this.isUnmeasured ||= isQueued;
  }

  #count(usage: BlobUsage, sign: 1 | -1): void {
    this.#totals.set(usage.storageClass, addTotals(this.#totals.get(usage.storageClass) ?? NO_SPACE, usage, sign));
  }

  #addToTotals(storageClass: number, difference: SpaceTotals): Awaitable<void> {
    if (sameTotals(difference, NO_SPACE)) return;
    const key = spaceTotalsKey(storageClass);
    return when(this.rows.get(key), (value) => {
      const before = value && tryDecode(() => decodeSpaceTotals(value));
      const after = addTotals(before ?? NO_SPACE, difference);
      if (sameTotals(after, NO_SPACE)) this.rows.delete(key);
      else this.rows.put(key, encodeSpaceTotals(after));
    });
  }
}

/**
 * Returns the figures of a blob that has no row yet. They are exact if these are its first extents, and none of them
 * overlap.
 */
function firstCoverage(
  blob: BlobId,
  empty: BlobCoverage,
  { ranges, liveBytes, savedBytes, outcome }: BlobChange,
): BlobCoverage {
  const { once, repeatedly } = coveredBytes(ranges);
  const isExact =
    outcome === undefined && !isBorrowed(blob) && once > 0 && repeatedly === 0 && once === liveBytes + savedBytes;
  const needsChunks = empty.state !== 'plain' && once < empty.contentBytes;
  if (isExact && !needsChunks && Math.min(liveBytes, savedBytes) >= 0) {
    return { ...empty, liveBytes, historyBytes: savedBytes };
  }
  return { ...empty, state: 'outdated', liveBytes: empty.contentBytes };
}

function changed(before: BlobCoverage, change: BlobChange): BlobCoverage {
  const liveBytes = before.liveBytes + change.liveBytes;
  const historyBytes = before.historyBytes + change.savedBytes;
  // An extent that gains bytes of the blob may be a copy of another.
  const gainedBytes = coveredBytes(change.ranges).once;
  const isExact = before.state === 'plain' && change.outcome === undefined && gainedBytes === 0;
  if (isExact && Math.min(liveBytes, historyBytes) >= 0) return { ...before, liveBytes, historyBytes };
  const unusedBytes = Math.max(0, before.contentBytes - before.liveBytes - before.historyBytes);
  return { ...before, state: 'outdated', liveBytes: before.liveBytes + Math.min(gainedBytes, unusedBytes) };
}
