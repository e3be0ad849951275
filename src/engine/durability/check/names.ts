/**
 * Checks the rules for names: directory entries and their listing order, directories, link counts, unlinked open files,
 * extended attributes and symbolic links. Links are counted for a bounded range of inodes at a time, with one pass over
 * all entries for each range.
 */
import { Buffer } from 'node:buffer';
import { LRUCache } from 'lru-cache';
import { tryDecode } from '../../../base/data/bytes.js';
import { decodeDirent, decodeOrder, type Dirent } from '../../../metadata/index/schema/dirent-row.js';
import { INODE_HAS_XATTRS, type InodeRow, ROOT_INO } from '../../../metadata/index/schema/inode-row.js';
import { XATTRS_GENERATION } from '../../../metadata/index/schema/snapshot-rows.js';
import {
  direntKey,
  direntRange,
  inodeKey,
  orderKey,
  orderRange,
  orphanKey,
  parseNumberKey,
  parseOrderKey,
  parseXattrKey,
  symlinkKey,
  TABLES,
  xattrRange,
  garbageKey,
} from '../../../metadata/index/schema/tables.js';
import { preallocationKey } from '../../../metadata/index/schema/preallocation-row.js';
import { versionLinkKey } from '../../../metadata/index/schema/version-rows.js';
import { fileType, isDirectory, S_IFDIR, S_IFLNK } from '../../namespace/api/modes.js';
import { dropXattrs } from '../../namespace/content/content.js';
import { CHECK_INODES_MAX } from '../limits.js';
import type { FindingCollector } from './finding.js';
import { adopt, changeInode, dropRow, findInodeNames, removeName, rewriteName } from './repairs.js';
import {
  dirents,
  surveyInode,
  inodes,
  scanTableKeys,
  orders,
  Peeked,
  scanTableRows,
  type Order,
  type Reading,
} from '../survey/rows.js';

const REMOVED = 'the entry is removed';
/** The directories that are remembered to be in no loop, so that a walk upwards ends at one. They take a few MiB. */
const LOOPLESS_DIRECTORIES_MAX = 65_536;

/** Quotes a name for display. */
function shown(name: string): string {
  return JSON.stringify(Buffer.from(name, 'latin1').toString('utf8'));
}

export async function checkNames(reading: Reading, findings: FindingCollector, highestIno: number): Promise<void> {
  if ((await surveyInode(reading, ROOT_INO)) === undefined) {
    if (highestIno > 0) findings.add('root-missing', { ino: ROOT_INO }, 'the root directory is missing');
    return;
  }
  await checkDirents(reading, findings);
  await checkOrders(reading, findings);
  for (let first = 0; first <= highestIno; first += CHECK_INODES_MAX) {
    await checkLinks(reading, findings, first, Math.min(CHECK_INODES_MAX, highestIno + 1 - first));
  }
  await checkAttachedRows(reading, findings);
}

async function checkDirents(reading: Reading, findings: FindingCollector): Promise<void> {
  let parent: { ino: number; row: InodeRow | 'damaged' | undefined } | undefined;
  for await (const dirent of dirents(reading)) {
    if (parent?.ino !== dirent.parent) parent = { ino: dirent.parent, row: await surveyInode(reading, dirent.parent) };
    const { row } = parent;
    const place = { parent: dirent.parent, name: dirent.name, ino: dirent.ino };
    const name = `entry ${shown(dirent.name)}`;
    if (row === 'damaged') continue;
    if (row === undefined || !isDirectory(row.mode)) {
      const what = row === undefined ? 'does not exist' : 'is not a directory';
      const repair = `${REMOVED}; if its file has no other name, the file is moved to /lost+found`;
      findings.add(
        'dirent-parent',
        place,
        `${name} is in inode ${dirent.parent}, which ${what}`,
        repair,
        removeName(dirent),
      );
      continue;
    }
    await checkTarget(reading, findings, dirent);
    const value = await reading.view.get(orderKey(dirent.parent, dirent.cookie));
    const order = value === undefined ? undefined : tryDecode(() => decodeOrder(value));
    if (order?.ino === dirent.ino && order.name === dirent.name && order.type === dirent.type) continue;
    const message = `${name} of directory ${dirent.parent} is missing from the directory's listing`;
    findings.add(
      'order-missing',
      place,
      message,
      'the entry is added to the listing',
      rewriteName(dirent, dirent.type),
    );
  }
}

