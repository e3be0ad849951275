/**
 * The public interface of the index: serializable transactions over an ordered key space. Keys and values are bytes
 * here. ../schema/ defines their meaning.
 */
import type { Awaitable } from '../../../base/async/awaitable.js';
import { OperatingError } from '../../../base/errors.js';

/** A row as a scan returns it. */
export interface Row {
  readonly key: Buffer;
  readonly value: Buffer;
}

/** Keys from `start` (inclusive) to `end` (exclusive) in bytewise order. */
export interface IndexRange {
  readonly start: Uint8Array;
  readonly end: Uint8Array;
  /** The most rows to return. */
  readonly limit: number;
  readonly reverse?: boolean;
}

/**
 * Reads see the state before the transaction plus its own writes. An engine with local rows answers without a promise.
 */
export interface Transaction {
  get(key: Uint8Array): Awaitable<Buffer | undefined>;
  scan(range: IndexRange): Awaitable<Row[]>;
  put(key: Uint8Array, value: Uint8Array): void;
  delete(key: Uint8Array): void;
  /** The current size of the transaction's log entry. It must stay below LOG_ENTRY_BYTES_MAX. */
  readonly entryBytes: number;
}

/** What a transaction returned, and the log position of its commit (0 when it wrote nothing). */
export interface Committed<T> {
  readonly value: T;
  readonly position: number;
}

/** The committed state at one position of the log. Later commits are not visible. The caller should close it soon. */
export interface IndexView {
  /** The log position that the view shows. */
  readonly position: number;
  /** Epoch of the entry at that position. */
  readonly epoch: number;
  get(key: Uint8Array): Awaitable<Buffer | undefined>;
  scan(range: IndexRange): Awaitable<Row[]>;
  close(): void;
}

export interface IndexStore {
  readonly writable: boolean;
  /** The error code for changes while the store is not writable. It is ENOSPC if the voters' disks are full. */
  readonly refusalCode: 'EROFS' | 'ENOSPC';
  /**
   * Runs `body` and commits its writes as one log entry. When the call returns or its promise resolves, the commit is
   * visible and survives a crash of the daemon. If nothing had to be awaited, the result is not a promise, and no other
   * code has run in between.
   *
   * Transactions run one at a time. `body` may await only its own transaction or a yield to the event loop. It may be
   * run again after a conflict, so it must have no other effects. If it throws, nothing is written.
   * @param onCommit called once, at the moment the commit becomes visible, before any reader can see it
   * @throws OperatingError EROFS without a majority of voters; EFBIG if the entry would be too large
   */
  transact<T>(body: (tx: Transaction) => Awaitable<T>, onCommit?: () => void): Awaitable<Committed<T>>;
  /**
   * `get` and `scan` read the committed state. Rows may share memory, so a caller that keeps their bytes for long
   * should copy them.
   */
  get(key: Uint8Array): Awaitable<Buffer | undefined>;
  scan(range: IndexRange): Awaitable<Row[]>;
  /**
   * Opens a view of the current state, for callers that read all of it, such as check and export. Commits continue, and
   * take extra disk space until the view is closed. A read of the view fails with EBUSY if too much has been committed
   * since; the caller must then start over.
   * @param isLong once a view has failed in that way, such a one reads a copy of the index, which no commit ends
   */
  view(isLong?: boolean): IndexView;
  /** Resolves when everything committed up to `position` (default: all so far) is durable. */
  durable(position?: number): Promise<void>;
  /** Position up to which everything is durable. */
  readonly durablePosition: number;
  /** Position of the last commit. */
  readonly headPosition: number;
  /** Bytes that this process has committed. */
  readonly appendedBytes: number;
  /**
   * The part of `appendedBytes` that the durable replicas of a majority hold. The rest will still take space on the
   * voters' disks.
   */
  readonly appliedBytes: number;
  /** Starts applying what is durable to those replicas, for a caller that waits for `appliedBytes`. */
  hurryReplicas?(): void;
}

/** Returns the error with which a read-only pool rejects a change. */
export function readOnlyError(code: IndexStore['refusalCode']): OperatingError {
  return new OperatingError(code, 'the pool is read-only', { hint: 'Run "ostraka status" to see the reason.' });
}
