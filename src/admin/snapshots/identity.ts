/** Tells which snapshots of a cluster's partitions belong together. */
import { scheduledIdentity } from '../../pool/jobs/snapshot-schedule.js';
import type { SnapshotReport } from './reports.js';

/**
 * Returns the id that the parts of a cluster's snapshot share, if the snapshot has one. The schedule's snapshots of an
 * earlier release get the identity that it gives them now.
 */
export function snapshotIdentity({ cluster, scheduled, created_at: at }: SnapshotReport): string | undefined {
  return cluster?.identity ?? (scheduled ? scheduledIdentity(at) : undefined);
}

/** Returns a search among one partition's snapshots. Each partition's schedule names its part by its own time. */
export function partFinder(own: readonly SnapshotReport[]): (other: SnapshotReport) => SnapshotReport | undefined {
  const byName = new Map(own.map((each) => [each.name, each]));
  const firstByIdentity = new Map([...own].reverse().map((each) => [snapshotIdentity(each), each]));
  firstByIdentity.delete(undefined);
  return (other) => byName.get(other.name) ?? firstByIdentity.get(snapshotIdentity(other));
}
