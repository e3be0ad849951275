/**
 * Random read-ahead, as InnoDB has it: a record that small reads have asked for in many places within a short time is read into its disk's page cache as a whole.
 * So an image or a database that is cold after a start costs some seeks for each record, and not one for each page. Told by `Reader` of small reads that went well.
 *
 * It is advice and no more: what is cached is verified when it is read (I6). A record is fetched when the reads of it have cost a quick disk about as much as all of it
 * does, so that no reader loses more than half; reads that are spread over more records than are remembered hardly ever bring that about.
 */
import { LRUCache } from 'lru-cache';
import { asOperatingError } from '../../base/errors.js';
import type { DiskNumber } from '../../base/data/ids.js';
import { KiB } from '../../base/limits.js';
import type { Location } from '../../base/data/location.js';
import { placeOf, type Pool } from '../disks/pool.js';
import { recordBytesOf, shardBytesOf } from '../format/record.js';

/** A shard is seen as so many regions, a bit each. */
const REGIONS = 32;
/** Reads in so many of them have the record fetched. */
export const PREFETCH_REGIONS_MIN = 8;
/** What is read within so long counts together; and no record is fetched more often, however soon the kernel lets go of it. */
export const PREFETCH_INTERVAL_MS = 60_000;
/** Records that are remembered, some 150 bytes each: 2 GiB of large files. */
export const PREFETCH_RECORDS_MAX = 1024;
/** A disk that fetches is late with others for no longer than this: a record at 8 MB/s. */
export const PREFETCH_EXCUSE_MS = 250;
/** Shorter ones have fewer frames than regions. */
const SHARD_BYTES_MIN = 512 * KiB;

interface Heat {
  readonly sinceMs: number;
  /** That were read, a bit each. */
  regions: number;
  count: number;
  fetched: boolean;
}

export class Prefetcher {
  readonly #pool: Pool;
  readonly #records = new LRUCache<string, Heat>({ max: PREFETCH_RECORDS_MAX });
  /** Disks that fetch, one record at a time, and since when. */
  readonly #busy = new Map<DiskNumber, number>();

  constructor(pool: Pool) {
    this.#pool = pool;
  }

  /** A little was read of a shard, `offset` bytes from its beginning. */
  read(location: Location, shard: number, offset: number): void {
    const shardBytes = shardBytesOf(location.bytes, location.k);
    if (shardBytes < SHARD_BYTES_MIN) return;
    const heat = this.#heatOf(`${location.blob}/${shard}`);
    const region = 1 << Math.floor((offset * REGIONS) / shardBytes);
    if (heat.fetched || (heat.regions & region) !== 0) return;
    heat.regions |= region;
    if (++heat.count >= PREFETCH_REGIONS_MIN) heat.fetched = this.#fetch(location, shard);
  }

  /** If a read of these disks is late just now, after so long, is that our own doing? Then they are not slow, and to go around one would only keep others busy, too. */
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
    const { disk, segment, offset } = placeOf(location, shard);
    const held = this.#busy.has(disk) ? undefined : this.#pool.shelf(disk).opened(segment);
    if (held === undefined) return false;
    this.#busy.set(disk, this.#pool.options.clock.monotonicMs());
    void held.file
      .prefetch(offset, recordBytesOf(location.bytes, location.k))
      // What is wrong with the disk, those find out who read.
      .catch(asOperatingError)
      .finally(() => {
        this.#busy.delete(disk);
        held.release();
      });
    return true;
  }
}
