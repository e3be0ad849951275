/** The right of one process to write to one partition (I9). */
import type { OperatingError } from '../../base/errors.js';
import type { Condition, Operation, Outcome } from './key-value.js';

export interface Leadership {
  readonly partition: number;
  /** Resolves with the reason once the leadership is known to have ended. It never begins again. */
  readonly lost: Promise<OperatingError>;
  /**
   * Runs a transaction on the condition that this leadership still holds. It succeeds unless one of the further
   * `conditions` fails.
   * @throws OperatingError ESTALE if it has ended; any error of `KeyValueStore`
   */
  transact(operations: readonly Operation[], conditions?: readonly Condition[]): Promise<Outcome>;
  /**
   * Resolves if the leadership held at some moment after this call began. Concurrent calls share one request to etcd.
   * @throws as `transact`
   */
  confirm(): Promise<void>;
}
