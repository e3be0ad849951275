/**
 * Only a lender can tell that a blob is lost, and only its borrowers know the files. They ask it, and mark such blobs
 * in their own index.
 */
import type { BlobId } from '../../../base/data/ids.js';
import type { Location } from '../../../base/data/location.js';
import { OperatingError } from '../../../base/errors.js';
import type { IndexStore } from '../../../metadata/index/api/index-store.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import {
  borrowedIdKey,
  borrowedKey,
  decodeEndangered,
  decodeLoan,
  decodeLocationRow,
  parseLoanKey,
  usedKey,
} from '../../../metadata/index/schema/blob-rows.js';
import { unverifiedLoansEpoch } from '../../../metadata/index/schema/pool-rows.js';
import { blobKey, endangeredKey, parseBlobKey, tableRange, TABLES } from '../../../metadata/index/schema/tables.js';
import { blobEpoch, decodeLocation, missingShards } from '../../../data/storage/format/location-codec.js';
import type { LoanService, BlobLoss } from '../../namespace/api/loans.js';
import { listBorrowers } from '../../namespace/content/kept-blobs.js';
import { lostBorrowed } from '../../namespace/read/unreadable-data.js';
import { LOAN_STEP_BLOBS } from '../limits.js';
import { LOST_LOANS_MAX } from '../../namespace/limits.js';
import type { Borrower } from './borrower.js';
import { forEachPartition, readable, type LoanPeerLink, type LoanDependencies } from './dependencies.js';
import { ignoreUntilRetry } from '../../../base/expected-errors.js';

/** Returns the partitions from which an index borrows. */
async function lendersOf(index: Pick<IndexStore, 'scan'>): Promise<number[]> {
  const lenders: number[] = [];
  for (;;) {
    const [row] = await index.scan({
      ...tableRange(TABLES.borrowedId, 1),
      start: borrowedIdKey((lenders.at(-1) ?? -1) + 1, 0),
    });
    if (row === undefined) return lenders;
    lenders.push(parseLoanKey(row.key)[0]);
  }
}

export class Losses {
  #asking: Promise<number | undefined> | undefined;

  constructor(
    private readonly dependencies: LoanDependencies,
    private readonly link: LoanPeerLink,
    private readonly borrower: Borrower,
  ) {}

  /** Brings the marks up to date with what the lenders know. @throws OperatingError */
  async refresh(): Promise<void> {
    const { link, dependencies } = this;
    const { metadataStore, clock } = dependencies;
    const { index } = metadataStore;
    if (!link.isConnected) return;
    const marked: { local: BlobId; lender: number; blob: BlobId }[] = [];
    for (const local of await lostBorrowed(index, clock)) {
      const loan = readable(dependencies, await index.get(usedKey(local)), decodeLoan);
      if (loan !== undefined) marked.push({ ...loan, local });
    }
    await forEachPartition(await lendersOf(index), async (lender) => {
      await this.borrower.markLost(lender, await link.call(lender, 'lost', link.peers.partition));
      const own = marked.filter((loan) => loan.lender === lender);
      if (own.length === 0) return;
      const lost = new Set(
        await link.call(lender, 'examine', { blobs: own.map(({ blob }) => blob), depth: undefined }),
      );
      await metadataStore.cleanUp((change) => {
        for (const { local, blob } of own) {
          if (!lost.has(blob)) change.delete(borrowedKey('lost', local));
        }
      });
    });
  }

