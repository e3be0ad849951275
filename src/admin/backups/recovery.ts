/** What a new machine must know to restore a backup. */
import * as v from 'valibot';
import { slotFingerprint } from '../../base/crypto/key-slots.js';
import { about, flag, type Infer, text } from '../../base/data/schemas.js';
import { connectionVariables, PROXY_VARIABLES } from '../../pool/config/connection-variables.js';
import { parseStoreAddress } from '../../data/disk/s3/address.js';
import type { Backup, DestinationAccess, Excluding } from '../../copies/backup/common/definitions.js';
import { shown } from '../../copies/backup/common/backup-context.js';
import { chosenPaths } from '../../engine/namespace/api/included-paths.js';
import { excludedText } from '../monitoring/api/copies-text.js';
import type { OperationContext } from '../api/operation-context.js';

export const recoverySchema = v.object({
  address: text,
  path: about('The directories that are copied, separated by commas.', text),
  top: about('The directory that a restore must go into, so that each file gets its old path.', v.optional(text)),
  excluded: about('What the backup leaves out, in words.', v.optional(text)),
  key_fingerprint: about("The fingerprint of the backup's key. Null if the backup has no key.", v.nullable(text)),
  accounts: flag,
  pool_is_encrypted: flag,
  variables: about(
    "What the backup needs of the daemon's environment. The value of a secret is null.",
    v.array(v.object({ name: text, value: v.nullable(text) })),
  ),
});
export type BackupRecoveryInfo = Infer<typeof recoverySchema>;

/** Returns the environment variables on which the access to a destination depends. A secret has the value null. */
export function neededVariables(
  { address, credentials }: DestinationAccess,
  environment: NodeJS.ProcessEnv,
): BackupRecoveryInfo['variables'] {
  if (!address.startsWith('s3://')) return [];
  const { profile, ca, endpoint = 'https:' } = parseStoreAddress(address);
  const usesKeys = credentials === undefined && profile === undefined && Boolean(environment.AWS_SECRET_ACCESS_KEY);
  const isNeeded = ({ name, value }: { name: string; value: string }): boolean => {
    // A proxy belongs to this machine's network, and a recovery may take place in another.
    if (PROXY_VARIABLES.includes(name)) return false;
    if (!name.startsWith('AWS_')) return ca === undefined && endpoint.startsWith('https:');
    if (credentials !== undefined || usesKeys) return false;
    return name.endsWith('_FILE') || (profile === undefined && (name === 'AWS_PROFILE' || value === 'false'));
  };
  const all = Object.entries(connectionVariables(environment)).map(([name, value]) => ({ name, value }));
  const needed = all.filter(isNeeded);
  return usesKeys ? [...needed, { name: 'AWS_SECRET_ACCESS_KEY', value: null }] : needed;
}

export function describeRecovery(
  { pool }: OperationContext,
  backup: Pick<Backup, 'target' | 'whole' | 'path' | 'included' | 'accounts'> & Excluding,
  slot = backup.target.key?.slot,
): BackupRecoveryInfo {
  const { target, whole, path, included, accounts } = backup;
  return {
    address: whole ?? target.address,
    path: chosenPaths({ path, included }).map(shown).join(', '),
    top: shown(path),
    excluded: excludedText({ exclude: backup.exclude, exclude_caches: backup.excludesCaches }),
    key_fingerprint: slot === undefined ? null : slotFingerprint(slot),
    accounts,
    pool_is_encrypted: pool.keySlots !== undefined,
    variables: neededVariables(target, process.env),
  };
}
