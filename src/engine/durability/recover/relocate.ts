/**
 * Finds the shards of all blobs after the index was replaced by one from another time. Shards may have been moved or
 * healed since then. Records describe themselves, so a row that disagrees with a record is updated. A record that does
 * not match the row's digest belongs to another history and is skipped. The search makes one pass over all disks and
 * one over all blobs, and frees nothing.
 */
import type { Clock } from '../../../base/async/clock.js';
import { NO_DISK, type BlobId } from '../../../base/data/ids.js';
import type { Location, ShardPlace } from '../../../base/data/location.js';
import { KiB } from '../../../base/limits.js';
import type { DiskSet } from '../../../data/disk/disk-set.js';
import type { IndexStore } from '../../../metadata/index/api/index-store.js';
import { decodeLocationRow, encodeEndangered, encodeLocationRow } from '../../../metadata/index/schema/blob-rows.js';
import { blobKey, endangeredKey, freeKey, freeRangeOfBlob } from '../../../metadata/index/schema/tables.js';
import { keptKey, countBlobUses } from '../../namespace/content/kept-blobs.js';
import {
  decodeLocation,
  disputedShards,
  encodeLocation,
  MISSING,
  samePlace,
} from '../../../data/storage/format/location-codec.js';
import { isRecordOfBlob } from '../../../data/storage/format/record.js';
import type { ScannedShard, Storage } from '../../../data/storage/api/storage.js';
import { blobs } from '../survey/rows.js';

/** The most lost blobs whose files are named. A longer list would be of no use. */
const LOST_BLOBS_MAX = 1024 * KiB;

export interface RelocateOptions {
  readonly index: IndexStore;
  readonly storage: Pick<Storage, 'scanRecords' | 'inspect'>;
  readonly diskSet: DiskSet;
  readonly clock: Pick<Clock, 'yield'>;
  /** Called with the records and blobs done, and an estimate of their total. */
  readonly progress: (done: number, total: number) => void;
}

export interface RelocateReport {
  /** The records found on the disks. */
  readonly records: number;
  /** Shards that were found in another place than their row named. */
  readonly movedShards: number;
  readonly blobs: number;
  /** Blobs that lack shards. Heal rebuilds them unless they are lost. */
  readonly endangeredBlobs: number;
  /** Blobs with fewer than k shards left; at most LOST_BLOBS_MAX are listed. */
  readonly lostBlobs: readonly BlobId[];
  readonly lostBlobCount: number;
  /** Blobs that cannot be read until an offline disk returns. */
  readonly waitingBlobs: number;
  /**
   * The approximate number of blobs without a row. They are newer than the restored index, or were deleted and not yet
   * freed.
   */
  readonly unknownBlobs: number;
  readonly unknownBytes: number;
}

/**
 * Updates the rows of all blobs to match the disks, durably.
 * @throws OperatingError if a disk cannot be read; the recovery must then be repeated, without that disk or after
 * repairing it
 */
export async function relocate(options: RelocateOptions): Promise<RelocateReport> {
  const total = await expectedWork(options);
  const diskPass = new DiskPass(options, total);
  for (const { member, disk } of options.diskSet.members()) {
    if (member.role === 'data' && disk !== undefined) await diskPass.disk(member.number);
  }
  const found = await blobPass(options, (done) => options.progress(diskPass.records + done, total));
  await options.index.durable();
  return { records: diskPass.records, movedShards: diskPass.moved, ...found, ...diskPass.unknown() };
}

/** Counts the blobs and their shards on online disks. The disks may also hold records that the index does not know. */
async function expectedWork({ index, diskSet, clock }: RelocateOptions): Promise<number> {
  let count = 0;
  for await (const { location } of blobs({ view: index, pause: () => clock.yield() })) {
    count += 1 + (location?.shards.filter(({ disk }) => diskSet.disk(disk) !== undefined).length ?? 0);
  }
  return count;
}

class DiskPass {
  records = 0;
  moved = 0;
  readonly #options: RelocateOptions;
  readonly #total: number;
  /**
   * Counts by shard number. A blob normally has one record for each number, so the largest count estimates the number
   * of blobs.
   */
  readonly #unknownCounts = new Map<number, { blobs: number; bytes: number }>();

  constructor(options: RelocateOptions, total: number) {
    this.#options = options;
    this.#total = total;
  }