  /** Asks the lenders for the most shards that a borrowed blob lacks. Resolves with undefined if one cannot tell. */
  lackOfBorrowed(): Promise<number | undefined> {
    const { link, dependencies } = this;
    const ask = async (): Promise<number> => {
      const lenders = await lendersOf(dependencies.metadataStore.index);
      return Math.max(
        0,
        ...(await Promise.all(lenders.map(async (lender) => link.call(lender, 'lacking', link.peers.partition)))),
      );
    };
    this.#asking ??= ask()
      .catch(ignoreUntilRetry)
      .finally(() => (this.#asking = undefined));
    return this.#asking;
  }

  /** See `LoanService.lacking`. */
  async lackOfLent(borrower: number): Promise<number> {
    const { metadataStore, clock } = this.dependencies;
    let most = 0;
    for await (const rows of pages(metadataStore.index, tableRange(TABLES.endangered, LOAN_STEP_BLOBS), clock)) {
      for (const { key, value } of rows) {
        const blob = readable(this.dependencies, key, parseBlobKey);
        const bad = readable(this.dependencies, value, decodeEndangered) ?? [];
        if (
          blob !== undefined &&
          bad.length > most &&
          (await listBorrowers(metadataStore.index, blob)).includes(borrower)
        ) {
          most = bad.length;
        }
      }
    }
    return most;
  }

  /** Returns the lent blobs that are known to be lost, by borrower, at most LOST_LOANS_MAX for each. */
  async lent(): Promise<Map<number, BlobId[]>> {
    const { metadataStore, clock } = this.dependencies;
    const lost = new Map<number, BlobId[]>();
    if (!metadataStore.features.has('loans')) return lost;
    for await (const rows of pages(metadataStore.index, tableRange(TABLES.endangered, LOAN_STEP_BLOBS), clock)) {
      const decoded = rows
        .map(({ key }) => readable(this.dependencies, key, parseBlobKey))
        .filter((blob) => blob !== undefined);
      for (const blob of decoded) {
        for (const borrower of await listBorrowers(metadataStore.index, blob)) {
          const own = lost.get(borrower) ?? [];
          if (own.length < LOST_LOANS_MAX && (await this.#isLost(blob, undefined))) lost.set(borrower, [...own, blob]);
        }
      }
    }
    return lost;
  }

  /** See `LoanService`. */
  async examine({ blobs, depth }: Parameters<LoanService['examine']>[0]): Promise<BlobId[]> {
    const lost: BlobId[] = [];
    for (const blob of blobs) {
      if (await this.dependencies.pins.with(blob, () => this.#isLost(blob, depth))) lost.push(blob);
    }
    return lost;
  }

  async #isLost(blob: BlobId, depth: 'headers' | 'frames' | undefined): Promise<boolean> {
    const { dependencies } = this;
    const { index } = dependencies.metadataStore;
    const location = readable(dependencies, await index.get(blobKey(blob)), locationOfRow);
    if (location === undefined || location.inconsistent === true) return true;
    const recorded = readable(dependencies, await index.get(endangeredKey(blob)), decodeEndangered) ?? [];
    const found = depth === undefined ? [] : await dependencies.storage.inspect(location, depth);
    const bad = new Set([...missingShards(location), ...recorded, ...found.map(({ shard }) => shard)]);
    if (bad.size > location.m) return !(await dependencies.storage.isReadable(location, depth !== undefined));
    return depth === 'frames' && (await dependencies.storage.alteredShards(location)) === undefined;
  }

  /** See `LoanService`. A damaged row can be repaired, so it is an error and no loss. */
  async prove(blob: BlobId): Promise<BlobLoss> {
    const { metadataStore, pins } = this.dependencies;
    const { partition, proveLoss } = this.link.peers;
    if (blobEpoch(blob) < (await unverifiedLoansEpoch(metadataStore.index))) {
      throw new OperatingError('EBUSY', `partition ${partition} stores the data, and has not finished its recovery`, {
        hint: 'Run "ostraka status" to see what it waits for.',
      });
    }
    return pins.with(blob, async () => {
      const row = await metadataStore.index.get(blobKey(blob));
      return row === undefined ? 'total' : proveLoss(locationOfRow(row));
    });
  }
}

const locationOfRow = (row: Buffer): Location => decodeLocation(decodeLocationRow(row));