async function checkTarget(reading: Reading, findings: FindingCollector, dirent: Dirent): Promise<void> {
  const { parent, name, ino, type } = dirent;
  const place = { parent, name, ino };
  const what = `entry ${shown(name)} of directory ${parent}`;
  const row = await surveyInode(reading, ino);
  if (row === 'damaged') return;
  if (row === undefined) {
    findings.add(
      'dirent-dangling',
      place,
      `${what} points to inode ${ino}, which does not exist`,
      REMOVED,
      removeName(dirent),
    );
    return;
  }
  if (fileType(row.mode) !== type) {
    findings.add(
      'dirent-type',
      place,
      `${what} has a different file type than its inode ${ino}`,
      'the type of the entry is corrected',
      rewriteName(dirent, fileType(row.mode)),
    );
  }
  if (!isDirectory(row.mode) || row.parent === parent) {
    if (ino === ROOT_INO) {
      findings.add('directory-names', place, `${what} points to the root directory`, REMOVED, removeName(dirent));
    }
    return;
  }
  if (ino === ROOT_INO || (await isNamedIn(reading, row.parent, ino))) {
    findings.add('directory-names', place, `${what} is a second name of directory ${ino}`, REMOVED, removeName(dirent));
  } else {
    findings.add(
      'directory-parent',
      place,
      `directory ${ino} is in directory ${parent}, but its parent is recorded as ${row.parent}`,
      'the parent is corrected',
      changeInode(row, { parent }),
    );
  }
}

/**
 * Whether a directory has an entry for this inode. It scans the directory, so it is called only for suspect entries.
 */
async function isNamedIn(reading: Reading, parent: number, ino: number): Promise<boolean> {
  for await (const dirent of dirents(reading, direntRange(parent, 1000))) {
    if (dirent.ino === ino) return true;
  }
  return false;
}

async function checkOrders(reading: Reading, findings: FindingCollector): Promise<void> {
  let parent: { ino: number; row: InodeRow | 'damaged' | undefined } | undefined;
  for await (const order of orders(reading)) {
    if (parent?.ino !== order.parent) {
      parent = { ino: order.parent, row: await surveyInode(reading, order.parent) };
      if (typeof parent.row === 'object') await checkNextCookie(reading, findings, parent.row);
    }
    const value = await reading.view.get(direntKey(order.parent, order.name));
    const dirent = value === undefined ? undefined : tryDecode(() => decodeDirent(value));
    if (dirent?.cookie === order.cookie) continue;
    const place = { parent: order.parent, name: order.name, ino: order.ino };
    const what = `directory ${order.parent} lists ${shown(order.name)}`;
    // If the entry itself is lost or damaged, the listing has enough to restore it.
    const restorable =
      dirent === undefined && typeof parent.row === 'object' && (await surveyInode(reading, order.ino)) !== undefined;
    if (restorable) {
      findings.add(
        'order-stray',
        place,
        `${what}, which cannot be looked up`,
        'the entry is restored',
        restoreName(order),
      );
    } else {
      findings.add(
        'order-stray',
        place,
        `${what}, which ${dirent === undefined ? 'does not exist' : 'is already listed at another position'}`,
        'the name is removed from that position of the listing',
        dropRow(orderKey(order.parent, order.cookie)),
      );
    }
  }
}

function restoreName({ parent, name, ino, type, cookie }: Order): ReturnType<typeof dropRow> {
  return async (change) => {
    const value = await change.get(direntKey(parent, name));
    if (value !== undefined && tryDecode(() => decodeDirent(value)) !== undefined) return false;
    change.putDirent(parent, name, { ino, type, cookie });
    return true;
  };
}

async function checkNextCookie({ view }: Reading, findings: FindingCollector, directory: InodeRow): Promise<void> {
  const { ino, nextCookie } = directory;
  const range = orderRange(ino, 0, 1);
  const last = (await view.scan({ ...range, reverse: true }))[0];
  const key = last === undefined ? undefined : tryDecode(() => parseOrderKey(last.key).cookie);
  if (key === undefined || key < nextCookie) return;
  findings.add(
    'next-cookie',
    { ino },
    `directory ${ino} would give its next entry a listing position that is already in use`,
    'the next position is set after the last one in use',
    changeInode(directory, { nextCookie: key + 1 }),
  );
}

