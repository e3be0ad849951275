/** Answers the requests of `ostraka encryption`. */
import type { KeySlot, KeySlotList } from '../../base/crypto/key-slot-format.js';
import { OperatingError } from '../../base/errors.js';
import type { EncryptionRequest, SlotChangeAnswer } from './encryption-protocol.js';
import type { Pool } from '../../pool/pool.js';

function numbersOnlyIn(slots: readonly KeySlot[], others: readonly KeySlot[]): number[] {
  return slots.filter(({ wrapped }) => !others.some((other) => other.wrapped === wrapped)).map(({ number }) => number);
}

export async function handleEncryptionRequest({ keySlots }: Pool, request: EncryptionRequest): Promise<KeySlotList | SlotChangeAnswer> {
  if (keySlots === undefined) throw new OperatingError('EINVAL', 'the pool is not encrypted');
  const before = keySlots.list;
  if (request.verb === 'encryption-slots') return before;
  const outdated = await keySlots.change(request);
  return {
    added_slots: numbersOnlyIn(request.slots, before.slots),
    removed_slots: numbersOnlyIn(before.slots, request.slots),
    outdated_disks: outdated.map(({ directory }) => directory),
  };
}
