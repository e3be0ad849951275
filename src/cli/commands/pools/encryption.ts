/**
 * `ostraka encryption`: shows and changes the keys of an encrypted pool. A change first unlocks the pool and prepares
 * the new slot, and only then contacts or starts the daemon. A wrong key therefore changes nothing.
 */
import { readEncryptedDisks, collectSlotLists, openKeySlots, type Unlocked } from '../../keys/unlock.js';
import type { SlotAction } from '../../../admin/encryption/operations.js';
import type { AnswerOf, DaemonClient } from '../../../admin/operations.js';
import { must } from '../../../base/assert.js';
import { systemClock, systemRandom } from '../../../base/async/clock.js';
import {
  KEY_SLOTS_MAX,
  slotText,
  type KeySlot,
  type KeySlotList,
  compareSlotLists,
  sameSlots,
} from '../../../base/crypto/key-slot-format.js';
import { createSlot, newestAuthentic, proveChange, type NewSlot } from '../../../base/crypto/key-slots.js';
import { newRecoveryKey } from '../../../base/crypto/recovery-key.js';
import { Secret } from '../../../base/crypto/secret.js';
import { OperatingError, refuse } from '../../../base/errors.js';
import { ignoreCodes } from '../../../base/expected-errors.js';
import { plural } from '../../../base/plural.js';
import { formatMoment } from '../../../base/values/moment.js';
import { changeDefinition, readDefinition, type PoolDefinition } from '../../../pool/config/pool-definition.js';
import type { Superblock } from '../../../data/disk/identity/superblock.js';
import { unlockSlots } from '../../keys/find-key.js';
import {
  checkKeyFilePlace,
  isTyped,
  readNewSecret,
  pathToRemember,
  listPoolPlaces,
  printRecoveryKey,
} from '../../keys/read-secret.js';
import { recordSuccess } from '../../shared/audited.js';
import { noun, command, type CommandSession } from '../../shared/command.js';
import type { CommandContext } from '../../shared/context.js';
import { POOL } from '../../shared/parameters.js';
import { STANDARD_INPUT } from '../../input/saved-file.js';
import type { PoolWork } from '../../shared/with-pool.js';
import { warnOfBootKeys } from '../mounting/boot-keys.js';

const CIPHER = 'aes-256-gcm';
/** One slot stays free, because a new recovery key is added before the old one is removed. */
const KEYS_MAX = KEY_SLOTS_MAX - 1;
const NEW_KEY = {
  '--new-key-file <FILE>': 'the file with the new key; without it, the command asks for a passphrase',
} as const;

