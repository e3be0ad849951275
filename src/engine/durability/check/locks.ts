/**
 * Checks that the table of locked entries agrees with the inodes. Each row is compared with its inode and with the rows
 * below that.
 */
import { lockedEntryKey, parseLockedEntryKey, type LockedEntry } from '../../../metadata/index/schema/lock-rows.js';
import { featureKey } from '../../../metadata/index/schema/pool-rows.js';
import { TABLES } from '../../../metadata/index/schema/tables.js';
import { LockedEntries, expectedLockedEntry, sameEntry } from '../../namespace/transactions/locked-entries.js';
import { surveyInode, inodes, scanTableKeys, type Reading } from '../survey/rows.js';
import type { Census } from './encoding.js';
import type { FindingCollector, IndexRepair } from './finding.js';

export async function checkLocks(
  reading: Reading,
  findings: FindingCollector,
  { damaged }: Pick<Census, 'damaged'>,
): Promise<void> {
  const { view } = reading;
  // Damaged rows are removed first.
  if (damaged.has(TABLES.lockedEntry)) return;
  for await (const entry of scanTableKeys(reading, TABLES.lockedEntry, parseLockedEntryKey)) {
    const row = await surveyInode(reading, entry.ino);
    if (row === 'damaged' || sameEntry(await expectedLockedEntry(view, row), entry)) continue;
    const message = `directory ${entry.directory} records a lock that inode ${entry.ino} does not have`;
    findings.add('lock-stray', { ino: entry.ino }, message, 'the record is removed', corrected(entry, false));
  }
  if ((await view.get(featureKey('locks'))) === undefined) return;
  for await (const { row } of inodes(reading)) {
    const entry = await expectedLockedEntry(view, row);
    if (entry === undefined || (await view.get(lockedEntryKey(entry))) !== undefined) continue;
    const message = `the lock on or below inode ${entry.ino} is not recorded in its directory, which could therefore be renamed`;
    findings.add('lock-missing', { ino: entry.ino }, message, 'the lock is recorded', corrected(entry, true));
  }
}

/** Adds or removes a row, and corrects the directories above it. */
function corrected(entry: LockedEntry, exists: boolean): IndexRepair {
  return async (change) => {
    const isRight = sameEntry(await expectedLockedEntry(change, await change.inode(entry.ino)), entry);
    if (isRight !== exists || ((await change.get(lockedEntryKey(entry))) !== undefined) === exists) return false;
    const entries = new LockedEntries(change, (ino) => change.inode(ino));
    await entries.write(entry, exists);
    await entries.update();
    return true;
  };
}
