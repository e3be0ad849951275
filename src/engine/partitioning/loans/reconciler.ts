/**
 * Makes lenders and borrowers agree again after an index has gone back in time (I14). The borrower's statement decides:
 * the lender adds the loans that it lacks and, unless the borrower is undecided, releases the others. Two markers keep
 * the work across restarts.
 */
import type { BlobId } from '../../../base/data/ids.js';
import { isUndecided, unstatedLoansKey, unverifiedLoansKey } from '../../../metadata/index/schema/pool-rows.js';
import type { Borrower } from './borrower.js';
import type { Lender } from './lender.js';
import { forEachPartition, type LoanPeerLink, type LoanDependencies } from './dependencies.js';
import type { LoanStatement } from '../../namespace/api/loans.js';

/** The partitions with which a whole statement has been exchanged, and whether its borrower had decided. */
type Exchanged = Map<number, 'undecided' | 'decided'>;

export class Reconciler {
  readonly #fetched: Exchanged = new Map();
  readonly #sent: Exchanged = new Map();

  constructor(
    private readonly dependencies: LoanDependencies,
    private readonly link: LoanPeerLink,
    private readonly lender: Lender,
    private readonly borrower: Borrower,
  ) {}

  /** An undecided borrower may still get a newer index with more loans, so the marker waits for its decision. */
  async asLender(): Promise<void> {
    const { link, lender } = this;
    const fetch = async (borrower: number): Promise<void> => {
      for (let after: BlobId | undefined = 0; after !== undefined;) {
        const statement: LoanStatement = await link.call(borrower, 'statement', {
          lender: link.peers.partition,
          after,
        });
        await lender.update(statement);
        after = statement.last;
      }
    };
    const waits = (borrower: number): Promise<boolean> => link.call(borrower, 'isUndecided', undefined);
    if (await this.#exchange(unverifiedLoansKey(), this.#fetched, waits, fetch)) lender.onRecordsChanged();
  }

  async asBorrower(): Promise<void> {
    const waits = (): Promise<boolean> => isUndecided(this.dependencies.metadataStore.index);
    await this.#exchange(unstatedLoansKey(), this.#sent, waits, (lender) => this.borrower.state(lender));
  }

  /**
   * Exchanges a statement with each partition, once before the borrower's decision and once after it. Returns true if
   * it removes the marker.
   */
  async #exchange(
    marker: Buffer,
    done: Exchanged,
    waits: (partition: number) => Promise<boolean>,
    exchange: (partition: number) => Promise<void>,
  ): Promise<boolean> {
    const { metadataStore } = this.dependencies;
    if ((await metadataStore.index.get(marker)) === undefined) return false;
    const open = (): number[] => this.link.others.filter((partition) => done.get(partition) !== 'decided');
    await forEachPartition(open(), async (partition) => {
      const state = (await waits(partition)) ? 'undecided' : 'decided';
      if (done.get(partition) !== state) await exchange(partition);
      done.set(partition, state);
    });
    if (open().length > 0) return false;
    await metadataStore.cleanUp((change) => change.delete(marker));
    done.clear();
    return true;
  }
}
