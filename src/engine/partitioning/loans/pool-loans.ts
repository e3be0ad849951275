/**
 * The loans of one partition. It borrows for a move, answers the other partitions, and returns unused loans in the
 * background.
 */
import { allEnded } from '../../../base/async/in-parallel.js';
import { must } from '../../../base/assert.js';
import { Mutex } from '../../../base/async/mutex.js';
import { type BlobId, isBorrowed } from '../../../base/data/ids.js';
import { asOperatingError } from '../../../base/errors.js';
import type { Task } from '../../../base/tasks/task.js';
import { encodeLocation } from '../../../data/storage/format/location-codec.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import { usedKey, parseLoanKey } from '../../../metadata/index/schema/blob-rows.js';
import { isUndecided } from '../../../metadata/index/schema/pool-rows.js';
import { stagedBlobKey, writeBackKey, tableRange, TABLES } from '../../../metadata/index/schema/tables.js';
import { encodeNumber, encodeWriteBack } from '../../../metadata/index/schema/work-rows.js';
import type {
  BlobOrigin,
  Borrowed,
  HeldBlobs,
  LoanPeers,
  Loans,
  LoanService,
  BlobLoss,
} from '../../namespace/api/loans.js';
import { abortWriteBack } from '../../namespace/content/staged-blobs.js';
import { LOAN_STEP_BLOBS, LOAN_POLL_MS } from '../limits.js';
import type { MetadataTransaction } from '../../namespace/transactions/metadata-transaction.js';
import { Borrower } from './borrower.js';
import { Lender } from './lender.js';
import { LoanPeerLink, type LoanDependencies } from './dependencies.js';
import { Reconciler } from './reconciler.js';
import { Losses } from './losses.js';
import { BorrowedReads } from './borrowed-reads.js';
import { SharedSpace } from './shared-space.js';
import { SharedUses } from './shared-uses.js';
import type { Loan } from '../../../base/data/location.js';
import { ignoreReportedElsewhere } from '../../../base/expected-errors.js';

/** How often a partition returns unused loans. It only delays the freeing of space. */
const LOAN_ROUND_MS = 1000;

export class PoolLoans implements Loans {
  readonly service: LoanService;
  readonly losses: Losses;
  readonly #reconciler: Reconciler;
  readonly #reads: BorrowedReads;
  readonly #link = new LoanPeerLink();
  readonly #lender: Lender;
  readonly #borrower: Borrower;
  #task: Task | undefined;
  readonly #rounds = new Mutex();
  /** The write-backs of holds that could not be released. No hold can begin while that lasts. */
  readonly #unreleased = new Set<number>();
  #pollAtMs = -Infinity;