/** Counts names and entries for the inodes first … first + count - 1. */
async function checkLinks(reading: Reading, findings: FindingCollector, first: number, count: number): Promise<void> {
  const links = new Uint32Array(count);
  const entries = new Uint32Array(count);
  /** The number of names of each inode, capped at 255. */
  const names = new Uint8Array(count);
  for await (const { parent, ino, type } of dirents(reading)) {
    const target = ino - first;
    const folder = parent - first;
    if (target >= 0 && target < count) {
      links[target] = (links[target] ?? 0) + 1;
      names[target] = Math.min(255, (names[target] ?? 0) + 1);
    }
    if (folder < 0 || folder >= count) continue;
    entries[folder] = (entries[folder] ?? 0) + 1;
    if (type === S_IFDIR) links[folder] = (links[folder] ?? 0) + 1;
  }
  // The row of a part of a multipart upload, or of an older version, is the only link of its inode.
  for (const hidden of [scanTableRows(reading, 'part'), scanTableRows(reading, 'version')]) {
    for await (const { ino } of hidden) {
      const target = ino - first;
      if (target < 0 || target >= count) continue;
      links[target] = (links[target] ?? 0) + 1;
      names[target] = Math.min(255, (names[target] ?? 0) + 1);
    }
  }
  const start = inodeKey(first);
  const loopless = new LRUCache<number, true>({ max: LOOPLESS_DIRECTORIES_MAX });
  for await (const { row } of inodes(reading, { start, end: inodeKey(first + count), limit: 1000 })) {
    if (row === undefined) continue;
    const at = row.ino - first;
    await checkInode(reading, findings, row, loopless, {
      links: links[at] ?? 0,
      entries: entries[at] ?? 0,
      names: names[at] ?? 0,
    });
  }
}

async function checkInode(
  reading: Reading,
  findings: FindingCollector,
  row: InodeRow,
  loopless: LRUCache<number, true>,
  counted: { links: number; entries: number; names: number },
): Promise<void> {
  const { ino } = row;
  const isDir = isDirectory(row.mode);
  if (isDir && row.size !== counted.entries) {
    findings.add(
      'directory-size',
      { ino },
      `directory ${ino} has an entry count of ${row.size}, but it should be ${counted.entries}`,
      'the count is corrected',
      changeInode(row, { size: counted.entries }),
    );
  }
  if (isDir && counted.names > 1) {
    findings.add(
      'directory-names',
      { ino },
      `directory ${ino} has ${counted.names} names`,
      'all names but one are removed',
      keepOneName(row),
    );
  }
  const orphan = (await reading.view.get(orphanKey(ino))) !== undefined;
  if (counted.names === 0 && orphan && row.links === 0 && !isDir) return;
  if (counted.names === 0 && ino !== ROOT_INO) {
    // `checkVersions` first tries to restore the row of an older version.
    if ((await reading.view.get(versionLinkKey(ino))) !== undefined) return;
    findings.add('no-name', { ino }, `inode ${ino} has no name`, `it is linked as /lost+found/#${ino}`, adopt(ino));
    return;
  }
  let links = counted.links;
  // A directory's "." is a link to it, and so is the root's "..".
  if (isDir) links += ino === ROOT_INO ? 2 : 1;
  if (row.links !== links) {
    findings.add(
      'links',
      { ino },
      `inode ${ino} has a link count of ${row.links}, but it should be ${links}`,
      'the count is corrected',
      changeInode(row, { links }),
    );
  }
  if (isDir && ino !== ROOT_INO) await checkReach(reading, findings, row, loopless);
}

function keepOneName({ ino, parent }: InodeRow): ReturnType<typeof dropRow> {
  return async (change) => {
    let kept = false;
    let removed = false;
    for (const dirent of await findInodeNames(change, parent, ino)) {
      if (kept) removed = (await removeName(dirent)(change)) || removed;
      kept = true;
    }
    return removed;
  };
}

/**
 * Detects a loop of directories that is detached from the root. Only the member with the lowest inode number reports
 * it.
 */
async function checkReach(
  reading: Reading,
  findings: FindingCollector,
  row: InodeRow,
  loopless: LRUCache<number, true>,
): Promise<void> {
  // The loop is Floyd's cycle detection.
  const passed = [row.ino];
  let slow = row.ino;
  let fast = row.ino;
  let lowest = row.ino;
  const up = async (ino: number): Promise<number | undefined> => {
    const at = ino === ROOT_INO ? undefined : await surveyInode(reading, ino);
    return typeof at === 'object' && at.ino !== ROOT_INO ? at.parent : undefined;
  };
  for (;;) {
    for (let step = 0; step < 2; step++) {
      const next = await up(fast);
      if (next === undefined || loopless.has(next)) {
        for (const ino of passed) loopless.set(ino, true);
        return;
      }
      passed.push(next);
      fast = next;
      lowest = Math.min(lowest, next);
      if (fast === row.ino) {
        if (lowest === row.ino) loopFound(findings, row);
        return;
      }
    }
    slow = (await up(slow)) ?? slow;
    // The loop is further up and does not include this directory. One of its members reports it.
    if (slow === fast) return;
  }
}

