/** Ends a transfer, and frees its spool. That works on a full pool. */
import { changedInode } from '../../../metadata/index/schema/inode-row.js';
import type { Ino } from '../../namespace/api/namespace.js';
import { findEntryName } from '../../namespace/transactions/entry-names.js';
import { changedDirectory } from '../../namespace/tree/directories.js';
import { asReceiver, putMirror, type ReceiverDependencies, requireReceivingMirror } from './receipts.js';
import { dropPlan } from './stored-plan.js';
import { ignoreInCleanup } from '../../../base/expected-errors.js';

/**
 * Ends the transfer into a directory, frees its spool and removes its receipt. A directory that holds no state becomes
 * an ordinary one again, and is removed if it was made for the transfer.
 */
export async function discardReceipt(
  dependencies: ReceiverDependencies,
  directory: Ino,
  promotes: boolean,
): Promise<void> {
  const { metadataStore, activeInodes } = dependencies;
  const { receipt, ...row } = requireReceivingMirror(metadataStore, directory);
  // The snapshot would keep the space of a copy that is deleted again.
  const snapshot =
    promotes && receipt.restores === 'copy'
      ? dependencies.snapshots.all().find(({ id }) => id === row.holds?.snapshot)
      : undefined;
  if (snapshot?.heldUntilSeconds === 0) await dependencies.snapshots.delete(snapshot.name, true);
  await dropPlan(dependencies, receipt.records);
  const commit = async (): Promise<unknown> =>
    metadataStore.cleanUp(async (change) => {
      asReceiver(change);
      change.quotas.enforced = false;
      for (const ino of [receipt.records, receipt.data]) {
        const file = await change.inode(ino);
        if (file !== undefined) await activeInodes.removeOrphan(change, file);
      }
      putMirror(change, metadataStore, directory, promotes || row.holds === undefined ? undefined : row);
    });
  // A backup does not hold the writers of objects.
  if (promotes && receipt.restores === 'all') await dependencies.ownerQuotas.recountUsersAfter(commit);
  else await commit();
  if (row.holds === undefined && receipt.madeDirectory === true) {
    await removeIfEmpty(dependencies, directory).catch(ignoreInCleanup);
  }
}

function removeIfEmpty({ changes, activeInodes, metadataStore }: ReceiverDependencies, directory: Ino): Promise<void> {
  return changes.run(async (change, now) => {
    const row = await change.inode(directory);
    if (row?.size !== 0 || row.links === 0 || metadataStore.buckets.has(directory) || change.quotas.isSet(directory)) {
      return;
    }
    const name = await findEntryName(change, row);
    const above = await change.inode(row.parent);
    const entry = name === undefined ? undefined : await change.dirent(row.parent, name);
    if (name === undefined || above === undefined || entry === undefined) return;
    change.deleteDirent(row.parent, name, entry);
    change.putInode(changedDirectory(above, -1, -1, now));
    await activeInodes.remove(change, changedInode(row, { ctime: now }));
  });
}
