/** The lending side of a partition. A loan is a row that holds one ordinary reference to a blob. */
import { Buffer } from 'node:buffer';
import type { BlobId } from '../../base/data/ids.js';
import { contentBytesOf } from '../../base/data/location.js';
import { refuse } from '../../base/errors.js';
import { pages } from '../../index/kv/pages.js';
import {
  decodeLocationRow,
  encodeEndangered,
  encodeLocationRow,
  lentKey,
  loanFenceKey,
  parseLoanKey,
} from '../../index/schema/blob-rows.js';
import { unverifiedLoansEpoch } from '../../index/schema/pool-rows.js';
import { blobKey, endangeredKey, freeKey, tableRange, TABLES } from '../../index/schema/tables.js';
import { decodeNumber, encodeNumber } from '../../index/schema/work-rows.js';
import { blobEpoch, decodeLocation } from '../../storage/format/location-codec.js';
import type { Claim, LoanRequest } from '../api/loans.js';
import { LOAN_STEP_BLOBS } from '../limits.js';
import { endangeredShards } from '../transactions/locations.js';
import type { MetadataTransaction } from '../transactions/metadata-transaction.js';
import { readable, requireLoans, type LoanParts } from './parts.js';

export class Lender {
  constructor(private readonly parts: LoanParts) {}

  /** See `LoanService`. @throws OperatingError EAGAIN if a later request has overtaken this one */
  async update(request: LoanRequest): Promise<BlobId[]> {
    const { borrower, claims, returns } = request;
    await requireLoans(this.parts);
    const missing = await this.#fenced(request, async (change) => {
      const absent: BlobId[] = [];
      for (const claim of claims) if (!(await this.refer(change, lentKey(claim.blob, borrower), claim))) absent.push(claim.blob);
      await release(change, borrower, returns);
      return absent;
    });
    await this.#releaseUnclaimed(request);
    await this.parts.metadataStore.index.durable();
    return missing;
  }

  /** Writes a row that holds a reference to a blob of this partition, unless it exists. Returns false if the blob is gone. */
  async refer(change: MetadataTransaction, key: Buffer, claim: Claim): Promise<boolean> {
    if ((await change.get(blobKey(claim.blob))) === undefined) {
      if (!(await this.#adopt(change, claim))) return false;
    } else if ((await change.get(key)) === undefined) change.addReferences(claim.blob, 1);
    else return true;
    change.put(key, encodeNumber(0));
    return true;
  }

  /**
   * Gives a blob its row again, with one reference, if a recovery has kept it from being freed (I14). If shards have moved since the hint,
   * the search for stranded records corrects the row.
   */
  async #adopt(change: MetadataTransaction, { blob, hint }: Claim): Promise<boolean> {
    if (blobEpoch(blob) >= (await unverifiedLoansEpoch(change))) return false;
    const row = (await change.get(freeKey(blob, 0))) ?? encodeLocationRow(hint);
    const location = readable(this.parts, row, (value) => decodeLocation(decodeLocationRow(value)));
    if (location?.blob !== blob) return false;
    change.delete(freeKey(blob, 0));
    change.put(blobKey(blob), row);
    const missing = endangeredShards(location);
    if (missing.length > 0) change.put(endangeredKey(blob), encodeEndangered(missing));
    return true;
  }

  async #releaseUnclaimed(request: LoanRequest): Promise<void> {
    const { borrower, claims, only } = request;
    if (only === undefined) return;
    const { metadataStore, clock } = this.parts;
    const claimed = new Set(claims.map(({ blob }) => blob));
    const table = tableRange(TABLES.lent, LOAN_STEP_BLOBS);
    const range = { ...table, start: lentKey(only.after + 1, 0), end: only.last === undefined ? table.end : lentKey(only.last + 1, 0) };
    for await (const rows of pages(metadataStore.index, range, clock)) {
      const loans = rows.map(({ key }) => parseLoanKey(key));
      const unclaimed = loans.flatMap(([blob, partition]) => (partition === borrower && !claimed.has(blob) ? blob : []));
      if (unclaimed.length > 0) await this.#fenced(request, (change) => release(change, borrower, unclaimed));
    }
  }

  /** The transaction always writes, so a replaced leader cannot make it durable. */
  async #fenced<T>({ borrower, serial }: LoanRequest, body: (change: MetadataTransaction) => Promise<T>): Promise<T> {
    const { value } = await this.parts.metadataStore.change(async (change) => {
      const highest = readable(this.parts, await change.get(loanFenceKey(borrower)), decodeNumber) ?? 0;
      if (serial < highest) refuse('EAGAIN', `partition ${borrower} has changed its loans since this request`);
      change.put(loanFenceKey(borrower), encodeNumber(serial));
      return body(change);
    });
    return value;
  }

  /** @throws OperatingError EIO */
  read(blob: BlobId, offset: number, bytes: number): Promise<Uint8Array> {
    const { metadataStore, storage, pins } = this.parts;
    return pins.with(blob, async () => {
      const location = await metadataStore.locations.find(blob);
      if (location === undefined || location.loan !== undefined) refuse('EIO', `the partition that stored blob ${blob} no longer has it`);
      if (offset + bytes > contentBytesOf(location)) refuse('EIO', `the range lies past the end of blob ${blob}`);
      const data = Buffer.allocUnsafeSlow(bytes);
      await storage.read(location, offset, data);
      return data;
    });
  }
}

async function release(change: MetadataTransaction, borrower: number, blobs: readonly BlobId[]): Promise<void> {
  for (const blob of blobs) {
    if ((await change.get(lentKey(blob, borrower))) === undefined) continue;
    change.delete(lentKey(blob, borrower));
    change.addReferences(blob, -1);
  }
}
