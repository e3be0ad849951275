/**
 * The master keys of an encrypted cluster. The operator's keys unlock partition 0, and its master key yields those of
 * the others.
 */
import { Buffer } from 'node:buffer';
import { PoolKeys } from '../../../base/crypto/pool-keys.js';
import { Secret } from '../../../base/crypto/secret.js';

/**
 * Returns the keys of a partition, which are derived from those of the cluster.
 * @param clusterKeys the keys of partition 0, or undefined if the cluster is not encrypted
 */
export function partitionKeys(clusterKeys: PoolKeys | undefined, partition: number): PoolKeys | undefined {
  if (clusterKeys === undefined || partition === 0) return clusterKeys;
  const masterKey = clusterKeys.derive('partition', Buffer.from(`master ${partition}`));
  return new PoolKeys(masterKey);
}

/** Returns the secret of the only key slot of a partition other than 0. */
export function partitionSecret(clusterKeys: PoolKeys, partition: number): Secret {
  // A secret of this length is always recognised as random, so its slot needs no Argon2id.
  const pieces = [0, 1, 2, 3].map((part) => clusterKeys.derive('partition', Buffer.from(`slot ${partition} ${part}`)));
  return new Secret(Buffer.concat(pieces));
}
