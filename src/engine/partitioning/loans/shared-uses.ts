/** Finds how much of a blob other partitions use, so that the repacker does not take a shared pack for a sparse one. */
import type { BlobId } from '../../../base/data/ids.js';
import type { Location } from '../../../base/data/location.js';
import { asOperatingError } from '../../../base/errors.js';
import { borrowedIdKey, usedKey } from '../../../metadata/index/schema/blob-rows.js';
import { decodeNumber } from '../../../metadata/index/schema/work-rows.js';
import type { BlobUses, LoanService } from '../../namespace/api/loans.js';
import { listBorrowers, countBlobUses } from '../../namespace/content/kept-blobs.js';
import { coveredBytes } from '../../namespace/transactions/blob-usage.js';
import { readBackReferences, coveredBlobRange } from '../../namespace/usage/back-references.js';
import { LOAN_POLL_MS } from '../limits.js';
import type { LoanPeerLink, LoanDependencies } from './dependencies.js';

const bytesOf = ({ extents, bytes }: BlobUses): number => bytes ?? (extents === 0 ? 0 : Infinity);

export class SharedUses {
  /** Each call to a partition without a leader would delay the repacker, so none follows a failure for a while. */
  #notBeforeMs = -Infinity;

  constructor(
    private readonly dependencies: LoanDependencies,
    private readonly link: LoanPeerLink,
  ) {}

  /** See `LoanService`. */
  async here(lender: number, blob: BlobId): ReturnType<LoanService['uses']> {
    const { index } = this.dependencies.metadataStore;
    const row = await index.get(borrowedIdKey(lender, blob));
    const id = lender === this.link.peers.partition ? blob : row && decodeNumber(row);
    if (id === undefined || (await index.get(usedKey(id))) === undefined) {
      return { extents: 0, bytes: 0, borrowers: [] };
    }
    const borrowers = await listBorrowers(index, id);
    const extents = (await countBlobUses(index, id)) - borrowers.length;
    const references = await readBackReferences(index, id, this.dependencies.clock);
    // Some back references may be missing, or an upload may be about to add extents.
    return references.length < extents
      ? { extents, borrowers }
      : { extents, bytes: coveredBytes(references.map(coveredBlobRange)).once, borrowers };
  }

  /** Returns Infinity if a partition cannot be asked. */
  async elsewhere(location: Location): Promise<number> {
    const { link, dependencies } = this;
    if (dependencies.clock.monotonicMs() < this.#notBeforeMs) return Infinity;
    try {
      const self = link.peers.partition;
      const { lender, blob } = location.loan ?? { lender: self, blob: location.blob };
      const lent = await link.call(lender, 'uses', { lender, blob });
      let sum = lender === self ? 0 : bytesOf(lent);
      for (const borrower of lent.borrowers) {
        if (borrower !== self) sum += bytesOf(await link.call(borrower, 'uses', { lender, blob }));
      }
      return sum;
    } catch (error) {
      dependencies.log('info', `shared packs are not repacked now: ${asOperatingError(error).message}`);
      this.#notBeforeMs = dependencies.clock.monotonicMs() + LOAN_POLL_MS;
      return Infinity;
    }
  }
}
