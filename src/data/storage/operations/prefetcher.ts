/**
 * Random read-ahead, as in InnoDB: when small reads hit many parts of a record within a short time, the entire record
 * is loaded into the page cache. A cold disk image or database then costs a few seeks per record instead of one per
 * page. `ShardReader` reports each successful small read.
 *
 * Prefetching is only advice to the kernel, and cached data is still verified when it is read (I6). A record is fetched
 * once its small reads have cost a fast disk about as much as reading all of it, so no workload loses more than half of
 * its speed. Reads that are spread over more records than are tracked rarely trigger a fetch.
 */
import { LRUCache } from 'lru-cache';
import { asOperatingError } from '../../../base/errors.js';
import type { DiskNumber } from '../../../base/data/ids.js';
import { KiB } from '../../../base/limits.js';
import type { Location } from '../../../base/data/location.js';
import { shardLocation, type StorageState } from '../disks/pool.js';
import { bytesPerRecord, bytesPerShard } from '../format/record.js';

/** A shard is divided into this many regions, each tracked by one bit. */
const REGIONS = 32;
/** A record is fetched once this many of its regions have been read. */
export const PREFETCH_REGIONS_MIN = 8;
/**
 * Reads within this interval count together. A record is fetched at most once per interval, even if the kernel evicts
 * it sooner.
 */
export const PREFETCH_INTERVAL_MS = 60_000;
/** The number of records that are tracked, at about 150 bytes each. They cover 2 GiB of large files. */
export const PREFETCH_RECORDS_MAX = 1024;
/** A prefetch excuses its disk's late reads for at most this long, which is the time to read a record at 8 MB/s. */
export const PREFETCH_EXCUSE_MS = 250;
/** Shorter ones have fewer frames than regions. */
const SHARD_BYTES_MIN = 512 * KiB;

interface Heat {
  readonly sinceMs: number;
  /** The regions that were read, one bit for each. */
  regions: number;
  count: number;
  fetched: boolean;
}

export class Prefetcher {
  readonly #pool: StorageState;
  readonly #records = new LRUCache<string, Heat>({ max: PREFETCH_RECORDS_MAX });
  /** Disks that fetch, one record at a time, and since when. */
  readonly #busy = new Map<DiskNumber, number>();

  constructor(pool: StorageState) {
    this.#pool = pool;
  }

  /** Notes a small read at `offset` in a shard. */
  read(location: Location, shard: number, offset: number): void {
    const shardBytes = bytesPerShard(location.bytes, location.k);
    if (shardBytes < SHARD_BYTES_MIN) return;
    const heat = this.#heatOf(`${location.blob}/${shard}`);
    const region = 1 << Math.floor((offset * REGIONS) / shardBytes);
    if (heat.fetched || (heat.regions & region) !== 0) return;
    heat.regions |= region;
    heat.count++;
    if (heat.count >= PREFETCH_REGIONS_MIN) heat.fetched = this.#fetch(location, shard);
  }

  /**
   * Returns whether a prefetch explains why a read of these disks is late. If so, hedging would only make other disks
   * busy too.
   */
  excuses(disks: readonly DiskNumber[], waitedMs: number): boolean {
    const sinceMs = this.#pool.options.clock.monotonicMs() - PREFETCH_EXCUSE_MS;
    // One record may follow the other, while it is another of the disks that hangs.
    return waitedMs < PREFETCH_EXCUSE_MS && disks.some((disk) => (this.#busy.get(disk) ?? -Infinity) > sinceMs);
  }

  #heatOf(record: string): Heat {
    const nowMs = this.#pool.options.clock.monotonicMs();
    const known = this.#records.get(record);
    if (known !== undefined && nowMs - known.sinceMs < PREFETCH_INTERVAL_MS) return known;
    const heat = { sinceMs: nowMs, regions: 0, count: 0, fetched: false };
    this.#records.set(record, heat);
    return heat;
  }

  /** False: not now. */
  #fetch(location: Location, shard: number): boolean {
    const { disk, segment, offset } = shardLocation(location, shard);
    const held = this.#busy.has(disk) ? undefined : this.#pool.segmentsOn(disk).opened(segment);
    if (held === undefined) return false;
    this.#busy.set(disk, this.#pool.options.clock.monotonicMs());
    void held.file
      .prefetch(offset, bytesPerRecord(location.bytes, location.k))
      // The readers of the record will detect any fault of the disk.
      .catch(asOperatingError)
      .finally(() => {
        this.#busy.delete(disk);
        held.release();
      });
    return true;
  }
}
