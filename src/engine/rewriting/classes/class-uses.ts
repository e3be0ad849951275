/** Searches the index for what still needs a storage class, and adds up the queue of conversions. */
import type { Clock } from '../../../base/async/clock.js';
import { CHANGE_STEP_ROWS } from '../../../base/limits.js';
import type { Row } from '../../../metadata/index/api/index-store.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import { decodeLocationRow, BORROWED, decodeLoan, parseLoanKey } from '../../../metadata/index/schema/blob-rows.js';
import { inodeStorageClass, decodeClassWalk, decodeConversion } from '../../../metadata/index/schema/class-rows.js';
import { decodeInode } from '../../../metadata/index/schema/inode-row.js';
import { decodeUpload } from '../../../metadata/index/schema/object-rows.js';
import { parseNumberKey, tableRange, TABLES } from '../../../metadata/index/schema/tables.js';
import { decodeLocation } from '../../../data/storage/format/location-codec.js';
import type { MetadataStore } from '../../namespace/transactions/metadata-store.js';

type Table = (typeof TABLES)[keyof typeof TABLES];

/** Each table that names classes, with a description of a row that does. */
const USES: readonly (readonly [Table, string, (row: Row) => number | undefined])[] = [
  [TABLES.classWalk, 'a directory is being given this class', (row) => decodeClassWalk(row).storageClass],
  [
    TABLES.inode,
    'files, directories or older versions have this class',
    ({ key, value }) => inodeStorageClass(decodeInode(parseNumberKey(key), value)),
  ],
  [TABLES.upload, 'an unfinished multipart upload has this class', (row) => decodeUpload(row).storageClass],
  [TABLES.conversion, 'data is waiting to be converted to this class', (row) => decodeConversion(row).storageClass],
  [
    TABLES.blob,
    'it holds data that awaits conversion, or that only snapshots or other partitions have',
    ({ value }) => decodeLocation(decodeLocationRow(value)).storageClass,
  ],
  [
    TABLES.borrowed,
    'it holds borrowed data that awaits conversion, or that only snapshots have',
    ({ key, value }) => (parseLoanKey(key)[0] === BORROWED.used ? decodeLoan(value).storageClass : undefined),
  ],
];

async function* decoded<T>(
  metadataStore: MetadataStore,
  clock: Clock,
  table: Table,
  decode: (row: Row) => T,
): AsyncGenerator<T[]> {
  for await (const rows of pages(metadataStore.index, tableRange(table, CHANGE_STEP_ROWS), clock)) {
    yield rows.flatMap((row) => metadataStore.unlessDamaged('a row', () => [decode(row)]) ?? []);
  }
}

/** Returns why a class other than STANDARD is still needed, or undefined if it is not. */
export async function useOfClass(
  metadataStore: MetadataStore,
  clock: Clock,
  number: number,
): Promise<string | undefined> {
  for (const [table, use, classIn] of USES) {
    for await (const numbers of decoded(metadataStore, clock, table, classIn)) {
      if (numbers.includes(number)) return use;
    }
  }
  return undefined;
}

/** What the queue of conversions holds. Data that files share counts once for each. */
export interface Awaiting {
  readonly files: number;
  readonly bytes: number;
}

/**
 * Counts the files and bytes that wait for conversion.
 * @param enough ends the count early when it returns true
 */
export async function countAwaiting(
  metadataStore: MetadataStore,
  clock: Clock,
  enough: (files: number) => boolean,
): Promise<Awaiting> {
  let files = 0;
  let bytes = 0;
  for await (const rows of decoded(metadataStore, clock, TABLES.conversion, decodeConversion)) {
    for (const row of rows) {
      files += Number(row.bytes > 0);
      bytes += row.bytes;
    }
    if (enough(files)) break;
  }
  return { files, bytes };
}
