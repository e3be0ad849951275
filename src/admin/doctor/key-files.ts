/** Examines whether the file from which a backup got its key is still there, and still opens the backup. */
import { basename, dirname } from 'node:path';
import { LRUCache } from 'lru-cache';
import { autoClose } from '../../base/auto-close.js';
import { asOperatingError, isErrno } from '../../base/errors.js';
import { ignoreCodes } from '../../base/expected-errors.js';
import { MiB } from '../../base/limits.js';
import type { Backup } from '../../copies/backup/common/definitions.js';
import type { BackupWork } from '../../copies/backup/common/backup-context.js';
import { HeldDirectory } from '../../data/disk/device/held-directory.js';
import { BACKUPS_MAX } from '../../pool/limits.js';
import type { OperationContext } from '../api/operation-context.js';
import { isInOwnMount } from '../api/own-mount.js';
import { Secret } from '../../base/crypto/secret.js';
import { unlockRepository } from '../../copies/backup/repository/keys.js';

/** The command accepts no larger key file. */
const KEY_BYTES_MAX = 1 * MiB;

/** Deriving a key is slow on purpose, so a file is tried on a slot only once. */
const verdicts = new LRUCache<string, boolean>({ max: BACKUPS_MAX });

async function opens(path: string, { target: { key } }: Backup, { clock, signal }: BackupWork): Promise<boolean> {
  using directory = autoClose(await HeldDirectory.open(dirname(path), clock, signal));
  const version = await directory.stat(basename(path));
  if (key?.slot === undefined) return true;
  const attempt = JSON.stringify([path, version, key.slot]);
  const known = verdicts.get(attempt);
  if (known !== undefined) return known;
  const secret = await directory.read(basename(path), 0, KEY_BYTES_MAX);
  const header = { id: key.store, slots: [key.slot] };
  const derived =
    secret.length > 0 && (await unlockRepository(header, new Secret(secret)).catch(ignoreCodes('EACCES')));
  verdicts.set(attempt, Boolean(derived));
  return Boolean(derived);
}

/** Returns what is wrong with the key file, as the rest of a sentence. */
export async function keyFileFlaw(context: OperationContext, backup: Backup): Promise<string | undefined> {
  const path = backup.keyFile?.path;
  if (path === undefined) return undefined;
  // The daemon must not open a file in its own mount.
  if (await isInOwnMount(context, path)) return 'is inside the pool, and would be lost with it';
  try {
    const isCurrent = await context.backups.perform(undefined, (work) => opens(path, backup, work));
    return isCurrent ? undefined : 'does not hold the current key';
  } catch (thrown) {
    if (isErrno(thrown, 'ENOENT') || isErrno(thrown, 'ENXIO')) return 'is gone';
    return `cannot be examined (${asOperatingError(thrown).code})`;
  }
}
