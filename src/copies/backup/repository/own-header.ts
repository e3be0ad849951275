/** What a pool can do with the header of a repository because it has the master key. */
import { Buffer } from 'node:buffer';
import { must } from '../../../base/assert.js';
import { KEY_SLOTS_MAX, type KeySlot, type SlotKey } from '../../../base/crypto/key-slot-format.js';
import { wrapSlot } from '../../../base/crypto/key-slots.js';
import { PoolKeys } from '../../../base/crypto/pool-keys.js';
import { ignoreCodes, ignoreAsUnknown } from '../../../base/expected-errors.js';
import { isDirectoryAddress } from '../../../data/disk/object/directory-address.js';
import type { RepositoryHeader, RepositoryKey } from './api.js';
import {
  currentHeader,
  FORMAT_VERSION,
  headerProblems,
  readHeader,
  removeEarlierHeaders,
  repairHeader,
  headerRevision,
} from './header.js';
import type { RepositoryDependencies } from './dependencies.js';

function headerWith(
  { sealer }: RepositoryDependencies,
  { store }: RepositoryKey,
  slots: RepositoryHeader['slots'],
): RepositoryHeader {
  return { format: 'ostraka-backup', version: FORMAT_VERSION, id: store, keyCheck: sealer.keyCheck(slots), slots };
}

/**
 * Returns the header in force. If the repository has lost it, but has points that the key opens, the pool's copy takes
 * its place.
 * @throws OperatingError as `openRepository` does
 */
export async function loadRepositoryHeader(
  store: RepositoryDependencies,
  key: RepositoryKey,
  needsSlot = true,
): Promise<RepositoryHeader> {
  const { objects, sealer, log } = store;
  const current = await currentHeader(objects, sealer);
  // A copy of the repository from before a change of the key must not bring the old key back unnoticed.
  if (current !== undefined) {
    if (key.slot === undefined || key.slot.number <= headerRevision(current)) return current;
    return headerWith(store, key, [key.slot]);
  }

  const slots = key.slot === undefined ? [] : [key.slot];
  const canReplace = slots.length > 0 || key.master === undefined || !needsSlot;
  if (canReplace && (await log.load()).points.size > 0) return headerWith(store, key, slots);
  const other = await readHeader(objects);
  if (other === undefined && isDirectoryAddress(objects.address)) {
    throw objects.failure(
      'ENXIO',
      `the directory ${objects.address} is empty, so its disk may not be mounted`,
      'Mount the disk. Nothing was written.',
    );
  }

  if (other === undefined) {
    throw objects.failure('ENOENT', 'there is no backup at this address', 'Check the bucket and the prefix.');
  }
  if (other.id !== key.store) {
    throw objects.failure(
      'EXDEV',
      'the address now holds another backup',
      'Check the address, and that the right disk is mounted. To use what is there now, add the backup with --replace.',
    );
  }
  throw objects.failure('EACCES', 'wrong key for this backup, or its header was altered');
}

/** Deletes the headers of earlier keys, unless the change was interrupted before the pool recorded it. */
export async function finishKeyChange(
  { objects }: RepositoryDependencies,
  key: RepositoryKey,
  header: RepositoryHeader,
): Promise<void> {
  if (header.slots.some(({ wrapped }) => wrapped === key.slot?.wrapped)) await removeEarlierHeaders(objects, header);
}

/**
 * Writes the next revision of the header, reads it back, has the pool record it, and only then deletes the earlier
 * ones.
 * @throws OperatingError E2BIG if too many earlier keys cannot be deleted
 */
export async function rewriteHeaderKey(
  store: RepositoryDependencies,
  key: RepositoryKey,
  slotKey: SlotKey,
  record: (key: RepositoryKey) => Promise<void>,
): Promise<{ readonly slot: KeySlot; readonly oldKeyOpens: boolean }> {
  const { objects, sealer } = store;
  const old = await loadRepositoryHeader(store, key, false);
  await finishKeyChange(store, key, old);
  // A header that is damaged or missing is about to be written again.
  const present = await readHeader(objects).catch(ignoreCodes('EBADMSG', 'ENOTEMPTY'));
  if (present !== undefined && present.slots.length >= KEY_SLOTS_MAX) {
    throw objects.failure(
      'E2BIG',
      `the repository still holds ${KEY_SLOTS_MAX} keys`,
      'Wait until their retention ends, or allow deleting.',
    );
  }

  const keys = new PoolKeys(Buffer.from(must(key.master, 'the repository is encrypted'), 'hex'));
  const slot = wrapSlot(store, keys, key.store, { ...slotKey, number: headerRevision(old) + 1, kind: 'key-file' });
  const header = headerWith(store, key, [slot]);
  await repairHeader(objects, header);

  const problems = await headerProblems(objects, header);
  const readBack = problems.length === 0 ? await currentHeader(objects, sealer) : undefined;
  if (readBack?.keyCheck !== header.keyCheck) {
    throw objects.failure(
      'EIO',
      'the header with the new key does not read back',
      'Keep both keys, and run the command again.',
    );
  }

  await record({ ...key, slot });
  const areRemoved = await removeEarlierHeaders(objects, header).catch(ignoreAsUnknown);
  return { slot, oldKeyOpens: areRemoved !== true };
}
