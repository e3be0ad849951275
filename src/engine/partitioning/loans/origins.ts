/** Tells another partition from whom it must borrow a blob of this one, so that loans form no chains. */
import { isBorrowed, type BlobId } from '../../../base/data/ids.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import { parseLoanKey } from '../../../metadata/index/schema/blob-rows.js';
import { tableRange, TABLES } from '../../../metadata/index/schema/tables.js';
import { encodeNumber } from '../../../metadata/index/schema/work-rows.js';
import { encodeLocation } from '../../../data/storage/format/location-codec.js';
import type { BlobOrigin } from '../../namespace/api/loans.js';
import { LOAN_STEP_BLOBS } from '../limits.js';
import type { LoanDependencies } from './dependencies.js';

/**
 * Resolves with the partition that stores a blob, and with the blob's id and location there. A blob whose row is
 * damaged or missing has an origin too, without a hint.
 * @param self the number of this partition
 */
export async function describeBlobOrigin(
  dependencies: LoanDependencies,
  self: number,
  id: BlobId,
): Promise<BlobOrigin> {
  const { metadataStore } = dependencies;
  const { classes, locations } = metadataStore;
  const location = await locations.find(id).catch((error: unknown) => metadataStore.skipDamaged(`blob ${id}`, error));
  const className = classes.nameOf(location?.storageClass);
  if (location === undefined) {
    const [lender, blob] = (isBorrowed(id) ? await searchIds(dependencies, id) : undefined) ?? [self, id];
    return { lender, blob, hint: new Uint8Array(), className, matchesClass: true };
  }
  const { lender, blob, hint } = location.loan ?? { lender: self, blob: id, hint: encodeLocation(location) };
  return { lender, blob, hint, className, matchesClass: classes.matches(location, undefined) };
}

/** Returns the lender of a borrowed blob and its id there. */
async function searchIds(
  { metadataStore, clock }: LoanDependencies,
  local: BlobId,
): Promise<[number, BlobId] | undefined> {
  const wanted = encodeNumber(local);
  for await (const rows of pages(metadataStore.index, tableRange(TABLES.borrowedId, LOAN_STEP_BLOBS), clock)) {
    for (const { key, value } of rows) {
      if (value.equals(wanted)) return parseLoanKey(key);
    }
  }
  return undefined;
}
