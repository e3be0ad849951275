/** Decides how the units or the fstab line of an encrypted pool get its key, for `ostraka systemd`. */
import { resolve } from 'node:path';
import { OperatingError } from '../../base/errors.js';
import { exists } from '../../config/folders.js';
import type { PoolDefinition } from '../../config/pool-definition.js';
import { credentialName } from '../keys/credential.js';
import { pathToRemember } from '../keys/key-settings.js';
import { checkKeyFilePlace } from '../keys/read-secret.js';
import { unlockPool } from '../keys/unlock-pool.js';
import type { Context } from '../shared/context.js';
import type { UnitKey } from './service-units.js';

/**
 * Verifies the key file, if one is given. Returns undefined for a pool without encryption.
 * @param credential the file of an encrypted systemd credential
 */
export async function unitKeyOf(context: Context, definition: PoolDefinition, credential?: string): Promise<UnitKey | undefined> {
  const { name, encryption, members, lastMountpoint } = definition;
  if (encryption === undefined) {
    if (context.keyFile === undefined && credential === undefined) return undefined;
    throw new OperatingError('EINVAL', `a key was given, but pool "${name}" is not encrypted`);
  }
  if (credential !== undefined) {
    const path = resolve(credential);
    if (context.keyFile !== undefined) throw new OperatingError('EINVAL', 'give either a key file or a credential, not both');
    // systemd neither unquotes nor unescapes this setting.
    if (/[\p{Cc}\\]|\s$/u.test(path)) throw new OperatingError('EINVAL', 'a unit cannot name a credential with this path', { path });
    if (!(await exists(path))) throw new OperatingError('ENOENT', 'the credential does not exist', { path });
    return { credential: path };
  }
  if (context.keyFile !== undefined) {
    const file = await pathToRemember(context.keyFile);
    await unlockPool(context, definition);
    await checkKeyFilePlace(context, file, { directories: members.map(({ directory }) => directory), mountpoint: lastMountpoint });
    return { file };
  }
  if (encryption.keyFile !== undefined) return {};
  context.output.warning(
    `pool "${name}" is encrypted, and cannot start at boot without a key. Give --key-file FILE, or load the credential "${credentialName(name)}" in a drop-in.`,
  );
  return { dropIn: true };
}
