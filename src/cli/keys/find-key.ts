/**
 * Obtains the master key of an encrypted pool from the first source that exists: the key that systemd kept from the
 * last daemon, `--key-file`, a systemd credential, the key file that the definition names, and the terminal.
 */
import { join } from 'node:path';
import { readEncryptedDisks, collectSlotLists, openKeySlots, type Unlocked } from './unlock.js';
import type { KeySlotList } from '../../base/crypto/key-slot-format.js';
import { newestAuthentic } from '../../base/crypto/key-slots.js';
import type { PoolKeys } from '../../base/crypto/pool-keys.js';
import type { Secret } from '../../base/crypto/secret.js';
import { asOperatingError, isErrno, OperatingError } from '../../base/errors.js';
import type { PoolDefinition } from '../../pool/config/pool-definition.js';
import { KEY_NAME, takeKeyDescriptor } from '../../pool/process/key-descriptor.js';
import { findServiceManager } from '../../pool/process/service-manager.js';
import { storedDescriptor } from '../../pool/process/takeover.js';
import { type KeyContext, credentialName } from './key-context.js';
import { askPassphrase, isTyped, readKeyFile, readSecretFile } from './read-secret.js';

/** How often a person may try. */
const TYPED_ATTEMPTS = 3;

type Pool = Pick<PoolDefinition, 'name' | 'poolId' | 'encryption'>;

/** Returns the keys of an encrypted pool from the first source that has them. Only `unlockPool` calls this. */
export async function findKey(context: KeyContext, definition: PoolDefinition): Promise<PoolKeys> {
  const { poolId } = definition;
  const lists = collectSlotLists(await readEncryptedDisks(context.folders, definition));
  const stored = storedDescriptor(process.env, process.pid, KEY_NAME);
  if (stored !== undefined) {
    const keys = takeKeyDescriptor(stored);
    if (newestAuthentic(keys, poolId, lists) !== undefined) {
      context.unlocked = { poolId, keys };
      return context.unlocked.keys;
    }
    findServiceManager(process.env, process.pid)?.discard(KEY_NAME);
  }
  const unlocked = await unlockSlots(context, definition, lists);
  return unlocked.keys;
}

/**
 * Unlocks these key slots with the key that the operator provides.
 * @throws OperatingError EACCES if there is no key or it is wrong; or an error of the key file
 */
export async function unlockSlots(context: KeyContext, pool: Pool, lists: readonly KeySlotList[]): Promise<Unlocked> {
  const unlocked = (await fromFile(context, pool, lists)) ?? (await fromTerminal(context, pool, lists));
  context.unlocked = { poolId: pool.poolId, ...unlocked };
  return unlocked;
}

/** Resolves with undefined if the key has to be typed. */
async function fromFile(context: KeyContext, pool: Pool, lists: readonly KeySlotList[]): Promise<Unlocked | undefined> {
  const { keyFile, output } = context;
  if (keyFile !== undefined) {
    return isTyped(context, keyFile) ? undefined : openKeySlots(pool, lists, await readKeyFile(context, keyFile));
  }
  const credential = await readCredential(pool.name);
  if (credential !== undefined) return openKeySlots(pool, lists, credential);

  const remembered = pool.encryption?.keyFile;
  if (remembered === undefined) return undefined;
  try {
    return await openKeySlots(pool, lists, await readKeyFile(context, remembered));
  } catch (thrown) {
    const { code, message } = asOperatingError(thrown);
    const cause = `the remembered key file does not unlock pool "${pool.name}": ${message}`;
    if (!output.interactive) {
      throw new OperatingError(code, cause, { path: remembered, hint: 'Restore it, or give --key-file FILE.' });
    }
    output.warning(`${cause} (${remembered})`);
    return undefined;
  }
}

/** An empty credential is the placeholder that lets a unit start although the credential's file is missing. */
async function readCredential(pool: string): Promise<Secret | undefined> {
  const directory = process.env.CREDENTIALS_DIRECTORY ?? '';
  if (directory === '') return undefined;
  const secret = await readSecretFile(join(directory, credentialName(pool))).catch((thrown: unknown) => {
    if (!isErrno(thrown, 'ENOENT')) throw thrown;
  });
  return secret !== undefined && secret.length > 0 ? secret : undefined;
}

async function fromTerminal(context: KeyContext, pool: Pool, lists: readonly KeySlotList[]): Promise<Unlocked> {
  const { output } = context;
  if (!output.interactive) {
    throw new OperatingError('EACCES', `pool "${pool.name}" is encrypted, and no key was given`, {
      hint:
        `Give --key-file FILE or the systemd credential "${credentialName(pool.name)}", ` +
        'or type the passphrase on a terminal.',
    });
  }
  for (let attempt = 1; ; attempt++) {
    const secret = await askPassphrase(context, `Passphrase or recovery key for pool "${pool.name}": `);
    try {
      return await openKeySlots(pool, lists, secret);
    } catch (thrown) {
      const { code, message } = asOperatingError(thrown);
      if (code !== 'EACCES' || attempt === TYPED_ATTEMPTS) throw thrown;
      const advice = secret.recoveryKey === 'mistyped' ? ' If this is the recovery key, it has a typing error.' : '';
      output.warning(`${message}.${advice}`);
    }
  }
}
