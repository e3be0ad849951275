/**
 * The first pass of a check verifies that every row of every table can be decoded, and takes a census. `checkCounters`
 * later compares the census with the pool's counters. A repair removes damaged rows that follow from other rows, and
 * the rules that then miss them rebuild them.
 */
import { Buffer } from 'node:buffer';
import { DecodeError, tryDecode } from '../../../base/data/bytes.js';
import { plural } from '../../../base/plural.js';
import { parseDirent } from '../../../metadata/index/schema/dirent-row.js';
import { decodeInode } from '../../../metadata/index/schema/inode-row.js';
import { decodePart, decodeUpload, uploadPartsId } from '../../../metadata/index/schema/object-rows.js';
import type { Row } from '../../../metadata/index/api/index-store.js';
import { KeyReader } from '../../../metadata/index/kv/keys.js';
import { countersKey, parseNumberKey, TABLES } from '../../../metadata/index/schema/tables.js';
import { findTableTraits } from '../../../metadata/index/schema/traits.js';
import { decodeVersion } from '../../../metadata/index/schema/version-rows.js';
import { decodeCounters, type Counters } from '../../../metadata/index/schema/work-rows.js';
import { chooseRowRemedy } from './damaged-rows.js';
import type { FindingCollector } from './finding.js';
import { scanPages, type Reading, verifyRow } from '../survey/rows.js';

/** No pool has allocated this many inodes, so a larger number is a damaged key. */
const INO_MAX = 2 ** 48;

/** What the first pass learned. */
export interface Census {
  readonly rows: number;
  readonly inodes: number;
  readonly blobs: number;
  readonly usedBytes: number;
  readonly highestIno: number;
  /**
   * The highest inode number in any row. A new file must not reuse it, or it would inherit the remains of a lost file.
   */
  readonly highestNumber: number;
  /** The tables that have rows. */
  readonly tables: ReadonlySet<number>;
  /** Tables in which rows are damaged. */
  readonly damaged: ReadonlySet<number>;
}

export async function checkEncoding(reading: Reading, findings: FindingCollector): Promise<Census> {
  const tables = new Set<number>();
  const damaged = new Set<number>();
  const unknown = new Map<number, number>();
  let rows = 0;
  let inodes = 0;
  let blobs = 0;
  let usedBytes = 0;
  let highestIno = 0;
  let highestNumber = 0;
  for await (const page of scanPages(reading, {
    start: Buffer.from([0]),
    end: Buffer.from([0xff]),
    limit: Number.MAX_SAFE_INTEGER,
  })) {
    for (const row of page) {
      rows++;
      const tag = row.key[0] ?? 0;
      tables.add(tag);
      if (tag === TABLES.blob) blobs++;
      if (findTableTraits(row.key) === undefined) unknown.set(tag, (unknown.get(tag) ?? 0) + 1);
      highestNumber = Math.max(highestNumber, numberIn(row));
      // The counters have a rule of their own.
      if (tag === TABLES.counters) continue;
      if (tag === TABLES.inode) {
        const ino = tryDecode(() => parseNumberKey(row.key));
        const inode = ino === undefined ? undefined : tryDecode(() => decodeInode(ino, row.value));
        inodes++;
        if (inode !== undefined && inode.version <= INO_MAX) highestNumber = Math.max(highestNumber, inode.version);
        usedBytes += inode?.allocatedBytes ?? 0;
        highestIno = Math.max(highestIno, ino ?? 0);
      }
      try {
        verifyRow(row);
      } catch (error) {
        if (!(error instanceof DecodeError)) throw error;
        damaged.add(tag);
        damagedRow(findings, tag, row.key, error.message);
      }
    }
  }
  for (const [tag, count] of unknown) {
    findings.add(
      'row-unknown',
      {},
      `${plural(count, 'row belongs', 'rows belong')} to a table that this version does not know (tag ${tag}); the table is ignored`,
    );
  }
  return { rows, inodes, blobs, usedBytes, highestIno, highestNumber, tables, damaged };
}

/** Returns the largest inode number in a row, or 0 if there is none or it cannot be read. */
function numberIn(row: Row): number {
  const tag = row.key[0] ?? 0;
  if (findTableTraits(row.key)?.byInode !== true) return 0;
  const numbers = [tryDecode(() => new KeyReader(row.key).number())];
  if (tag === TABLES.dirent) numbers.push(tryDecode(() => parseDirent(row).ino));
  if (tag === TABLES.upload) numbers.push(tryDecode(() => uploadPartsId(decodeUpload(row))));
  // The ids of versions come from the same counter.
  if (tag === TABLES.version) numbers.push(tryDecode(() => decodeVersion(row).order));
  if (tag === TABLES.part) numbers.push(tryDecode(() => decodePart(row).ino));
  return Math.max(0, ...numbers.map((number = 0) => (number <= INO_MAX ? number : 0)));
}

function damagedRow(findings: FindingCollector, table: number, key: Buffer, reason: string): void {
  const what = `a row of the index table "${findTableTraits(key)?.title ?? '?'}" (key ${key.toString('hex')}) is damaged: ${reason}`;
  const ino = table === TABLES.inode ? tryDecode(() => parseNumberKey(key)) : undefined;
  const place = ino === undefined ? {} : { ino };
  const remedy = chooseRowRemedy(key);
  findings.add('row-damaged', place, what, remedy?.repair, remedy?.apply);
}

/** Checks the pool's counters against the census. */
export async function checkCounters({ view }: Reading, findings: FindingCollector, census: Census): Promise<void> {
  // A pool that was never mounted.
  if (census.inodes === 0) return;
  const row = await view.get(countersKey());
  const counters = row === undefined ? undefined : tryDecode(() => decodeCounters(row));
  const { inodes, usedBytes, highestNumber } = census;
  const nextIno = highestNumber + 1;
  if (counters === undefined) {
    findings.add(
      'next-inode',
      {},
      `the counters of the pool ${row === undefined ? 'are missing' : 'are damaged'}`,
      `the counters are set to ${plural(inodes, 'inode')} and ${plural(usedBytes, 'byte')}, and the next inode number to ${nextIno}`,
      async (change) => {
        change.counters = { inodes, usedBytes, nextIno };
        return true;
      },
    );
  } else if (counters.nextIno <= highestNumber) {
    findings.add(
      'next-inode',
      {},
      `the next inode number is ${counters.nextIno}, but number ${highestNumber} is already in use`,
      `the next inode number is set to ${nextIno}`,
      async (change) => {
        const before = change.counters;
        change.counters = { ...before, nextIno: Math.max(nextIno, before.nextIno) };
        return true;
      },
    );
  }
  // The sums are meaningless if some inode rows are damaged.
  if (counters === undefined || census.damaged.has(TABLES.inode)) return;
  const exact: Counters = { ...counters, inodes, usedBytes };
  if (counters.inodes === exact.inodes && counters.usedBytes === exact.usedBytes) return;
  findings.add(
    'counters',
    {},
    `the pool's counters show ${plural(counters.inodes, 'inode')} and ${plural(counters.usedBytes, 'byte')}, but should show ${exact.inodes} and ${exact.usedBytes}`,
    'the counters are corrected',
    async (change) => {
      change.counters = { ...change.counters, inodes: exact.inodes, usedBytes: exact.usedBytes };
      return true;
    },
  );
}
