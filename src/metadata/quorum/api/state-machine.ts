/**
 * The interfaces of the state machine that the log drives. `index/` implements them with SQLite, and the simulation in
 * memory. The log does not interpret the entries.
 */
import type { MessageCipher } from '../../../base/crypto/message-cipher.js';
import type { Disk } from '../../../data/disk/device/disk.js';

/** Identifies an entry and the history up to it. The empty history has position 0, epoch 0 and a chain of zeros. */
export interface LogPoint {
  /** Entries are numbered from 1 without gaps. */
  readonly position: number;
  /** Epoch of the entry at this position. */
  readonly epoch: number;
  /**
   * The checksum of this entry (XXH3-128, 16 bytes). It includes the previous entry's chain, and so covers the whole
   * history.
   */
  readonly chain: Uint8Array;
}

/**
 * The kind of an entry.
 * - data: the write set of a transaction.
 * - barrier: records that the file data of earlier entries is synced.
 * - lead: the first entry of an epoch.
 */
export type EntryKind = 'data' | 'barrier' | 'lead';

export interface LogEntry {
  readonly point: LogPoint;
  readonly kind: EntryKind;
  /** Empty unless `kind` is data. */
  readonly payload: Uint8Array;
}

/** Consecutive records in one log file. Only zero padding up to the end of a block can lie between them. */
export interface LogPiece {
  /** Relative to the disk's directory. */
  readonly path: string;
  readonly offset: number;
  readonly bytes: number;
}

/**
 * The location of consecutive entries in a voter's log. The replica reads and verifies them there
 * (../files/log-sequence.ts).
 */
export interface LogSequence {
  /** `from` is the point before the first entry, and `to` is the point of the last entry. */
  readonly from: LogPoint;
  readonly to: LogPoint;
  readonly disk: Disk;
  readonly pieces: readonly LogPiece[];
  /** Decrypts the entries of an encrypted pool. Another thread needs a cipher of its own. */
  readonly cipher?: MessageCipher | undefined;
}

/**
 * Called between two steps of a verification with the bytes that the step read. It may wait, or throw to end the
 * verification.
 */
export type VerificationPause = (bytes: number) => Promise<void>;

/** A verified copy of the working replica as it was at one point. */
export interface WorkingCopy {
  readonly point: LogPoint;
}

/** What a durable replica can be copied from. */
export type ReplicaSource = DurableReplica | WorkingCopy;

/** A verified copy, stored next to a durable replica and ready to replace it. */
export interface PreparedCopy {
  readonly point: LogPoint;
  /** Replaces the replica atomically. A crash leaves the old replica, the new one, or none. */
  install(): Promise<void>;
}

/**
 * The replica that serves reads. On a single machine it is valid only until a reboot, and is then rebuilt from a
 * durable replica.
 */
export interface WorkingReplica {
  /** The last applied entry. Undefined if the replica is unusable and must be rebuilt. */
  readonly point: LogPoint | undefined;
  /** Applies the entry at `point.position + 1`. The effect is visible as soon as this returns. */
  apply(entry: LogEntry): void;
  /**
   * Keeps the entries after an applied point out of the replica's file, until a later call names a later point. `room`
   * never waits for held entries, because making them durable may need a commit, so the caller must bound them.
   */
  holdAfter?(point: LogPoint): void;
  /**
   * Returns undefined if there is room for more entries. Otherwise it returns a promise that never rejects, after which
   * the caller must ask again. A caller that applies entries without asking can use unbounded memory.
   * @throws OperatingError ENOSPC or EROFS until the system disk accepts writes again; EIO if the replica has become
   * unusable.
   */
  room(): Promise<void> | undefined;
  /** Replaces the contents with a copy of `source`, or empties the replica if `source` is undefined. */
  rebuildFrom(source: DurableReplica | undefined): Promise<void>;
  /**
   * Verifies all rows, concurrently with `apply`. Resolves with a description of any damage. A damaged replica keeps
   * serving.
   */
  verify(pause: VerificationPause): Promise<string | undefined>;
  /**
   * Calls `use` with a temporary copy that holds at least the entries applied before this call. `apply` may be called
   * concurrently.
   * @throws OperatingError EIO if the replica is damaged; ENOSPC if the copy does not fit.
   */
  lendCopy(use: (copy: WorkingCopy) => Promise<void>): Promise<void>;
}

/** The replica on a voter's disk. It is never ahead of the last barrier, and it does its work off the main thread. */
export interface DurableReplica {
  /**
   * The last durably applied entry. Undefined if the replica is missing or unusable. A new, empty replica is at
   * position 0.
   */
  readonly point: LogPoint | undefined;
  /**
   * The damage that `verify` found. A damaged replica keeps its point and receives entries until it is replaced, but is
   * not copied.
   */
  readonly damage: string | undefined;
  /**
   * Applies the entries that follow `point` in one durable step. Rows that the run both creates and deletes may never
   * be written.
   * @throws OperatingError EBADMSG if the log holds different or damaged entries. The replica is then unchanged.
   */
  apply(sequence: LogSequence): Promise<void>;
  /** Atomically replaces this replica with a copy of `source`. A crash leaves the old replica, the new one, or none. */
  rebuildFrom(source: ReplicaSource): Promise<void>;
  /** Does the slow part of `rebuildFrom` while this replica still receives entries. Only one call may run at a time. */
  prepareCopy(source: ReplicaSource): Promise<PreparedCopy>;
  /**
   * Verifies the replica on the media, in short steps between which entries can be applied. Sets `damage` and resolves
   * with it.
   */
  verify(pause: VerificationPause): Promise<string | undefined>;
  /**
   * Returns some unused space to the file system. Resolves true if another call would return more.
   * @param rewrites first rewrites a small replica, so that its unused space holds no old rows
   */
  shrink(rewrites?: boolean): Promise<boolean>;
  /** Replaces this replica with an empty one. */
  reset(): Promise<void>;
  close(): Promise<void>;
}

/** Opens the durable replica in a directory of a voter's disk, or creates an empty one there. */
export interface ReplicaStore {
  open(voter: Disk, directory: string): Promise<DurableReplica>;
  /** Shortens the timeout for calls that hang on a disk. It is called when the pool closes. */
  hurry?(): void;
}
