/**
 * The search for stranded records (I10): records that a crash left on the disks and that no row names, such as blobs
 * written just before the crash or blobs whose log entries were lost. It scans the records of earlier epochs, disk by
 * disk, and frees those whose blob has no row or whose place the row does not name. It never sees the current epoch, so
 * it cannot free a blob that is being written. Of that epoch it frees only the records that the storage layer was told
 * to free while their disk was away.
 *
 * A disk that was offline during a recovery may return with shards that moved there after the restored index was
 * written. The search then updates the row to name the record, as ../recover/relocate.ts does.
 *
 * The search fails closed: any error of the index stops it, and a record whose rows are damaged stays. The daemon runs
 * it after a start, and it first makes the index durable.
 */
import { NO_DISK } from '../../../base/data/ids.js';
import type { ServiceDependencies } from '../jobs/dependencies.js';
import type { Location } from '../../../base/data/location.js';
import type { DiskSet } from '../../../data/disk/disk-set.js';
import type { IndexStore } from '../../../metadata/index/api/index-store.js';
import { blobKey, freeRangeOfBlob } from '../../../metadata/index/schema/tables.js';
import type { PoolNamespace } from '../../filesystem/pool-namespace.js';
import { blobEpoch, missingShards } from '../../../data/storage/format/location-codec.js';
import type { FoundRecord, SegmentFilter, Storage } from '../../../data/storage/api/storage.js';
import { COLLECT_BLOBS_MAX, PACE_SLEEP_MS } from '../limits.js';
import { keptEpoch, protectedEpoch } from './older-index.js';
import { locationIn } from '../survey/rows.js';
import { rowLocation } from '../survey/survey.js';

export interface StrandedReport {
  readonly records: number;
  readonly strandedRecords: number;
  readonly freedBytes: number;
}

export interface StrandedOptions extends Pick<ServiceDependencies, 'index' | 'clock' | 'log'> {
  readonly storage: Pick<Storage, 'scan' | 'current' | 'inspect' | 'freeRecord' | 'freeMissed'>;
  readonly namespace: Pick<PoolNamespace, 'moved'>;
  readonly diskSet: Pick<DiskSet, 'disk'>;
  /** By default, all segments are searched. */
  readonly filter?: SegmentFilter | undefined;
  /** Polled between records. The search ends early when it returns true. */
  readonly stopped: () => boolean;
  /**
   * Polled between records. The search pauses while it returns true, because its seeks would halve the rate of other
   * work.
   */
  readonly givesWay?: () => boolean;
}

/** Whether a recovery is still keeping blobs that have no row. */
export async function keepsUnknown(index: Pick<IndexStore, 'get'>): Promise<boolean> {
  return ((await keptEpoch(index)) ?? 0) > 0;
}

/**
 * Whether a row names this record, or a damaged row might. Free rows count, because the collector frees their records.
 */
export async function isKnown(
  index: IndexStore,
  storage: Pick<Storage, 'current'>,
  record: FoundRecord,
): Promise<boolean> {
  const names = (location: Location): boolean => {
    const place = location.shards[record.shard];
    return (
      place !== undefined &&
      place.disk === record.disk &&
      place.segment === record.segment &&
      place.offset === record.offset
    );
  };
  const row = await index.get(blobKey(record.blob));
  const free = await index.scan(freeRangeOfBlob(record.blob, COLLECT_BLOBS_MAX));
  const rows = [...(row === undefined ? [] : [row]), ...free.map(({ value }) => value)].map(locationIn);
  // After a recovery, the record may be all that is left of a file.
  if (row === undefined && blobEpoch(record.blob) < ((await protectedEpoch(index)) ?? 0)) return true;
  return rows.some((location) => location === undefined || names(location) || names(storage.current(location)));
}

/**
 * After a recovery, updates the blob's row to name this record if the row's own place lacks the shard. Returns whether
 * to keep the record.
 */
async function isFollowed(options: StrandedOptions, record: FoundRecord): Promise<boolean> {
  const { index, storage, namespace, diskSet } = options;
  if ((await keptEpoch(index)) === undefined) return false;
  const { blob, shard, disk, segment, offset } = record;
  const location = await rowLocation(index, blob);
  const place = location?.shards[shard];
  if (location === undefined || place === undefined) return false;
  const isGood = async (where: Location, depth: 'headers' | 'frames'): Promise<boolean> =>
    (await storage.inspect(where, depth, [shard])).length === 0;
  const isOffline = place.disk !== NO_DISK && diskSet.disk(place.disk) === undefined;
  if (place.disk !== NO_DISK && !isOffline && (await isGood(location, 'frames'))) return false;
  const updated = {
    ...location,
    shards: location.shards.map((other, at) => (at === shard ? { disk, segment, offset } : other)),
  };
  // A place that may be good is replaced only by a verified one, because a power cut may have left a copy with just its
  // header. Until one is verified, both stay.
  const isThere = isOffline || (place.disk !== NO_DISK && (await isGood(location, 'headers')));
  if (!(await isGood(updated, isThere ? 'frames' : 'headers'))) return isThere;
  // If the blob was moved concurrently, try again.
  return (
    (await namespace.moved(location, { location: updated, missing: missingShards(updated) })) ||
    isFollowed(options, record)
  );
}

/**
 * Finds and frees stranded records.
 * @throws errors of the index and of decoding; records that were not yet examined stay
 */
export async function freeStranded(options: StrandedOptions): Promise<StrandedReport> {
  const { index, storage, clock, log, stopped } = options;
  let records = 0;
  let strandedRecords = 0;
  let freedBytes = 0;
  // Entries replayed from the journal may not be durable yet, and only a durable index can prove that a record is
  // stranded.
  await index.durable();
  const proceeds = async (): Promise<boolean> => {
    while (options.givesWay?.() === true && !stopped()) await clock.sleep(PACE_SLEEP_MS);
    return !stopped();
  };
  for await (const record of storage.scan(options.filter)) {
    if (!(await proceeds())) break;
    records++;
    if (records % COLLECT_BLOBS_MAX === 0) await clock.yield();
    if ((await isKnown(index, storage, record)) || (await isFollowed(options, record))) continue;
    // The row may have changed to name this record while its shard was being read.
    if (await isKnown(index, storage, record)) continue;
    await storage.freeRecord(record);
    strandedRecords++;
    freedBytes += record.bytes;
  }
  freedBytes += await storage.freeMissed(proceeds);
  if (strandedRecords > 0) {
    log('info', 'freed records that the index does not refer to', { records, strandedRecords, freedBytes });
  }
  return { records, strandedRecords, freedBytes };
}
