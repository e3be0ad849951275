/** Reaches a backup's store for the operations that set it up. */
import type { KeySlot } from '../../base/crypto/key-slot-format.js';
import { refuse } from '../../base/errors.js';
import { plural } from '../../base/plural.js';
import { isDirectoryAddress } from '../../disk/object/directory-address.js';
import type { DestinationAccess } from '../../backup/definitions.js';
import type { Work } from '../../backup/site.js';
import { storeOptions } from '../../backup/repository-destination.js';
import type { RepositoryHeader, RepositoryOptions } from '../../backup/repository/api.js';
import { openRepository, readCurrentSlot, storeRisks } from '../../backup/repository/open-repository.js';
import type { Host } from '../api/host.js';
import { checkDirectory } from './directory-place.js';

export { changeRepositoryKey, readCurrentSlot } from '../../backup/repository/open-repository.js';

export const optionsOf = ({ backups }: Host, target: DestinationAccess, work: Work): RepositoryOptions =>
  storeOptions(target, { ...work, random: backups.site.random });

async function examinePlace(host: Host, target: DestinationAccess, work: Work): Promise<string[]> {
  if (isDirectoryAddress(target.address)) return checkDirectory(host, target.address, target.key?.master !== undefined, work.signal);
  const risks = await storeRisks(optionsOf(host, target, work));
  const dangers = risks.filter(({ isCertain }) => isCertain).map(({ message }) => message);
  if (dangers.length > 0) refuse('ENOTSUP', "the bucket's settings endanger a backup, so nothing was written", dangers.join(' '));
  return risks.map(({ message }) => message);
}

/**
 * Examines the target of a new backup without writing to it. Returns warnings, and the slot of the key in force.
 * @param header that of a store which is about to be created
 * @throws OperatingError if a danger is certain
 */
export async function examine(
  host: Host,
  target: DestinationAccess,
  header: RepositoryHeader | undefined,
  work: Work,
): Promise<{ warnings: string[]; slot: KeySlot | undefined }> {
  const [warnings, options] = [await examinePlace(host, target, work), optionsOf(host, target, work)];
  if (header !== undefined || target.key === undefined) return { warnings, slot: header?.slots.at(-1) };
  const store = await openRepository(options, target.key);
  const points = await store.points().finally(() => store.close());
  const foreign = points.filter(({ source }) => source !== host.backups.site.id).length;
  if (foreign > 0)
    warnings.push(
      `The address already holds ${plural(foreign, 'point')} of another pool. If this pool replaces that one, restore first, with "ostraka backup restore". A run copies only what this pool has now.`,
    );
  return { warnings, slot: await readCurrentSlot(options, target.key) };
}
