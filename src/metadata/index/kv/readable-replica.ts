/**
 * Extends the log's interface of the working replica with what the index store needs: synchronous reads of the applied
 * state.
 */
import type { IndexRange, Row } from '../api/index-store.js';
import { assert } from '../../../base/assert.js';
import type { OperatingError } from '../../../base/errors.js';
import type { LogPoint, WorkingReplica } from '../../quorum/api/state-machine.js';

/** The most rows that one scan may request. A caller that needs more continues after the last key. */
const INDEX_SCAN_ROWS_MAX = 16_384;

/** The state of a replica at one point of the log. */
export interface ReplicaView {
  readonly point: LogPoint;
  /** @throws OperatingError EBUSY if the view has been invalidated; otherwise the same errors as the replica's `get` */
  get(key: Uint8Array): Buffer | undefined;
  scan(range: IndexRange): Row[];
  close(): void;
}

export interface ReadableReplica extends WorkingReplica {
  /** Resolves with true if a recent verification is on record. */
  isVerified?(): Promise<boolean>;
  /**
   * Returns a row's value, in memory that the caller may keep.
   * @throws OperatingError EIO if the replica is damaged
   */
  get(key: Uint8Array): Buffer | undefined;
  /**
   * Returns up to `range.limit` rows of a range, in order.
   * @throws the same errors as `get`
   */
  scan(range: IndexRange): Row[];
  /**
   * Why the replica's file cannot be written at present. Its memory buffer is bounded, so commits may be refused until
   * this clears.
   */
  readonly trouble: OperatingError | undefined;
  /**
   * Opens a view of everything applied so far.
   * @throws the same errors as `get`
   */
  view(isLong?: boolean): ReplicaView;
  /** Gives up a replica that `verify` found damaged, exactly as if a read had met the damage. May not return. */
  discard(damage: string): void;
  /** Writes out what has been applied, so that it survives the process, and releases all files and threads. */
  close(): Promise<void>;
}

/** Asserts that the range's limit is valid. */
export function checkRange({ limit }: IndexRange): void {
  assert(
    Number.isInteger(limit) && limit >= 1 && limit <= INDEX_SCAN_ROWS_MAX,
    () => `scan of ${limit} rows; 1 … ${INDEX_SCAN_ROWS_MAX}`,
  );
}