  async disk(number: number): Promise<void> {
    const { storage, clock, progress } = this.#options;
    for await (const record of storage.scanRecords(number, undefined, { frames: false })) {
      if (record.kind !== 'record') continue;
      await this.#record(record);
      this.records++;
      if (this.records % 64 === 0) {
        progress(this.records, this.#total);
        await clock.yield();
      }
    }
  }

  async #record(record: ScannedShard): Promise<void> {
    const { index, storage, diskSet } = this.#options;
    const { blob, shard, disk, segment, offset } = record;
    const row = await index.get(blobKey(blob));
    if (row === undefined) {
      const free = await index.scan(freeRangeOfBlob(blob, 1));
      if (free.length === 0) this.#unknown(record);
      return;
    }
    const location = decodeLocation(decodeLocationRow(row));
    if (!isRecordOfBlob(record, location)) return;
    const place = location.shards[shard] ?? MISSING;
    const here: ShardPlace = { disk, segment, offset };
    if (samePlace(place, here)) return;
    // If the row's place holds the shard too, both records are identical and the row can stay.
    const there =
      place.disk !== NO_DISK &&
      diskSet.disk(place.disk) !== undefined &&
      (await storage.inspect(location, 'headers', [shard])).length === 0;
    if (there) return;
    this.moved++;
    const shards = location.shards.map((each, at) => (at === shard ? here : each));
    await put(index, { ...location, shards });
  }

  #unknown({ shard, blobBytes }: ScannedShard): void {
    const count = this.#unknownCounts.get(shard) ?? { blobs: 0, bytes: 0 };
    count.blobs++;
    count.bytes += blobBytes;
    this.#unknownCounts.set(shard, count);
  }

  unknown(): { unknownBlobs: number; unknownBytes: number } {
    let most = { blobs: 0, bytes: 0 };
    for (const count of this.#unknownCounts.values()) {
      if (count.blobs > most.blobs) most = count;
    }
    return { unknownBlobs: most.blobs, unknownBytes: most.bytes };
  }
}

/** Writes a blob's location and its missing shards. */
async function put(index: IndexStore, location: Location, unreadable: readonly number[] = []): Promise<void> {
  const { blob, shards } = location;
  const bad = [...unreadable, ...disputedShards(location)];
  const missing = shards.flatMap(({ disk }, shard) => (disk === NO_DISK || bad.includes(shard) ? [shard] : []));
  await index.transact(async (tx) => {
    tx.put(blobKey(blob), encodeLocationRow(encodeLocation(location)));
    if (missing.length > 0) tx.put(endangeredKey(blob), encodeEndangered(missing));
    else tx.delete(endangeredKey(blob));
  });
}

/**
 * A backup lists the blobs that were kept for the one before it, and then freed. No file misses them. Returns true for
 * such a blob.
 */
async function forgetIfKept(index: IndexStore, location: Location): Promise<boolean> {
  const { blob } = location;
  if ((await index.get(keptKey(blob))) === undefined || (await countBlobUses(index, blob)) > 0) return false;
  await index.transact(async (tx) => {
    for (const key of [keptKey(blob), blobKey(blob), endangeredKey(blob)]) tx.delete(key);
    tx.put(freeKey(blob, 0), encodeLocationRow(encodeLocation(location)));
  });
  return true;
}

type Found = Pick<RelocateReport, 'blobs' | 'endangeredBlobs' | 'lostBlobs' | 'lostBlobCount' | 'waitingBlobs'>;

/** Checks that every shard is where its row says. Shards on offline disks cannot be checked, and keep their places. */
async function blobPass(
  { index, storage, diskSet, clock }: RelocateOptions,
  progress: (blobs: number) => void,
): Promise<Found> {
  const lostBlobs: BlobId[] = [];
  const members = new Set(diskSet.membership.members.map(({ number }) => number));
  const found = { blobs: 0, endangeredBlobs: 0, lostBlobCount: 0, waitingBlobs: 0 };
  const pause = async (): Promise<void> => {
    progress(found.blobs);
    await clock.yield();
  };
  for await (const { location } of blobs({ view: index, pause })) {
    found.blobs++;
    if (location === undefined) continue;
    const damage = await storage.inspect(location, 'headers');
    // A record that exists but cannot be read stays in the row, so that its place is not treated as free.
    const gone = new Set(damage.flatMap(({ shard, code }) => (code === 'ENODATA' ? [shard] : [])));
    const unreadable = damage.flatMap(({ shard, code }) => (code === 'ENODATA' ? [] : [shard]));
    const shards = location.shards.map((place, shard) =>
      gone.has(shard) || !members.has(place.disk) ? MISSING : place,
    );
    const updated = { ...location, shards };
    if (damage.length > 0 || shards.some((place, shard) => place !== location.shards[shard])) {
      await put(index, updated, unreadable);
    }
    const left = shards.filter(({ disk }, shard) => disk !== NO_DISK && !unreadable.includes(shard));
    if (left.length < location.k && (await forgetIfKept(index, updated))) continue;
    if (left.length < shards.length) found.endangeredBlobs++;
    if (left.length < location.k) {
      found.lostBlobCount++;
      if (lostBlobs.length < LOST_BLOBS_MAX) lostBlobs.push(location.blob);
    } else if (left.filter(({ disk }) => diskSet.disk(disk) !== undefined).length < location.k) {
      found.waitingBlobs++;
    }
  }
  return { ...found, lostBlobs };
}
