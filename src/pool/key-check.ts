/**
 * Ensures that an encrypted pool is opened only with its master key, and that unencrypted disks are never taken for an
 * encrypted pool (I13).
 */
import { newestAuthentic } from '../base/crypto/key-slots.js';
import type { PoolKeys } from '../base/crypto/pool-keys.js';
import { OperatingError } from '../base/errors.js';
import { isEncryptedPool, type Superblock } from '../data/disk/identity/superblock.js';
import type { PoolDefinition } from './config/pool-definition.js';

/** The error for disks without encryption, if the definition or the operator expects it. */
export function notEncrypted({ name, encryption }: Pick<PoolDefinition, 'name' | 'encryption'>): OperatingError {
  if (encryption === undefined) {
    return new OperatingError('EINVAL', `a key was given, but pool "${name}" is not encrypted`, {
      hint: 'Run the command without a key. If the pool should be encrypted, its disks were replaced or altered: do not write to it.',
    });
  }
  return new OperatingError('EBADMSG', `pool "${name}" is encrypted, but its disks claim that it is not`, {
    hint: 'Nothing was changed. The disks were replaced or altered, and new data would be written to them unencrypted.',
  });
}

/**
 * Checks that the keys, or their absence, match the pool's disks and its definition.
 * @param superblocks those of the pool's disks that were found
 * @throws OperatingError EACCES if the master key is missing or wrong; or the error of `notEncrypted`
 */
export function checkKeys(
  definition: PoolDefinition,
  superblocks: readonly Superblock[],
  keys: PoolKeys | undefined,
): void {
  const { name, poolId, encryption } = definition;
  if (!superblocks.some(isEncryptedPool)) {
    if (keys !== undefined || encryption !== undefined) throw notEncrypted(definition);
    return;
  }
  if (keys === undefined) {
    throw new OperatingError('EACCES', `pool "${name}" is encrypted, and no key was given`, {
      hint:
        encryption === undefined
          ? 'Its definition does not record that. Import it again: ostraka import --disk DIR…'
          : undefined,
    });
  }
  const lists = superblocks.map(({ keySlots }) => keySlots);
  if (newestAuthentic(keys, poolId, lists) === undefined) {
    throw new OperatingError(
      'EACCES',
      `the master key does not belong to pool "${name}", or its key slots are damaged on all disks`,
    );
  }
}
