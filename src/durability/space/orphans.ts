/**
 * The search for stranded records (I10): what a crash left on the disks and no row knows of, such as blobs that were stored right before it, or entries
 * of the log that were cut. It walks the records that earlier epochs wrote, disk by disk, and frees those whose blob has no row, or whose place
 * the blob's row does not name. Nothing new is ever among them, so nothing that is just being written can be taken for stranded.
 *
 * After a recovery disks may come back that were away then. The index that was put in place is older than they are: it looks for shards where they were when it was
 * written. There the row follows the record, as in recover/relocate.ts.
 *
 * Fails closed: on any error of the index it stops and frees nothing more; it never guesses. A record of which the rows cannot be read stays. The daemon runs it once after a start, when
 * all that the index says is durable.
 */
import { DecodeError } from '../../base/data/bytes.js';
import type { Clock } from '../../base/async/clock.js';
import type { Location } from '../../base/data/location.js';
import type { Log } from '../../base/log.js';
import type { DiskSet } from '../../disk/disk-set.js';
import type { IndexStore } from '../../index/api/index-store.js';
import { decodeSetting, keepUnknownKey } from '../../index/schema/pool-rows.js';
import { blobKey, freeRangeOfBlob } from '../../index/schema/tables.js';
import type { PoolNamespace } from '../../namespace/pool-namespace.js';
import { blobEpoch, missingShards } from '../../storage/format/location-codec.js';
import type { FoundRecord, Storage } from '../../storage/api/storage.js';
import { COLLECT_BLOBS_MAX } from '../limits.js';
import { locationIn } from '../survey/rows.js';
import { rowLocation } from '../survey/survey.js';

export interface StrandedReport {
  readonly records: number;
  readonly strandedRecords: number;
  readonly freedBytes: number;
}

export interface StrandedOptions {
  readonly index: IndexStore;
  readonly storage: Storage;
  readonly namespace: Pick<PoolNamespace, 'moved'>;
  readonly diskSet: Pick<DiskSet, 'disk'>;
  readonly clock: Clock;
  readonly log: Log;
  /** Asked between records: true ends the search early. */
  readonly stopped: () => boolean;
}

/**
 * Blobs of epochs before this one are kept although no row knows them; 0: the operator gave them up; undefined: there was no recovery.
 * @throws DecodeError
 */
async function keptEpoch(index: Pick<IndexStore, 'get'>): Promise<number | undefined> {
  const row = await index.get(keepUnknownKey());
  if (row === undefined) return undefined;
  const epoch = Number(decodeSetting(row));
  if (!Number.isSafeInteger(epoch)) throw new DecodeError('the mark of what a recovery keeps cannot be read');
  return epoch;
}

/** Is something kept since a recovery although no row knows it? */
export async function keepsUnknown(index: Pick<IndexStore, 'get'>): Promise<boolean> {
  return ((await keptEpoch(index)) ?? 0) > 0;
}

/** Does a row speak of this record, or may one that cannot be read? Free rows do: the collector gives those back. */
export async function isKnown(index: IndexStore, storage: Storage, record: FoundRecord): Promise<boolean> {
  const names = (location: Location): boolean => {
    const place = location.shards[record.shard];
    return place !== undefined && place.disk === record.disk && place.segment === record.segment && place.offset === record.offset;
  };
  const row = await index.get(blobKey(record.blob));
  const free = await index.scan(freeRangeOfBlob(record.blob, COLLECT_BLOBS_MAX));
  const rows = [...(row === undefined ? [] : [row]), ...free.map(({ value }) => value)].map(locationIn);
  // After a recovery it may be all that is left of somebody's file.
  if (rows.length === 0 && blobEpoch(record.blob) < ((await keptEpoch(index)) ?? 0)) return true;
  return rows.some((location) => location === undefined || names(location) || names(storage.current(location)));
}

/** Since a recovery: is it a shard that its blob's row looks for in vain? The row names this place then. */
async function isFollowed(options: StrandedOptions, record: FoundRecord): Promise<boolean> {
  const { index, storage, namespace, diskSet } = options;
  if ((await keptEpoch(index)) === undefined) return false;
  const { blob, shard, disk, segment, offset } = record;
  const location = await rowLocation(index, blob);
  const place = location?.shards[shard];
  if (location === undefined || place === undefined) return false;
  const isGood = async (where: Location, depth: 'headers' | 'frames'): Promise<boolean> =>
    (await storage.inspect(where, depth, [shard])).length === 0;
  const isAway = place.disk !== 0 && diskSet.disk(place.disk) === undefined;
  if (place.disk !== 0 && !isAway && (await isGood(location, 'frames'))) return false;
  const now = { ...location, shards: location.shards.map((other, at) => (at === shard ? { disk, segment, offset } : other)) };
  // What may be good is given up only for what is: a copy that the power was cut for may have its header alone. Until that is sure both stay.
  const isThere = isAway || (place.disk !== 0 && (await isGood(location, 'headers')));
  if (!(await isGood(now, isThere ? 'frames' : 'headers'))) return isThere;
  // Where something else moved shards of the blob meanwhile: look again.
  return (await namespace.moved(location, { location: now, missing: missingShards(now) })) || isFollowed(options, record);
}

/** Finds and frees stranded records. @throws whatever the index or a row's bytes say; what was not judged yet stays. */
export async function freeStranded(options: StrandedOptions): Promise<StrandedReport> {
  const { index, storage, clock, log, stopped } = options;
  let records = 0;
  let strandedRecords = 0;
  let freedBytes = 0;
  // What recovery took over from the journal may not be durable yet; only what is can make a record stranded for good.
  await index.durable();
  for await (const record of storage.scan()) {
    if (stopped()) break;
    if (++records % COLLECT_BLOBS_MAX === 0) await clock.yield();
    if ((await isKnown(index, storage, record)) || (await isFollowed(options, record))) continue;
    await storage.freeRecord(record);
    strandedRecords++;
    freedBytes += record.bytes;
  }
  if (strandedRecords > 0) log('info', 'freed records that nothing pointed to', { records, strandedRecords, freedBytes });
  return { records, strandedRecords, freedBytes };
}
