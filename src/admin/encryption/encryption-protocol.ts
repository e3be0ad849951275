/** The control requests of `ostraka encryption`. They carry only wrapped keys: the command derives keys from passphrases, not the daemon. */
import * as v from 'valibot';
import { keySlotListSchema, macSchema } from '../../base/crypto/key-slot-format.js';

const { lastNumber, slots } = keySlotListSchema.entries;

export const encryptionRequestSchemas = [
  /** → the KeySlotList in force */
  v.strictObject({ verb: v.literal('encryption-slots') }),
  /** Replaces the key slots. The fields are those of `SlotChange`, and `action` is for the audit log. → SlotChangeAnswer */
  v.strictObject({
    verb: v.literal('encryption-change'),
    action: v.picklist(['add-key', 'remove-key', 'change-passphrase', 'replace-recovery-key']),
    base: macSchema,
    lastNumber,
    slots,
    proof: macSchema,
  }),
] as const;

export type EncryptionRequest = v.InferOutput<(typeof encryptionRequestSchemas)[number]>;
export type SlotAction = Extract<EncryptionRequest, { verb: 'encryption-change' }>['action'];

export interface SlotChangeAnswer {
  readonly added_slots: readonly number[];
  readonly removed_slots: readonly number[];
  /** The directories of the members that did not get the change. */
  readonly outdated_disks: readonly string[];
}
