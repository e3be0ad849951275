/**
 * The stored form of an encrypted pool's key slots. src/data/disk/README.md specifies it, and key-slots.ts creates and
 * opens the slots.
 */
import * as v from 'valibot';
import { integer } from '../data/schemas.js';

/**
 * The most key slots of a pool. A wrong passphrase is tried against every slot, and each attempt takes about half a
 * second.
 */
export const KEY_SLOTS_MAX = 16;

const hex = (bytes: number): v.GenericSchema<unknown, string> =>
  v.pipe(v.string(), v.regex(new RegExp(`^[0-9a-f]{${2 * bytes}}$`)));

/** An HMAC-SHA256. */
export const macSchema = hex(32);

export const keySlotSchema = v.object({
  /** Identifies the slot for the operator, and is never reused. */
  number: integer(1),
  /**
   * How the key was given. A passphrase in a file opens the slot of the same passphrase when typed, and the reverse.
   */
  kind: v.picklist(['passphrase', 'key-file', 'recovery']),
  created: v.pipe(v.string(), v.isoTimestamp()),
  /** Absent if the key is random, and therefore needs no stretching. */
  argon2id: v.optional(v.object({ memoryKiB: integer(1), passes: integer(1), lanes: integer(1) })),
  salt: hex(32),
  /** The sealed master key. */
  wrapped: hex(60),
});

/**
 * The key that was derived from a secret, with the parameters of the derivation. A daemon can make a slot from it
 * without running Argon2id. `key` is secret.
 */
export const slotKeySchema = v.object({ ...v.pick(keySlotSchema, ['argon2id', 'salt']).entries, key: hex(32) });
export type SlotKey = v.InferOutput<typeof slotKeySchema>;

export const keySlotListSchema = v.object({
  /** The epoch of the leader that wrote the list, or 0 if `init` wrote it. */
  epoch: integer(0),
  /** Increases with each write. */
  version: integer(1),
  /** The highest slot number ever assigned. */
  lastNumber: integer(0),
  slots: v.pipe(v.array(keySlotSchema), v.maxLength(KEY_SLOTS_MAX)),
  /** Authenticates the other fields with the master key. */
  mac: macSchema,
});

export type KeySlot = v.InferOutput<typeof keySlotSchema>;
export type KeySlotList = v.InferOutput<typeof keySlotListSchema>;

/** Positive if `a` is newer than `b`. */
export function compareSlotLists(a: KeySlotList, b: KeySlotList): number {
  return a.epoch - b.epoch || a.version - b.version;
}

/** Returns a text that is equal exactly for equal slots. */
export function slotText({ number, kind, created, argon2id, salt, wrapped }: KeySlot): string {
  const cost = argon2id === undefined ? '-' : `${argon2id.memoryKiB},${argon2id.passes},${argon2id.lanes}`;
  return `${number} ${kind} ${created} ${cost} ${salt} ${wrapped}`;
}

/** Whether the same keys open both lists. */
export function sameSlots(a: KeySlotList, b: KeySlotList): boolean {
  return a.slots.map(slotText).join() === b.slots.map(slotText).join();
}
