/** What a pool can do with the header of a store because it has the master key. */
import { type StoreHeader, type StoreKey } from './api.js';
import { currentHeader, FORMAT_VERSION, readHeader } from './header.js';
import type { StoreParts } from './parts.js';

function headerWith({ sealer }: StoreParts, { store }: StoreKey, slots: StoreHeader['slots']): StoreHeader {
  return { format: 'ostraka-backup', version: FORMAT_VERSION, id: store, keyCheck: sealer.keyCheck(slots), slots };
}

/**
 * Returns the header in force. If the store has lost it, but has points that the key opens, the pool's copy takes its place.
 * @throws OperatingError as `openStore` does
 */
export async function headerFor(store: StoreParts, key: StoreKey): Promise<StoreHeader> {
  const { objects, sealer, log } = store;
  const current = await currentHeader(objects, sealer);
  if (current !== undefined) return current;
  const slots = key.master === undefined ? [] : key.header?.slots;
  if (slots !== undefined && (await log.load()).points.size > 0) return headerWith(store, key, slots);
  const other = await readHeader(objects);
  if (other === undefined)
    throw objects.failure('ENOENT', 'there is no backup at this address', 'Check the address. If it is on a disk, mount that.');
  if (other.id !== key.store)
    throw objects.failure('EXDEV', 'the address now holds another backup', 'Check the address, or remove the backup and add it again.');
  throw objects.failure('EACCES', 'wrong key for this backup, or its header was altered');
}
