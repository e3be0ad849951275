/**
 * Replaces the rows of the index with those of an export, in bounded transactions. A marker row is durable before the
 * first row is deleted, and stays until the recovery has finished. The daemon does not serve a pool that has the
 * marker, so an interrupted restore must be repeated and is never used half done.
 */
import { Buffer } from 'node:buffer';
import type { Clock } from '../../../base/async/clock.js';
import { CHANGE_STEP_BYTES, CHANGE_STEP_ROWS } from '../../../base/limits.js';
import type { ExportReader } from '../../../metadata/index/export.js';
import type { IndexStore, Row } from '../../../metadata/index/api/index-store.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import {
  cleanStopKey,
  encodeSetting,
  featureKey,
  isOperatorSetting,
  keepUnknownKey,
  lastPassesKey,
  lastSearchKey,
  restoringKey,
  SETTING_ROWS_MAX,
  settingRange,
  findSettingsRevision,
  operatorKey,
  tokensKey,
  unstatedLoansKey,
  unverifiedLoansKey,
} from '../../../metadata/index/schema/pool-rows.js';
import { revokedKey } from '../../../metadata/index/schema/revocation-rows.js';
import { parseFreeKey, tableRange, TABLES } from '../../../metadata/index/schema/tables.js';
import { markRestored, NUMBERING, restoreNumbering } from '../space/older-index.js';
import type { DiskSet } from '../../../data/disk/disk-set.js';
import { readSuperblock } from '../../../data/disk/identity/superblock-file.js';
import { refuse } from '../../../base/errors.js';
import { ignoreAsUnknown } from '../../../base/expected-errors.js';

/** Rows that describe only the moment of the export, and are not restored. */
const TRANSIENT: readonly Buffer[] = [cleanStopKey(), restoringKey(), revokedKey()];

export interface IndexRestoreOptions {
  readonly index: IndexStore;
  readonly clock: Pick<Clock, 'yield'>;
  /** Called with the number of rows restored so far. */
  readonly progress: (rows: number) => void;
}

/** Whether a restore is running or was interrupted. */
export async function isRestoring(index: Pick<IndexStore, 'get'>): Promise<boolean> {
  return (await index.get(restoringKey())) !== undefined;
}

/**
 * Replaces the rows of the index, and resolves with the number of rows restored.
 * @param reader an export that the caller has already verified
 */
export async function restoreRows(
  { index, clock, progress }: IndexRestoreOptions,
  reader: ExportReader,
): Promise<number> {
  const { position } = await index.transact(async (tx) => {
    tx.put(restoringKey(), encodeSetting('yes'));
  });
  await index.durable(position);
  await clear(index, clock);
  let count = 0;
  let waiting: Row[] = [];
  let bytes = 0;
  const numbering: Row[] = [];
  const settings: Row[] = [];
  const put = async (): Promise<void> => {
    const rows = waiting;
    waiting = [];
    bytes = 0;
    await index.transact(async (tx) => {
      for (const { key, value } of rows) tx.put(key, value);
    });
    count += rows.length;
    progress(count);
    await clock.yield();
  };
  for await (const rows of reader.rows()) {
    for (const row of rows) {
      if (!wanted(row)) continue;
      if (isOperatorSetting(row) && settings.length < SETTING_ROWS_MAX) {
        settings.push(row);
        continue;
      }
      if (NUMBERING.some((key) => key.equals(row.key))) {
        numbering.push(row);
        continue;
      }
      waiting.push(row);
      bytes += row.key.length + row.value.length;
      if (bytes >= CHANGE_STEP_BYTES || waiting.length >= CHANGE_STEP_ROWS * 4) await put();
    }
  }
  await put();
  await index.transact((tx) => restoreNumbering(tx, numbering));
  await restoreSettings(index, settings);
  await index.durable();
  return count + settings.length + numbering.length;
}

/**
 * A restore takes the files back in time, but not the settings: the export's replace the pool's only if they are newer.
 */
