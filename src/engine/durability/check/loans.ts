/**
 * Checks that the two rows of each borrowed blob agree, and asks the lenders whether they can read the data. blobs.ts
 * counts the references.
 */
import type { BlobId } from '../../../base/data/ids.js';
import { borrowedIdKey, borrowedKey, encodeLoan, usedKey } from '../../../metadata/index/schema/blob-rows.js';
import { encodeNumber } from '../../../metadata/index/schema/work-rows.js';
import type { IndexStore } from '../../../metadata/index/api/index-store.js';
import { borrowedRow } from '../../namespace/transactions/locations.js';
import { borrowedBlobs, scanTableRows, type Reading } from '../survey/rows.js';
import type { FindingCollector } from './finding.js';
import { restoreRow } from './repairs.js';

/** The blobs that a lender examines in one call. It may have to read them entirely. */
const EXAMINED_BLOBS = 16;

/**
 * Returns those of a lender's blobs that it cannot read, or undefined if this process is not connected to the other
 * partitions.
 */
export type AskLender = (lender: number, blobs: readonly BlobId[]) => Promise<readonly BlobId[] | undefined>;

export async function checkLoans(reading: Reading, findings: FindingCollector): Promise<void> {
  const { view } = reading;
  const report = (blob: BlobId, key: Buffer, value: Buffer): void =>
    findings.add(
      'loan-row',
      { blob },
      `borrowed blob ${blob} lacks one of its two rows`,
      'the row is rebuilt from the other',
      restoreRow(key, value),
    );
  for (const part of ['used', 'returning'] as const) {
    for await (const { blob, location } of borrowedBlobs(reading, part)) {
      const key = location?.loan && borrowedIdKey(location.loan.lender, location.loan.blob);
      if (key !== undefined && (await view.get(key)) === undefined) report(blob, key, encodeNumber(blob));
    }
  }
  for await (const [[lender, blob], local] of scanTableRows(reading, 'borrowedId')) {
    if ((await borrowedRow(view, local)) === undefined) {
      report(local, usedKey(local), encodeLoan({ lender, blob, storageClass: 0, layout: '', hint: new Uint8Array() }));
    }
  }
}

/**
 * Asks the lenders whether they can read the borrowed blobs, and reports those that are lost. Without an answer from a
 * lender, it reports the blobs that are marked as lost.
 * @param index the current index
 */
export async function checkBorrowedData(
  reading: Reading,
  findings: FindingCollector,
  index: Pick<IndexStore, 'get'>,
  ask: AskLender,
): Promise<void> {
  /** The local ids, by lender and by its ids. */
  const batches = new Map<number, Map<BlobId, BlobId>>();
  const examine = async (lender: number, batch: ReadonlyMap<BlobId, BlobId>): Promise<void> => {
    batches.delete(lender);
    const lost = await ask(lender, [...batch.keys()]);
    for (const [blob, local] of batch) {
      const isLost = lost?.includes(blob) ?? (await index.get(borrowedKey('lost', local))) !== undefined;
      // A blob that was returned meanwhile proves nothing.
      if (isLost && (await index.get(usedKey(local))) !== undefined) {
        findings.add(
          'blob-lost',
          { blob: local },
          `partition ${lender} cannot read its blob ${blob}, which this partition has borrowed`,
        );
      }
    }
    await reading.pause(0);
  };
  for await (const { blob: local, location } of borrowedBlobs({ ...reading, pause: () => reading.pause(0) }, 'used')) {
    if (location?.loan === undefined) continue;
    const { lender, blob } = location.loan;
    const batch = batches.get(lender) ?? new Map<BlobId, BlobId>();
    batches.set(lender, batch.set(blob, local));
    if (batch.size === EXAMINED_BLOBS) await examine(lender, batch);
  }
  for (const [lender, batch] of [...batches]) await examine(lender, batch);
}
