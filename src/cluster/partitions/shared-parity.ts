/**
 * Gives the indexes of all partitions the parity of the strongest. Each partition needs the accounts of partition 0,
 * and a recovery needs all partitions, so none survives more than the weakest index (I7).
 */
import { repeatEvery } from '../../base/async/repeat-every.js';
import type { Code } from '../../base/values/code.js';
import type { Peers } from '../peers/peers.js';
import { listPartitions } from '../registry/registry.js';
import { ignoreReportedElsewhere } from '../../base/expected-errors.js';

const POLL_MS = 1000;

/** The call with which one partition asks another for more parity of its index. */
export interface ParityService {
  /** Resolves when the partition's index has at least the parity of this code. */
  raiseParity(code: Code): Promise<void>;
}

/**
 * Tells every partition of this one's code, until each has confirmed it. Returns the function that stops this.
 * @param ownCode returns undefined while the code is that of the whole cluster's creation
 * @param onConfirmed gets the parity that all partitions have
 */
export function spreadParity(
  { view, clock }: Peers,
  ownCode: () => Code | undefined,
  tell: (partition: number, code: Code) => Promise<void>,
  onConfirmed: (parity: number) => void,
): () => void {
  /** The parity that each partition has confirmed, or is being told. */
  const told = new Map<number, number>();
  const confirmed = new Map<number, number>();
  const tellOne = async (partition: number, code: Code): Promise<void> => {
    await tell(partition, code);
    confirmed.set(partition, code.m);
    const parities = listPartitions(view).map((each) => confirmed.get(each) ?? 0);
    onConfirmed(Math.min(...parities));
  };
  return repeatEvery(clock, POLL_MS, () => {
    const { k = 0, m = 0 } = ownCode() ?? {};
    for (const partition of listPartitions(view).filter((each) => (told.get(each) ?? 0) < m)) {
      told.set(partition, m);
      tellOne(partition, { k, m }).catch((thrown: unknown) => {
        // The cluster's status reports a partition that cannot be changed.
        ignoreReportedElsewhere(thrown);
        told.delete(partition);
      });
    }
  });
}
