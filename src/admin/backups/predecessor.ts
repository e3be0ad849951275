/** Tells the operator who defines a backup that its destination holds files which this pool has not restored. */
import type { BackupSettings } from '../../copies/backup/backup-service.js';
import type { BackupWork } from '../../copies/backup/common/backup-context.js';
import type { OperationContext } from '../api/operation-context.js';
import { ignoreAsUnknown } from '../../base/expected-errors.js';

/**
 * Returns a warning if the destination holds the backup of an earlier pool. It only reads the destination. One that
 * does not answer is left to the caller, which opens it next.
 * @param refuses the operator wants to be asked before the backup is defined
 * @throws OperatingError EEXIST
 */
export async function predecessorWarnings(
  { backups, cluster, pool }: OperationContext,
  settings: BackupSettings,
  refuses: boolean,
  work: BackupWork,
): Promise<string[]> {
  const { name, target, whole } = settings;
  // Partition 0 speaks for the backup of a whole cluster.
  if (whole !== undefined && cluster?.partition !== 0) return [];
  const { findPredecessor, predecessorText, refuseBeforeRestore, restoreAdvice } =
    await import('../../copies/backup/restore/points/predecessor.js');
  const finding = backups.withDestination(target, undefined, work, (opened) =>
    findPredecessor(backups.backupContext, opened, settings),
  );
  const predecessor = await finding.catch(ignoreAsUnknown);
  if (predecessor === undefined) return [];

  const { poolName } = pool.diskSet.membership;
  if (refuses) refuseBeforeRestore(predecessor, restoreAdvice(predecessor, poolName, whole ?? target.address));
  const advice = restoreAdvice(predecessor, poolName, name);
  return [`${predecessorText(predecessor)}. A run copies only what this pool has. ${advice}`];
}
