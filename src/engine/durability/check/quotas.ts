/**
 * Checks the rules for quotas: each quota belongs to a directory, every inode below that directory is marked with it,
 * and its usage matches those inodes. While a quota is still being counted, marks and parent quotas are in flux, so
 * only the usage is checked. The usage of an owner quota must be the sum of the owner's inodes, as far as they are
 * counted.
 */
import { plural } from '../../../base/plural.js';
import type { Dirent } from '../../../metadata/index/schema/dirent-row.js';
import { INODE_HAD_NAMES, type InodeRow, ROOT_INO } from '../../../metadata/index/schema/inode-row.js';
import type { QuotaRow, OwnerId, OwnerQuotaRow } from '../../../metadata/index/schema/quota-row.js';
import { TABLES } from '../../../metadata/index/schema/tables.js';
import { isDirectory } from '../../namespace/api/modes.js';
import { charged, isCounted, listQuotaOwners, ownerTitle } from '../../namespace/transactions/owner-quotas.js';
import { Quotas } from '../../namespace/transactions/quotas.js';
import type { Census } from './encoding.js';
import type { FindingCollector } from './finding.js';
import { changeInode } from './repairs.js';
import { dirents, surveyInode, inodes, scanTableRows, type Reading } from '../survey/rows.js';

interface Usage {
  inodes: number;
  bytes: number;
}

export async function checkQuotas(
  reading: Reading,
  findings: FindingCollector,
  { damaged }: Pick<Census, 'damaged'>,
): Promise<void> {
  const quotas = new Quotas();
  for await (const [quota, row] of scanTableRows(reading, 'quota')) quotas.set(quota, row);
  for (const [quota, { state }] of quotas.all()) {
    const inode = await surveyInode(reading, quota);
    if (state !== 'clearing' && (inode === undefined || (inode !== 'damaged' && !isDirectory(inode.mode)))) {
      stray(findings, quota);
    }
  }
  // The sums are meaningless if some inode rows are damaged.
  if (!damaged.has(TABLES.inode)) {
    await checkCounts(reading, findings, quotas);
    await checkOwnerQuotas(reading, findings);
  }
  const rows = quotas.all().map(([, row]) => row);
  if (rows.some(({ state }) => state === 'counting')) return;
  await checkMarks(reading, findings, quotas);
}

function stray(findings: FindingCollector, quota: number): void {
  const message = `there is a quota for directory ${quota}, which does not exist`;
  findings.add('quota-stray', { ino: quota }, message, 'the quota is removed', async (change) => {
    if (change.quotas.get(quota) === undefined) return false;
    change.quotas.put(quota, undefined);
    return true;
  });
}

/**
 * Checks that each quota's usage is the sum of its inodes, and that no inode is marked with a quota that does not
 * exist.
 */
async function checkCounts(reading: Reading, findings: FindingCollector, quotas: Quotas): Promise<void> {
  const counted = new Map<number, Usage>(quotas.all().map(([quota]) => [quota, { inodes: 0, bytes: 0 }]));
  for await (const { row } of inodes(reading)) {
    if (row === undefined || row.quota === 0) continue;
    if (quotas.get(row.quota) === undefined) wrongMark(findings, row, 0);
    for (const [quota] of quotas.chain(row.quota)) {
      const usage = counted.get(quota);
      if (usage === undefined) continue;
      usage.inodes++;
      usage.bytes += row.allocatedBytes;
    }
  }
  for (const [quota, row] of quotas.all()) {
    const { inodes: usedInodes, bytes: usedBytes } = counted.get(quota) ?? { inodes: 0, bytes: 0 };
    if (row.usedInodes === usedInodes && row.usedBytes === usedBytes) continue;
    const mismatch = `shows ${plural(row.usedInodes, 'inode')} and ${plural(row.usedBytes, 'byte')} in use, but should show ${usedInodes} and ${usedBytes}`;
    findings.add(
      'quota-count',
      { ino: quota },
      `the quota of directory ${quota} ${mismatch}`,
      'the usage is corrected',
      async (change) => {
        const current = change.quotas.get(quota);
        if (current === undefined) return false;
        change.quotas.put(quota, { ...current, usedInodes, usedBytes });
        return true;
      },
    );
  }
}

