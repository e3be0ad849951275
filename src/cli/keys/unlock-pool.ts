/** The one place where a command gets the keys with which it opens a pool or starts its daemon. */
import { join } from 'node:path';
import type { PoolKeys } from '../../base/crypto/pool-keys.js';
import { asOperatingError, OperatingError } from '../../base/errors.js';
import { exists } from '../../base/owned-files.js';
import { readDefinition, type PoolDefinition } from '../../pool/config/pool-definition.js';
import { type KeyContext, credentialName } from './key-context.js';

/** Returns the file of the pool's systemd credential, if there is one. */
export async function credentialFile(pool: string): Promise<string | undefined> {
  const directory = process.env.CREDENTIALS_DIRECTORY ?? '';
  const file = join(directory, credentialName(pool));
  return directory !== '' && (await exists(file)) ? file : undefined;
}

/**
 * Returns the keys of an encrypted pool, and undefined for any other. It may ask for a passphrase, but only once in a
 * command. It changes nothing.
 * @throws OperatingError EACCES if the key is missing or wrong; EINVAL if a key is given for a pool that is not
 * encrypted
 */
export async function unlockPool(context: KeyContext, definition: PoolDefinition): Promise<PoolKeys | undefined> {
  if (context.unlocked?.poolId === definition.poolId) return context.unlocked.keys;
  const keyFile = context.keyFile ?? (await credentialFile(definition.name));
  if (definition.encryption === undefined && keyFile === undefined) return undefined;
  // Loaded on demand, because most commands do not need it.
  const { findKey } = await import('./find-key.js');
  return findKey(context, definition);
}

/**
 * Works like `unlockPool`. For a partition of a cluster it unlocks the cluster, and returns the partition's own keys.
 */
export async function unlockToOpen(context: KeyContext, definition: PoolDefinition): Promise<PoolKeys | undefined> {
  const { cluster } = definition;
  if (cluster === undefined) return unlockPool(context, definition);
  const { partitionKeys } = await import('../../cluster/node/partition/partition-keys.js');
  const clusterDefinition = await readDefinition(context.folders, cluster.name);
  const clusterKeys = await unlockPool(context, clusterDefinition);
  return partitionKeys(clusterKeys, cluster.partition);
}

/**
 * Works like `unlockPool`. A missing or unusable key file gets the exit code of a wrong key, after which the unit does
 * not restart.
 */
export async function unlockService(context: KeyContext, definition: PoolDefinition): Promise<PoolKeys | undefined> {
  return unlockPool(context, definition).catch((thrown: unknown) => {
    const { code, message, path, hint } = asOperatingError(thrown);
    throw code === 'ENOENT' || code === 'EINVAL' ? new OperatingError('EACCES', message, { path, hint }) : thrown;
  });
}