export const encryption = noun('encryption', 'show and change the keys of an encrypted pool', {
  help: `
The pool's name may also come before the command. A change needs a valid key,
works whether or not the pool is mounted, and rewrites no data.`,
  examples: ['status photos', 'change-passphrase photos'],
}).of([
  command('status', 'list the key slots; needs no key', { takes: POOL }).action(({ context, pool }) =>
    showEncryption(context, pool),
  ),
  command('add-key', 'add a passphrase or a key file', {
    takes: { ...POOL, ...NEW_KEY },
    examples: ['photos --new-key-file /etc/ostraka/photos.key'],
  }).action(async ({ context }, { newKeyFile }) => {
    refuseTwoInputs(context, newKeyFile);
    const keyring = await begin(context);
    if (keyring.list.slots.length >= KEYS_MAX) {
      refuse('EINVAL', `a pool has at most ${KEYS_MAX} keys`, 'Remove one first.');
    }
    await change(keyring, 'add-key', { add: await readNewSlot(keyring, newKeyFile) });
  }),
  command('remove-key', 'remove a key; the last one cannot be removed', {
    takes: {
      ...POOL,
      '[SLOT]': { about: 'the number of the slot (default: the slot of the key that you give)', parse: parseSlot },
    },
    examples: ['photos 3'],
  }).action(async ({ context, pool }, { slot }) => {
    const keyring = await begin(context, slot === undefined);
    const remove = slot === undefined ? keyring.slot : slotNumbered(keyring, slot);
    if (keyring.list.slots.length === 1) {
      throw new OperatingError('EBUSY', `slot ${remove.number} holds the last key of pool "${pool}"`, {
        hint: 'Without it, all data would be lost. Add another key first.',
      });
    }
    await change(keyring, 'remove-key', { remove });
  }),
  command('change-passphrase', 'replace a passphrase or a key file with a new one', {
    takes: {
      ...POOL,
      ...NEW_KEY,
      '--slot <SLOT>': { about: 'the slot to replace (default: the slot of the key that you give)', parse: parseSlot },
    },
    help: 'If you have forgotten the passphrase, give the recovery key instead.',
  }).action(async ({ context, pool }, { slot, newKeyFile }) => {
    refuseTwoInputs(context, newKeyFile);
    const keyring = await begin(context, slot === undefined);
    const remove = slot === undefined ? slotToReplace(keyring) : slotNumbered(keyring, slot);
    if (remove?.kind === 'recovery') {
      refuse(
        'EINVAL',
        `slot ${remove.number} holds the recovery key`,
        `Run: ostraka encryption replace-recovery-key ${pool}`,
      );
    }
    await change(keyring, 'change-passphrase', { add: await readNewSlot(keyring, newKeyFile), remove });
  }),
  command('replace-recovery-key', 'print a new recovery key, and remove the old one', { takes: POOL }).action(
    replaceRecoveryKey,
  ),
  command('remember-key-file', 'make all commands on this machine use the file of --key-file', {
    takes: POOL,
    examples: ['photos --key-file photos.key'],
  }).action(async ({ context, folders, output, pool }) => {
    const keyFile = await pathToRemember(context.keyFile);
    // The path is stored only once that file has unlocked the pool.
    const { definition } = await begin(context);
    await checkKeyFilePlace(context, keyFile, await listPoolPlaces(context.folders, definition));
    await changeDefinition(folders, pool, (known) => ({ ...known, encryption: { keyFile } }));
    await recordSuccess(context, pool, 'encryption-remember-key-file', { keyFile });
    output.line(`Commands now unlock pool "${pool}" with ${keyFile}.`);
    output.result({ pool, key_file: keyFile });
  }),
  command('forget-key-file', 'stop using the remembered key file', { takes: POOL }).action(
    async ({ context, folders, output, pool }) => {
      await readEncrypted(context, pool);
      await changeDefinition(folders, pool, (known) => ({ ...known, encryption: {} }));
      await recordSuccess(context, pool, 'encryption-forget-key-file');
      output.line(`The definition of pool "${pool}" names no key file. The file itself still unlocks the pool.`);
      output.result({ pool, key_file: null });
    },
  ),
]);

function parseSlot(text: string): number {
  if (/^[1-9]\d{0,8}$/.test(text)) return Number(text);
  return refuse(
    'EINVAL',
    `"${text}" is not the number of a key slot`,
    '"ostraka encryption status NAME" lists the slots.',
  );
}

function stateOf(superblock: Superblock | undefined, newest: KeySlotList | undefined): string {
  if (superblock === undefined) return 'absent';
  if (superblock.keySlots === undefined || newest === undefined) return 'damaged';
  return sameSlots(superblock.keySlots, newest) ? 'current' : 'outdated';
}

/** Shows the key slots in the superblocks. It needs no key, and therefore cannot authenticate them. */
async function showEncryption({ folders, output }: CommandContext, name: string): Promise<void> {
  const definition = await readDefinition(folders, name);
  if (definition.encryption === undefined) {
    output.line(`Pool "${name}" is not encrypted.`);
    output.result({ pool: name, encrypted: false, cipher: null, key_file: null, slots: [], disks: [] });
    return;
  }

  const { keyFile = null } = definition.encryption;
  const superblocks = await readEncryptedDisks(folders, definition);
  const newest = collectSlotLists(superblocks).sort(compareSlotLists).at(-1);
  const slots = newest?.slots ?? [];
  // The key slots of a cluster are those in etcd, and its stores are not read.
  const wasRead = (id: string): boolean => superblocks.some(({ diskId }) => diskId === id);
  const members = definition.members.filter(({ id }) => definition.cluster === undefined || wasRead(id));
  const disks = members.map(({ number, id, directory }) => {
    const superblock = superblocks.find(({ diskId }) => diskId === id);
    return { number, path: directory, state: stateOf(superblock, newest) };
  });
  output.line(`Pool "${name}" is encrypted with ${CIPHER.toUpperCase()}.`);
  if (keyFile !== null) output.line(`Commands unlock it with ${keyFile}.`);
  output.line();
  const rows = slots.map(({ number, kind, created, argon2id: cost }) => {
    const derivation = cost === undefined ? 'HKDF' : `Argon2id, ${cost.memoryKiB / 1024} MiB, ${cost.passes} passes`;
    return [number, kind, formatMoment(Date.parse(created)), derivation];
  });
  output.table(['SLOT', 'KIND', 'CREATED', 'DERIVATION'], rows);
  for (const { number, path, state } of disks) {
    if (state === 'absent') {
      output.warning(`disk ${number} is absent, and may hold older key slots: ${path}`);
    } else if (state !== 'current') {
      output.warning(`the key slots of disk ${number} are ${state}. Run: ostraka check ${name} --repair`);
    }
  }

  const reports = slots.map(({ number, kind, created, argon2id: cost }) => {
    if (cost === undefined) return { number, kind, created, derivation: 'hkdf', memory_bytes: null, passes: null };
    return { number, kind, created, derivation: 'argon2id', memory_bytes: cost.memoryKiB * 1024, passes: cost.passes };
  });
  output.result({ pool: name, encrypted: true, cipher: CIPHER, key_file: keyFile, slots: reports, disks });
}

