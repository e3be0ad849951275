/** Wraps a pool's master key in key slots, as LUKS does, and authenticates the list of slots. */
import { Buffer } from 'node:buffer';
import { argon2, createHash, createHmac, hkdfSync, timingSafeEqual } from 'node:crypto';
import { promisify } from 'node:util';
import type { Clock, Random } from '../async/clock.js';
import { Mutex } from '../async/mutex.js';
import type { Uuid } from '../data/ids.js';
import { compareSlotLists, slotText, type KeySlot, type KeySlotList, type SlotKey } from './key-slot-format.js';
import { KEY_BYTES, PoolKeys } from './pool-keys.js';
import { seal, unseal } from './sealed.js';
import type { Secret } from './secret.js';

/** The second recommended option of RFC 9106. */
const ARGON2ID = { memoryKiB: 64 * 1024, passes: 3, lanes: 4 };
/**
 * A slot is read before it can be authenticated, so its cost is bounded: 1 GiB of memory, and 4 GiB for all passes
 * together.
 */
const MEMORY_KIB_MAX = 1024 * 1024;
const WORK_KIB_MAX = 4 * MEMORY_KIB_MAX;
const PASSES_MAX = 64;
const LANES_MAX = 16;
const SALT_BYTES = 32;

/** A derivation needs 64 MiB or more, so only one runs at a time. */
const deriving = new Mutex();

/** The part of a list that the operator changes. */
export type SlotContent = Pick<KeySlotList, 'lastNumber' | 'slots'>;

export interface NewSlot {
  readonly number: number;
  readonly kind: KeySlot['kind'];
  readonly secret: Secret;
}

async function wrappingKey(
  secret: Secret,
  { argon2id: cost, salt: saltText }: Pick<KeySlot, 'argon2id' | 'salt'>,
): Promise<Uint8Array> {
  const salt = Buffer.from(saltText, 'hex');
  if (cost === undefined) {
    return new Uint8Array(hkdfSync('sha256', secret.reveal(), salt, 'ostraka key slot', KEY_BYTES));
  }
  const parameters = { memory: cost.memoryKiB, passes: cost.passes, parallelism: cost.lanes, tagLength: KEY_BYTES };
  const input = { message: secret.reveal(), nonce: salt };
  return deriving.enqueue(() => promisify(argon2)('argon2id', { ...input, ...parameters }));
}

export async function deriveSlotKey(random: Random, given: Secret): Promise<SlotKey> {
  const secret = given.plain();
  const derivation = {
    ...(!secret.isRandom && { argon2id: ARGON2ID }),
    salt: Buffer.from(random.bytes(SALT_BYTES)).toString('hex'),
  };
  return { ...derivation, key: Buffer.from(await wrappingKey(secret, derivation)).toString('hex') };
}

/** Returns a key slot that holds the master key, encrypted with a key that was already derived from a secret. */
export function wrapSlot(
  { clock, random }: { readonly clock: Clock; readonly random: Random },
  keys: PoolKeys,
  poolId: Uuid,
  { number, kind, key, ...derivation }: Omit<NewSlot, 'secret'> & SlotKey,
): KeySlot {
  const wrapped = seal(Buffer.from(key, 'hex'), keys.exportMaster(), Buffer.from(poolId), random).toString('hex');
  return { number, kind, created: new Date(clock.now().seconds * 1000).toISOString(), ...derivation, wrapped };
}

export async function createSlot(
  environment: { readonly clock: Clock; readonly random: Random },
  keys: PoolKeys,
  poolId: Uuid,
  { number, kind, secret }: NewSlot,
): Promise<KeySlot> {
  return wrapSlot(environment, keys, poolId, { number, kind, ...(await deriveSlotKey(environment.random, secret)) });
}

/** Names a key by its slot. Without the slot's salt and content, it cannot be used to test guesses. */
export function slotFingerprint(slot: KeySlot): string {
  return createHash('sha256')
    .update(slotText(slot))
    .digest('hex')
    .slice(0, 16)
    .replace(/.{4}(?!$)/g, '$&-');
}