async function restoreSettings(index: IndexStore, exported: readonly Row[]): Promise<void> {
  const newer = findSettingsRevision(exported) > findSettingsRevision(await index.scan(settingRange(SETTING_ROWS_MAX)));
  await index.transact(async (tx) => {
    for (const { key, value } of exported) {
      if (newer || (await tx.get(key)) === undefined) tx.put(key, value);
    }
  });
}

/**
 * Whether a row is restored. Free rows for places that a move had vacated are not, because a shard may be found in such
 * a place now. If none is, the search for stranded records frees it.
 */
function wanted({ key }: Row): boolean {
  if (TRANSIENT.some((each) => each.equals(key))) return false;
  return key[0] !== TABLES.free || parseFreeKey(key).serial === 0;
}

async function clear(index: IndexStore, clock: Pick<Clock, 'yield'>): Promise<void> {
  const kept = [restoringKey(), ...NUMBERING];
  for await (const rows of pages(
    index,
    { start: Buffer.from([0]), end: Buffer.from([0xff]), limit: CHANGE_STEP_ROWS },
    clock,
  )) {
    await index.transact(async (tx) => {
      for (const row of rows) {
        if (!kept.some((key) => key.equals(row.key)) && !isOperatorSetting(row)) tx.delete(row.key);
      }
    });
  }
}

/**
 * Whether the partition has ever lent or borrowed. The superblocks know that even if the index is older than the first
 * loan.
 * @throws OperatingError EIO if no superblock can be read, because a wrong "no" would leave the loans unverified
 */
export async function hasHadLoans(diskSet: DiskSet): Promise<boolean> {
  const superblocks = await Promise.all(
    diskSet.members().flatMap(({ disk }) => (disk ? readSuperblock(disk).catch(ignoreAsUnknown) : [])),
  );
  if (superblocks.every((superblock) => superblock === undefined)) {
    refuse('EIO', 'no disk has a readable superblock', 'Check the disks, and repeat the recovery.');
  }
  return superblocks.some((superblock) => superblock?.features?.includes('loans'));
}

/**
 * Ends the sessions of a cluster's mounts, because an older index lacks their later locks and receipts. A mount that is
 * still running then gets a new session, and so learns that it has lost its locks and writes.
 */
async function endMountSessions(index: IndexStore): Promise<void> {
  for await (const rows of pages(index, tableRange(TABLES.mount, CHANGE_STEP_ROWS))) {
    await index.transact(async (tx) => {
      for (const { key } of rows) tx.delete(key);
    });
    await index.durable();
  }
}

/**
 * Removes the marker, so that the pool can be served under the rules of older-index.ts. Every kind of recovery must end
 * here.
 */
export async function finishRestore(index: IndexStore, epoch: number, hadLoans = false): Promise<void> {
  await endMountSessions(index);
  const { position } = await index.transact(async (tx) => {
    tx.delete(restoringKey());
    // An older index may hold a token or a password that was revoked later.
    tx.delete(tokensKey());
    tx.delete(operatorKey());
    await markRestored(tx, epoch);
    if (hadLoans || (await tx.get(featureKey('loans'))) !== undefined) {
      for (const key of [unverifiedLoansKey(), unstatedLoansKey()]) tx.put(key, encodeSetting(String(epoch)));
    }
  });
  await index.durable(position);
}

/**
 * Accepts a restored index, which may then free the data that the recovery kept. The index still records that there was
 * a recovery, because an offline disk may hold shards that the rows need. Resolves with true if data was being kept.
 */
export async function discardUnknown(index: IndexStore): Promise<boolean> {
  const nothing = encodeSetting('0');
  const { value, position } = await index.transact(async (tx) => {
    const row = await tx.get(keepUnknownKey());
    if (row === undefined || row.equals(nothing)) return false;
    tx.put(keepUnknownKey(), nothing);
    // Without this row, the next start searches for stranded records.
    tx.delete(cleanStopKey());
    tx.delete(lastSearchKey());
    tx.delete(lastPassesKey());
    return true;
  });
  await index.durable(position);
  return value;
}
