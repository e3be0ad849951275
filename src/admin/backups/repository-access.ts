/** Reaches a backup's repository for the operations that set it up. */
import type { KeySlot } from '../../base/crypto/key-slot-format.js';
import { refuse } from '../../base/errors.js';
import { ignoreCodes } from '../../base/expected-errors.js';
import { isDirectoryAddress } from '../../data/disk/object/directory-address.js';
import type { DestinationAccess } from '../../copies/backup/common/definitions.js';
import type { BackupWork } from '../../copies/backup/common/backup-context.js';
import { repositoryOptions } from '../../copies/backup/destinations/repository-destination.js';
import type { RepositoryHeader, RepositoryOptions } from '../../copies/backup/repository/api.js';
import {
  openRepository,
  readCurrentSlot,
  readRepositoryHeader,
  storeRisks,
} from '../../copies/backup/repository/open-repository.js';
import type { OperationContext } from '../api/operation-context.js';
import { checkDirectory } from './directory-place.js';

export { changeRepositoryKey, readCurrentSlot } from '../../copies/backup/repository/open-repository.js';

export const backupRepositoryOptions = (
  { backups }: OperationContext,
  destination: DestinationAccess,
  work: BackupWork,
): RepositoryOptions => repositoryOptions(destination, { ...work, random: backups.backupContext.random });

async function examinePlace(
  context: OperationContext,
  destination: DestinationAccess,
  work: BackupWork,
): Promise<string[]> {
  if (isDirectoryAddress(destination.address)) {
    return checkDirectory(context, destination.address, destination.key?.master !== undefined, work.signal);
  }
  const risks = await storeRisks(backupRepositoryOptions(context, destination, work));
  const dangers = risks.filter(({ isCertain }) => isCertain).map(({ message }) => message);
  if (dangers.length > 0) {
    refuse('ENOTSUP', "the bucket's settings endanger a backup, so nothing was written", dangers.join(' '));
  }
  return risks.map(({ message }) => message);
}

/**
 * Examines the destination of a new backup without writing to it. Returns warnings, and the slot of the key in force.
 * @param header that of a repository which is about to be created
 * @param whole the address of the cluster's backup, if this is a part of one
 * @throws OperatingError if a danger is certain
 */
export async function examineDestination(
  context: OperationContext,
  destination: DestinationAccess,
  header: RepositoryHeader | undefined,
  work: BackupWork,
  whole?: string,
): Promise<{ warnings: string[]; slot: KeySlot | undefined }> {
  const outer = { ...destination, address: whole ?? destination.address };
  const warnings = await examinePlace(context, outer, work);
  const options = backupRepositoryOptions(context, destination, work);
  if (whole !== undefined && context.cluster?.partition !== 0) return { warnings, slot: undefined };
  if (whole !== undefined) {
    // The directory may not exist yet, or the address may hold the repositories of the partitions.
    const ignoreNoRepository = ignoreCodes('ENOENT', 'ENXIO', 'ENOTEMPTY');
    const outerHeader = await readRepositoryHeader(backupRepositoryOptions(context, outer, work)).catch(
      ignoreNoRepository,
    );
    if (outerHeader !== undefined) {
      refuse(
        'EEXIST',
        'the address holds the backup of a single pool or partition',
        'Give the backup of the cluster another address.',
      );
    }
  }

  if (header !== undefined || destination.key === undefined) return { warnings, slot: header?.slots.at(-1) };
  // A wrong key or another repository is refused here.
  const repository = await openRepository(options, destination.key);
  repository.close();
  return { warnings, slot: await readCurrentSlot(options, destination.key) };
}