async function checkOwnerQuotas(reading: Reading, findings: FindingCollector): Promise<void> {
  const stored = new Map<OwnerId, OwnerQuotaRow>();
  const rows = scanTableRows(reading, 'ownerQuota');
  for await (const [owner, row] of rows) stored.set(owner, row);
  if (stored.size === 0) return;
  const counted = new Map([...stored].map(([owner, row]) => [owner, { ...row, usedBytes: 0, usedInodes: 0 }]));
  for await (const { row } of inodes(reading)) {
    if (row === undefined) continue;
    for (const owner of listQuotaOwners(row)) {
      const quota = counted.get(owner);
      if (quota !== undefined && isCounted(quota, row.ino)) counted.set(owner, charged(quota, row, 1));
    }
  }
  for (const [owner, row] of stored) {
    const { usedInodes, usedBytes } = counted.get(owner) ?? row;
    if (row.usedInodes === usedInodes && row.usedBytes === usedBytes) continue;
    const shown = `${plural(row.usedInodes, 'inode')} and ${plural(row.usedBytes, 'byte')}`;
    const message = `the quota of ${ownerTitle(owner)} shows ${shown} in use, but should show ${usedInodes} and ${usedBytes}`;
    findings.add('quota-count', {}, message, 'the usage is corrected', async (change) => {
      const current = change.ownerQuotas.get(owner);
      if (current === undefined) return false;
      change.ownerQuotas.put(owner, { ...current, countFrom: row.countFrom, usedInodes, usedBytes });
      return true;
    });
  }
}

function wrongMark(findings: FindingCollector, row: InodeRow, wanted: number): void {
  const message = `inode ${row.ino} is charged to quota ${row.quota} instead of ${wanted}`;
  findings.add(
    'quota-mark',
    { ino: row.ino },
    message,
    'it is charged to the right quota',
    changeInode(row, { quota: wanted }),
  );
}

/** Checks that every inode is charged to the nearest quota above it. */
async function checkMarks(reading: Reading, findings: FindingCollector, quotas: Quotas): Promise<void> {
  const isSet = (ino: number): boolean => (quotas.get(ino)?.state ?? 'clearing') !== 'clearing';
  const root = await surveyInode(reading, ROOT_INO);
  if (typeof root === 'object') checkMark(findings, quotas, root, isSet(ROOT_INO) ? ROOT_INO : 0);
  let parent: { readonly ino: number; readonly quota: number | undefined } | undefined;
  for await (const dirent of dirents(reading)) {
    if (quotas.size === 0) return;
    if (parent?.ino !== dirent.parent) {
      parent = { ino: dirent.parent, quota: await quotaIn(reading, dirent.parent, isSet) };
    }
    if (parent.quota !== undefined) await checkEntry(reading, findings, quotas, dirent, parent.quota, isSet);
  }
}

/**
 * Returns the quota that applies in a directory, or undefined if no path leads to the root, which other rules report.
 */
async function quotaIn(
  reading: Reading,
  directory: number,
  isSet: (ino: number) => boolean,
): Promise<number | undefined> {
  const seen = new Set<number>();
  for (let at = directory; ;) {
    if (isSet(at)) return at;
    if (at === ROOT_INO) return 0;
    const row = seen.has(at) ? undefined : await surveyInode(reading, at);
    if (typeof row !== 'object') return undefined;
    seen.add(at);
    at = row.parent;
  }
}

async function checkEntry(
  reading: Reading,
  findings: FindingCollector,
  quotas: Quotas,
  { ino, parent }: Dirent,
  outer: number,
  isSet: (ino: number) => boolean,
): Promise<void> {
  const row = await surveyInode(reading, ino);
  if (typeof row !== 'object') return;
  const isDir = isDirectory(row.mode);
  // The rules for names must first settle which parent is right.
  if (isDir && row.parent !== parent) return;
  const quota = isDir && isSet(ino) ? quotas.get(ino) : undefined;
  // A file that has or had several names may be charged to the quota of any of them.
  if (isDir || (row.links <= 1 && (row.flags & INODE_HAD_NAMES) === 0)) {
    checkMark(findings, quotas, row, quota === undefined ? outer : ino);
  }
  if (quota !== undefined && quotas.effective(quota.parent) !== outer) wrongParent(findings, ino, quota, outer);
}

function checkMark(findings: FindingCollector, quotas: Quotas, row: InodeRow, wanted: number): void {
  if (row.quota !== 0 && quotas.get(row.quota) === undefined) return;
  if (quotas.effective(row.quota) !== wanted) wrongMark(findings, row, wanted);
}

function wrongParent(findings: FindingCollector, quota: number, { parent }: QuotaRow, wanted: number): void {
  const message = `the quota of directory ${quota} is charged to quota ${parent} instead of ${wanted}`;
  findings.add('quota-parent', { ino: quota }, message, 'it is charged to the right quota', async (change) => {
    if (change.quotas.get(quota)?.parent !== parent) return false;
    change.quotas.moveBelow(quota, wanted);
    return true;
  });
}