/** An unlocked pool, with the slots that were in force at that time. */
interface Keyring extends Unlocked {
  readonly context: CommandSession;
  readonly definition: PoolDefinition;
  readonly list: KeySlotList;
}

async function readEncrypted({ folders }: CommandContext, name: string): Promise<PoolDefinition> {
  const definition = await readDefinition(folders, name);
  if (definition.encryption !== undefined) return definition;
  throw new OperatingError('EINVAL', `pool "${name}" is not encrypted`, {
    hint: 'Create a new pool with "ostraka init NAME --encrypt", and copy the files into it.',
  });
}

/** @param selectsSlot the key also selects the slot to remove, so a remembered key file must not stand in for it */
async function begin(context: CommandSession, selectsSlot = false): Promise<Keyring> {
  const definition = await readEncrypted(context, context.pool);
  const lists = collectSlotLists(await readEncryptedDisks(context.folders, definition));
  const unlocked = await unlockSlots(context, selectsSlot ? { ...definition, encryption: {} } : definition, lists);
  return {
    ...unlocked,
    context,
    definition,
    list: must(newestAuthentic(unlocked.keys, definition.poolId, lists), 'an unlocked pool has authentic key slots'),
  };
}

function slotNumbered({ definition, list }: Keyring, number: number): KeySlot {
  const slot = list.slots.find((each) => each.number === number);
  if (slot !== undefined) return slot;
  throw new OperatingError('ENOENT', `pool "${definition.name}" has no key slot ${number}`, {
    hint: `"ostraka encryption status ${definition.name}" lists the slots.`,
  });
}

function newSlot({ keys, definition, list }: Keyring, key: Omit<NewSlot, 'number'>): Promise<KeySlot> {
  return createSlot({ clock: systemClock, random: systemRandom }, keys, definition.poolId, {
    ...key,
    number: list.lastNumber + 1,
  });
}

/** A key in two slots would still work after one of them was removed, so a key that the pool has is refused. */
async function readNewSlot(keyring: Keyring, file: string | undefined): Promise<KeySlot> {
  const { context, definition, list } = keyring;
  const key = await readNewSecret(context, file, '--new-key-file', await listPoolPlaces(context.folders, definition));
  const existing = await openKeySlots(definition, [list], key.secret).catch(ignoreCodes('EACCES'));
  if (existing === undefined) return newSlot(keyring, key);
  return refuse('EEXIST', `the new key is already in slot ${existing.slot.number}`, 'Nothing was changed.');
}

function refuseTwoInputs(context: CommandContext, newKeyFile: string | undefined): void {
  if (context.keyFile === STANDARD_INPUT && newKeyFile === STANDARD_INPUT && !isTyped(context, STANDARD_INPUT)) {
    refuse('EINVAL', 'only one of the two keys can come from standard input', 'Give a file for the other.');
  }
}

/** Asks the daemon to replace the slots `from` with `to`, unless another command has changed them. */
async function send(
  { keys, list }: Keyring,
  client: DaemonClient,
  action: SlotAction,
  from: readonly KeySlot[],
  to: readonly KeySlot[],
): Promise<AnswerOf<'encryption-change'>> {
  const current = await client.request({ verb: 'encryption-slots' });
  const added = to.filter((slot) => !from.includes(slot));
  const haveSlotsChanged = current.slots.map(slotText).join() !== from.map(slotText).join();
  const isNumberUsed = added.some(({ number }) => number <= current.lastNumber);
  if (haveSlotsChanged || isNumberUsed) {
    refuse('EBUSY', 'another command has changed the keys in the meantime', 'Run the command again.');
  }
  const content = {
    lastNumber: Math.max(current.lastNumber, list.lastNumber, ...to.map(({ number }) => number)),
    slots: [...to],
  };
  const proof = proveChange(keys, current.mac, content);
  return client.request({ verb: 'encryption-change', action, base: current.mac, ...content, proof });
}

