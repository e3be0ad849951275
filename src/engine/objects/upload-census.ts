/**
 * Sums up the unfinished multipart uploads. No row holds these totals, so they are counted by a scan. Its result serves
 * until an upload changes, and for longer if the scan was large, so that frequent status reports cost little.
 */
import type { Clock } from '../../base/async/clock.js';
import { CHANGE_STEP_ROWS } from '../../base/limits.js';
import { pages } from '../../metadata/index/kv/pages.js';
import { decodePart, decodeUpload, partRange } from '../../metadata/index/schema/object-rows.js';
import { tableRange, TABLES } from '../../metadata/index/schema/tables.js';
import { toMs } from '../namespace/api/locks.js';
import type { Ino } from '../namespace/api/namespace.js';
import type { UploadTotals } from '../namespace/api/object-store.js';
import type { MetadataStore } from '../namespace/transactions/metadata-store.js';

/** The uploads that are read at a time. Each row holds the metadata of its object. */
export const UPLOAD_ROWS = 32;
/** The largest scan that is repeated after every change. It takes a few milliseconds. */
export const EXACT_ROWS_MAX = 2000;
/** A larger one serves this long for each row, which keeps the scans below a percent of the daemon's time. */
const REUSE_MS_PER_ROW = 2;

interface CensusOptions {
  readonly metadataStore: Pick<MetadataStore, 'index' | 'skipDamaged'>;
  readonly clock: Pick<Clock, 'yield' | 'monotonicMs'>;
}

type Totals = ReadonlyMap<Ino, UploadTotals>;

/** Sums up the parts of one upload. A damaged row is left out, and is for `check` to report. */
export async function sumUploadParts(
  { metadataStore, clock }: CensusOptions,
  upload: number,
): Promise<{ parts: number; bytes: number; newestMs: number }> {
  const sum = { parts: 0, bytes: 0, newestMs: 0 };
  for await (const rows of pages(metadataStore.index, partRange(upload, CHANGE_STEP_ROWS), clock)) {
    for (const row of rows) {
      try {
        const { size, modified } = decodePart(row);
        sum.parts++;
        sum.bytes += size;
        sum.newestMs = Math.max(sum.newestMs, toMs(modified));
      } catch (error) {
        metadataStore.skipDamaged('a part of an upload', error);
      }
    }
  }
  return sum;
}

export class UploadCensus {
  #totals: Promise<Totals> | undefined;
  #isOutdated = false;
  /** No scan starts before this time, which is Infinity while one runs. */
  #reusedUntilMs = 0;

  constructor(private readonly options: CensusOptions) {}

  outdate(): void {
    this.#isOutdated = true;
  }

  totals(): Promise<Totals> {
    if (this.#totals !== undefined && (!this.#isOutdated || this.options.clock.monotonicMs() < this.#reusedUntilMs)) {
      return this.#totals;
    }
    this.#isOutdated = false;
    this.#reusedUntilMs = Infinity;
    this.#totals = this.#count().catch((error: unknown) => {
      this.#totals = undefined;
      throw error;
    });
    return this.#totals;
  }

  async #count(): Promise<Totals> {
    const { metadataStore, clock } = this.options;
    const totals = new Map<Ino, UploadTotals>();
    let scanned = 0;
    for await (const rows of pages(metadataStore.index, tableRange(TABLES.upload, UPLOAD_ROWS), clock)) {
      for (const row of rows) {
        try {
          const { bucket, id, partsId = id, created } = decodeUpload(row);
          const own = await sumUploadParts(this.options, partsId);
          const { count = 0, bytes = 0, oldestMs = Infinity } = totals.get(bucket) ?? {};
          totals.set(bucket, {
            count: count + 1,
            bytes: bytes + own.bytes,
            oldestMs: Math.min(oldestMs, toMs(created)),
          });
          scanned += 1 + own.parts;
        } catch (error) {
          metadataStore.skipDamaged('an upload', error);
        }
      }
    }
    this.#reusedUntilMs = scanned > EXACT_ROWS_MAX ? clock.monotonicMs() + scanned * REUSE_MS_PER_ROW : 0;
    return totals;
  }
}
