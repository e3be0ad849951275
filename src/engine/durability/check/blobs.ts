/**
 * Checks the rules for blobs: a blob has a row exactly if something refers to it, its reference count is right, its
 * missing shards are recorded, and no space is both free and in use. References are counted for a bounded batch of
 * blobs at a time, with one pass over all extents for each batch.
 */
import { partitionPoint } from '../../../base/data/sorted.js';
import { tryDecode } from '../../../base/data/bytes.js';
import { NO_DISK, type BlobId, isBorrowed } from '../../../base/data/ids.js';
import { type Location, blobContentBytes } from '../../../base/data/location.js';
import { KiB } from '../../../base/limits.js';
import { plural } from '../../../base/plural.js';
import {
  decodeEndangered,
  decodeReferences,
  encodeEndangered,
  encodeReferences,
  lentKey,
  parseLoanKey,
  unusedKey,
  usedKey,
} from '../../../metadata/index/schema/blob-rows.js';
import { GIVEN_UP } from '../../../metadata/index/schema/extent-row.js';
import { SAVED_GENERATION } from '../../../metadata/index/schema/snapshot-rows.js';
import {
  blobKey,
  endangeredKey,
  freeKey,
  parseBlobKey,
  parseFreeKey,
  parseStagedBlobKey,
  stagedBlobKey,
  referencesKey,
  TABLES,
  writeBackKey,
} from '../../../metadata/index/schema/tables.js';
import { samePlace, blobEpoch } from '../../../data/storage/format/location-codec.js';
import type { FindingCollector } from './finding.js';
import { dropRow } from './repairs.js';
import {
  blobs,
  extents,
  scanTableKeys,
  tryDecodeLocation,
  type Reading,
  borrowedBlobs,
  type BlobRow,
} from '../survey/rows.js';
import {
  encodeSetting,
  featureKey,
  unverifiedLoansEpoch,
  unverifiedLoansKey,
} from '../../../metadata/index/schema/pool-rows.js';
import type { Transaction } from '../../../metadata/index/api/index-store.js';

/** The blobs whose references check counts in one pass over all extents. Each takes twenty bytes of memory. */
const CHECK_BLOBS_MAX = 128 * KiB;
/** The check yields to other work after this many single-row lookups. */
const BLOBS_BETWEEN_PAUSES = 128;

/** What the check of blobs needs to know besides the rows. */
export interface BlobsOptions {
  /** The pool's disks. If undefined, every disk number is accepted. */
  readonly disks: ReadonlySet<number> | undefined;
  /** Rows that may refer to blobs are damaged, so no blob is reported as unreferenced. */
  readonly doubtful: boolean;
}

/** A batch of blobs in ascending order, with the size and the counted references of each. */
class BlobBatch {
  readonly ids = new Float64Array(CHECK_BLOBS_MAX);
  readonly bytes = new Float64Array(CHECK_BLOBS_MAX);
  readonly references = new Uint32Array(CHECK_BLOBS_MAX);
  size = 0;
  /** The batch covers the blob numbers up to and including this one, with or without a row. */
  end = Infinity;
  /** The batch covers the blob numbers after this one. */
  start = -1;

  restart(): void {
    this.start = this.end === Infinity ? -1 : this.end;
    this.end = Infinity;
    this.size = 0;
    this.references.fill(0);
  }

  covers(blob: BlobId): boolean {
    return blob > this.start && blob <= this.end;
  }

  /** Returns -1 if the blob has no row. */
  indexOf(blob: BlobId): number {
    const index = partitionPoint(this.size, (at) => (this.ids[at] ?? 0) < blob);
    return index < this.size && this.ids[index] === blob ? index : -1;
  }
}

export async function checkBlobs(reading: Reading, findings: FindingCollector, options: BlobsOptions): Promise<void> {
  const batch = new BlobBatch();
  const rows = usedBlobs(reading);
  let isFirstBatch = true;
  let more = true;
  while (more) {
    batch.restart();
    more = false;
    for (;;) {
      const next = await rows.next();
      if (next.done === true) break;
      const { value } = next;
      await checkLocation(reading, findings, options, value.blob, value.location);
      batch.ids[batch.size] = value.blob;
      // The size is unknown here if the location is damaged or has none. No extent then counts as past the end.
      batch.bytes[batch.size] =
        value.location === undefined || value.location.bytes === 0 ? Infinity : blobContentBytes(value.location);
      batch.size++;
      if (batch.size < CHECK_BLOBS_MAX) continue;
      batch.end = value.blob;
      more = true;
      break;
    }
    await countExtents(reading, findings, batch);
    await countStagedBlobs(reading, findings, batch, isFirstBatch);
    await countLoans(reading, findings, batch);
    for (let index = 0; index < batch.size; index++) {
      await checkReferences(reading, findings, options, batch.ids[index] ?? 0, batch.references[index] ?? 0);
      if (index % BLOBS_BETWEEN_PAUSES === 0) await reading.pause(0);
    }
    isFirstBatch = false;
  }
  await checkStrays(reading, findings);
  await checkFree(reading, findings);
}

