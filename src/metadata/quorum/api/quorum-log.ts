/** The public interface of the replicated log. ../README.md describes its rules and file formats. */
import type { Disk } from '../../../data/disk/device/disk.js';
import type { DiskSet } from '../../../data/disk/disk-set.js';
import type { PoolMember } from '../../../data/disk/identity/membership.js';
import type { Clock } from '../../../base/async/clock.js';
import type { MessageCipher } from '../../../base/crypto/message-cipher.js';
import type { OperatingError } from '../../../base/errors.js';
import type { Log } from '../../../base/log.js';
import type { AuditedPart, AuditOptions } from './audit.js';
import type { LogEntry, LogPoint, ReplicaStore, WorkingReplica } from './state-machine.js';

/** A pool disk or witness directory that stores the log. */
export interface Voter {
  /** The number of the disk (or witness) in the pool's membership. */
  readonly number: number;
  /** Undefined while the disk is absent. */
  readonly disk: Disk | undefined;
}

/**
 * The state of a voter.
 * - online: it receives new entries.
 * - damaged: it receives new entries, but verification found damage in its replica or log.
 * - behind: it is being brought up to date, or waits for another attempt.
 * - broken: its log is damaged below its mark, or its files are gone.
 * - absent: its disk is not available.
 */
export type VoterState = 'online' | 'damaged' | 'behind' | 'broken' | 'absent';

export interface VoterStatus {
  readonly number: number;
  readonly state: VoterState;
  /** The position up to which the voter's log is synced, or 0 if that is unknown. */
  readonly syncedPosition: number;
  readonly replicaPosition: number;
  /** Why the state is not `online`. */
  readonly reason: string | undefined;
}

/**
 * Gives each leadership an id that a copy of the pool cannot repeat, and records it on the disks
 * (../lineage/lineage.ts).
 */
export interface LeadershipRecorder {
  /**
   * Set if the disks hold conflicting histories. The pool must not be opened for writing, and the text explains why.
   */
  readonly conflict: string | undefined;
  /** Chooses the random id of this epoch's leadership. */
  begin(epoch: number): void;
  /** Records on a voter, durably, that the leadership exists. @throws OperatingError */
  promise(disk: Disk): Promise<void>;
  /**
   * Records on every disk that it follows the leadership. The caller has the promises of a majority, and has written no
   * entry yet.
   */
  establish(): Promise<void>;
}

export interface QuorumOptions {
  /** Omitted by tests that exercise only the log. */
  readonly lineage?: LeadershipRecorder | undefined;
  readonly poolId: string;
  /** Seals every entry of an encrypted pool (I13). The callbacks and the replicas get plaintext. */
  readonly cipher?: MessageCipher | undefined;
  readonly clock: Clock;
  readonly voters: readonly Voter[];
  /**
   * Disks that do not vote now. The new epoch must also exceed their promises: a former voter may have promised an
   * epoch to a start that failed, and could never vote again in a lower one.
   */
  readonly others?: readonly Disk[];
  /** All disks of the pool. Only an external log uses them, for its checkpoints. */
  readonly disks?: Pick<DiskSet, 'membership' | 'disk'>;
  /** The number of voters that must sync an entry before it is durable. See `acknowledgementsNeeded`. */
  readonly acknowledgements: number;
  readonly working: WorkingReplica;
  readonly replicas: ReplicaStore;
  readonly journal: Journal;
  /** The time after which appended entries are flushed even though no caller waits for them. */
  readonly commitIntervalMs: number;
  /**
   * The minimum time between mark updates. The default is MARK_INTERVAL_MS, and 0 updates the mark after each append.
   */
  readonly markIntervalMs?: number;
  /** Sends each flush to all voters at once, instead of to the fastest ones first. */
  readonly allVotersAtOnce?: boolean;
  /** How long a flush may wait for more callers (../leader/commit-delay.ts). The default is COMMIT_DELAY_MS. */
  readonly commitDelayMs?: number;
  /**
   * Syncs the file data that the entries appended so far refer to. Each flush calls it before it writes its barrier. It
   * resolves with false if it had to append entries itself, because shards moved after a failed sync. The flush then
   * includes those entries and calls it again.
   */
  readonly syncData: () => Promise<boolean>;
  /**
   * During recovery, checks whether the data of an entry after the last barrier exists, so that the entry can be kept.
   * It is also called for entries that an earlier recovery kept, until a barrier follows them. The callee must note
   * which data lacks shards, and record that before it appends anything else.
   */
  readonly verifyEntry: (entry: LogEntry) => Promise<boolean>;
  /**
   * During recovery, called for each entry that is discarded because its data, or an earlier entry's data, is missing.
   * It may be called more than once for an entry.
   */
  readonly onCut?: (entry: LogEntry) => void;
  /**
   * Called before recovery discards entries. If absent disks may hold the missing data, it returns an explanation, and
   * the log opens read-only instead.
   */
  readonly mayReturn?: () => string | undefined;
  /**
   * Called after the promises are written. It checks that no disk has a newer membership than the one that names
   * `voters`. If one has, another process changed the membership, and opening fails with ESTALE.
   */
  readonly membershipStands?: () => Promise<boolean>;
  readonly log: Log;
  /** Called when a voter goes offline because of an error. The error is also logged. */
  readonly voterFailed?: (number: number, error: OperatingError) => void;
}

/** A new set of voters, and the number of them that must sync an entry. */
export interface VoterChange {
  readonly voters: readonly number[];
  readonly acknowledgements: number;
}

