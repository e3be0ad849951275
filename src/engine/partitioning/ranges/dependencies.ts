/** What the files of this folder share: their view of the namespace, and their kind of transaction. */
import type { NamespaceDependencies } from '../../namespace/dependencies.js';
import { must } from '../../../base/assert.js';
import type { Time } from '../../../base/async/clock.js';
import type { BlobId } from '../../../base/data/ids.js';
import { refuse } from '../../../base/errors.js';
import { GIVEN_UP, type Extent } from '../../../metadata/index/schema/extent-row.js';
import type { Borrowed } from '../../namespace/api/loans.js';
import type { ClassNames } from '../../namespace/api/object-store.js';
import type { PoolLoans } from '../loans/pool-loans.js';
import type { PoolObjects } from '../../objects/pool-objects.js';
import type { PoolOutbox } from '../../objects/outbox/pool-outbox.js';
import type { PoolSnapshots } from '../../history/snapshots/pool-snapshots.js';
import { exemptFromLocks } from '../../namespace/transactions/lock-changes.js';
import type { MetadataTransaction } from '../../namespace/transactions/metadata-transaction.js';
import type { QuotaKeeper } from '../../namespace/tree/quota-keeper.js';
import type { WriteBack } from '../../namespace/write/write-back.js';

export interface RangeDependencies extends Pick<
  NamespaceDependencies,
  'metadataStore' | 'activeInodes' | 'packer' | 'xattrs' | 'tasks' | 'clock' | 'epoch'
> {
  readonly objects: PoolObjects;
  readonly outbox: PoolOutbox;
  readonly loans: PoolLoans;
  readonly quotas: QuotaKeeper;
  readonly snapshots: Pick<PoolSnapshots, 'create' | 'get' | 'keepKey'>;
  readonly writeBack: Pick<WriteBack, 'room'>;
}

/**
 * Runs one transaction of a move between partitions. A move changes nothing that a client sees. Its transactions keep
 * no version and raise no event, and no lock or quota refuses them.
 */
export function moveStep<T>(
  { objects }: RangeDependencies,
  body: (change: MetadataTransaction, now: Time) => Promise<T>,
): Promise<T> {
  return objects.changes.commit((change, now) => {
    change.skipVersioning();
    change.reports?.only();
    change.quotas.enforced = false;
    exemptFromLocks(change, 'replica');
    return body(change, now);
  });
}

/**
 * Returns the number of the storage class with this name. An empty name stands for class 0.
 * @throws OperatingError EINVAL
 */
export function classNamed(classes: ClassNames, name: string): number {
  const hint = 'Define it there with "ostraka class define".';
  return name === ''
    ? 0
    : (classes.numberOf(name) ?? refuse('EINVAL', `the other partition has no storage class "${name}"`, hint));
}

export function listExtentBlobs(extents: readonly Extent[]): BlobId[] {
  return [
    ...new Set(extents.flatMap((extent) => (extent.kind === 'blob' && extent.blob !== GIVEN_UP ? extent.blob : []))),
  ];
}

/** Returns another partition's extent with the id that its blob has here. */
export function localExtent(extent: Extent, { local }: Borrowed): Extent {
  return extent.kind === 'inline' || extent.blob === GIVEN_UP
    ? extent
    : { ...extent, blob: must(local.get(extent.blob), 'it is borrowed') };
}
