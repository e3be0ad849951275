/** Writes the rows of mirrors, and defines what the parts of a receiver share. */
import { must } from '../../../base/assert.js';
import type { Clock } from '../../../base/async/clock.js';
import type { BufferPool } from '../../../base/data/buffers.js';
import { OperatingError } from '../../../base/errors.js';
import { encodeMirror, type Receipt, mirrorKey, type MirrorRow } from '../../../metadata/index/schema/mirror-rows.js';
import type { Storage } from '../../../data/storage/api/storage.js';
import type { Ino } from '../../namespace/api/namespace.js';
import type { BlobWriter } from '../../namespace/content/blob-writer.js';
import type { PoolSpace } from '../../namespace/content/space.js';
import type { ActiveInodes } from '../../namespace/inodes/active-inodes.js';
import type { OwnerQuotaKeeper } from '../../namespace/tree/owner-quota-keeper.js';
import type { BucketStore } from '../../objects/bucket-store.js';
import type { ObjectChanges } from '../../objects/object-changes.js';
import type { Packer } from '../../namespace/packing/packer.js';
import type { OldState } from '../snapshots/old-state.js';
import type { PoolSnapshots } from '../snapshots/pool-snapshots.js';
import { exemptFromLocks } from '../../namespace/transactions/lock-changes.js';
import type { MetadataStore } from '../../namespace/transactions/metadata-store.js';
import type { MetadataTransaction } from '../../namespace/transactions/metadata-transaction.js';
import type { QuotaKeeper } from '../../namespace/tree/quota-keeper.js';
import type { Xattrs } from '../../namespace/tree/xattrs.js';
import type { WriteBack } from '../../namespace/write/write-back.js';
import type { ReadDependencies } from './extent-reads.js';

export interface ReceiverDependencies extends ReadDependencies {
  readonly storage: Storage;
  readonly clock: Clock;
  readonly changes: ObjectChanges;
  readonly buckets: BucketStore;
  readonly hasUser: (name: string) => boolean;
  readonly snapshots: PoolSnapshots;
  readonly oldState: OldState;
  readonly activeInodes: ActiveInodes;
  readonly xattrs: Xattrs;
  readonly packer: Packer;
  readonly quotas: Pick<QuotaKeeper, 'set'>;
  readonly ownerQuotas: Pick<OwnerQuotaKeeper, 'recountUsersAfter'>;
  readonly space: PoolSpace;
  readonly writer: BlobWriter;
  readonly writeBack: Pick<WriteBack, 'room'>;
  /** Buffers of the size of a blob. */
  readonly windows: BufferPool;
  /** @throws OperatingError ECANCELED once the daemon stops or hands over */
  readonly checkRunning: () => void;
  /** Returns true while a receiver or a command uses the directory. */
  readonly isInUse: (directory: Ino) => boolean;
}

/** Refuses changes that no sender makes. */
export function inconsistent(what: string): never {
  throw new OperatingError('EBADMSG', `the stream does not fit the files that it is applied to: ${what}`);
}

/** Lets a transaction write into a mirror. The sender has kept the versions and enforced the locks. */
export function asReceiver(change: MetadataTransaction): void {
  change.skipVersioning();
  exemptFromLocks(change, 'replica');
}

/** Writes the row of a mirror; undefined makes the directory an ordinary one. */
export function putMirror(
  change: MetadataTransaction,
  { mirrors }: MetadataStore,
  directory: Ino,
  row: MirrorRow | undefined,
): void {
  if (row === undefined) change.delete(mirrorKey(directory));
  else change.put(mirrorKey(directory), encodeMirror(row));
  change.onCommit(() => mirrors.set(directory, row));
}

/** Returns the committed row of a mirror that has a receipt. */
export function requireReceivingMirror(
  { mirrors }: MetadataStore,
  directory: Ino,
): MirrorRow & { readonly receipt: Receipt } {
  const row = must(mirrors.stored(directory), 'a mirror stays while it receives');
  return { ...row, receipt: must(row.receipt, 'a receipt stays while it is used') };
}

/**
 * Updates the receipt, which records the progress of a transfer into a mirror. A transaction may call this only once.
 */
export function changeReceipt(
  change: MetadataTransaction,
  metadataStore: MetadataStore,
  directory: Ino,
  changes: Partial<Receipt>,
): void {
  const row = requireReceivingMirror(metadataStore, directory);
  putMirror(change, metadataStore, directory, { ...row, receipt: { ...row.receipt, ...changes } });
}