function loopFound(findings: FindingCollector, { ino, parent }: InodeRow): void {
  const message = `directory ${ino} is its own ancestor, so no path leads to it`;
  findings.add('directory-loop', { ino }, message, 'the directory is moved to /lost+found', async (change) => {
    const [dirent] = await findInodeNames(change, parent, ino);
    return dirent !== undefined && removeName(dirent)(change);
  });
}

/**
 * Checks the rows that are attached to inodes: extended attributes, symbolic link targets, preallocations and markers
 * of unlinked open files.
 */
async function checkAttachedRows(reading: Reading, findings: FindingCollector): Promise<void> {
  const xattrs = await Peeked.of(scanTableKeys(reading, TABLES.xattr, (key) => parseXattrKey(key).ino));
  const symlinks = await Peeked.of(scanTableKeys(reading, TABLES.symlink, parseNumberKey));
  const orphans = await Peeked.of(scanTableKeys(reading, TABLES.orphan, parseNumberKey));
  const preallocations = await Peeked.of(scanTableKeys(reading, TABLES.preallocation, parseNumberKey));
  const before = async (ino: number): Promise<void> => {
    while (xattrs.current !== undefined && xattrs.current < ino) {
      await strayXattr(reading, findings, xattrs.current);
      await xattrs.advance();
    }
    while (symlinks.current !== undefined && symlinks.current < ino) {
      findings.add(
        'symlink-stray',
        { ino: symlinks.current },
        `there is a symbolic link target for inode ${symlinks.current}, which does not exist`,
        'the target is removed',
        dropRow(symlinkKey(symlinks.current)),
      );
      await symlinks.advance();
    }
    while (orphans.current !== undefined && orphans.current < ino) {
      strayOrphan(findings, orphans.current, 'does not exist');
      await orphans.advance();
    }
    while (preallocations.current !== undefined && preallocations.current < ino) {
      strayPreallocation(findings, preallocations.current);
      await preallocations.advance();
    }
  };
  for await (const { ino, row } of inodes(reading)) {
    await before(ino);
    const hasXattrs = xattrs.current === ino;
    while (xattrs.current === ino) await xattrs.advance();
    const hasTarget = symlinks.current === ino;
    if (hasTarget) await symlinks.advance();
    const isOrphan = orphans.current === ino;
    if (isOrphan) await orphans.advance();
    if (preallocations.current === ino) await preallocations.advance();
    if (row === undefined) continue;
    if (isOrphan && row.links > 0) strayOrphan(findings, ino, 'has a name');
    if (fileType(row.mode) === S_IFLNK && !hasTarget) {
      findings.add('symlink-missing', { ino }, `the target of symbolic link ${ino} is lost`);
    }
    if (hasXattrs === ((row.flags & INODE_HAS_XATTRS) !== 0)) continue;
    const flags = row.flags ^ INODE_HAS_XATTRS;
    const what = hasXattrs
      ? 'has extended attributes, but is flagged as having none'
      : 'is flagged as having extended attributes, but has none';
    findings.add('xattr-flag', { ino }, `inode ${ino} ${what}`, 'the flag is corrected', changeInode(row, { flags }));
  }
  await before(Infinity);
}

async function strayXattr({ view }: Reading, findings: FindingCollector, ino: number): Promise<void> {
  if ((await view.get(garbageKey(ino, XATTRS_GENERATION))) !== undefined) return;
  const message = `there is an extended attribute for inode ${ino}, which does not exist`;
  findings.add('xattr-stray', { ino }, message, 'the attribute is removed', async (tx) => {
    if ((await tx.get(inodeKey(ino))) !== undefined || (await tx.scan(xattrRange(ino, 1))).length === 0) return false;
    await dropXattrs(tx, ino);
    return true;
  });
}

function strayPreallocation(findings: FindingCollector, ino: number): void {
  const message = `space is reserved for inode ${ino}, which does not exist`;
  findings.add('preallocation-stray', { ino }, message, 'the reservation is removed', dropRow(preallocationKey(ino)));
}

function strayOrphan(findings: FindingCollector, ino: number, why: string): void {
  findings.add(
    'orphan-stray',
    { ino },
    `inode ${ino} is marked as an unlinked open file, but ${why}`,
    'the mark is removed',
    dropRow(orphanKey(ino)),
  );
}
