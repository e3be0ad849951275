/**
 * Makes and opens the key slot of a repository. Argon2id blocks the thread, so a daemon calls these only in a thread of
 * their own.
 */
import type { Clock, Random } from '../../../base/async/clock.js';
import { createSlot, openSlots } from '../../../base/crypto/key-slots.js';
import { KEY_BYTES, PoolKeys } from '../../../base/crypto/pool-keys.js';
import type { Secret } from '../../../base/crypto/secret.js';
import { newUuid } from '../../../base/data/ids.js';
import { refuse } from '../../../base/errors.js';
import type { RepositoryHeader, RepositoryKey } from './api.js';
import { FORMAT_VERSION } from './header.js';
import { PackSealer } from './packs/sealer.js';

/** Returns what `createRepository` needs. */
export async function newRepositoryKey(
  environment: { readonly clock: Clock; readonly random: Random },
  secret: Secret | 'unencrypted',
): Promise<{ readonly header: RepositoryHeader; readonly key: RepositoryKey }> {
  const id = newUuid(environment.random);
  const described = (
    key: RepositoryKey,
    slots: RepositoryHeader['slots'],
  ): { header: RepositoryHeader; key: RepositoryKey } => {
    const keyCheck = new PackSealer(key, environment.random).keyCheck(slots);
    return { header: { format: 'ostraka-backup', version: FORMAT_VERSION, id, keyCheck, slots }, key };
  };
  if (secret === 'unencrypted') return described({ store: id }, []);
  if (secret.length === 0) refuse('EINVAL', 'the key of the backup is empty');

  const keys = new PoolKeys(environment.random.bytes(KEY_BYTES));
  const slot = await createSlot(environment, keys, id, { number: 1, kind: 'key-file', secret });
  return described({ store: id, master: keys.exportMaster().toString('hex'), slot }, [slot]);
}

/**
 * Opens a repository's key slot with a passphrase or key file, and returns the key.
 * @throws OperatingError ENOKEY if the repository needs a secret; EACCES for a wrong one; EINVAL if the repository has
 * no key
 */
export async function unlockRepository(
  { id, slots }: Pick<RepositoryHeader, 'id' | 'slots'>,
  secret: Secret | undefined,
): Promise<RepositoryKey> {
  if (slots.length === 0) {
    // Otherwise someone who can write to the repository could replace the header, and receive plaintext or supply
    // forged files.
    if (secret !== undefined) {
      refuse(
        'EINVAL',
        'a key was given, but the backup at this address is not encrypted',
        'Check the address, or give no key.',
      );
    }
    return { store: id };
  }
  if (secret === undefined) refuse('ENOKEY', 'the backup is encrypted', 'Give the key with which it was made.');
  const newestFirst = slots.toSorted((a, b) => b.number - a.number);
  for await (const { slot, keys } of openSlots(newestFirst, id, secret)) {
    return { store: id, master: keys.exportMaster().toString('hex'), slot };
  }
  return refuse('EACCES', 'wrong key for this backup', 'Give its current key. Nothing was changed.');
}
