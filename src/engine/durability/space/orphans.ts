/**
 * The search for stranded records (I10): records that a crash left on the disks and that no row names, such as blobs
 * written just before the crash or blobs whose log entries were lost. It scans the records of earlier epochs, disk by
 * disk, and frees those whose blob has no row or whose place the row does not name. It never sees the current epoch, so
 * it cannot free a blob that is being written. Of that epoch it frees only the records that the storage layer has
 * postponed.
 *
 * A record whose blob has a row is an old copy of a shard, which the blob may need (old-copies.ts).
 *
 * The search fails closed: any error of the index stops it, and a record whose rows are damaged stays. The daemon runs
 * it after a start, and it first makes the index durable. An error of a disk only postpones its record (I16).
 */
import type { ServiceDependencies } from '../jobs/dependencies.js';
import type { Location } from '../../../base/data/location.js';
import { asOperatingError, type OperatingError } from '../../../base/errors.js';
import type { IndexStore } from '../../../metadata/index/api/index-store.js';
import { blobKey, freeRangeOfBlob } from '../../../metadata/index/schema/tables.js';
import { blobEpoch } from '../../../data/storage/format/location-codec.js';
import type { FoundRecord, SegmentFilter, Storage } from '../../../data/storage/api/storage.js';
import { COLLECT_BLOBS_MAX, PACE_SLEEP_MS } from '../limits.js';
import { judgeOldCopy, type OldCopyOptions } from './old-copies.js';
import { keptEpoch, protectedEpoch } from './older-index.js';
import { tryDecodeLocation } from '../survey/rows.js';

/** The counts of a search for stranded records. */
export interface StrandedReport {
  records: number;
  strandedRecords: number;
  freedBytes: number;
  /** The old copies that their blobs use again. */
  reusedRecords: number;
}

export interface StrandedOptions extends Pick<ServiceDependencies, 'clock' | 'log'>, OldCopyOptions {
  readonly storage: OldCopyOptions['storage'] &
    Pick<Storage, 'scan' | 'current' | 'freeRecord' | 'postpone' | 'postponed'>;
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
 * Returns the table whose row names this record, or whose damaged row might. The collector frees the records of free
 * rows.
 */
async function findNamingRow(
  index: IndexStore,
  storage: Pick<Storage, 'current'>,
  record: FoundRecord,
): Promise<'blob' | 'free' | undefined> {
  const names = ({ shards }: Location): boolean => {
    const place = shards[record.shard];
    return place?.disk === record.disk && place.segment === record.segment && place.offset === record.offset;
  };
  const mayName = (value: Uint8Array): boolean => {
    const location = tryDecodeLocation(value);
    return location === undefined || names(location) || names(storage.current(location));
  };
  const row = await index.get(blobKey(record.blob));
  const free = await index.scan(freeRangeOfBlob(record.blob, COLLECT_BLOBS_MAX));
  // After a recovery, the record may be all that is left of a file.
  if (row === undefined && blobEpoch(record.blob) < ((await protectedEpoch(index)) ?? 0)) return 'blob';
  if (row !== undefined && mayName(row)) return 'blob';
  return free.some(({ value }) => mayName(value)) ? 'free' : undefined;
}

/** Whether a row names this record, or a damaged row might. */
export async function isKnown(
  index: IndexStore,
  storage: Pick<Storage, 'current'>,
  record: FoundRecord,
): Promise<boolean> {
  return (await findNamingRow(index, storage, record)) !== undefined;
}

/**
 * Finds and frees stranded records.
 * @throws errors of the index and of decoding, after which the other records stay; at the end, an error of a disk
 */
export async function freeStranded(options: StrandedOptions): Promise<StrandedReport> {
  const search = await Search.begin(options);
  await search.scan();
  await search.retryPostponed();
  return search.end();
}

/** Works like `freeStranded`, but only on the records that are postponed. It reads no segment. */
export async function freePostponed(options: StrandedOptions): Promise<StrandedReport> {
  const search = await Search.begin(options);
  await search.retryPostponed();
  return search.end();
}

class Search {
  readonly #report: StrandedReport = { records: 0, strandedRecords: 0, freedBytes: 0, reusedRecords: 0 };
  #steps = 0;

  private constructor(private readonly options: StrandedOptions) {}

  static async begin(options: StrandedOptions): Promise<Search> {
    // Entries replayed from the journal may not be durable yet, and only a durable index can prove that a record is
    // stranded.
    await options.index.durable();
    return new Search(options);
  }

  async scan(): Promise<void> {
    const { index, storage, filter } = this.options;
    for await (const record of storage.scan(filter)) {
      if (!(await this.#proceeds())) break;
      this.#report.records++;
      if (!(await isKnown(index, storage, record))) await this.#trySettle(record);
    }
  }

  /** Linux reports an old write-back error of a file once more, so only a second failure counts. */
  async retryPostponed(): Promise<void> {
    const firstFailure = await this.#passOverPostponed();
    if (firstFailure === undefined) return;
    const secondFailure = await this.#passOverPostponed();
    if (secondFailure !== undefined) throw secondFailure;
  }

  /** Returns the first error of a disk. */
  async #passOverPostponed(): Promise<OperatingError | undefined> {
    const { index, storage } = this.options;
    let firstFailure: OperatingError | undefined;
    for (const record of storage.postponed()) {
      if (!(await this.#proceeds())) break;
      const row = await findNamingRow(index, storage, record);
      // The collector postpones a record before it deletes its free row.
      if (row === 'free') storage.postpone(record);
      if (row !== undefined) continue;
      const failure = await this.#trySettle(record);
      firstFailure ??= failure;
    }
    return firstFailure;
  }

  end(): StrandedReport {
    const { log } = this.options;
    const { records, strandedRecords, freedBytes, reusedRecords } = this.#report;
    if (strandedRecords > 0) {
      log('info', 'freed records that the index does not refer to', { records, strandedRecords, freedBytes });
    }
    if (reusedRecords > 0) log('info', 'old copies have replaced shards that were unavailable', { reusedRecords });
    return this.#report;
  }

  async #proceeds(): Promise<boolean> {
    const { clock, stopped, givesWay } = this.options;
    this.#steps++;
    if (this.#steps % COLLECT_BLOBS_MAX === 0) await clock.yield();
    while (givesWay?.() === true && !stopped()) await clock.sleep(PACE_SLEEP_MS);
    return !stopped();
  }

  /** If the record's disk fails, this postpones the record and returns the error. */
  async #trySettle(record: FoundRecord): Promise<OperatingError | undefined> {
    try {
      await this.#settle(record);
      return undefined;
    } catch (thrown) {
      const error = asOperatingError(thrown);
      if (error.disk === undefined) throw error;
      this.options.storage.postpone(record);
      return error;
    }
  }

  /** Frees, reuses or postpones a record that no row names. */
  async #settle(record: FoundRecord): Promise<void> {
    const { index, storage } = this.options;
    const verdict = await judgeOldCopy(this.options, record);
    if (verdict === 'reused') this.#report.reusedRecords++;
    if (verdict === 'kept') storage.postpone(record);
    // The row may have changed to name this record while its shard was being read.
    if (verdict !== 'unneeded' || (await isKnown(index, storage, record))) return;
    await storage.freeRecord(record);
    this.#report.strandedRecords++;
    this.#report.freedBytes += record.bytes;
  }
}
