/** Checks the rows of mirrors, and finds what a transfer has left behind. No repair changes a file that has a name. */
import type { Buffer } from 'node:buffer';
import { tryDecode } from '../../../base/data/bytes.js';
import { plural } from '../../../base/plural.js';
import {
  decodeMirror,
  encodeMirror,
  type Receipt,
  receivedKey,
  mirrorKey,
  type MirrorRow,
} from '../../../metadata/index/schema/mirror-rows.js';
import { decodeSnapshot, snapshotKey } from '../../../metadata/index/schema/snapshot-rows.js';
import { orphanKey, tableRange, TABLES } from '../../../metadata/index/schema/tables.js';
import { isDirectory } from '../../namespace/api/modes.js';
import { dropContent } from '../../namespace/content/content.js';
import { isChanging, SPOOL_SESSION, isStagedRestore } from '../../namespace/transactions/mirror-set.js';
import { surveyInode, scanPages, scanTableRows, type Reading } from '../survey/rows.js';
import type { Census } from './encoding.js';
import type { FindingCollector, IndexRepair } from './finding.js';
import { dropRow } from './repairs.js';

export async function checkMirrors(
  reading: Reading,
  findings: FindingCollector,
  { damaged }: Pick<Census, 'damaged'>,
): Promise<void> {
  const receipts: Receipt[] = [];
  for await (const mirror of scanTableRows(reading, 'replica')) {
    await checkMirror(reading, findings, mirror);
    if (mirror.receipt !== undefined) receipts.push(mirror.receipt);
  }
  await checkReceived(reading, findings);
  // A damaged row may be the one that refers to a spool or needs the bindings.
  if (damaged.has(TABLES.replica)) return;
  await checkSpools(reading, findings, new Set(receipts.flatMap(({ records, data }) => [records, data])));
  if (receipts.every(({ phase }) => phase === 'staging')) await checkBindings(reading, findings);
}

async function checkMirror(reading: Reading, findings: FindingCollector, mirror: MirrorRow): Promise<void> {
  const { directory: ino, receipt } = mirror;
  const row = await surveyInode(reading, ino);
  // The pool discards such a restore by itself.
  if (row === undefined && isStagedRestore(mirror)) return;
  if (row === undefined || (row !== 'damaged' && !isDirectory(row.mode))) {
    const message = `directory ${ino} is recorded as a mirror, but does not exist`;
    return findings.add('replica-stray', { ino }, message, 'the record is removed', forget(ino));
  }
  if (receipt === undefined || receipt.phase === 'cleaning') return;
  if (isChanging(mirror) && !(await isLive(reading, receipt.before))) {
    findings.add(
      'replica-transfer',
      { ino },
      `mirror ${ino} is being changed, but the snapshot of its old state is missing`,
    );
  }
  if (receipt.phase === 'undoing') return;
  for (const spool of [receipt.records, receipt.data]) {
    if (spool === 0 || (await surveyInode(reading, spool)) !== undefined) continue;
    const message = `the transfer into mirror ${ino} has lost what it received (inode ${spool})`;
    if (isChanging(mirror)) return findings.add('replica-transfer', { ino }, message);
    return findings.add(
      'replica-transfer',
      { ino },
      message,
      'the transfer is discarded, and must be sent again',
      discard(ino, spool),
    );
  }
}

/** A damaged row counts, because its repair makes the snapshot live. */
async function isLive({ view }: Reading, id: number): Promise<boolean> {
  const key = snapshotKey(id);
  const value = await view.get(key);
  return value !== undefined && tryDecode(() => decodeSnapshot({ key, value }))?.deleted !== true;
}

function forget(directory: number): IndexRepair {
  return async (change) => {
    change.onCommit(() => change.mirrors.set(directory, undefined));
    return dropRow(mirrorKey(directory))(change);
  };
}

function discard(directory: number, lost: number): IndexRepair {
  return async (change) => {
    const key = mirrorKey(directory);
    const value = await change.get(key);
    const current = value && decodeMirror({ key, value });
    if (current?.receipt?.phase !== 'staging' || (await change.inode(lost)) !== undefined) return false;
    if (isStagedRestore(current)) return forget(directory)(change);
    const row = { ...current, receipt: undefined };
    change.put(key, encodeMirror(row));
    change.onCommit(() => change.mirrors.set(directory, row));
    return true;
  };
}

async function checkReceived(reading: Reading, findings: FindingCollector): Promise<void> {
  for await (const { directory, snapshot } of scanTableRows(reading, 'received')) {
    if ((await reading.view.get(snapshotKey(snapshot))) !== undefined) continue;
    const message = `a received state of directory ${directory} is recorded for snapshot ${snapshot}, which does not exist`;
    const drop = dropRow(receivedKey(directory, snapshot));
    // An earlier stage may have brought the snapshot back.
    const repair: IndexRepair = async (change) =>
      (await change.get(snapshotKey(snapshot))) === undefined && drop(change);
    findings.add('received-stray', {}, message, 'the record is removed', repair);
  }
}

async function checkSpools(reading: Reading, findings: FindingCollector, inUse: ReadonlySet<number>): Promise<void> {
  for await (const [ino, session] of scanTableRows(reading, 'orphan')) {
    const row = session === SPOOL_SESSION && !inUse.has(ino) ? await surveyInode(reading, ino) : undefined;
    // The rules for names report the mark of an inode that is missing or has a name.
    if (typeof row !== 'object' || row.links > 0) continue;
    const message = `inode ${ino} holds ${plural(row.allocatedBytes, 'byte')} of a transfer that no mirror is receiving`;
    findings.add('spool-stray', { ino }, message, 'the data is freed', async (change) => {
      const current = await change.inode(ino);
      if (current?.links !== 0) return false;
      change.delete(orphanKey(ino));
      change.deleteInode(ino);
      change.count(-1, 0);
      await dropContent(change, current);
      return true;
    });
  }
}

/** A transfer may leave a binding for each of its files, so one finding covers a page of them. */
async function checkBindings(reading: Reading, findings: FindingCollector): Promise<void> {
  for await (const rows of scanPages(reading, tableRange(TABLES.binding, Number.MAX_SAFE_INTEGER))) {
    if (rows.length === 0) continue;
    const message = `${plural(rows.length, 'binding belongs', 'bindings belong')} to a transfer that has ended`;
    findings.add('binding-stray', {}, message, 'they are removed', dropBindings(rows.map(({ key }) => key)));
  }
}

function dropBindings(keys: readonly Buffer[]): IndexRepair {
  return async (change) => {
    if (change.mirrors.changing !== undefined) return false;
    for (const key of keys) change.delete(key);
    return true;
  };
}
