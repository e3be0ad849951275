/**
 * Blobs whose rows do not say any more where they are: records describe themselves, so nothing but the row is lost. Goes once along all disks, only where there is
 * such a row.
 */
import type { BlobId, DiskNumber } from '../../base/data/ids.js';
import { OperatingError } from '../../base/errors.js';
import type { Location, ShardPlace } from '../../base/data/location.js';
import { encodeLocationRow } from '../../index/schema/blob-rows.js';
import { cleanStopKey } from '../../index/schema/pool-rows.js';
import { blobKey, freeRangeOfBlob } from '../../index/schema/tables.js';
import { encodeLocation, MISSING, missingShards, samePlace } from '../../storage/format/location-codec.js';
import type { ScannedShard, Storage } from '../../storage/api/storage.js';
import { COLLECT_BLOBS_MAX } from '../limits.js';
import { recordMissing } from './blobs.js';
import type { Findings, Repair } from './finding.js';
import { locationIn, type Reading } from '../survey/rows.js';

export interface LostPlacesOptions extends Reading {
  readonly storage: Pick<Storage, 'scanRecords'>;
  readonly disks: ReadonlySet<DiskNumber>;
  readonly findings: Findings;
}

/** Records looked at between two pauses. */
const RECORDS_BETWEEN_PAUSES = 64;

export async function findPlaces(options: LostPlacesOptions, blobs: ReadonlySet<BlobId>): Promise<void> {
  const { findings } = options;
  const found = await recordsOf(options, blobs);
  for (const blob of blobs) {
    const location = locationFrom(found.get(blob) ?? []);
    const shards = location === undefined ? 0 : location.shards.length - missingShards(location).length;
    if (location === undefined || shards < location.k)
      findings.add('location', { blob }, `the row of blob ${blob} is damaged, and ${shards} of its shards are on the disks that are there`);
    else
      findings.add(
        'location',
        { blob },
        `the row of blob ${blob} is damaged, and ${shards} of its ${location.shards.length} shards are on the disks`,
        'the row is written anew from what is there',
        rewritten(location),
      );
  }
}

/** Without those that wait for being given back. */
async function recordsOf(options: LostPlacesOptions, blobs: ReadonlySet<BlobId>): Promise<Map<BlobId, ScannedShard[]>> {
  const { storage, disks, view, pause } = options;
  const found = new Map<BlobId, ScannedShard[]>();
  let records = 0;
  for (const disk of disks)
    try {
      for await (const record of storage.scanRecords(disk, undefined, { frames: false })) {
        if (++records % RECORDS_BETWEEN_PAUSES === 0) await pause(0);
        if (record.kind !== 'record' || !blobs.has(record.blob)) continue;
        const free = await view.scan(freeRangeOfBlob(record.blob, COLLECT_BLOBS_MAX));
        const isFree = free.some(({ value }) => samePlace(locationIn(value)?.shards[record.shard] ?? MISSING, record));
        if (!isFree) found.set(record.blob, [...(found.get(record.blob) ?? []), record]);
      }
    } catch (error) {
      // It is out: the others may be enough.
      if (!(error instanceof OperatingError)) throw error;
    }
  return found;
}

/** Where a shard is in two places, the later one counts: the other was left when it moved. */
function locationFrom(records: readonly ScannedShard[]): Location | undefined {
  const [first] = records;
  if (first === undefined) return undefined;
  const { blob, codec, k, m, blobBytes: bytes } = first;
  const shards = Array.from({ length: k + m }, (): ShardPlace => MISSING);
  for (const { shard, disk, segment, offset } of records)
    if (segment >= (shards[shard] ?? MISSING).segment) shards[shard] = { disk, segment, offset };
  return { blob, codec, k, m, bytes, shards };
}

function rewritten(location: Location): Repair {
  const { blob } = location;
  const missing = missingShards(location);
  return async (mending) => {
    const row = await mending.get(blobKey(blob));
    if (row === undefined || locationIn(row)?.blob === blob) return false;
    mending.put(blobKey(blob), encodeLocationRow(encodeLocation(location)));
    // Beside those that were known to be bad: their headers alone look well.
    if (missing.length > 0) await recordMissing(blob, missing)(mending);
    // What else there is of it is looked for by the next mount.
    mending.delete(cleanStopKey());
    return true;
  };
}
