/**
 * The interface to the disks of one pool. A disk set opens and locks the disks and probes them every
 * `DISK_PROBE_INTERVAL_MS`. It takes a disk offline when the disk vanishes, is replaced, fails or stalls, and brings it
 * back automatically. Storage and the replicated log both get their disks from the set and listen for its changes.
 *
 *   online ──(probe fails, I/O error, stall)──▶ offline ──(probe finds it good and locks it again)──▶ online
 */
import type { Disk } from './device/disk.js';
import type { PoolMember, Membership } from './identity/membership.js';
import type { Fence } from './identity/membership-writer.js';
import type { OperatingError } from '../../base/errors.js';
import type { DiskNumber } from '../../base/data/ids.js';

/**
 * The health of a device.
 * - online: the disk is in use.
 * - suspect: the disk is in use, but it is slow or calls failed recently, so reads avoid it if they can.
 * - offline: the disk is not in use.
 */
export type DiskState = 'online' | 'suspect' | 'offline';

/** A member of the pool with the present state of its disk. */
export interface SetMember {
  readonly member: PoolMember;
  readonly state: DiskState;
  /** The open disk, or undefined while it is offline. */
  readonly disk: Disk | undefined;
  /** The disk's file system is read-only. The disk still serves reads, because too few other disks are available. */
  readonly readOnly: boolean;
  /** Why the disk is offline. */
  readonly reason: OperatingError | undefined;
  /** The size of the reserve file. These bytes count as free space. */
  readonly reservedBytes: number;
  /** The number of errors of all kinds since the daemon started, including those before the disk last went offline. */
  readonly errors: number;
  /** The disk was offline, or not yet a member, at some time since the set was opened. It may lack shards. */
  readonly returned: boolean;
}

/** Whether the disk is available and writable. */
export function takesWrites({ disk, readOnly }: SetMember): boolean {
  return disk !== undefined && !readOnly;
}

/** Called after a disk's state has changed. `disk` is undefined if the disk went offline. */
export type DiskChange = (number: DiskNumber, disk: Disk | undefined, reason: OperatingError | undefined) => void;

export interface DiskSet {
  readonly membership: Membership;
  /** All members, ordered by number. */
  members(): readonly SetMember[];
  /** The open disk, or undefined while it is offline. */
  disk(number: DiskNumber): Disk | undefined;
  /** The disk's state. A number that belongs to no member is offline. */
  state(number: DiskNumber): DiskState;
  /**
   * Reports a failed call. An error that a healthy disk does not produce (such as EIO, ENODEV, ESTALE, ETIMEDOUT or
   * EROFS, but not ENOSPC) takes the disk offline until a later retry succeeds.
   */
  reportFailure(number: DiskNumber, error: OperatingError): void;
  /** Counts an error that disk calls and stripe I/O have not already counted in `health`. The disk stays online. */
  countError(number: DiskNumber, kind: 'read' | 'write' | 'sync' | 'checksum'): void;
  /** Marks a disk as suspect because its reads repeatedly take `ms` or longer. A value of 0 clears the mark. */
  reportSlow(number: DiskNumber, ms: number): void;
  onChange(listener: DiskChange): void;
  /**
   * Set while some stored data lacks redundancy. Read-only disks then stay in use, because they may hold its remaining
   * shards.
   */
  endangered: boolean;
  /** The parity of the weakest storage class. */
  parityMin?: number;
  /** A member that is about to be removed. It gets no new shards, even if the other disks are too few. */
  leaving: DiskNumber | undefined;
  /**
   * Writes a new membership durably to a majority of the old voters and a majority of the new voters. The two may
   * differ by at most one voter. The directories of new members become disks, and removed members are closed.
   * `next.epoch` must be the leader's epoch, and the set assigns the version. Resolves with the membership that was
   * written.
   *
   * Only the log's leader calls it (../../metadata/quorum/change-membership.ts). A failed call may be repeated.
   * @throws OperatingError EROFS if no majority was written; EEXIST, ENOTEMPTY, ENOENT or another error from a new
   * member's directory.
   */
  changeMembership(next: Membership, fence: Fence): Promise<Membership>;
  /** Rereads all superblocks. Resolves with true if none has a newer membership than the current one. */
  membershipStands(): Promise<boolean>;
  /** Returns the offline member whose disk is in this directory, if there is one, and expects it there from now on. */
  findAt(directory: string): Promise<PoolMember | undefined>;
  /** Probes all members now. */
  probeNow(): Promise<void>;
  close(): Promise<void>;
}
