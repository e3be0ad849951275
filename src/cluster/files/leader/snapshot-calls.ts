/** Tells a mount which buckets the parts of a cluster's snapshot have. */
import { systemClock } from '../../../base/async/clock.js';
import { refuse } from '../../../base/errors.js';
import { SavedState } from '../../../engine/history/snapshots/saved-state.js';
import type { Ino } from '../../../engine/namespace/api/namespace.js';
import type { Snapshot } from '../../../engine/namespace/api/snapshots.js';
import { inoInSnapshot, snapshotSlot } from '../../../frontend/fuse/session/snapshot-directory.js';
import { tableRows } from '../../../metadata/index/schema/table-rows.js';
import { scheduledIdentity } from '../../../pool/jobs/snapshot-schedule.js';
import type { Served, SnapshotCalls } from '../protocol.js';
import type { CallContext } from './call-context.js';

const identityOf = ({ part, scheduled, created }: Snapshot): string | undefined =>
  part?.identity ?? (scheduled ? scheduledIdentity(created.seconds) : undefined);

export function snapshotCalls({ pool }: CallContext): Served<SnapshotCalls> {
  const { snapshots, metadataStore } = pool;
  return {
    snapshot: (ino) => {
      const snapshot = snapshots.inSlot(snapshotSlot(ino)) ?? refuse('ESTALE', 'the snapshot was deleted');
      return { name: snapshot.name, identity: identityOf(snapshot) };
    },
    snapshotBuckets: async ({ name, identity }) => {
      const isPart = (each: Snapshot): boolean => identity !== undefined && identityOf(each) === identity;
      const snapshot = snapshots.get(name) ?? snapshots.all().find(isPart);
      if (snapshot === undefined) return [];
      const state = new SavedState(metadataStore.index, snapshot, systemClock, snapshot.full);
      // A snapshot of the earlier format holds only the tree.
      const rows = snapshot.full ? tableRows(state, 'bucket', systemClock) : pool.objects.buckets.all();
      const buckets: { name: string; ino: Ino }[] = [];
      for await (const { name: bucket, directory } of rows) {
        if (directory < snapshot.id) buckets.push({ name: bucket, ino: inoInSnapshot(snapshot, directory) });
      }
      return buckets;
    },
  };
}
