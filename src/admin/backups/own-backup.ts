/** Gives the choice of a point what the pool knows of its own backups. */
import type { BackupService } from '../../copies/backup/backup-service.js';
import type { Backup, DestinationAccess } from '../../copies/backup/common/definitions.js';
import type { BackupContext } from '../../copies/backup/common/backup-context.js';
import type { OwnBackup } from '../../copies/backup/restore/points/choose-point.js';

/** Returns the pool's id, and the state that the backup has copied last. */
export const ownBackup = ({ id }: BackupContext, { lastState }: Backup): OwnBackup => ({ pool: id, lastState });

/** Returns the points of a destination that the checks of this pool have found incomplete. */
export async function knownDamage(
  backups: BackupService,
  { address, key }: DestinationAccess,
): Promise<readonly string[]> {
  const all = await backups.definitions.readable();
  // Disks that take turns have the same address.
  const backup = all.find(
    ({ target, whole }) => [target.address, whole].includes(address) && target.key?.store === key?.store,
  );
  return backup?.damage?.points ?? [];
}
