/**
 * Measures the blobs whose figures a transaction could not update by itself, because extents overlap or belong to older
 * versions or other partitions. It works off two queues in the index: that of such blobs, and that of inodes which have
 * become or ceased to be an older version. One background task runs the survey, if that is needed, and then the meter.
 */
import { tryDecode } from '../../../base/data/bytes.js';
import { type BlobId, isBorrowed } from '../../../base/data/ids.js';
import { CHANGE_STEP_ROWS } from '../../../base/limits.js';
import type { Task } from '../../../base/tasks/task.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import { borrowedRange, lentRange, parseLoanKey, usedKey } from '../../../metadata/index/schema/blob-rows.js';
import { GIVEN_UP } from '../../../metadata/index/schema/extent-row.js';
import {
  extentKey,
  parseExtentKey,
  parseNumberKey,
  tableRange,
  TABLES,
} from '../../../metadata/index/schema/tables.js';
import { unmeasuredBlobKey, unmeasuredInodeKey } from '../../../metadata/index/schema/usage-rows.js';
import { decodeNumber, encodeNumber } from '../../../metadata/index/schema/work-rows.js';
import { extentOfRow } from '../content/content.js';
import type { CoreDependencies } from '../inodes/core-dependencies.js';
import { CONVERT_SCAN_ROWS } from '../limits.js';
import { type BlobCoverage, emptyBlobCoverage } from '../transactions/blob-usage.js';
import type { MetadataTransaction } from '../transactions/metadata-transaction.js';
import { readBlobUsage } from '../transactions/usage-change.js';
import { measure } from './back-references.js';
import { UsageSurveyor, type SurveyOptions } from './survey.js';

/**
 * The meter starts this long after a change, so that a blob that changes often is measured once. It takes this share of
 * the time.
 */
const MEASURE_DELAY_MS = 1000;
const MEASURE_SHARE = 0.2;
/** The blobs that the usage meter measures between two pauses. Each takes up to a few milliseconds. */
const MEASURE_STEP_BLOBS = 8;

export interface MeterOptions extends SurveyOptions, Pick<CoreDependencies, 'tasks'> {}

export class UsageMeter {
  readonly survey: UsageSurveyor;
  readonly #task: Task;

