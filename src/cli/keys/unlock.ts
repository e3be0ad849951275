/**
 * Finds the master key of an encrypted pool, from a secret and the key slots on its disks. It runs in the command, and
 * only reads.
 */
import {
  compareSlotLists,
  KEY_SLOTS_MAX,
  slotText,
  type KeySlot,
  type KeySlotList,
} from '../../base/crypto/key-slot-format.js';
import { newestAuthentic, openSlots } from '../../base/crypto/key-slots.js';
import type { PoolKeys } from '../../base/crypto/pool-keys.js';
import type { Secret } from '../../base/crypto/secret.js';
import { OperatingError } from '../../base/errors.js';
import { refuseDestroyed } from '../../pool/config/destroy-record.js';
import type { Folders } from '../../pool/config/folders.js';
import type { PoolDefinition } from '../../pool/config/pool-definition.js';
import { isEncryptedPool, type Superblock } from '../../data/disk/identity/superblock.js';
import { placeOpener } from '../../data/disk/places.js';
import { notEncrypted } from '../../pool/key-check.js';
import { PlannedOutages } from '../../pool/members/planned-outages.js';
import { findOwnPool } from '../../pool/pool-disks.js';

/** The most slots that are tried: those in force, and as many from older or damaged lists. */
const ATTEMPTS_MAX = 2 * KEY_SLOTS_MAX;

/** The keys of a pool that a secret has unlocked. */
export interface Unlocked {
  readonly keys: PoolKeys;
  /** The slot that the secret opened. */
  readonly slot: KeySlot;
}

/**
 * Reads the superblocks of a pool's disks, apart from those that the operator took offline.
 * @throws OperatingError as `findOwnPool` does; or the error of `notEncrypted`
 */
export async function readEncryptedDisks(folders: Folders, definition: PoolDefinition): Promise<readonly Superblock[]> {
  const superblocks = await readSuperblocks(folders, definition);
  if (!superblocks.some(isEncryptedPool)) throw notEncrypted(definition);
  return superblocks;
}

async function readSuperblocks(folders: Folders, definition: PoolDefinition): Promise<readonly Superblock[]> {
  if (definition.cluster !== undefined) {
    const { readClusterSuperblock } = await import('./cluster-superblock.js');
    return [await readClusterSuperblock(definition.cluster)];
  }
  await refuseDestroyed(folders, definition);
  const outages = await PlannedOutages.load(folders, definition);
  const { superblocks } = await findOwnPool(outages.guard(placeOpener()), definition);
  return superblocks;
}

export function collectSlotLists(superblocks: readonly Superblock[]): KeySlotList[] {
  return superblocks.map(({ keySlots }) => keySlots).filter((list) => list !== undefined);
}

/**
 * Unlocks a pool with a secret and the lists of key slots on its disks. A list can be authenticated only once a slot is
 * open. Older lists are therefore tried too, so that one damaged list that claims to be the newest locks no key out. A
 * slot counts only if it is also in the newest authentic list.
 * @throws OperatingError EACCES if the secret opens no slot in force; EBADMSG if no list is authentic
 */
export async function openKeySlots(
  { name, poolId }: Pick<PoolDefinition, 'name' | 'poolId'>,
  lists: readonly KeySlotList[],
  secret: Secret,
): Promise<Unlocked> {
  const all = lists.toSorted((a, b) => compareSlotLists(b, a)).flatMap(({ slots }) => slots);
  const byText = new Map(all.map((slot) => [slotText(slot), slot]));
  const distinct = [...byText.values()].slice(0, ATTEMPTS_MAX);
  let refusal = lists.length === 0 ? damaged(name) : wrongKey(name, secret.plain());
  // Slots without Argon2id cost nothing to try.
  const cheap = distinct.filter((slot) => slot.argon2id === undefined);
  const costly = distinct.filter((slot) => slot.argon2id !== undefined);
  for await (const { slot, keys } of openSlots([...cheap, ...costly], poolId, secret)) {
    const inForce = newestAuthentic(keys, poolId, lists);
    if (inForce?.slots.some((each) => slotText(each) === slotText(slot)) === true) return { keys, slot };
    refusal = inForce === undefined ? damaged(name) : removedKey(name);
  }
  throw refusal;
}

function removedKey(name: string): OperatingError {
  return new OperatingError('EACCES', `this key was removed from pool "${name}"`, {
    hint: 'Give one of its current keys.',
  });
}

function damaged(name: string): OperatingError {
  return new OperatingError('EBADMSG', `the key slots of pool "${name}" are damaged on all disks that were found`, {
    hint: 'Nothing was changed. Bring back another disk or witness of the pool: each holds all key slots.',
  });
}

function wrongKey(name: string, { recoveryKey }: Secret): OperatingError {
  const what = recoveryKey === 'valid' ? 'recovery key' : 'key or passphrase';
  let advice = 'Give a passphrase or key file of this pool, or its recovery key.';
  if (recoveryKey === 'mistyped') {
    advice = 'If this is the recovery key, it has a typing error. It consists of eight groups of five characters.';
  } else if (recoveryKey === 'valid') {
    advice = 'It is typed correctly, but belongs to another pool or has been replaced.';
  }
  return new OperatingError('EACCES', `wrong ${what} for pool "${name}"`, { hint: `${advice} Nothing was changed.` });
}
