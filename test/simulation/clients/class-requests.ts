/**
 * Chooses the operator's requests about storage classes, and checks their result in a calm period. A class never has
 * less parity than the new pool, so every fault that the pool must survive is one that the class must survive.
 */
import { must } from '../../../src/base/assert.js';
import type { Random } from '../../../src/base/async/clock.js';
import type { Pool } from '../../../src/pool/pool.js';
import { tryDecodeLocation } from '../../../src/engine/durability/survey/rows.js';
import type { Row } from '../../../src/metadata/index/api/index-store.js';
import { decodeConversion, inodeStorageClass } from '../../../src/metadata/index/schema/class-rows.js';
import { decodeExtent } from '../../../src/metadata/index/schema/extent-row.js';
import { decodeInode, hasName, ROOT_INO } from '../../../src/metadata/index/schema/inode-row.js';
import { parseExtentKey, parseNumberKey, TABLES } from '../../../src/metadata/index/schema/tables.js';
import type { Rows } from '../world/replicas.js';
import type { ControlRequest, Verb } from '../../../src/admin/operations.js';

const NAMES = ['STANDARD', 'A', 'B'];
const GROUP = 'g';

export const inTable = (rows: Rows, table: number): Row[] =>
  [...rows].flatMap(([key, value]) =>
    parseInt(key.slice(0, 2), 16) === table ? { key: Buffer.from(key, 'hex'), value } : [],
  );

/** @param rows those of the index */
export function chooseClassRequest(
  pool: Pool,
  rows: Rows,
  random: Random,
  parityMin: number,
): ControlRequest<Extract<Verb, `class-${string}`>> {
  const pick = <T>(some: readonly T[]): T => must(some[random.below(some.length)], 'there are some');
  const { defined } = pool.namespace.classes;
  const { members } = pool.diskSet.membership;
  const data = members.filter(({ role, state }) => role === 'data' && state === 'active').map(({ number }) => number);
  const dice = random.below(12);
  if (dice === 0) return { verb: 'class-remove', name: pick(NAMES) };
  if (dice === 1) return { verb: 'class-group', group: '', disks: [String(pick(data))] };
  if (dice === 2) {
    return { verb: 'class-group', group: GROUP, disks: data.filter(() => random.below(5) > 0).map(String) };
  }
  if (dice < 6 || defined.all().length === 1) {
    const grouped = data.filter((disk) => defined.groupOf(disk) === GROUP).length;
    const disks = grouped > parityMin && random.below(2) === 0 ? GROUP : '';
    const count = disks === '' ? data.length : grouped;
    const m = parityMin + Number(count > parityMin + 1 && random.below(3) === 0);
    const code = `${Math.max(1, count - m - random.below(2))}+${m}`;
    return { verb: 'class-define', name: pick(NAMES), code, disks, compression: pick([0, 0, 1]) };
  }
  const named = inTable(rows, TABLES.inode).flatMap(({ key, value }) => {
    const row = decodeInode(parseNumberKey(key), value);
    return hasName(row) ? row.ino : [];
  });
  return { verb: 'class-set', ino: dice < 8 ? ROOT_INO : pick(named), name: pick(defined.names()) };
}

/**
 * Describes an extent whose blob does not have the class, the code and the disks of its file.
 * @param hasSearched only a search finds a blob on the wrong disks, and one that waits for its file to get a name
 */
export function unconvertedExtent({ namespace }: Pool, rows: Rows, hasSearched: boolean): string | undefined {
  const { defined } = namespace.classes;
  const byNumber = (table: number): Map<number, Buffer> =>
    new Map(inTable(rows, table).map(({ key, value }) => [parseNumberKey(key), value]));
  const inodes = byNumber(TABLES.inode);
  const blobs = byNumber(TABLES.blob);
  const queued = inTable(rows, TABLES.conversion).map(decodeConversion);
  const awaitingName = new Set(queued.filter(({ bytes }) => bytes === 0).map(({ ino }) => ino));
  for (const { key, value } of inTable(rows, TABLES.extent)) {
    const { ino } = parseExtentKey(key);
    const extent = decodeExtent(0, value);
    if (extent.kind === 'inline' || (!hasSearched && awaitingName.has(ino))) continue;
    const {
      blob,
      storageClass = 0,
      k,
      m,
      shards,
    } = must(tryDecodeLocation(must(blobs.get(extent.blob), 'a blob')), 'an intact row');
    const inode = inodes.get(ino);
    const row = inode && decodeInode(ino, inode);
    const wanted = defined.get(row !== undefined && row.links > 0 ? inodeStorageClass(row) : storageClass);
    const isOutside =
      hasSearched &&
      wanted.group !== '' &&
      shards.some(({ disk }) => disk !== 0 && defined.groupOf(disk) !== wanted.group);
    if (storageClass !== wanted.number || k !== wanted.k || m !== wanted.m || isOutside) {
      return `inode ${ino} has blob ${blob} of class ${storageClass} (${k}+${m}), which does not match ${JSON.stringify(wanted)}`;
    }
  }
  return undefined;
}