  constructor(private readonly options: MeterOptions) {
    this.survey = new UsageSurveyor(options);
    this.#task = options.tasks.add({
      name: 'space-accounting',
      what: 'the accounting of space',
      effect: 'writes',
      step: () => this.#run(),
    });
  }

  async start(): Promise<void> {
    if (!(await this.isCurrent())) this.wake();
  }

  /** Asks for a round soon. */
  wake(): void {
    this.#task.wake(MEASURE_DELAY_MS);
  }

  /** Returns true if the figures of all blobs are exact. */
  async isCurrent(): Promise<boolean> {
    const { index } = this.options.metadataStore;
    if (!this.survey.isComplete) return false;
    for (const table of [TABLES.unmeasuredInode, TABLES.unmeasuredBlob]) {
      if ((await index.scan(tableRange(table, 1))).length > 0) return false;
    }
    return true;
  }

  async #run(): Promise<void> {
    const { clock } = this.options;
    let sinceMs = clock.monotonicMs();
    await this.catchUp(async () => {
      await clock.sleep((clock.monotonicMs() - sinceMs) * (1 / MEASURE_SHARE - 1));
      sinceMs = clock.monotonicMs();
    });
  }

  /**
   * Completes the survey, and passes once over the queues. What is queued meanwhile may be left for the next call.
   * @param pause is called after each step, and may wait or throw
   */
  async catchUp(pause: () => Promise<void> = () => this.options.clock.yield()): Promise<void> {
    const { metadataStore, stopped } = this.options;
    await this.survey.complete(pause);
    for await (const rows of pages(metadataStore.index, tableRange(TABLES.unmeasuredInode, CHANGE_STEP_ROWS))) {
      for (const { key } of rows) {
        if (stopped()) return;
        await this.#queueBlobsOf(key, pause);
      }
    }
    for await (const rows of pages(metadataStore.index, tableRange(TABLES.unmeasuredBlob, MEASURE_STEP_BLOBS))) {
      const decoded = rows.map(({ key }) => tryDecode(() => parseNumberKey(key))).filter((blob) => blob !== undefined);
      for (const blob of decoded) {
        if (stopped()) return;
        await this.#measure(blob);
      }
      await pause();
    }
  }

  /**
   * Queues the blobs of an inode. Its row holds the offset that is reached, and a further change of the inode sets that
   * back.
   */
  async #queueBlobsOf(key: Buffer, pause: () => Promise<void>): Promise<void> {
    const { metadataStore, stopped } = this.options;
    const ino = tryDecode(() => parseNumberKey(key));
    while (ino !== undefined && !stopped()) {
      const { value: isDone } = await metadataStore.cleanUp((change) => queueStep(change, ino));
      await pause();
      if (isDone) return;
    }
  }

  async measureIfOutdated(blob: BlobId): Promise<void> {
    const usage = await readBlobUsage(this.options.metadataStore.index, blob);
    if (usage?.state === 'outdated' && this.survey.isComplete) await this.#measure(blob);
  }

  async #measure(blob: BlobId): Promise<void> {
    const { metadataStore, clock } = this.options;
    const location = await tryDecode(() => metadataStore.locations.find(blob));
    const empty = location && emptyBlobCoverage(location);
    const options = { hasVersions: metadataStore.features.has('versions'), location, clock };
    // Other partitions cannot be asked within a transaction. They need not be if this one uses all of the blob or none
    // of it.
    const own =
      empty && (await this.#isShared(metadataStore.index, blob))
        ? await measure(metadataStore.index, blob, empty, options)
        : undefined;
    const elsewhereBytes =
      location && isPartlyUsed(own) ? await metadataStore.locations.others?.usedBytesOf(location) : undefined;
    await metadataStore.cleanUp(async (change) => {
      change.delete(unmeasuredBlobKey(blob));
      if (empty === undefined || (await change.get(usedKey(blob))) === undefined) return change.usage.remove(blob);
      const coverage = await measure(change, blob, empty, options);
      const isShared = await this.#isShared(change, blob);
      const restBytes = Math.max(0, empty.contentBytes - ownBytesOf(coverage));
      const shared: BlobCoverage = {
        ...coverage,
        state: 'measured',
        elsewhereBytes: Math.min(restBytes, elsewhereBytes ?? Infinity),
      };
      // The chunks that other partitions use are unknown.
      change.usage.set(blob, isShared ? { ...shared, scaledBytes: undefined } : coverage);
    });
  }

  async #isShared(from: Pick<MetadataTransaction, 'scan'>, blob: BlobId): Promise<boolean> {
    return (
      isBorrowed(blob) ||
      (this.options.metadataStore.features.has('loans') && (await from.scan(lentRange(blob, 1))).length > 0)
    );
  }

  /** Queues the blobs that are lent or borrowed. No partition tells the others when it drops extents. */
  async queueSharedBlobs(): Promise<void> {
    const { metadataStore, clock, stopped } = this.options;
    if (!metadataStore.features.has('loans')) return;
    const tables = [
      { range: tableRange(TABLES.lent, CHANGE_STEP_ROWS), element: 0 },
      { range: borrowedRange('used', CHANGE_STEP_ROWS), element: 1 },
    ];
    for (const { range, element } of tables) {
      for await (const rows of pages(metadataStore.index, range, clock)) {
        if (stopped()) return;
        const blobs = rows
          .map(({ key }) => tryDecode(() => parseLoanKey(key)[element]))
          .filter((blob) => blob !== undefined);
        await metadataStore.cleanUp(async (change) => {
          for (const blob of blobs) {
            if (isPartlyUsed(await readBlobUsage(change, blob))) change.usage.outdate(blob);
          }
        });
      }
    }
  }
}

const ownBytesOf = ({ liveBytes, historyBytes }: BlobCoverage): number => liveBytes + historyBytes;

function isPartlyUsed(usage: BlobCoverage | undefined): boolean {
  return usage !== undefined && ownBytesOf(usage) > 0 && ownBytesOf(usage) < usage.contentBytes;
}

/** Returns true when the inode has left its queue. */
async function queueStep(change: MetadataTransaction, ino: number): Promise<boolean> {
  const key = unmeasuredInodeKey(ino);
  const value = await change.get(key);
  const generation = (await tryDecode(() => change.inode(ino)))?.generation ?? 0;
  const offset = (value && tryDecode(() => decodeNumber(value))) ?? 0;
  const range = {
    start: extentKey(ino, generation, offset),
    end: extentKey(ino, generation + 1, 0),
    limit: CONVERT_SCAN_ROWS,
  };
  const rows = value === undefined ? [] : await change.scan(range);
  for (const row of rows) {
    const extent = tryDecode(() => extentOfRow(row));
    if (extent?.kind === 'blob' && extent.blob !== GIVEN_UP) change.usage.outdate(extent.blob);
  }
  const last = rows[CONVERT_SCAN_ROWS - 1];
  if (last === undefined) change.delete(key);
  else change.put(key, encodeNumber(parseExtentKey(last.key).offset + 1));
  return last === undefined;
}
