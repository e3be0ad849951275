/** The lending side of a partition. A loan is a row that holds one ordinary reference to a blob. */
import { Buffer } from 'node:buffer';
import type { BlobId } from '../../../base/data/ids.js';
import { blobContentBytes, type Location } from '../../../base/data/location.js';
import { refuse } from '../../../base/errors.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import {
  decodeLocationRow,
  encodeEndangered,
  encodeLocationRow,
  lentKey,
  loanFenceKey,
  parseLoanKey,
} from '../../../metadata/index/schema/blob-rows.js';
import { unverifiedLoansEpoch, lastSearchKey } from '../../../metadata/index/schema/pool-rows.js';
import { blobKey, endangeredKey, freeKey, tableRange, TABLES } from '../../../metadata/index/schema/tables.js';
import { decodeNumber, encodeNumber } from '../../../metadata/index/schema/work-rows.js';
import { blobEpoch, decodeLocation, encodeLocation } from '../../../data/storage/format/location-codec.js';
import type { Claim, LoanRequest, LentData } from '../../namespace/api/loans.js';
import { LOAN_STEP_BLOBS } from '../limits.js';
import { endangeredShards } from '../../namespace/transactions/locations.js';
import type { MetadataTransaction } from '../../namespace/transactions/metadata-transaction.js';
import { readable, requireLoans, type LoanDependencies } from './dependencies.js';
import type { StoredBlob } from '../../../data/storage/api/storage.js';

type Forgotten = ReadonlyMap<BlobId, StoredBlob>;

export class Lender {
  /** Is called when the search for stranded records must run again. */
  onRecordsChanged: () => void = () => undefined;

  constructor(private readonly dependencies: LoanDependencies) {}

  /** See `LoanService`. @throws OperatingError EAGAIN if a later request has overtaken this one */
  async update(request: LoanRequest): Promise<BlobId[]> {
    const { borrower, claims, returns } = request;
    if (claims.length + returns.length === 0 && !this.dependencies.metadataStore.features.has('loans')) return [];
    await requireLoans(this.dependencies);
    const forgotten = await this.findForgotten(claims);
    const missing = await this.#fenced(request, async (change) => {
      const absent: BlobId[] = [];
      for (const { blob } of claims) {
        if (!(await this.refer(change, lentKey(blob, borrower), blob, forgotten))) absent.push(blob);
      }
      await release(change, borrower, returns);
      return absent;
    });
    await this.#releaseUnclaimed(request);
    await this.dependencies.metadataStore.index.durable();
    return missing;
  }

  /** Examines the claimed blobs that have no row, but that a recovery keeps from being freed (I14). */
  async findForgotten(claims: readonly Claim[]): Promise<Forgotten> {
    const { metadataStore, storage } = this.dependencies;
    const { index } = metadataStore;
    const epoch = await unverifiedLoansEpoch(index);
    const found = new Map<BlobId, StoredBlob>();
    for (const { blob, hint } of claims) {
      if (blobEpoch(blob) >= epoch || (await index.get(blobKey(blob))) !== undefined) continue;
      const location = this.#locationIn((await index.get(freeKey(blob, 0))) ?? encodeLocationRow(hint));
      if (location?.blob !== blob) continue;
      const absent = (await storage.inspect(location, 'headers')).map(({ shard }) => shard);
      found.set(blob, {
        location,
        missing: [...new Set([...endangeredShards(location), ...absent])].sort((a, b) => a - b),
      });
    }
    return found;
  }

  #locationIn(row: Buffer | undefined): Location | undefined {
    return readable(this.dependencies, row, (value) => decodeLocation(decodeLocationRow(value)));
  }

  /**
   * Writes a row that holds a reference to a blob of this partition, unless it exists. Returns false if the blob is
   * gone.
   */
  async refer(change: MetadataTransaction, key: Buffer, blob: BlobId, forgotten: Forgotten): Promise<boolean> {
    if ((await change.get(blobKey(blob))) === undefined) {
      if (!(await this.#adopt(change, blob, forgotten.get(blob)))) return false;
    } else if ((await change.get(key)) === undefined) {
      change.addReferences(blob, 1);
    } else {
      return true;
    }
    change.put(key, encodeNumber(0));
    return true;
  }

  /**
   * Gives a blob its row again, with one reference. If shards have moved since the hint, the search for stranded
   * records follows them.
   */
  async #adopt(change: MetadataTransaction, blob: BlobId, found: StoredBlob | undefined): Promise<boolean> {
    if (blobEpoch(blob) >= (await unverifiedLoansEpoch(change))) return false;
    // The blob may have lost its last reference after `findForgotten`.
    const location = this.#locationIn(await change.get(freeKey(blob, 0))) ?? found?.location;
    if (location === undefined) return false;
    const missing = found?.missing ?? endangeredShards(location);
    change.put(blobKey(blob), encodeLocationRow(encodeLocation(location)));
    if (missing.length > 0) change.put(endangeredKey(blob), encodeEndangered(missing));
    for (const key of [freeKey(blob, 0), lastSearchKey()]) change.delete(key);
    change.onCommit(() => this.onRecordsChanged());
    return true;
  }

  async #releaseUnclaimed(request: LoanRequest): Promise<void> {
    const { borrower, claims, only } = request;
    if (only === undefined) return;
    const { metadataStore, clock } = this.dependencies;
    const claimed = new Set(claims.map(({ blob }) => blob));
    const table = tableRange(TABLES.lent, LOAN_STEP_BLOBS);
    const range = {
      ...table,
      start: lentKey(only.after + 1, 0),
      end: only.last === undefined ? table.end : lentKey(only.last + 1, 0),
    };
    for await (const rows of pages(metadataStore.index, range, clock)) {
      const loans = rows.map(({ key }) => parseLoanKey(key));
      const unclaimed = loans.flatMap(([blob, partition]) =>
        partition === borrower && !claimed.has(blob) ? blob : [],
      );
      if (unclaimed.length > 0) await this.#fenced(request, (change) => release(change, borrower, unclaimed));
    }
  }

  /** The transaction always writes, so a replaced leader cannot make it durable. */
  async #fenced<T>({ borrower, serial }: LoanRequest, body: (change: MetadataTransaction) => Promise<T>): Promise<T> {
    const { value } = await this.dependencies.metadataStore.change(async (change) => {
      const highest = readable(this.dependencies, await change.get(loanFenceKey(borrower)), decodeNumber) ?? 0;
      if (serial < highest) refuse('EAGAIN', `partition ${borrower} has changed its loans since this request`);
      change.put(loanFenceKey(borrower), encodeNumber(serial));
      return body(change);
    });
    return value;
  }

  /** @throws OperatingError EIO */
  read(blob: BlobId, offset: number, bytes: number): Promise<LentData> {
    const { metadataStore, storage, pins } = this.dependencies;
    return pins.with(blob, async () => {
      const location = await metadataStore.locations.find(blob);
      if (location === undefined || location.loan !== undefined) {
        refuse('EIO', `the partition that stored blob ${blob} no longer has it`);
      }
      if (offset + bytes > blobContentBytes(location)) refuse('EIO', `the range lies past the end of blob ${blob}`);
      const data = Buffer.allocUnsafeSlow(bytes);
      await storage.read(location, offset, data);
      return { data, hint: encodeLocation(location) };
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
