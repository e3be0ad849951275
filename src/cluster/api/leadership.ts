/** The right of one process to write to one partition. No other process may write to it meanwhile (I9). */
import type { OperatingError } from '../../base/errors.js';
import type { RevisionCondition, KeyValueOperation, KeyValueOutcome } from './key-value.js';

export interface PartitionLeadership {
  readonly partition: number;
  /** Resolves with the reason once the leadership is known to have ended. It never begins again. */
  readonly lost: Promise<OperatingError>;
  /**
   * Runs a transaction on the condition that this leadership still holds. It succeeds unless one of the further
   * `conditions` fails.
   * @throws OperatingError ESTALE if it has ended; any error of `KeyValueStore`
   */
  transact(
    operations: readonly KeyValueOperation[],
    conditions?: readonly RevisionCondition[],
  ): Promise<KeyValueOutcome>;
  /**
   * Resolves if the leadership held at some moment after this call began. Concurrent calls share one request to etcd.
   * @throws as `transact`
   */
  confirm(): Promise<void>;
}
