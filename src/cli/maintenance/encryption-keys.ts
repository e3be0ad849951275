/**
 * The verbs of `ostraka encryption` that change key slots. Each first unlocks the pool and prepares the new slot, and only then contacts or
 * starts the daemon. A wrong key therefore changes nothing.
 */
import { readEncryptedDisks, slotListsOf, unlock, type Unlocked } from '../../admin/client/unlock.js';
import type { SlotAction } from '../../admin/encryption/operations.js';
import type { AnswerOf } from '../../admin/operations.js';
import type { ControlClient } from '../../admin/socket/control-client.js';
import { must } from '../../base/assert.js';
import { systemClock, systemRandom } from '../../base/async/clock.js';
import { KEY_SLOTS_MAX, slotText, type KeySlot, type KeySlotList } from '../../base/crypto/key-slot-format.js';
import { createSlot, newestAuthentic, openSlot, proveChange, type NewSlot } from '../../base/crypto/key-slots.js';
import { newRecoveryKey } from '../../base/crypto/recovery-key.js';
import { Secret } from '../../base/crypto/secret.js';
import { ignoreFailure, OperatingError } from '../../base/errors.js';
import { plural } from '../../base/plural.js';
import { changeDefinition, readDefinition, type PoolDefinition } from '../../config/pool-definition.js';
import { unlockSlots } from '../keys/find-key.js';
import { pathToRemember, printRecoveryKey } from '../keys/key-settings.js';
import { checkKeyFilePlace, isTyped, readNewSecret, readSecretFile, STANDARD_INPUT, type PoolPlaces } from '../keys/read-secret.js';
import { beginAction } from '../shared/audited.js';
import type { Context } from '../shared/context.js';
import { withPool } from '../shared/with-pool.js';

/** One slot stays free, because a new recovery key is added before the old one is removed. */
const KEYS_MAX = KEY_SLOTS_MAX - 1;

/** An unlocked pool, with the slots that were in force at that time. */
interface Session extends Unlocked {
  readonly context: Context;
  readonly definition: PoolDefinition;
  readonly list: KeySlotList;
}

async function readEncrypted({ folders }: Context, name: string): Promise<PoolDefinition> {
  const definition = await readDefinition(folders, name);
  if (definition.encryption !== undefined) return definition;
  throw new OperatingError('EINVAL', `pool "${name}" is not encrypted`, {
    hint: 'Create a new pool with "ostraka init NAME --encrypt", and copy the files into it.',
  });
}

/** @param selectsSlot the key also selects the slot to remove, so a remembered key file must not stand in for it */
async function begin(context: Context, name: string, selectsSlot = false): Promise<Session> {
  const definition = await readEncrypted(context, name);
  const lists = slotListsOf(await readEncryptedDisks(context.folders, definition));
  const unlocked = await unlockSlots(context, selectsSlot ? { ...definition, encryption: {} } : definition, lists);
  return { ...unlocked, context, definition, list: must(newestAuthentic(unlocked.keys, definition.poolId, lists), 'it was unlocked') };
}

function placesOf({ members, lastMountpoint }: PoolDefinition): PoolPlaces {
  return { directories: members.map(({ directory }) => directory), mountpoint: lastMountpoint };
}

function slotNumbered({ definition, list }: Session, number: number): KeySlot {
  const slot = list.slots.find((each) => each.number === number);
  if (slot !== undefined) return slot;
  throw new OperatingError('ENOENT', `pool "${definition.name}" has no key slot ${number}`, {
    hint: `"ostraka encryption status ${definition.name}" lists the slots.`,
  });
}

function newSlot({ keys, definition, list }: Session, key: Omit<NewSlot, 'number'>): Promise<KeySlot> {
  return createSlot({ clock: systemClock, random: systemRandom }, keys, definition.poolId, { ...key, number: list.lastNumber + 1 });
}

/** A key in two slots would still work after one of them was removed, so a key that the pool has is refused. */
async function readNewSlot(session: Session, file: string | undefined): Promise<KeySlot> {
  const { context, definition, list } = session;
  const key = await readNewSecret(context, file, '--new-key-file', placesOf(definition));
  const existing = await unlock(definition, [list], key.secret).catch(ignoreFailure);
  if (existing === undefined) return newSlot(session, key);
  throw new OperatingError('EEXIST', `the new key is already in slot ${existing.slot.number}`, { hint: 'Nothing was changed.' });
}

