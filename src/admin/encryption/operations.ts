/**
 * The operations on key slots. They carry only wrapped keys. The command derives the key from a passphrase itself, so
 * these requests never contain one.
 */
import * as v from 'valibot';
import { type KeySlot, keySlotListSchema, macSchema } from '../../base/crypto/key-slot-format.js';
import { about, type Infer, count, texts } from '../../base/data/schemas.js';
import { refuse } from '../../base/errors.js';
import type { PoolKeySlots } from '../../data/disk/pool-key-slots.js';
import type { Pool } from '../../pool/pool.js';
import { operation } from '../api/operation.js';

function numbersOnlyIn(slots: readonly KeySlot[], others: readonly KeySlot[]): number[] {
  return slots.filter(({ wrapped }) => !others.some((other) => other.wrapped === wrapped)).map(({ number }) => number);
}

const slotsOf = ({ keySlots }: Pool): PoolKeySlots => keySlots ?? refuse('EINVAL', 'the pool is not encrypted');

const { lastNumber, slots } = keySlotListSchema.entries;
const action = about(
  'The kind of change to the key slots, for the audit log.',
  v.picklist(['add-key', 'remove-key', 'change-passphrase', 'replace-recovery-key']),
);
/** The kind of a change to the key slots. */
export type SlotAction = Infer<typeof action>;

export const encryptionOperations = [
  operation({
    name: 'encryption-slots',
    summary: 'Show the key slots in force',
    route: 'one',
    access: 'named',
    changes: false,
    discloses: true,
    request: {},
    answer: keySlotListSchema,
    run: ({ pool }) => slotsOf(pool).list,
  }),
  operation({
    name: 'encryption-change',
    summary: 'Replace the key slots, with a proof that the caller has the master key',
    route: 'one',
    access: 'named',
    changes: true,
    // `base` is the MAC of the list that the caller has seen. The change is refused if the list has changed since.
    request: { action, base: macSchema, lastNumber, slots, proof: macSchema },
    answer: v.object({
      added_slots: v.array(count),
      removed_slots: v.array(count),
      outdated_disks: about('The directories of the members that did not get the change.', texts),
    }),
    audit: { answer: ['added_slots', 'removed_slots'], as: (request) => `encryption-${request.action}` },
    async run({ pool }, request) {
      const before = slotsOf(pool).list.slots;
      const outdated = await slotsOf(pool).change(request);
      return {
        added_slots: numbersOnlyIn(request.slots, before),
        removed_slots: numbersOnlyIn(before, request.slots),
        outdated_disks: outdated.map(({ directory }) => directory),
      };
    },
  }),
];