function warnOfOutdated(
  { output }: CommandContext,
  { outdated_disks: disks, removed_slots: removed }: AnswerOf<'encryption-change'>,
): void {
  if (disks.length === 0) return;
  const risk = removed.length === 0 ? '' : ' Until then, the removed key can still recover the master key from there.';
  output.warning(
    `${plural(disks.length, 'disk still holds', 'disks still hold')} the old key slots, ` +
      `and will be updated on return: ${disks.join(', ')}.${risk}`,
  );
}

/** Makes one atomic change, and reports it. */
async function change(
  keyring: Keyring,
  action: SlotAction,
  { add, remove }: { add?: KeySlot; remove?: KeySlot },
): Promise<void> {
  const { context, definition, list } = keyring;
  const slots = list.slots.filter(({ number }) => number !== remove?.number);
  if (add !== undefined) slots.push(add);
  const answer = await context.open((client) => send(keyring, client, action, list.slots, slots), {
    showsProgress: false,
  });
  warnOfOutdated(context, answer);
  if (remove !== undefined) {
    await warnOfBootKeys(context, definition, remove);
    context.output.line(`Removed the key in slot ${remove.number} from pool "${definition.name}".`);
  }
  if (add !== undefined) context.output.line(`The new key of pool "${definition.name}" is in slot ${add.number}.`);
  if (slots.every(({ kind }) => kind === 'recovery')) {
    context.output.warning('only the recovery key unlocks the pool now.');
  }
  if (remove?.kind === 'recovery' && !slots.some(({ kind }) => kind === 'recovery')) {
    context.output.warning(
      `the pool has no recovery key now. To get one, run: ostraka encryption replace-recovery-key ${definition.name}`,
    );
  }
  context.output.result({ pool: definition.name, ...answer });
}

/** With the recovery key, the operator replaces a forgotten passphrase. */
function slotToReplace({ slot, list }: Keyring): KeySlot | undefined {
  if (slot.kind !== 'recovery') return slot;
  const passphrases = list.slots.filter(({ kind }) => kind === 'passphrase');
  const candidates = passphrases.length > 0 ? passphrases : list.slots.filter(({ kind }) => kind !== 'recovery');
  if (candidates.length <= 1) return candidates[0];
  throw new OperatingError('EINVAL', 'the pool has several keys that the new one could replace', {
    hint: `Choose one with --slot: ${candidates.map(({ number }) => number).join(', ')}.`,
  });
}

/** The old recovery key is removed only after the new one works and has been printed. */
async function replaceRecoveryKey({ context, output, pool: name }: CommandSession): Promise<void> {
  const action = 'replace-recovery-key';
  const keyring = await begin(context);
  const { slots } = keyring.list;
  if (slots.length >= KEY_SLOTS_MAX) {
    refuse('EINVAL', 'no key slot is free for the new recovery key', 'Remove a key first.');
  }

  const recoveryKey = newRecoveryKey(systemRandom);
  const slot = await newSlot(keyring, { kind: 'recovery', secret: new Secret(recoveryKey) });
  const old = slots.filter(({ kind }) => kind === 'recovery');
  const both = [...slots, slot];
  const work: PoolWork<void> = async (client) => {
    const added = await send(keyring, client, action, slots, both);
    output.line(`The new recovery key of pool "${name}" is in slot ${slot.number}.`);
    printRecoveryKey(output, recoveryKey);
    output.result({ pool: name, ...added, removed_slots: old.map(({ number }) => number), recovery_key: recoveryKey });
    if (output.readerGone) refuse('EPIPE', 'the new recovery key could not be printed, so the old one is kept');
    await output.drained();
    const kept = both.filter((each) => !old.includes(each));
    const lastAnswer = old.length === 0 ? added : await send(keyring, client, action, both, kept);
    warnOfOutdated(context, lastAnswer);
    if (old.length > 0) output.line('The old recovery key is removed.');
  };
  await context.open(work, { showsProgress: false });
}
