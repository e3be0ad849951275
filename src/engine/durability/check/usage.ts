/**
 * Checks the rows that tell how much of each blob is in use: the back references match the extents, each blob's figures
 * match its back references, and the list of sparse blobs and the totals match those figures. Nothing is checked while
 * the survey has yet to write them.
 */
import type { BlobId } from '../../../base/data/ids.js';
import { usedKey } from '../../../metadata/index/schema/blob-rows.js';
import { encodeExtent, GIVEN_UP } from '../../../metadata/index/schema/extent-row.js';
import { extentKey, TABLES } from '../../../metadata/index/schema/tables.js';
import {
  addTotals,
  backReferenceKey,
  type BlobUsage,
  encodeBackReference,
  encodeSpaceTotals,
  NO_SPACE,
  parseSparseBlobKey,
  sameTotals,
  type SpaceTotals,
  spaceTotalsKey,
  sparseBlobKey,
  unmeasuredBlobKey,
} from '../../../metadata/index/schema/usage-rows.js';
import { encodeNumber } from '../../../metadata/index/schema/work-rows.js';
import { emptyBlobCoverage } from '../../namespace/transactions/blob-usage.js';
import { sparseKeyIfSparse, readBlobUsage } from '../../namespace/transactions/usage-change.js';
import { measure } from '../../namespace/usage/back-references.js';
import { restartSurvey, readUsageSurvey } from '../../namespace/usage/survey.js';
import { blobs, extents, scanTableKeys, type Reading, scanTableRows } from '../survey/rows.js';
import type { FindingCollector } from './finding.js';
import { dropRow, restoreRow } from './repairs.js';

const COUNTED_AGAIN = 'the pool counts its space again when it is next opened';

/**
 * Checks the usage rows against the extents and against each other.
 * @param epoch the epoch of the last entry in the view
 */
export async function checkUsage(reading: Reading, findings: FindingCollector, epoch: number): Promise<void> {
  // No release changes these rows without the others, so they agree with each other even if they are out of date.
  await checkDerivedRows(reading, findings);
  const survey = await readUsageSurvey(reading.view);
  if (survey === undefined || survey.next !== null || survey.epoch < epoch) return;
  // One wrong row is enough, because the repair covers all of them.
  const message = (await wrongBackReference(reading)) ?? (await wrongUsage(reading));
  if (message === undefined) return;
  findings.add('space-usage', {}, message, COUNTED_AGAIN, async (change) => {
    restartSurvey(change, survey.epoch);
    return true;
  });
}

async function wrongBackReference(reading: Reading): Promise<string | undefined> {
  const { view } = reading;
  for await (const { ino, generation, extent } of extents(reading)) {
    if (extent.kind !== 'blob' || extent.blob === GIVEN_UP) continue;
    const value = await view.get(backReferenceKey(ino, generation, extent));
    if (value?.equals(encodeBackReference(extent)) !== true) {
      return `an extent of inode ${ino} has no back reference from blob ${extent.blob}`;
    }
  }
  for await (const { ino, generation, extent } of scanTableRows(reading, 'backReference')) {
    const value = await view.get(extentKey(ino, generation, extent.offset));
    if (value?.equals(encodeExtent(extent)) !== true) {
      return `blob ${extent.blob} refers back to an extent that inode ${ino} does not have`;
    }
  }
  return undefined;
}

async function wrongUsage(reading: Reading): Promise<string | undefined> {
  const { view } = reading;
  const options = { hasVersions: false, clock: { yield: () => reading.pause(0) } };
  for await (const [blob, usage] of scanTableRows(reading, 'blobUsage')) {
    if ((await view.get(usedKey(blob))) === undefined) {
      return `the use of blob ${blob} is recorded, but the blob does not exist`;
    }
    if (usage.state === 'outdated') continue;
    const usedBytes = usage.liveBytes + usage.historyBytes;
    const found = await measure(view, blob, usage, options);
    const foundBytes = found.liveBytes + found.historyBytes;
    if (foundBytes !== usedBytes) {
      return `${usedBytes} bytes of blob ${blob} are recorded as used, but its extents cover ${foundBytes}`;
    }
  }
  for await (const { blob, location } of blobs(reading)) {
    const empty = location && emptyBlobCoverage(location);
    if (empty === undefined || (await readBlobUsage(view, blob)) !== undefined) continue;
    const found = await measure(view, blob, empty, options);
    if (found.liveBytes + found.historyBytes > 0) return `the use of blob ${blob} is not recorded`;
  }
  return undefined;
}

async function checkDerivedRows(reading: Reading, findings: FindingCollector): Promise<void> {
  const sums = new Map<number, SpaceTotals>();
  for await (const [blob, usage] of scanTableRows(reading, 'blobUsage')) {
    sums.set(usage.storageClass, addTotals(sums.get(usage.storageClass) ?? NO_SPACE, usage));
    await checkListed(reading, findings, blob, usage);
  }
  for await (const listed of scanTableKeys(reading, TABLES.sparseBlob, parseSparseBlobKey)) {
    const { blob } = listed;
    const key = sparseBlobKey(listed);
    if (sparseKeyIfSparse(blob, await readBlobUsage(reading.view, blob))?.equals(key) === true) continue;
    findings.add(
      'space-usage',
      { blob },
      `blob ${blob} is in a wrong place among the sparse blobs`,
      'it is removed there',
      dropRow(key),
    );
  }
  const totals = new Map<number, SpaceTotals>();
  for await (const [storageClass, stored] of scanTableRows(reading, 'spaceTotals')) totals.set(storageClass, stored);
  for (const storageClass of new Set([...sums.keys(), ...totals.keys()])) {
    const sum = sums.get(storageClass) ?? NO_SPACE;
    if (sameTotals(sum, totals.get(storageClass) ?? NO_SPACE)) continue;
    findings.add(
      'space-total',
      {},
      `the space that class ${storageClass} takes is miscounted`,
      'the totals are corrected',
      async (change) => {
        change.put(spaceTotalsKey(storageClass), encodeSpaceTotals(sum));
        return true;
      },
    );
  }
}

async function checkListed(
  { view }: Reading,
  findings: FindingCollector,
  blob: BlobId,
  usage: BlobUsage,
): Promise<void> {
  const lists = [
    { key: sparseKeyIfSparse(blob, usage), name: 'the sparse blobs' },
    { key: usage.state === 'outdated' ? unmeasuredBlobKey(blob) : undefined, name: 'the blobs that must be measured' },
  ];
  for (const { key, name } of lists) {
    if (key === undefined || (await view.get(key)) !== undefined) continue;
    findings.add(
      'space-usage',
      { blob },
      `blob ${blob} is missing among ${name}`,
      'it is added',
      restoreRow(key, encodeNumber(0)),
    );
  }
}
