/**
 * Reads decoded rows from a view of the index, a page at a time. Rows that cannot be decoded are skipped here, and
 * `checkEncoding` reports each of them once. A damaged row is never mistaken for a missing one.
 */
import { tryDecode } from '../../../base/data/bytes.js';
import type { BlobId } from '../../../base/data/ids.js';
import type { Location } from '../../../base/data/location.js';
import { KiB } from '../../../base/limits.js';
import type { IndexView, IndexRange, Row } from '../../../metadata/index/api/index-store.js';
import { keyAfter } from '../../../metadata/index/kv/keys.js';
import {
  decodeLocationRow,
  decodeLoan,
  parseLoanKey,
  borrowedRange,
} from '../../../metadata/index/schema/blob-rows.js';
import { decodeOrder, type OrderRow, parseDirent, type Dirent } from '../../../metadata/index/schema/dirent-row.js';
import { decodeExtent, type Extent } from '../../../metadata/index/schema/extent-row.js';
import { decodeInode, type InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { decodeSavedRow } from '../../../metadata/index/schema/snapshot-rows.js';
import {
  extentKey,
  inodeKey,
  parseBlobKey,
  parseExtentKey,
  parseNumberKey,
  parseOrderKey,
  tableRange,
  TABLES,
} from '../../../metadata/index/schema/tables.js';
import { type Decoded, tableDecoder, type TableName, findTableTraits } from '../../../metadata/index/schema/traits.js';
import { decodeLocation } from '../../../data/storage/format/location-codec.js';
import { borrowedLocation } from '../../namespace/transactions/locations.js';

/** The memory that a page should take. */
const PAGE_BYTES = 256 * KiB;
/** The largest rows may follow the smallest, and a page of this many then takes a few megabytes. */
const PAGE_ROWS_MAX = 128;
const PAGE_ROWS_MIN = 8;

export type TableTag = (typeof TABLES)[keyof typeof TABLES];

/** The view that a check reads, and the function with which it yields to other work. */
export interface Reading {
  readonly view: Pick<IndexView, 'get' | 'scan'>;
  /** Called after each page with the number of its rows. It may throw to end the check. */
  readonly pause: (rows: number) => Promise<void>;
}

/** Yields all rows of a range, in pages of bounded memory. */
export async function* scanPages(
  { view, pause }: Reading,
  range: IndexRange,
): AsyncGenerator<readonly Row[], void, undefined> {
  let { start } = range;
  let limit = Math.min(PAGE_ROWS_MAX, range.limit);
  for (;;) {
    const rows = await view.scan({ ...range, start, limit });
    yield rows;
    await pause(rows.length);
    const last = rows.at(-1);
    if (last === undefined || rows.length < limit) return;
    start = keyAfter(last.key);
    const bytes = rows.reduce((sum, { key, value }) => sum + key.length + value.length, 0);
    limit = Math.max(PAGE_ROWS_MIN, Math.min(PAGE_ROWS_MAX, Math.floor((PAGE_BYTES * rows.length) / bytes)));
  }
}

/** Decodes the location in a row of the table `blob` or `free`. Returns undefined if the row is damaged. */
export function tryDecodeLocation(value: Uint8Array): Location | undefined {
  return tryDecode(() => decodeLocation(decodeLocationRow(value)));
}

async function* decoded<T>(
  reading: Reading,
  range: IndexRange,
  decode: (row: Row) => T,
): AsyncGenerator<T, void, undefined> {
  for await (const rows of scanPages(reading, range)) {
    for (const row of rows) {
      const value = tryDecode(() => decode(row));
      if (value !== undefined) yield value;
    }
  }
}

/** A decoded row of the table that orders a directory's entries. */
export interface Order extends OrderRow {
  readonly parent: number;
  readonly cookie: number;
}

/** An extent, with the inode and the generation of the content that it belongs to. */
export interface ContentExtent {
  readonly ino: number;
  readonly generation: number;
  readonly extent: Extent;
}

/** An inode that exists. `row` is undefined if its row is damaged. */
export interface FoundInode {
  readonly ino: number;
  readonly row: InodeRow | undefined;
}

export interface BlobRow {
  readonly blob: BlobId;
  readonly location: Location | undefined;
}

const all = (table: TableTag): IndexRange => tableRange(table, PAGE_ROWS_MAX);

/** Yields the directory entries, by directory and name. */
export const dirents = (reading: Reading, range = all(TABLES.dirent)): AsyncGenerator<Dirent> =>
  decoded(reading, range, parseDirent);

/** Yields the rows that order the entries of each directory for listing. */
export const orders = (reading: Reading): AsyncGenerator<Order> =>
  decoded(reading, all(TABLES.order), ({ key, value }) => ({ ...parseOrderKey(key), ...decodeOrder(value) }));

/** Yields the inodes. One whose row is damaged is yielded without a row. */
export const inodes = (reading: Reading, range = all(TABLES.inode)): AsyncGenerator<FoundInode> =>
  decoded(reading, range, ({ key, value }) => {
    const ino = parseNumberKey(key);
    return { ino, row: tryDecode(() => decodeInode(ino, value)) };
  });

/** Yields the extents of all inodes from `firstIno` on. */
export const extents = (reading: Reading, firstIno = 0): AsyncGenerator<ContentExtent> =>
  decoded(reading, { ...all(TABLES.extent), start: extentKey(firstIno, 0, 0) }, ({ key, value }) => {
    const { ino, generation, offset } = parseExtentKey(key);
    return { ino, generation, extent: decodeExtent(offset, value) };
  });

/** Yields the blobs. One whose row is damaged is yielded without a location. */
export const blobs = (reading: Reading, range = all(TABLES.blob)): AsyncGenerator<BlobRow> =>
  decoded(reading, range, ({ key, value }) => ({
    blob: parseBlobKey(key),
    location: tryDecodeLocation(value),
  }));

/** Yields the blobs that this partition borrows, and either uses or is returning. */
export const borrowedBlobs = (reading: Reading, part: 'used' | 'returning'): AsyncGenerator<BlobRow> =>
  decoded(reading, borrowedRange(part, PAGE_ROWS_MAX), ({ key, value }) => {
    const [, blob] = parseLoanKey(key);
    return { blob, location: tryDecode(() => borrowedLocation(blob, decodeLoan(value))) };
  });

export const scanTableRows = <Name extends TableName>(reading: Reading, table: Name): AsyncGenerator<Decoded<Name>> =>
  decoded(reading, all(TABLES[table]), tableDecoder(table));

/** Yields the parsed keys of a table and ignores the values. */
export const scanTableKeys = <T>(reading: Reading, table: TableTag, parse: (key: Uint8Array) => T): AsyncGenerator<T> =>
  decoded(reading, all(table), ({ key }) => parse(key));

/** Returns an inode's row, 'damaged' if the row cannot be decoded, or undefined if there is none. */
export async function surveyInode(
  { view }: Pick<Reading, 'view'>,
  ino: number,
): Promise<InodeRow | 'damaged' | undefined> {
  const value = await view.get(inodeKey(ino));
  return value === undefined ? undefined : (tryDecode(() => decodeInode(ino, value)) ?? 'damaged');
}

/** A sorted stream with one row of lookahead, for merging it with another stream. */
export class Peeked<T> {
  current: T | undefined;
  readonly #rows: AsyncGenerator<T>;

  constructor(rows: AsyncGenerator<T>) {
    this.#rows = rows;
  }

  async advance(): Promise<void> {
    const next = await this.#rows.next();
    this.current = next.done === true ? undefined : next.value;
  }

  static async of<T>(rows: AsyncGenerator<T>): Promise<Peeked<T>> {
    const peeked = new Peeked(rows);
    await peeked.advance();
    return peeked;
  }
}

/** Decodes a row and all that it encloses. It accepts any row of a later version's table. @throws DecodeError */
export function verifyRow(row: Row): true {
  const traits = findTableTraits(row.key);
  traits?.decode(row);
  const location = traits?.location?.(row);
  if (location !== undefined) decodeLocation(location);
  if (row.key[0] !== TABLES.savedRow) return true;
  const { key, value } = decodeSavedRow(row);
  return value === undefined || verifyRow({ key, value });
}
