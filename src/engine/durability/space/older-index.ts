/**
 * The rules for an index that a recovery or an import has taken back in time (I14). A newer index may have known more
 * data, and handed out more numbers.
 *
 *   recovery ─▶ undecided: no data from before it is freed, and nothing expires ──`recover --discard-unknown`──▶
 *   decided
 */
import { DecodeError, tryDecode } from '../../../base/data/bytes.js';
import type { IndexStore, Row, Transaction } from '../../../metadata/index/api/index-store.js';
import {
  decodeSetting,
  encodeSetting,
  keepUnknownKey,
  restoredEpoch,
  restoredKey,
  unverifiedLoansEpoch,
} from '../../../metadata/index/schema/pool-rows.js';
import { countersKey } from '../../../metadata/index/schema/tables.js';
import { decodeCounters, encodeCounters } from '../../../metadata/index/schema/work-rows.js';

/**
 * The numbers that a recovery skips for each epoch. New voters begin 4,096 epochs later, which skips 2^30 numbers. All
 * epochs together stay within the 2^38 inode numbers that snapshots can show.
 */
const NUMBERS_PER_EPOCH = 2 ** 18;

/**
 * Returns the epoch before which blobs without a row are kept: 0 if the operator discarded them, undefined if there was
 * no recovery.
 * @throws DecodeError
 */
export async function keptEpoch(index: Pick<IndexStore, 'get'>): Promise<number | undefined> {
  const row = await index.get(keepUnknownKey());
  if (row === undefined) return undefined;
  const epoch = Number(decodeSetting(row));
  if (!Number.isSafeInteger(epoch)) {
    throw new DecodeError('the index row that protects the data kept by a recovery is damaged');
  }
  return epoch;
}

/**
 * Works like `keptEpoch`, and also covers the blobs that another partition may have borrowed without this index
 * knowing.
 */
export async function protectedEpoch(index: Pick<IndexStore, 'get'>): Promise<number | undefined> {
  const kept = await keptEpoch(index);
  const unverified = await unverifiedLoansEpoch(index);
  return unverified > (kept ?? 0) ? unverified : kept;
}

/**
 * Returns the epoch of the recovery about which the operator has not decided yet, or 0. A damaged marker protects all
 * epochs.
 */
export async function undecidedEpoch(index: Pick<IndexStore, 'get'>): Promise<number> {
  if ((await index.get(restoredKey())) === undefined) return 0;
  return (await tryDecode(async () => (await keptEpoch(index)) ?? 0)) ?? Number.MAX_SAFE_INTEGER;
}

/**
 * The rows that say which numbers have been handed out. A restore does not delete them, and passes the export's to
 * `restoreNumbering`.
 */
export const NUMBERING: readonly Buffer[] = [countersKey(), restoredKey()];

/** Writes the counters of an export, but continues the numbers of the index that it replaces if that is further. */
export async function restoreNumbering(tx: Transaction, rows: readonly Row[]): Promise<void> {
  const exported = { get: (key: Uint8Array) => rows.find((row) => row.key.equals(key))?.value };
  const value = exported.get(countersKey());
  const present = await tx.get(countersKey());
  const [older, newer] = [value, present].map((row) => row && tryDecode(() => decodeCounters(row)));
  const olderEpoch = await restoredEpoch(exported);
  const newerEpoch = newer === undefined ? 0 : await restoredEpoch(tx);
  const epoch = Math.max(olderEpoch, newerEpoch);
  const advanced = (nextIno: number, since: number): number => nextIno + (epoch - since) * NUMBERS_PER_EPOCH;
  tx.put(restoredKey(), encodeSetting(String(epoch)));
  if (value === undefined) {
    tx.delete(countersKey());
  } else if (older === undefined || newer === undefined) {
    tx.put(countersKey(), value);
  } else {
    const nextIno = Math.max(advanced(older.nextIno, olderEpoch), advanced(newer.nextIno, newerEpoch));
    tx.put(countersKey(), encodeCounters({ ...older, nextIno }));
  }
}

/**
 * Makes the index undecided, and moves the counter of inode, version, upload and snapshot ids past those that a newer
 * index may have used. The distance depends on the epoch, so two recoveries from the same backup get different numbers.
 * Blob and segment ids contain the epoch.
 */
export async function markRestored(tx: Transaction, epoch: number): Promise<void> {
  const skipped = Math.max(0, epoch - (await restoredEpoch(tx))) * NUMBERS_PER_EPOCH;
  const row = await tx.get(countersKey());
  // `check` repairs damaged counters. An index without them has no root yet, whose number is fixed.
  const counters = row && tryDecode(() => decodeCounters(row));
  if (counters !== undefined) {
    tx.put(countersKey(), encodeCounters({ ...counters, nextIno: counters.nextIno + skipped }));
  }
  tx.put(restoredKey(), encodeSetting(String(epoch)));
  tx.put(keepUnknownKey(), encodeSetting(String(epoch)));
}
