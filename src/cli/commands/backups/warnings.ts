/** Warns of what lets a backup work today, but not after a reboot or on the day when it is needed. */
import { readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import type { BackupRecoveryInfo } from '../../../admin/backups/recovery.js';
import { slotFingerprint } from '../../../base/crypto/key-slots.js';
import { orElse } from '../../../base/errors.js';
import { readDefinition } from '../../../pool/config/pool-definition.js';
import { isDirectoryAddress, isInsideDirectory } from '../../../data/disk/object/directory-address.js';
import { findMountOfPath, mountTable } from '../../../frontend/fuse/mount-table.js';
import { pathResolver } from '../../../frontend/fuse/physical-path.js';
import type { RepositoryKey } from '../../../copies/backup/repository/api.js';
import { unitNames, unitFolder } from '../../../pool/config/units.js';
import { listPoolPlaces } from '../../keys/read-secret.js';
import type { CommandSession } from '../../shared/command.js';
import { STANDARD_INPUT } from '../../input/saved-file.js';
import { assignment } from '../mounting/service-units.js';
import { readText } from '../mounting/system.js';
import { ignoreAsUnknown } from '../../../base/expected-errors.js';

/** Warns if the key file of a backup is in an unsafe place. */
export async function warnOfKeyFile(
  { folders, output, pool, remote }: CommandSession,
  file: string | undefined,
  address: string,
): Promise<void> {
  if (remote || file === undefined || file === STANDARD_INPUT) return;
  const found = await stat(file).catch(ignoreAsUnknown);
  if (found?.isFile() !== true) return;

  const resolver = await pathResolver();
  const mounts = await mountTable();
  const { path } = await resolver(file);
  const device = findMountOfPath(mounts, path)?.device;
  const holdsKey = async (place: string): Promise<boolean> => {
    if (!isDirectoryAddress(place)) return false;
    const { path: real } = await resolver(place);
    if (isInsideDirectory(path, real)) return true;
    const isOnSystemDisk = device === findMountOfPath(mounts, '/')?.device;
    return !isOnSystemDisk && device === findMountOfPath(mounts, real)?.device;
  };
  const { directories, mountpoints } = await listPoolPlaces(folders, await readDefinition(folders, pool));
  const mounted = mountpoints.filter((point) => mounts.some(({ mountpoint }) => mountpoint === point));
  const heldByPool = await Promise.all([...mounted, ...directories].map(holdsKey));
  if (heldByPool.includes(true)) {
    output.warning(
      'the key file is inside the pool or on one of its disks, and would be lost with it. ' +
        'Keep a copy away from this machine.',
    );
  }
  if (await holdsKey(address)) {
    output.warning(
      "the key file is on the backup's own disk, so anyone who has that disk can read the backup. " +
        'Keep the key elsewhere.',
    );
  }
}

export function warnOfReplacedKey(
  { output }: CommandSession,
  key: RepositoryKey | undefined,
  current: string | null,
): void {
  if (key?.slot !== undefined && current !== null && slotFingerprint(key.slot) !== current) {
    output.warning(
      `this key was replaced by the one with the fingerprint ${current}, and may stop working. ` +
        'If you lack that one, run "ostraka backup change-key".',
    );
  }
}

/**
 * Returns a warning for each environment variable that a backup needs and the pool's service does not set.
 * @param units the text of the pool's service and of its drop-ins, which is empty if there is none
 */
export function serviceWarnings(variables: BackupRecoveryInfo['variables'], units: string): string[] {
  const lacking = variables.filter(
    ({ name, value }) => !units.includes(value === null ? name : assignment(name, value)),
  );
  const service = units === '' ? 'a service or a mount at boot would lack' : "the pool's service does not set";
  return lacking.map(({ name, value }) => {
    const remedy =
      value === null
        ? 'Add the backup again with the keys in the environment'
        : 'Run "ostraka systemd install" while it is set';
    return `the backup relies on the variable ${name}, which ${service}. ${remedy}.`;
  });
}

/** Prints the `serviceWarnings` for the pool's installed service. */
export async function warnOfService(
  { folders, output, pool, remote }: CommandSession,
  { variables }: BackupRecoveryInfo,
): Promise<void> {
  if (remote || variables.length === 0) return;
  const { cluster } = await readDefinition(folders, pool);
  const { service } = unitNames(cluster?.name ?? pool);
  const unit = join(unitFolder(undefined), service);
  const dropInNames = await readdir(`${unit}.d`).catch(orElse([]));
  const dropIns = dropInNames.map((name) => join(`${unit}.d`, name));
  const texts = await Promise.all([unit, ...dropIns].map(readText));
  output.warnings(serviceWarnings(variables, texts.join('')));
}
