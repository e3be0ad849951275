/**
 * Rebuilds the locations of blobs whose rows are damaged. Records describe themselves, so one pass over all disks finds
 * them. The check makes this pass only if there is such a row.
 */
import type { BlobId, DiskNumber } from '../../../base/data/ids.js';
import { OperatingError } from '../../../base/errors.js';
import type { Location, ShardPlace } from '../../../base/data/location.js';
import { plural } from '../../../base/plural.js';
import { encodeLocationRow } from '../../../metadata/index/schema/blob-rows.js';
import { cleanStopKey, lastPassesKey, lastSearchKey } from '../../../metadata/index/schema/pool-rows.js';
import { blobKey, freeRangeOfBlob } from '../../../metadata/index/schema/tables.js';
import { addSearch } from '../../rewriting/classes/class-walks.js';
import { encodeLocation, MISSING, missingShards, samePlace } from '../../../data/storage/format/location-codec.js';
import type { ScannedShard, Storage } from '../../../data/storage/api/storage.js';
import { COLLECT_BLOBS_MAX } from '../limits.js';
import { recordMissing } from './blobs.js';
import type { FindingCollector, IndexRepair } from './finding.js';
import { tryDecodeLocation, type Reading } from '../survey/rows.js';

export interface LostPlacesOptions extends Reading {
  readonly storage: Pick<Storage, 'scanRecords' | 'withEncoding'>;
  readonly disks: ReadonlySet<DiskNumber>;
  readonly findings: FindingCollector;
}

/** The scan yields to other work after this many records. */
const RECORDS_BETWEEN_PAUSES = 64;

/**
 * Searches the disks for the shards of blobs whose rows are damaged. It reports each blob, with a repair if at least k
 * shards were found.
 */
export async function findPlaces(options: LostPlacesOptions, blobs: ReadonlySet<BlobId>): Promise<void> {
  const { findings } = options;
  const found = await recordsOf(options, blobs);
  for (const blob of blobs) {
    const location = locationFrom(found.get(blob) ?? []);
    const shards = location === undefined ? 0 : location.shards.length - missingShards(location).length;
    if (location === undefined || shards < location.k) {
      findings.add(
        'location',
        { blob },
        `the index row of blob ${blob} is damaged, and only ${plural(shards, 'of its shards was', 'of its shards were')} found on the online disks`,
      );
    } else {
      await offerRepair(options, location, shards);
    }
  }
}

/**
 * The headers do not say how a blob is compressed or encrypted, so that part of the location comes from the blob's
 * trailer.
 */
async function offerRepair(
  { storage, findings }: LostPlacesOptions,
  location: Location,
  shards: number,
): Promise<void> {
  const { blob } = location;
  const message = `the index row of blob ${blob} is damaged; the disks hold ${shards} of its ${plural(location.shards.length, 'shard')}`;
  try {
    findings.add(
      'location',
      { blob },
      message,
      'the row is rebuilt from those shards',
      rewritten(await storage.withEncoding(location)),
    );
  } catch (error) {
    if (!(error instanceof OperatingError)) throw error;
    findings.add('location', { blob }, `${message}, but ${error.message}`);
  }
}

/** Finds the records of these blobs, except those that wait to be freed. */
async function recordsOf(options: LostPlacesOptions, blobs: ReadonlySet<BlobId>): Promise<Map<BlobId, ScannedShard[]>> {
  const { storage, disks, view, pause } = options;
  const found = new Map<BlobId, ScannedShard[]>();
  let records = 0;
  for (const disk of disks) {
    try {
      for await (const record of storage.scanRecords(disk, undefined, { frames: false })) {
        records++;
        if (records % RECORDS_BETWEEN_PAUSES === 0) await pause(0);
        if (record.kind !== 'record' || !blobs.has(record.blob)) continue;
        const free = await view.scan(freeRangeOfBlob(record.blob, COLLECT_BLOBS_MAX));
        const isFree = free.some(({ value }) =>
          samePlace(tryDecodeLocation(value)?.shards[record.shard] ?? MISSING, record),
        );
        if (!isFree) found.getOrInsert(record.blob, []).push(record);
      }
    } catch (error) {
      // The disk is offline or unreadable. The other disks may have enough shards.
      if (!(error instanceof OperatingError)) throw error;
    }
  }
  return found;
}

/** If a shard is found in two places, the later segment wins, because the shard was moved there. */
function locationFrom(records: readonly ScannedShard[]): Location | undefined {
  const [first] = records;
  if (first === undefined) return undefined;
  const { blob, codec, k, m, blobBytes: bytes } = first;
  const shards = Array.from({ length: k + m }, (): ShardPlace => MISSING);
  for (const { shard, disk, segment, offset } of records) {
    if (segment >= (shards[shard] ?? MISSING).segment) shards[shard] = { disk, segment, offset };
  }
  return { blob, codec, k, m, bytes, shards };
}

function rewritten(location: Location): IndexRepair {
  const { blob } = location;
  const missing = missingShards(location);
  return async (tx) => {
    const row = await tx.get(blobKey(blob));
    if (row === undefined || tryDecodeLocation(row)?.blob === blob) return false;
    tx.put(blobKey(blob), encodeLocationRow(encodeLocation(location)));
    // Shards that were already recorded as bad stay recorded, even though their headers are intact.
    if (missing.length > 0) await recordMissing(blob, missing)(tx);
    // Deleting these markers makes the next mount search for other records of the blob.
    tx.delete(cleanStopKey());
    tx.delete(lastSearchKey());
    tx.delete(lastPassesKey());
    // No record names the blob's class, so the blob now counts as STANDARD. A conversion returns its data to the class
    // of its files.
    if (tx.classes.areUsed) await addSearch(tx);
    return true;
  };
}
