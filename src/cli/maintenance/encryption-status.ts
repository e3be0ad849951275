/** `ostraka encryption status`: shows the key slots in the superblocks. It needs no key, and therefore cannot authenticate them. */
import { compareSlotLists, sameSlots, type KeySlotList } from '../../base/crypto/key-slot-format.js';
import { formatMoment } from '../../base/values/moment.js';
import { readEncryptedDisks, slotListsOf } from '../../admin/client/unlock.js';
import { readDefinition } from '../../config/pool-definition.js';
import type { Superblock } from '../../disk/identity/superblock.js';
import type { Context } from '../shared/context.js';

const CIPHER = 'aes-256-gcm';

function stateOf(superblock: Superblock | undefined, newest: KeySlotList | undefined): string {
  if (superblock === undefined) return 'absent';
  if (superblock.keySlots === undefined || newest === undefined) return 'damaged';
  return sameSlots(superblock.keySlots, newest) ? 'current' : 'outdated';
}

export async function showEncryption({ folders, output }: Context, name: string): Promise<void> {
  const definition = await readDefinition(folders, name);
  if (definition.encryption === undefined) {
    output.line(`Pool "${name}" is not encrypted.`);
    output.result({ pool: name, encrypted: false, cipher: null, key_file: null, slots: [], disks: [] });
    return;
  }
  const { keyFile = null } = definition.encryption;
  const superblocks = await readEncryptedDisks(folders, definition);
  const newest = slotListsOf(superblocks).sort(compareSlotLists).at(-1);
  const slots = newest?.slots ?? [];
  const disks = definition.members.map(({ number, id, directory }) => {
    const superblock = superblocks.find(({ diskId }) => diskId === id);
    return { number, path: directory, state: stateOf(superblock, newest) };
  });
  output.line(`Pool "${name}" is encrypted with ${CIPHER.toUpperCase()}.`);
  if (keyFile !== null) output.line(`Commands unlock it with ${keyFile}.`);
  output.line();
  output.table(
    ['SLOT', 'KIND', 'CREATED', 'DERIVATION'],
    slots.map(({ number, kind, created, argon2id: cost }) => [
      String(number),
      kind,
      formatMoment(Date.parse(created)),
      cost === undefined ? 'HKDF' : `Argon2id, ${cost.memoryKiB / 1024} MiB, ${cost.passes} passes`,
    ]),
  );
  for (const { number, path, state } of disks)
    if (state === 'absent') output.warning(`disk ${number} is absent, and may hold older key slots: ${path}`);
    else if (state !== 'current') output.warning(`the key slots of disk ${number} are ${state}. Run: ostraka check ${name} --repair`);
  output.result({
    pool: name,
    encrypted: true,
    cipher: CIPHER,
    key_file: keyFile,
    slots: slots.map(({ number, kind, created, argon2id: cost }) => ({
      number,
      kind,
      created,
      derivation: cost === undefined ? 'hkdf' : 'argon2id',
      memory_bytes: cost === undefined ? null : cost.memoryKiB * 1024,
      passes: cost?.passes ?? null,
    })),
    disks,
  });
}
