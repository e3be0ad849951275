/** Tells a reader of a snapshot when what it has read may be wrong. */
import { refuse } from '../../../base/errors.js';
import type { Snapshot } from '../../namespace/api/snapshots.js';
import type { MetadataStore } from '../../namespace/transactions/metadata-store.js';

/**
 * Checks that a snapshot still exists.
 * @throws OperatingError ESTALE if the snapshot is deleted, so that some of its saved rows may be gone
 */
export function checkLive({ snapshots }: MetadataStore, { id, name }: Snapshot): void {
  if (snapshots.upTo(id) !== id) refuse('ESTALE', `the snapshot "${name}" has been deleted`);
}

/**
 * Returns a check for work that needs one unchanging state from its start to its end. The check throws ESTALE once the
 * snapshot is deleted, and EBUSY if a purge has changed it since this call, or may have.
 */
export function watchSnapshot(metadataStore: MetadataStore, snapshot: Snapshot): () => void {
  const { snapshots } = metadataStore;
  const ended = snapshots.purgesOf(snapshot.id).filter(({ phase }) => phase !== 'running');
  let examined: unknown;
  return () => {
    checkLive(metadataStore, snapshot);
    if (examined === snapshots.purges) return;
    if (snapshots.purgesOf(snapshot.id).length > ended.length) {
      refuse('EBUSY', `a purge is changing the snapshot "${snapshot.name}"`, 'Try again when the purge has ended.');
    }
    examined = snapshots.purges;
  };
}
