/**
 * The borrowing side of a partition. Its row of a loan is durable before the lender is asked, and is deleted only after
 * the lender has confirmed the return, so no crash strands a loan (I10).
 *
 *   used ──last reference gone──▶ returning ──durable, no reader──▶ returned to the lender ─▶ rows deleted
 *     ▲────────borrowed again─────────┘
 */
import { Mutex } from '../../../base/async/mutex.js';
import { tryDecode } from '../../../base/data/bytes.js';
import { FIRST_BORROWED, makeBlobId, type BlobId } from '../../../base/data/ids.js';
import type { Location } from '../../../base/data/location.js';
import { asOperatingError, type OperatingError } from '../../../base/errors.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import {
  borrowedIdKey,
  borrowedIdRange,
  borrowedKey,
  borrowedRange,
  decodeLoan,
  encodeLoan,
  parseLoanKey,
  unusedKey,
  usedKey,
} from '../../../metadata/index/schema/blob-rows.js';
import { isUndecided } from '../../../metadata/index/schema/pool-rows.js';
import { stagedBlobKey } from '../../../metadata/index/schema/tables.js';
import { decodeNumber, encodeNumber } from '../../../metadata/index/schema/work-rows.js';
import { decodeLocation } from '../../../data/storage/format/location-codec.js';
import type { BlobOrigin, Claim, LoanRequest, LoanStatement } from '../../namespace/api/loans.js';
import { LOAN_STEP_BLOBS } from '../limits.js';
import { borrowedRow } from '../../namespace/transactions/locations.js';
import type { MetadataTransaction } from '../../namespace/transactions/metadata-transaction.js';
import { readable, requireLoans, type LoanPeerLink, type LoanDependencies } from './dependencies.js';

const lastSeen = ({ hint }: Claim): Location | undefined => tryDecode(() => decodeLocation(hint));

export class Borrower {
  /**
   * Requests to one lender are made one at a time, so that their serial numbers follow the order of the rows' changes.
   */
  readonly #locks = new Map<number, Mutex>();
  /** Numbers both the local ids and the requests. */
  #counter = 0;

  constructor(
    private readonly dependencies: LoanDependencies,
    private readonly link: LoanPeerLink,
  ) {}

