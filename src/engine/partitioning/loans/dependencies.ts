/**
 * What the lending and the borrowing side of a partition share: their dependencies, and the link to the other
 * partitions.
 */
import type { NamespaceDependencies } from '../../namespace/dependencies.js';
import { allEnded } from '../../../base/async/in-parallel.js';
import { OperatingError } from '../../../base/errors.js';
import type { LoanCall, LoanPeers } from '../../namespace/api/loans.js';

export interface LoanDependencies extends Pick<
  NamespaceDependencies,
  'metadataStore' | 'storage' | 'space' | 'pins' | 'clock' | 'tasks' | 'log' | 'stopped' | 'epoch' | 'newWriteBackId'
> {
  readonly changes: { first(feature: 'loans', body: () => Promise<void>): Promise<void> };
  readonly classes: { recordStandard(): Promise<void> };
  readonly readOnly: boolean;
  /** @throws OperatingError EROFS */
  readonly checkWritable: () => void;
}

/**
 * Adds the feature `loans` to the pool if it lacks it. This must precede the first row of a loan.
 * @throws OperatingError EROFS
 */
export async function requireLoans({ metadataStore, changes, checkWritable }: LoanDependencies): Promise<void> {
  checkWritable();
  if (!metadataStore.features.has('loans')) await changes.first('loans', () => Promise.resolve());
}

/** Returns undefined if the row is absent or damaged. */
export function readable<T>(
  { metadataStore }: LoanDependencies,
  bytes: Buffer | undefined,
  decode: (bytes: Buffer) => T,
): T | undefined {
  return metadataStore.unlessDamaged('a loan', () => bytes && decode(bytes));
}

const unconnected = (): OperatingError =>
  new OperatingError('ENOTCONN', 'another partition stores this data, and this process is not connected to it', {
    hint: 'Try again while the cluster is running.',
  });

export class LoanPeerLink {
  #peers: LoanPeers | undefined;
  /** Each ends a call in progress, which may otherwise wait long for a leader. */
  readonly #aborts = new Set<(error: OperatingError) => void>();

  /** @throws OperatingError ENOTCONN */
  get peers(): LoanPeers {
    if (this.#peers === undefined) throw unconnected();
    return this.#peers;
  }

  get isConnected(): boolean {
    return this.#peers !== undefined;
  }

  get others(): number[] {
    const { partition, partitions } = this.peers;
    return partitions().filter((each) => each !== partition);
  }

  readonly call: LoanCall = (partition, name, argument) =>
    new Promise((resolve, reject) => {
      const answer = this.peers.call(partition, name, argument);
      this.#aborts.add(reject);
      void answer.then(resolve, reject).finally(() => this.#aborts.delete(reject));
    });

  connect(peers: LoanPeers): void {
    this.#peers = peers;
  }

  close(): void {
    this.#peers = undefined;
    for (const abort of this.#aborts) abort(unconnected());
  }
}

/** Runs `work` for all partitions at once, so that one without a leader delays no other. */
export function forEachPartition(
  partitions: Iterable<number>,
  work: (partition: number) => Promise<void>,
): Promise<void> {
  return allEnded([...partitions].map(work));
}