function refuseTwoInputs(context: Context, newKeyFile: string | undefined): void {
  if (context.keyFile === STANDARD_INPUT && newKeyFile === STANDARD_INPUT && !isTyped(context, STANDARD_INPUT))
    throw new OperatingError('EINVAL', 'only one of the two keys can come from standard input', { hint: 'Give a file for the other.' });
}

/** Has the daemon replace the slots `from` with `to`, unless another command has changed them. */
async function send(
  { keys, list }: Session,
  client: ControlClient,
  action: SlotAction,
  from: readonly KeySlot[],
  to: readonly KeySlot[],
): Promise<AnswerOf<'encryption-change'>> {
  const current = (await client.request({ verb: 'encryption-slots' })) as KeySlotList;
  const added = to.filter((slot) => !from.includes(slot));
  if (current.slots.map(slotText).join() !== from.map(slotText).join() || added.some(({ number }) => number <= current.lastNumber))
    throw new OperatingError('EBUSY', 'another command has changed the keys in the meantime', { hint: 'Run the command again.' });
  const content = { lastNumber: Math.max(current.lastNumber, list.lastNumber, ...to.map(({ number }) => number)), slots: [...to] };
  const proof = proveChange(keys, current.mac, content);
  return (await client.request({
    verb: 'encryption-change',
    action,
    base: current.mac,
    ...content,
    proof,
  })) as AnswerOf<'encryption-change'>;
}

function withDaemon<T>({ context, definition }: Session, action: SlotAction, work: (client: ControlClient) => Promise<T>): Promise<T> {
  return withPool(context, definition.name, `encryption ${action}`, work, { showsProgress: false });
}

function warnOfOutdated({ output }: Context, { outdated_disks: disks, removed_slots: removed }: AnswerOf<'encryption-change'>): void {
  if (disks.length === 0) return;
  const risk = removed.length === 0 ? '' : ' Until then, the removed key can still recover the master key from there.';
  output.warning(
    `${plural(disks.length, 'disk still holds', 'disks still hold')} the old key slots, and will be updated on return: ${disks.join(', ')}.${risk}`,
  );
}

/** The next boot would otherwise be the first to notice. */
async function warnOfRemembered({ context, definition }: Session, removed: KeySlot): Promise<void> {
  const path = definition.encryption?.keyFile;
  const secret = path === undefined ? undefined : await readSecretFile(path).catch(ignoreFailure);
  if (secret !== undefined && (await openSlot(removed, definition.poolId, secret)) !== undefined)
    context.output.warning(
      `the remembered key file ${path ?? ''} no longer unlocks the pool. Run: ostraka encryption remember-key-file ${definition.name} --key-file FILE`,
    );
}

/** Makes one atomic change, and reports it. */
async function change(session: Session, action: SlotAction, { add, remove }: { add?: KeySlot; remove?: KeySlot }): Promise<void> {
  const { context, definition, list } = session;
  const slots = [...list.slots.filter(({ number }) => number !== remove?.number), ...(add === undefined ? [] : [add])];
  const answer = await withDaemon(session, action, (client) => send(session, client, action, list.slots, slots));
  warnOfOutdated(context, answer);
  if (remove !== undefined) {
    await warnOfRemembered(session, remove);
    context.output.line(`Removed the key in slot ${remove.number} from pool "${definition.name}".`);
  }
  if (add !== undefined) context.output.line(`The new key of pool "${definition.name}" is in slot ${add.number}.`);
  if (slots.every(({ kind }) => kind === 'recovery')) context.output.warning('only the recovery key unlocks the pool now.');
  if (remove?.kind === 'recovery' && !slots.some(({ kind }) => kind === 'recovery'))
    context.output.warning(`the pool has no recovery key now. To get one, run: ostraka encryption replace-recovery-key ${definition.name}`);
  context.output.result({ pool: definition.name, ...answer });
}

export async function addKey(context: Context, name: string, newKeyFile: string | undefined): Promise<void> {
  refuseTwoInputs(context, newKeyFile);
  const session = await begin(context, name);
  if (session.list.slots.length >= KEYS_MAX)
    throw new OperatingError('EINVAL', `a pool has at most ${KEYS_MAX} keys`, { hint: 'Remove one first.' });
  await change(session, 'add-key', { add: await readNewSlot(session, newKeyFile) });
}