/** The ids of borrowed blobs follow all others. */
async function* usedBlobs(reading: Reading): AsyncGenerator<BlobRow> {
  yield* blobs(reading);
  yield* borrowedBlobs(reading, 'used');
}

async function countLoans(reading: Reading, findings: FindingCollector, batch: BlobBatch): Promise<void> {
  for await (const [blob, borrower] of scanTableKeys(reading, TABLES.lent, parseLoanKey)) {
    // A row for blob 0 is not a loan (see `loanFenceKey`).
    if (blob === 0 || !batch.covers(blob)) continue;
    const at = batch.indexOf(blob);
    const message = `partition ${borrower} has borrowed blob ${blob}, which is not in the index`;
    if (at >= 0) batch.references[at] = (batch.references[at] ?? 0) + 1;
    else findings.add('blob-missing', { blob }, message, 'the loan is removed', dropRow(lentKey(blob, borrower)));
  }
}

async function countExtents(reading: Reading, findings: FindingCollector, batch: BlobBatch): Promise<void> {
  for await (const { ino, generation, extent } of extents(reading)) {
    if (extent.kind !== 'blob' || extent.blob === GIVEN_UP || !batch.covers(extent.blob)) continue;
    const { blob, blobOffset, offset, bytes } = extent;
    const at = batch.indexOf(blob);
    const isSaved = generation >= SAVED_GENERATION;
    const where = `${bytes} bytes of file ${ino} at offset ${offset}${isSaved ? ' in a snapshot' : ''}`;
    const place = isSaved ? { blob } : { ino, blob };
    if (at < 0) {
      findings.add(
        'blob-missing',
        place,
        `${where} are in blob ${blob}, which is not in the index: reading them fails with EIO`,
      );
      continue;
    }
    batch.references[at] = (batch.references[at] ?? 0) + 1;
    if (blobOffset + bytes > (batch.bytes[at] ?? 0)) {
      findings.add(
        'extent-outside',
        place,
        `${where} are mapped past the end of blob ${blob}: reading them fails with EIO`,
      );
    }
  }
}

async function countStagedBlobs(
  reading: Reading,
  findings: FindingCollector,
  batch: BlobBatch,
  report: boolean,
): Promise<void> {
  for await (const { writeBackId, blob } of scanTableKeys(reading, TABLES.stagedBlob, parseStagedBlobKey)) {
    const stray = (await reading.view.get(writeBackKey(writeBackId))) === undefined;
    if (stray && report) {
      const message = `blob ${blob} is staged for write-back ${writeBackId}, which does not exist`;
      findings.add(
        'part-stray',
        { blob },
        message,
        'the staged blob is removed from the write-back',
        dropRow(stagedBlobKey(writeBackId, blob)),
      );
    }
    if (!batch.covers(blob)) continue;
    const at = batch.indexOf(blob);
    if (at >= 0) {
      batch.references[at] = (batch.references[at] ?? 0) + 1;
    } else {
      findings.add(
        'blob-missing',
        { blob },
        `write-back ${writeBackId} has staged blob ${blob}, which is not in the index`,
        'the staged blob is removed from the write-back',
        dropRow(stagedBlobKey(writeBackId, blob)),
      );
    }
  }
}

async function checkReferences(
  reading: Reading,
  findings: FindingCollector,
  { doubtful }: BlobsOptions,
  blob: BlobId,
  counted: number,
): Promise<void> {
  const value = await reading.view.get(referencesKey(blob));
  // A blob with one reference has no row for its count.
  const stored = value === undefined ? 1 : tryDecode(() => decodeReferences(value));
  if (counted === 0) {
    if (doubtful) return;
    const message = `nothing refers to blob ${blob}, but its space has not been freed`;
    findings.add('blob-unreferenced', { blob }, message, 'its space is freed', async (tx) => {
      const location = await tx.get(usedKey(blob));
      if (location === undefined) return false;
      for (const key of [usedKey(blob), referencesKey(blob), endangeredKey(blob)]) tx.delete(key);
      tx.put(unusedKey(blob), location);
      await doubtLoans(tx, blob);
      return true;
    });
    return;
  }
  if (stored === counted) return;
  const message = `blob ${blob} has a reference count of ${stored ?? '?'}, but it should be ${counted}`;
  findings.add('references', { blob }, message, 'the count is corrected', async (tx) => {
    if ((await tx.get(usedKey(blob))) === undefined) return false;
    if (counted > 1) tx.put(referencesKey(blob), encodeReferences(counted));
    else tx.delete(referencesKey(blob));
    await doubtLoans(tx, blob);
    return true;
  });
}

/**
 * The missing reference may have been a loan, so the blob is not freed until the other partitions have stated what they
 * borrow.
 */
async function doubtLoans(tx: Transaction, blob: BlobId): Promise<void> {
  if (isBorrowed(blob) || (await tx.get(featureKey('loans'))) === undefined) return;
  const epoch = Math.max(blobEpoch(blob) + 1, await unverifiedLoansEpoch(tx));
  tx.put(unverifiedLoansKey(), encodeSetting(String(epoch)));
}