  #locked<T>(lender: number, action: () => Promise<T>): Promise<T> {
    const lock = this.#locks.getOrInsertComputed(lender, () => new Mutex());
    return lock.enqueue(action);
  }

  /** The caller holds the lender's lock. A request rests only on durable rows, so the next leader agrees with it. */
  async #request(claims: readonly Claim[], returns: readonly BlobId[]): Promise<LoanRequest> {
    const { metadataStore, epoch, checkWritable } = this.dependencies;
    checkWritable();
    await metadataStore.index.durable();
    const sequence = this.#counter++;
    return { borrower: this.link.peers.partition, serial: makeBlobId(epoch, sequence), claims, returns };
  }

  /**
   * Borrows at most LOAN_STEP_BLOBS blobs, and stages them for a write-back. Returns their local ids, by the lender's.
   */
  async borrow(lender: number, origins: readonly BlobOrigin[], writeBackId: number): Promise<Map<BlobId, BlobId>> {
    await requireLoans(this.dependencies);
    const { m } = this.dependencies.metadataStore.classes.get();
    // Only a partition that uses classes converts data.
    if (origins.some((origin) => (lastSeen(origin)?.m ?? m) < m)) await this.dependencies.classes.recordStandard();
    return this.#locked(lender, async () => {
      const { value } = await this.dependencies.metadataStore.change(async (change) => {
        const local = new Map<BlobId, BlobId>();
        for (const origin of origins) local.set(origin.blob, await this.#stage(change, origin, writeBackId));
        return local;
      });
      // An existing row does not prove that the lender has received its request.
      await this.#send(lender, await this.#request(origins, []));
      return value;
    });
  }

  async #stage(change: MetadataTransaction, origin: BlobOrigin, writeBackId: number): Promise<BlobId> {
    const { classes, locations } = this.dependencies.metadataStore;
    const idKey = borrowedIdKey(origin.lender, origin.blob);
    const known = await change.get(idKey);
    let local: number;
    if (known === undefined) {
      const sequence = this.#counter++;
      local = FIRST_BORROWED + makeBlobId(this.dependencies.epoch, sequence);
    } else {
      local = decodeNumber(known);
    }
    const stagedKey = stagedBlobKey(writeBackId, local);
    if ((await change.get(usedKey(local))) === undefined) {
      const storageClass = classes.numberOf(origin.className) ?? 0;
      // A new row stands for one reference.
      change.put(
        usedKey(local),
        encodeLoan({ ...origin, storageClass, layout: origin.matchesClass ? classes.layoutOf(storageClass) : '' }),
      );
      if (known === undefined) change.put(idKey, encodeNumber(local));
      else change.delete(unusedKey(local));
      const seen = lastSeen(origin);
      change.onCommit(() => locations.changed(local));
      if (seen !== undefined) change.onCommit(() => locations.onPlaced?.({ ...seen, storageClass }, true));
    } else if ((await change.get(stagedKey)) === undefined) {
      change.addReferences(local, 1);
    }
    change.put(stagedKey, encodeNumber(0));
    return local;
  }

  async #send(lender: number, request: LoanRequest): Promise<void> {
    await this.markLost(lender, await this.link.call(lender, 'update', request));
  }

  /** Records that a lender cannot read these blobs of its own. */
  async markLost(lender: number, blobs: readonly BlobId[]): Promise<void> {
    if (blobs.length === 0) return;
    await this.dependencies.metadataStore.change(async (change) => {
      for (const blob of blobs) {
        const local = readable(this.dependencies, await change.get(borrowedIdKey(lender, blob)), decodeNumber);
        if (local !== undefined && (await change.get(borrowedKey('lost', local))) === undefined) {
          change.put(borrowedKey('lost', local), encodeNumber(0));
        }
      }
    });
  }

  /**
   * Returns the loans that nothing refers to. A newer index may still need them while a recovery is undecided (I14).
   */
  async returnUnused(): Promise<void> {
    const { metadataStore, clock } = this.dependencies;
    if (await isUndecided(metadataStore.index)) return;
    const failures = new Map<number, OperatingError>();
    for await (const rows of pages(metadataStore.index, borrowedRange('returning', LOAN_STEP_BLOBS), clock)) {
      const byLender = new Map<number, Map<BlobId, BlobId>>();
      for (const { key, value } of rows) {
        const loan = readable(this.dependencies, value, decodeLoan);
        if (loan === undefined || failures.has(loan.lender)) continue;
        byLender.set(
          loan.lender,
          (byLender.get(loan.lender) ?? new Map<BlobId, BlobId>()).set(parseLoanKey(key)[1], loan.blob),
        );
      }
      const returned = [...byLender].map(([lender, blobs]) =>
        this.#locked(lender, () => this.#return(lender, blobs)).catch((error: unknown) =>
          failures.set(lender, asOperatingError(error)),
        ),
      );
      await Promise.all(returned);
    }
    const [failure] = failures.values();
    if (failure !== undefined) throw failure;
  }

  /** @param blobs the lender's ids, by the local ones */
  async #return(lender: number, blobs: Map<BlobId, BlobId>): Promise<void> {
    const { metadataStore, pins } = this.dependencies;
    const { index, locations } = metadataStore;
    // Under the store's lock, readers already know of the change that dropped the last reference (I5).
    await metadataStore.exclusively(async () => {
      for (const local of blobs.keys()) {
        if (
          pins.has(local) ||
          (await index.get(unusedKey(local))) === undefined ||
          (await index.get(usedKey(local))) !== undefined
        ) {
          blobs.delete(local);
        }
      }
    });
    if (blobs.size === 0) return;
    await this.#send(lender, await this.#request([], [...blobs.values()]));
    await metadataStore.cleanUp((change) => {
      for (const [local, blob] of blobs) {
        for (const key of [unusedKey(local), borrowedKey('lost', local), borrowedIdKey(lender, blob)]) {
          change.delete(key);
        }
        change.onCommit(() => locations.forget(local));
      }
    });
  }

  statement(lender: number, after: BlobId): Promise<LoanStatement> {
    return this.#locked(lender, () => this.#statement(lender, after));
  }

  async #statement(lender: number, after: BlobId): Promise<LoanStatement> {
    const { index } = this.dependencies.metadataStore;
    const claims: Claim[] = [];
    for (const { key, value } of await index.scan({
      ...borrowedIdRange(lender, LOAN_STEP_BLOBS),
      start: borrowedIdKey(lender, after + 1),
    })) {
      const local = readable(this.dependencies, value, decodeNumber);
      const loan =
        local === undefined ? undefined : readable(this.dependencies, await borrowedRow(index, local), decodeLoan);
      claims.push({ blob: parseLoanKey(key)[1], hint: loan?.hint ?? new Uint8Array() });
    }
    const last = claims[LOAN_STEP_BLOBS - 1]?.blob;
    const only = (await isUndecided(index)) ? undefined : { after, last };
    return { ...(await this.#request(claims, [])), only, last };
  }

  /** Sends a lender all pages of the statement. */
  async state(lender: number): Promise<void> {
    const page = (after: BlobId): Promise<BlobId | undefined> =>
      this.#locked(lender, async () => {
        const statement = await this.#statement(lender, after);
        await this.#send(lender, statement);
        return statement.last;
      });
    for (let after: BlobId | undefined = 0; after !== undefined;) after = await page(after);
  }
}