/** @param number the default is the slot of the given key */
export async function removeKey(context: Context, name: string, number: number | undefined): Promise<void> {
  const session = await begin(context, name, number === undefined);
  const remove = number === undefined ? session.slot : slotNumbered(session, number);
  if (session.list.slots.length === 1)
    throw new OperatingError('EBUSY', `slot ${remove.number} holds the last key of pool "${name}"`, {
      hint: 'Without it, all data would be lost. Add another key first.',
    });
  await change(session, 'remove-key', { remove });
}

/** With the recovery key, the operator replaces a forgotten passphrase. */
function slotToReplace({ slot, list }: Session): KeySlot | undefined {
  if (slot.kind !== 'recovery') return slot;
  const passphrases = list.slots.filter(({ kind }) => kind === 'passphrase');
  const candidates = passphrases.length > 0 ? passphrases : list.slots.filter(({ kind }) => kind !== 'recovery');
  if (candidates.length <= 1) return candidates[0];
  throw new OperatingError('EINVAL', 'the pool has several keys that the new one could replace', {
    hint: `Choose one with --slot: ${candidates.map(({ number }) => number).join(', ')}.`,
  });
}

export async function changePassphrase(
  context: Context,
  name: string,
  number: number | undefined,
  newKeyFile: string | undefined,
): Promise<void> {
  refuseTwoInputs(context, newKeyFile);
  const session = await begin(context, name, number === undefined);
  const remove = number === undefined ? slotToReplace(session) : slotNumbered(session, number);
  if (remove?.kind === 'recovery')
    throw new OperatingError('EINVAL', `slot ${remove.number} holds the recovery key`, {
      hint: `Run: ostraka encryption replace-recovery-key ${name}`,
    });
  await change(session, 'change-passphrase', { add: await readNewSlot(session, newKeyFile), ...(remove !== undefined && { remove }) });
}

/** The old recovery key is removed only after the new one works and has been printed. */
export async function replaceRecoveryKey(context: Context, name: string): Promise<void> {
  const action = 'replace-recovery-key';
  const { output } = context;
  const session = await begin(context, name);
  const { slots } = session.list;
  if (slots.length >= KEY_SLOTS_MAX)
    throw new OperatingError('EINVAL', 'no key slot is free for the new recovery key', { hint: 'Remove a key first.' });
  const recoveryKey = newRecoveryKey(systemRandom);
  const slot = await newSlot(session, { kind: 'recovery', secret: new Secret(recoveryKey) });
  const old = slots.filter(({ kind }) => kind === 'recovery');
  const both = [...slots, slot];
  await withDaemon(session, action, async (client) => {
    const added = await send(session, client, action, slots, both);
    output.line(`The new recovery key of pool "${name}" is in slot ${slot.number}.`);
    printRecoveryKey(output, recoveryKey);
    output.result({ pool: name, ...added, removed_slots: old.map(({ number }) => number), recovery_key: recoveryKey });
    if (output.readerGone) throw new OperatingError('EPIPE', 'the new recovery key could not be printed, so the old one is kept');
    await output.drained();
    const kept = both.filter((each) => !old.includes(each));
    warnOfOutdated(context, old.length === 0 ? added : await send(session, client, action, both, kept));
    if (old.length > 0) output.line('The old recovery key is removed.');
  });
}

/** Stores the path of `--key-file` in the definition, once that file has unlocked the pool. */
export async function rememberKeyFile(context: Context, name: string): Promise<void> {
  const keyFile = await pathToRemember(context.keyFile);
  const { definition } = await begin(context, name);
  await checkKeyFilePlace(context, keyFile, placesOf(definition));
  await changeDefinition(context.folders, name, (known) => ({ ...known, encryption: { keyFile } }));
  await beginAction(context, name, 'encryption-remember-key-file', { keyFile })('ok');
  context.output.line(`Commands now unlock pool "${name}" with ${keyFile}.`);
  context.output.result({ pool: name, key_file: keyFile });
}

export async function forgetKeyFile(context: Context, name: string): Promise<void> {
  await readEncrypted(context, name);
  await changeDefinition(context.folders, name, (known) => ({ ...known, encryption: {} }));
  await beginAction(context, name, 'encryption-forget-key-file')('ok');
  context.output.line(`The definition of pool "${name}" names no key file. The file itself still unlocks the pool.`);
  context.output.result({ pool: name, key_file: null });
}