async function checkLocation(
  { view }: Reading,
  findings: FindingCollector,
  { disks }: BlobsOptions,
  blob: BlobId,
  location: Location | undefined,
): Promise<void> {
  if (location === undefined) return;
  if (location.blob !== blob) {
    findings.add('location', { blob }, `the index row of blob ${blob} holds the location of blob ${location.blob}`);
    return;
  }
  if (location.inconsistent) findings.add('blob-inconsistent', { blob }, inconsistentMessage(blob));
  const value = await view.get(endangeredKey(blob));
  const known = new Set(value === undefined ? [] : (tryDecode(() => decodeEndangered(value)) ?? []));
  const nowhere: number[] = [];
  const gone: number[] = [];
  for (const [shard, { disk }] of location.shards.entries()) {
    if (known.has(shard)) continue;
    if (disk === NO_DISK) nowhere.push(shard);
    else if (disks !== undefined && !disks.has(disk)) gone.push(shard);
  }
  const repair = 'the shards are recorded as missing, so that heal rebuilds them';
  if (nowhere.length > 0) {
    findings.add(
      'endangered-missing',
      { blob },
      `blob ${blob} lacks ${plural(nowhere.length, 'shard that is', 'shards that are')} not recorded as missing: ${nowhere.join(', ')}`,
      repair,
      recordMissing(blob, nowhere),
    );
  }
  if (gone.length > 0) {
    findings.add(
      'blob-disk',
      { blob },
      `blob ${blob} has ${plural(gone.length, 'shard on a disk that does', 'shards on disks that do')} not belong to this pool: ${gone.join(', ')}`,
      repair,
      recordMissing(blob, gone),
    );
  }
  const beyond = [...known].filter((shard) => shard >= location.shards.length);
  const isEmptyOrDamaged = value !== undefined && known.size === 0;
  if (beyond.length > 0 || isEmptyOrDamaged) {
    findings.add(
      'endangered-stray',
      { blob },
      `blob ${blob} has an invalid list of missing shards`,
      'the list is removed',
      dropRow(endangeredKey(blob)),
    );
  }
}

export function inconsistentMessage(blob: BlobId): string {
  return `the parity of blob ${blob} disagrees with its data, and the wrong shards cannot be identified: restore its files from a backup`;
}

/** Returns a repair that records shards as missing, so that heal rebuilds them. */
export function recordMissing(blob: BlobId, shards: readonly number[]): ReturnType<typeof dropRow> {
  return async (tx) => {
    if ((await tx.get(blobKey(blob))) === undefined) return false;
    const value = await tx.get(endangeredKey(blob));
    const before = value === undefined ? [] : (tryDecode(() => decodeEndangered(value)) ?? []);
    tx.put(endangeredKey(blob), encodeEndangered([...new Set([...before, ...shards])].sort((a, b) => a - b)));
    return true;
  };
}

/** Finds rows that describe a blob that does not exist. */
async function checkStrays(reading: Reading, findings: FindingCollector): Promise<void> {
  for await (const blob of scanTableKeys(reading, TABLES.references, parseBlobKey)) {
    if ((await reading.view.get(usedKey(blob))) !== undefined) continue;
    findings.add(
      'references',
      { blob },
      `there is a reference count for blob ${blob}, which does not exist`,
      'the count is removed',
      dropRow(referencesKey(blob)),
    );
  }
  for await (const blob of scanTableKeys(reading, TABLES.endangered, parseBlobKey)) {
    if ((await reading.view.get(blobKey(blob))) !== undefined) continue;
    findings.add(
      'endangered-stray',
      { blob },
      `there is a list of missing shards for blob ${blob}, which does not exist`,
      'the list is removed',
      dropRow(endangeredKey(blob)),
    );
  }
}

/** Checks that no space that waits to be freed is in use. */
async function checkFree(reading: Reading, findings: FindingCollector): Promise<void> {
  for await (const { blob, serial } of scanTableKeys(reading, TABLES.free, parseFreeKey)) {
    const inUse = await reading.view.get(blobKey(blob));
    const value = inUse === undefined ? undefined : await reading.view.get(freeKey(blob, serial));
    if (inUse === undefined || value === undefined) continue;
    const used = tryDecodeLocation(inUse);
    const free = tryDecodeLocation(value);
    // See `freeKey` for the serial numbers.
    const freesWholeBlob = serial === 0;
    if (!freesWholeBlob && !shareAPlace(used, free)) continue;
    const message = `blob ${blob} is in use, but its space is about to be freed`;
    findings.add('free-in-use', { blob }, message, 'the space is kept', dropRow(freeKey(blob, serial)));
  }
}

function shareAPlace(used: Location | undefined, free: Location | undefined): boolean {
  if (used === undefined || free === undefined) return false;
  return used.shards.some((place, shard) => {
    const other = free.shards[shard];
    return place.disk !== NO_DISK && other !== undefined && samePlace(place, other);
  });
}
