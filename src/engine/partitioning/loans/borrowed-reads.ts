/**
 * Reads borrowed blobs from the lender's stores, without its leader. The location may be outdated, which the checksums
 * reveal (I6). The leader then reads the range, and so also learns of damage. Its answer has the present location.
 */
import { Buffer } from 'node:buffer';
import type { BlobId } from '../../../base/data/ids.js';
import type { Loan } from '../../../base/data/location.js';
import { decodeLoan, encodeLoan, usedKey } from '../../../metadata/index/schema/blob-rows.js';
import { decodeLocation } from '../../../data/storage/format/location-codec.js';
import { LOAN_STEP_BLOBS } from '../limits.js';
import { readable, type LoanPeerLink, type LoanDependencies } from './dependencies.js';
import type { BlobSource } from '../../../data/storage/api/direct.js';

export class BorrowedReads {
  /**
   * The locations that are newer than their rows. A reader cannot write them, because it may hold the lock of the
   * index.
   */
  readonly #hints = new Map<BlobId, Uint8Array>();

  constructor(
    private readonly dependencies: LoanDependencies,
    private readonly link: LoanPeerLink,
  ) {}

  async sourceOf(local: BlobId, loan: Loan): Promise<BlobSource | undefined> {
    const hint = this.#hints.get(local) ?? loan.hint;
    return hint.length === 0 ? undefined : this.link.peers.stores?.sourceOf(loan.lender, decodeLocation(hint));
  }

  /** @throws OperatingError EIO; ENOTCONN if the lender's leader is needed and cannot be reached */
  async read(local: BlobId, loan: Loan, offset: number, out: Uint8Array): Promise<void> {
    const { lender, blob } = loan;
    const known = this.#hints.get(local) ?? loan.hint;
    const source = await this.sourceOf(local, loan);
    if (source !== undefined && (await this.link.peers.stores?.read(source, offset, out)) === true) return;
    const { data, hint } = await this.link.call(lender, 'read', { blob, offset, bytes: out.length });
    out.set(data);
    if (Buffer.compare(hint, known) !== 0 && this.#hints.size < LOAN_STEP_BLOBS) {
      this.#hints.set(local, Uint8Array.from(hint));
    }
  }

  async saveHints(): Promise<void> {
    const { metadataStore } = this.dependencies;
    if (this.#hints.size === 0) return;
    await metadataStore.change(async (change) => {
      for (const [local, hint] of this.#hints) {
        const loan = readable(this.dependencies, await change.get(usedKey(local)), decodeLoan);
        if (loan !== undefined) change.put(usedKey(local), encodeLoan({ ...loan, hint }));
        change.onCommit(() => {
          this.#hints.delete(local);
          metadataStore.locations.changed(local);
        });
      }
    });
  }
}