function isAffordable({ memoryKiB, passes, lanes }: NonNullable<KeySlot['argon2id']>): boolean {
  const bounded =
    memoryKiB <= MEMORY_KIB_MAX && passes <= PASSES_MAX && memoryKiB * passes <= WORK_KIB_MAX && lanes <= LANES_MAX;
  // Argon2 needs eight blocks for each lane.
  return bounded && memoryKiB >= 8 * lanes;
}

async function unwrap(slot: KeySlot, poolId: Uuid, secret: Secret): Promise<PoolKeys | undefined> {
  if (secret.length === 0 || (slot.argon2id !== undefined && !isAffordable(slot.argon2id))) return undefined;
  const master = unseal(await wrappingKey(secret, slot), Buffer.from(slot.wrapped, 'hex'), Buffer.from(poolId));
  return master && new PoolKeys(master);
}

/**
 * Yields the slots that the secret opens in any of its forms, the likeliest first. It skips a slot whose cost is out of
 * bounds.
 */
export async function* openSlots(
  slots: readonly KeySlot[],
  poolId: Uuid,
  secret: Secret,
): AsyncGenerator<{ slot: KeySlot; keys: PoolKeys }, void, undefined> {
  const given = new Set([secret.plain(), secret]);
  for (const form of [...given, ...secret.otherForms()]) {
    for (const slot of slots) {
      const keys = given.has(form) || slot.kind === 'key-file' ? await unwrap(slot, poolId, form) : undefined;
      if (keys !== undefined) yield { slot, keys };
    }
  }
}

/** Returns the pool's keys, or undefined if the secret does not open the slot. */
export async function openSlot(slot: KeySlot, poolId: Uuid, secret: Secret): Promise<PoolKeys | undefined> {
  return (await openSlots([slot], poolId, secret).next()).value?.keys;
}

function macOf(keys: PoolKeys, head: string, { lastNumber, slots }: SlotContent): string {
  const lines = [`${head} ${lastNumber}`, ...slots.map(slotText)];
  return createHmac('sha256', keys.derive('key-slots')).update(lines.join('\n')).digest('hex');
}

function sameMac(a: string, b: string): boolean {
  return timingSafeEqual(Buffer.from(a, 'hex'), Buffer.from(b, 'hex'));
}

/** Returns the list of slots with its MAC, which is computed from the master key. */
export function signSlots(
  keys: PoolKeys,
  poolId: Uuid,
  { epoch, version, lastNumber, slots }: Omit<KeySlotList, 'mac'>,
): KeySlotList {
  return {
    epoch,
    version,
    lastNumber,
    slots,
    mac: macOf(keys, `list ${poolId} ${epoch} ${version}`, { lastNumber, slots }),
  };
}

/** Whether the list was written for this pool with this master key. */
export function isAuthentic(keys: PoolKeys, poolId: Uuid, list: KeySlotList): boolean {
  return sameMac(signSlots(keys, poolId, list).mac, list.mac);
}

/** Returns the list in force among those that the disks hold, or undefined if the master key is not theirs. */
export function newestAuthentic(
  keys: PoolKeys,
  poolId: Uuid,
  lists: readonly (KeySlotList | undefined)[],
): KeySlotList | undefined {
  const authentic = lists.flatMap((list) => (list !== undefined && isAuthentic(keys, poolId, list) ? [list] : []));
  return authentic.sort(compareSlotLists).at(-1);
}

/** Proves to a daemon that the caller has the master key, and wants to replace the list `base` with this content. */
export function proveChange(keys: PoolKeys, base: string, content: SlotContent): string {
  return macOf(keys, `change ${base}`, content);
}

/** Returns true if `proof` is what `proveChange` returns for the same change. */
export function isProven(keys: PoolKeys, base: string, content: SlotContent, proof: string): boolean {
  return sameMac(proveChange(keys, base, content), proof);
}