  constructor(private readonly dependencies: LoanDependencies) {
    const { metadataStore } = dependencies;
    const link = this.#link;
    this.#lender = new Lender(dependencies);
    this.#borrower = new Borrower(dependencies, link);
    this.#reconciler = new Reconciler(dependencies, link, this.#lender, this.#borrower);
    this.#reads = new BorrowedReads(dependencies, link);
    this.losses = new Losses(dependencies, link, this.#borrower);
    const uses = new SharedUses(dependencies, link);
    const sharedSpace = new SharedSpace(dependencies, link);
    this.service = {
      origins: async (blobs) =>
        Promise.all(blobs.map((blob) => describeBlobOrigin(dependencies, link.peers.partition, blob))),
      update: (request) => this.#lender.update(request),
      statement: ({ lender, after }) => this.#borrower.statement(lender, after),
      isUndecided: () => isUndecided(metadataStore.index),
      read: ({ blob, offset, bytes }) => this.#lender.read(blob, offset, bytes),
      lost: async (borrower) => (await this.losses.lent()).get(borrower) ?? [],
      lacking: (borrower) => this.losses.lackOfLent(borrower),
      examine: (request) => this.losses.examine(request),
      prove: (blob) => this.losses.prove(blob),
      uses: ({ lender, blob }) => uses.here(lender, blob),
      reclaim: () => sharedSpace.reclaimHere(),
    };
    dependencies.space.othersReclaimer = () => sharedSpace.reclaimElsewhere();
    metadataStore.locations.others = {
      read: (...range) => this.#reads.read(...range),
      sourceOf: (local, loan) => this.#reads.sourceOf(local, loan),
      usedBytesOf: (location) => uses.elsewhere(location),
    };
  }

  /** Sets the function that is called when the search for stranded records must run again. */
  onRecordsChanged(search: () => void): void {
    this.#lender.onRecordsChanged = search;
  }

  /**
   * Returns those of a lender's blobs that are lost, or undefined if this process is not connected.
   * @throws OperatingError
   */
  async examine(lender: number, blobs: readonly BlobId[], depth: 'headers' | 'frames'): Promise<BlobId[] | undefined> {
    return this.#link.isConnected ? this.#link.call(lender, 'examine', { blobs, depth }) : undefined;
  }

  /** See `LoanService.prove`. */
  proveLoss({ lender, blob }: Loan): Promise<BlobLoss> {
    return this.#link.call(lender, 'prove', blob);
  }

  connect(peers: LoanPeers): void {
    this.#link.connect(peers);
  }

  /** Calls `settle` regularly from now on. */
  start(): void {
    const what = 'the settling of loans with other partitions';
    this.#task = this.dependencies.tasks.add({
      name: 'loans',
      what,
      effect: 'writes',
      everyMs: LOAN_ROUND_MS,
      step: () => this.settle(),
    });
    this.#task.start();
  }

  async close(): Promise<void> {
    this.#link.close();
    await this.#task?.stop();
  }

  /**
   * Keeps blobs from being freed or returned. It skips those without a row. If the transaction does not commit, nothing
   * needs closing.
   */
  async hold(change: MetadataTransaction, blobs: Iterable<BlobId>): Promise<HeldBlobs> {
    const writeBackId = this.#begin(change);
    for (const blob of new Set(blobs)) {
      if ((await change.get(usedKey(blob))) === undefined) continue;
      change.put(stagedBlobKey(writeBackId, blob), encodeNumber(0));
      change.addReferences(blob, 1);
    }
    return { close: () => this.#release(writeBackId) };
  }

  #begin(change: MetadataTransaction): number {
    const writeBackId = this.dependencies.newWriteBackId();
    change.put(writeBackKey(writeBackId), encodeWriteBack({ session: this.dependencies.epoch, ino: 0 }));
    return writeBackId;
  }

  async #release(writeBackId: number): Promise<void> {
    try {
      // The next daemon releases what is held when this one closes.
      if (!this.dependencies.stopped()) {
        await abortWriteBack(this.dependencies.metadataStore, writeBackId, this.dependencies.clock);
      }
      this.#unreleased.delete(writeBackId);
    } catch (error) {
      asOperatingError(error);
      this.#unreleased.add(writeBackId);
    }
  }

  async borrow(from: number, blobs: readonly BlobId[]): Promise<Borrowed> {
    const local = new Map<BlobId, BlobId>();
    const lenders = new Set<number>();
    const ids = [...new Set(blobs)];
    if (ids.length === 0) return { local, lenders, close: () => Promise.resolve() };
    const { partition } = this.#link.peers;
    this.dependencies.checkWritable();
    const { value: writeBackId } = await this.dependencies.metadataStore.change((change) => this.#begin(change));
    try {
      while (ids.length > 0) {
        const step = ids.splice(0, LOAN_STEP_BLOBS);
        const origins = await this.#link.call(from, 'origins', step);
        for (const lender of new Set(origins.map((origin) => origin.lender))) {
          const own = origins.filter((origin) => origin.lender === lender);
          const found =
            lender === partition
              ? await this.#takeBack(own, writeBackId)
              : await this.#borrower.borrow(lender, own, writeBackId);
          if (lender !== partition) lenders.add(lender);
          for (const [at, origin] of origins.entries()) {
            if (origin.lender === lender) {
              local.set(must(step[at], 'each origin has a blob'), found.get(origin.blob) ?? origin.blob);
            }
          }
        }
      }
    } catch (error) {
      await this.#release(writeBackId);
      throw error;
    }
    return { local, lenders, close: () => this.#release(writeBackId) };
  }

  /**
   * Stages blobs of this partition. One that is gone needs a row for its extents, so it is borrowed. Returns the local
   * ids of those.
   */
  async #takeBack(origins: readonly BlobOrigin[], writeBackId: number): Promise<Map<BlobId, BlobId>> {
    const forgotten = await this.#lender.findForgotten(origins);
    const { value: gone } = await this.dependencies.metadataStore.change(async (change) => {
      const absent: BlobOrigin[] = [];
      for (const origin of origins) {
        if (!(await this.#lender.refer(change, stagedBlobKey(writeBackId, origin.blob), origin.blob, forgotten))) {
          absent.push(origin);
        }
      }
      return absent;
    });
    return gone.length === 0 ? new Map() : this.#borrower.borrow(this.#link.peers.partition, gone, writeBackId);
  }

  /** Does one round of the background work. @throws OperatingError */
  settle(): Promise<void> {
    return this.#rounds.enqueue(async () => {
      const { metadataStore, clock } = this.dependencies;
      if (this.dependencies.readOnly || !metadataStore.index.writable) return;
      for (const writeBackId of [...this.#unreleased]) await this.#release(writeBackId);
      const work = [
        this.#reconciler.asLender(),
        this.#reconciler.asBorrower(),
        this.#borrower.returnUnused(),
        this.#reads.saveHints(),
      ];
      if (clock.monotonicMs() >= this.#pollAtMs) {
        this.#pollAtMs = clock.monotonicMs() + LOAN_POLL_MS;
        // The cluster's status reports a lender that cannot be asked.
        work.push(this.losses.refresh().catch(ignoreReportedElsewhere));
      }
      await allEnded(work);
    });
  }
}

/**
 * Resolves with the partition that stores a blob, and with the blob's id and location there. A blob whose row is
 * damaged or missing has an origin too, without a hint.
 * @param self the number of this partition
 */
async function describeBlobOrigin(dependencies: LoanDependencies, self: number, id: BlobId): Promise<BlobOrigin> {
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