/** A ring buffer in shared memory that receives each entry first. It survives a daemon crash, but not a reboot. */
export interface Journal {
  readonly capacityBytes: number;
  /** The size of the largest record that fits now. */
  freeBytes(): number;
  /** Copies an encoded entry into the ring. The entry survives a daemon crash as soon as this returns. */
  append(record: Buffer): void;
  /** Drops the entries up to and including `position`, which the voters now have. */
  trim(position: number): void;
  /**
   * Returns the records that an earlier process left, oldest first. There are none after a reboot, or if the journal
   * belongs to another pool.
   */
  recover(): Uint8Array[];
  /** Empties the journal. */
  reset(): void;
  close(): void;
}

/**
 * What a log adds that is not kept in the voters' files, such as that of a cluster's partition. Its voters never
 * change.
 */
export interface ExternalLog {
  /** Why the last checkpoint failed or is incomplete. */
  readonly trouble: OperatingError | undefined;
  /** The stores that are online and hold a copy, for each part of the checkpoint that the index needs. */
  readonly checkpointHolders: readonly (readonly PoolMember[])[];
  /** Called before the membership changes. @throws OperatingError if the log cannot work with these members */
  prepareMembers(members: readonly PoolMember[]): Promise<void>;
  /** Rejects if another process has become the leader. */
  confirm(): Promise<void>;
  /** Writes the index to the disks now, and trims the whole log. */
  checkpoint(): Promise<void>;
  /** Resolves when the newest checkpoint shows everything that was committed before the call (I14). */
  renewCheckpoint(): Promise<void>;
  /**
   * Lets checkpoints consist of increments once all nodes can read them. The function must succeed before the first.
   */
  allowIncrements(recordFeature: () => Promise<void>): void;
}

export interface QuorumLog {
  readonly external?: ExternalLog;
  /** False without a majority of the voters. Reads still work, but appends are refused. */
  readonly writable: boolean;
  /** Tells the operator why the log is not writable and what to do. */
  readonly readOnlyReason: string | undefined;
  /**
   * The error code for changes while the log is not writable. It is ENOSPC if the voters with full disks would complete
   * a majority.
   */
  readonly refusalCode: 'EROFS' | 'ENOSPC';
  /** The epoch of this leadership. */
  readonly epoch: number;
  /** The last appended entry. */
  readonly head: LogPoint;
  /** All entries up to this position are durable. */
  readonly durablePosition: number;
  /**
   * Whether some data entry is not durable yet. It stays true after `close` if the majority was lost. A log that was
   * opened read-only does not have this property.
   */
  readonly hasUndurable?: boolean;
  /**
   * Returns undefined if an entry of this size fits now. Otherwise it returns a promise, after which the caller must
   * ask again.
   */
  reserve(payloadBytes: number): Promise<void> | undefined;
  /**
   * Copies the payload into the journal as a data entry, applies it to the working replica, and returns its position.
   * The entry is committed when this returns. The caller must have checked for room with `reserve` in the same
   * event-loop tick.
   * @throws OperatingError with `refusalCode` if the log is not writable.
   */
  append(payload: Uint8Array): number;
  /**
   * Resolves when all entries up to `position` are durable, and starts a flush if needed. Rejects if the flush fails or
   * the majority is lost.
   */
  durable(position: number): Promise<void>;
  /**
   * Reports that a disk went offline (undefined) or returned. A returning voter or learner is brought up to date in the
   * background.
   */
  setVoterDisk(number: number, disk: Disk | undefined): void;
  /** Starts applying the durable entries to the voters' replicas, which otherwise wait for a larger batch. */
  hurryReplicas?(): void;
  voters(): VoterStatus[];
  /**
   * Verifies the voters' files and the working replica, and repairs the voters' files if asked to.
   * @throws what `pause` throws
   */
  audit(options: AuditOptions): Promise<AuditedPart[]>;
  /**
   * Removes old values of rows from the voters' logs and replicas. Resolves with false if a voter is not online, and
   * may still have them.
   */
  purge?(): Promise<boolean>;
  /** Whether reopening the pool may now give a writable log. Only a log that was opened read-only has this method. */
  worthReopening?(): Promise<boolean>;
  /**
   * Makes a disk a learner, which receives entries but does not count toward a majority. The disk gets a promise, a
   * replica and a log if it lacks them. Resolves when the learner is online, at once if it already is.
   * @throws OperatingError EIO if the disk could not be brought up to date, in which case it is not a learner; EROFS if
   *   the log is read-only.
   */
  addLearner(number: number, disk: Disk): Promise<void>;
  /** Removes a learner that will not become a voter. */
  dropLearner(number: number): Promise<void>;
  /**
   * Adds or removes at most one voter. A new voter must be an online learner. Resolves when an entry is durable under
   * the new set. After a failure it may be called again with the same set. Only ../change-membership.ts calls it,
   * because the superblocks must hold the new membership first.
   * @throws OperatingError EROFS if there is no majority. If the majority was lost during the call, the new set is in
   * force.
   */
  changeVoters(change: VoterChange): Promise<void>;
  /** Flushes, brings the durable replicas up to the last barrier, and closes all files. */
  close(): Promise<void>;
}

export interface OpenedLog {
  readonly log: QuorumLog;
  /** The end of the history that was recovered, before the first entry of this epoch. */
  readonly recovered: LogPoint;
  /** The number of data entries after the last barrier that were discarded because data was missing. */
  readonly cutEntries: number;
  /** The number of entries that were recovered from the journal. */
  readonly journalEntries: number;
}

export type OpenQuorumLog = (options: QuorumOptions) => Promise<OpenedLog>;
