/** Snapshots as the control protocol and `--json` show them. Times are seconds since 1970. */
import type { Omission, Snapshot } from '../../namespace/api/snapshots.js';

export interface SnapshotReport {
  readonly name: string;
  readonly created_at: number;
  /** Null unless a hold is in force. */
  readonly held_until: number | null;
  /** The schedule took it, and may delete it. */
  readonly scheduled: boolean;
}

export interface ListedSnapshot extends SnapshotReport {
  /** The file data that deleting only this snapshot would free. Null if it could not be counted. */
  readonly freed_bytes: number | null;
}

export function snapshotReport({ name, created, heldUntilSeconds, scheduled }: Snapshot, nowSeconds: number): SnapshotReport {
  return { name, created_at: created.seconds, held_until: heldUntilSeconds > nowSeconds ? heldUntilSeconds : null, scheduled };
}

/** One line of a diff. Paths start at the pool's root, with a slash. */
export interface DifferenceReport {
  readonly change: 'added' | 'changed' | 'removed' | 'renamed';
  readonly type: 'file' | 'directory' | 'symlink' | 'special';
  readonly path: string;
  /** The path that a renamed file leaves. */
  readonly from: string | null;
}

export interface RestoreFailure {
  readonly path: string;
  readonly reason: string;
}

/** Something that a restore has left out on purpose. */
export interface RestoreOmission extends RestoreFailure {
  readonly kind: Omission['kind'];
}

export interface DeletionState {
  /** The snapshot is gone, and its data is being freed. */
  readonly deleted: boolean;
  readonly done_bytes: number;
  /** Null if it could not be counted. */
  readonly total_bytes: number | null;
}

/** How many periods of each kind keep a snapshot. */
export type ScheduleReport = Readonly<Record<'hourly' | 'daily' | 'weekly' | 'monthly' | 'yearly', number>>;

export interface ScheduleAnswer {
  readonly schedule: ScheduleReport;
  /** Why the schedule's last round failed. */
  readonly failure: string | null;
}

/** The part of the status that concerns snapshots. */
export interface SnapshotsStatus {
  readonly count: number;
  /** The file data that only snapshots hold. It is not part of the pool's `used_bytes`. */
  readonly bytes: number;
  /** The deleted snapshots whose data is still being freed. */
  readonly deleting: number;
  /** Null if there is none, or if it cannot be read. */
  readonly schedule: ScheduleReport | null;
}
