/**
 * The list of a pool's members. Every superblock holds a copy, and the newest readable copy, by (epoch, version), is
 * authoritative. Only the log's leader changes it, one voter at a time, on a majority of both the old and the new
 * voters. src/metadata/quorum/README.md explains why.
 */
import type { DiskNumber, Uuid } from '../../../base/data/ids.js';

/**
 * The role of a pool's member. A data disk holds shards and may vote. A witness is a small directory that only votes.
 */
export type MemberRole = 'data' | 'witness';

/**
 * The state that the operator chose for a member.
 * - active: the disk receives new shards.
 * - draining: the disk receives no new shards, but is still read until it is empty.
 * - failed: the disk will not return, so its shards count as permanently missing.
 */
export type MemberState = 'active' | 'draining' | 'failed';

export interface PoolMember {
  /** Assigned when the disk joins, and never reused. */
  readonly number: DiskNumber;
  readonly id: Uuid;
  readonly role: MemberRole;
  readonly state: MemberState;
  readonly voter: boolean;
  /** Disks in one zone can fail together. A disk without a zone forms its own. */
  readonly zone: string | undefined;
  /** Where the disk was last seen. This is only a hint, because the id identifies the disk. */
  readonly directory: string;
}

export interface Membership {
  /** The epoch of the leader that wrote this membership, or 0 if `init` wrote it. */
  readonly epoch: number;
  /** Increases with each change. */
  readonly version: number;
  readonly poolId: Uuid;
  readonly poolName: string;
  /** With `m`, the code of the strongest class that the pool has had. `m` is also the parity of the index. */
  readonly k: number;
  readonly m: number;
  /** The highest disk number ever assigned. */
  readonly lastNumber: DiskNumber;
  /** Set while a recovery creates new voters. Their index is not valid until the recovery finishes. */
  readonly recovering?: true | undefined;
  readonly members: readonly PoolMember[];
}

type Stamp = Pick<Membership, 'epoch' | 'version'>;

/** Positive if `a` is newer than `b`, and 0 if they are the same version. */
export function compareMemberships(a: Stamp, b: Stamp): number {
  return a.epoch - b.epoch || a.version - b.version;
}

/** Whether `a` is newer than `b`, or `b` is undefined. */
export function isNewer(a: Stamp, b: Stamp | undefined): boolean {
  return b === undefined || compareMemberships(a, b) > 0;
}
