/**
 * Reads decoded rows from a view of the index, a page at a time. Rows that cannot be decoded are skipped here, and `checkEncoding` reports
 * each of them once. A damaged row is never mistaken for a missing one.
 */
import { attempt } from '../../base/data/bytes.js';
import type { BlobId } from '../../base/data/ids.js';
import type { Location } from '../../base/data/location.js';
import { KiB } from '../../base/limits.js';
import type { IndexView, Range, Row } from '../../index/api/index-store.js';
import { keyAfter, KeyReader } from '../../index/kv/keys.js';
import { decodeAccessKey, decodeUser, decodeDeletedUser, decodeGroup, decodePolicy, decodeRole } from '../../index/schema/account-rows.js';
import { decodeProvider, decodeTrustPolicy } from '../../index/schema/sso-rows.js';
import {
  decodeEndangered,
  decodeLocationRow,
  decodeReferences,
  BORROWED,
  decodeLoan,
  parseLoanKey,
  borrowedRange,
} from '../../index/schema/blob-rows.js';
import { decodeBytes, decodeDirent, decodeOrder, type DirentRow, type OrderRow } from '../../index/schema/dirent-row.js';
import { decodeExtent, type Extent } from '../../index/schema/extent-row.js';
import { decodeInode, type InodeRow } from '../../index/schema/inode-row.js';
import { decodeBucket, decodeLayoutRow } from '../../index/schema/bucket-rows.js';
import { decodeClass, decodeClassWalk, decodeConversion, decodeDiskGroup } from '../../index/schema/class-rows.js';
import { decodeCopies } from '../../index/schema/dedup-rows.js';
import { parseLockedEntryKey } from '../../index/schema/lock-rows.js';
import { decodeObject, decodeObjectParts, decodePart, decodeUpload } from '../../index/schema/object-rows.js';
import { decodeEvent, decodeEventWalk, decodeReplication, decodeTarget, parseQueuedKey } from '../../index/schema/outbox-rows.js';
import { decodeOwnerQuota, parseOwnerQuotaKey, decodeQuota } from '../../index/schema/quota-row.js';
import { decodeReceived, decodeMirror } from '../../index/schema/mirror-rows.js';
import { decodeDiskOut, decodeSetting } from '../../index/schema/pool-rows.js';
import {
  decodeSavedRange,
  decodeSavedRow,
  decodeSnapshot,
  decodeSnapshotTotals,
  parseChangeKey,
  parseContentKey,
} from '../../index/schema/snapshot-rows.js';
import {
  inodeKey,
  parseBlobKey,
  parseExtentKey,
  parseFreeKey,
  parseGarbageKey,
  parseNumberKey,
  parseOrderKey,
  parseStagedBlobKey,
  parseQuotaWalkKey,
  parseXattrKey,
  tableRange,
  TABLES,
} from '../../index/schema/tables.js';
import { decodeVersion, decodeVersionLink } from '../../index/schema/version-rows.js';
import { decodeCounters, decodeNumber, decodeWriteBack } from '../../index/schema/work-rows.js';
import { decodeLocation } from '../../storage/format/location-codec.js';
import { borrowedLocation } from '../../namespace/transactions/locations.js';

/** The memory that a page should take. */
const PAGE_BYTES = 256 * KiB;
/** The largest rows may follow the smallest, and a page of this many then takes a few megabytes. */
const PAGE_ROWS_MAX = 128;
const PAGE_ROWS_MIN = 8;

export type Table = (typeof TABLES)[keyof typeof TABLES];

/** The view that a check reads, and the function with which it yields to other work. */
export interface Reading {
  readonly view: Pick<IndexView, 'get' | 'scan'>;
  /** Called after each page with the number of its rows. It may throw to end the check. */
  readonly pause: (rows: number) => Promise<void>;
}

/** Yields all rows of a range, in pages of bounded memory. */
export async function* pagesOf({ view, pause }: Reading, range: Range): AsyncGenerator<readonly Row[], void, undefined> {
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
export function locationIn(value: Uint8Array): Location | undefined {
  return attempt(() => decodeLocation(decodeLocationRow(value)));
}

async function* decoded<T>(reading: Reading, range: Range, decode: (row: Row) => T): AsyncGenerator<T, void, undefined> {
  for await (const rows of pagesOf(reading, range))
    for (const row of rows) {
      const value = attempt(() => decode(row));
      if (value !== undefined) yield value;
    }
}

export interface Dirent extends DirentRow {
  readonly parent: number;
  readonly name: string;
}

export function parseDirent({ key, value }: Row): Dirent {
  const reader = new KeyReader(key);
  return { parent: reader.number(), name: reader.restText(), ...decodeDirent(value) };
}

export interface Order extends OrderRow {
  readonly parent: number;
  readonly cookie: number;
}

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

const all = (table: Table): Range => tableRange(table, PAGE_ROWS_MAX);

export const dirents = (reading: Reading, range = all(TABLES.dirent)): AsyncGenerator<Dirent> => decoded(reading, range, parseDirent);

export const orders = (reading: Reading): AsyncGenerator<Order> =>
  decoded(reading, all(TABLES.order), ({ key, value }) => ({ ...parseOrderKey(key), ...decodeOrder(value) }));

export const inodes = (reading: Reading, range = all(TABLES.inode)): AsyncGenerator<FoundInode> =>
  decoded(reading, range, ({ key, value }) => {
    const ino = parseNumberKey(key);
    return { ino, row: attempt(() => decodeInode(ino, value)) };
  });

export const extents = (reading: Reading): AsyncGenerator<ContentExtent> =>
  decoded(reading, all(TABLES.extent), ({ key, value }) => {
    const { ino, generation, offset } = parseExtentKey(key);
    return { ino, generation, extent: decodeExtent(offset, value) };
  });

export const blobs = (reading: Reading, range = all(TABLES.blob)): AsyncGenerator<BlobRow> =>
  decoded(reading, range, ({ key, value }) => ({
    blob: parseBlobKey(key),
    location: locationIn(value),
  }));

export const borrowedBlobs = (reading: Reading, part: 'used' | 'returning'): AsyncGenerator<BlobRow> =>
  decoded(reading, borrowedRange(part, PAGE_ROWS_MAX), ({ key, value }) => {
    const [, blob] = parseLoanKey(key);
    return { blob, location: attempt(() => borrowedLocation(blob, decodeLoan(value))) };
  });

export const rowsOf = <T>(reading: Reading, table: Table, decode: (row: Row) => T): AsyncGenerator<T> =>
  decoded(reading, all(table), decode);

/** Yields the parsed keys of a table and ignores the values. */
export const keysOf = <T>(reading: Reading, table: Table, parse: (key: Uint8Array) => T): AsyncGenerator<T> =>
  decoded(reading, all(table), ({ key }) => parse(key));

/** Returns an inode's row, 'damaged' if the row cannot be decoded, or undefined if there is none. */
export async function inodeAt({ view }: Pick<Reading, 'view'>, ino: number): Promise<InodeRow | 'damaged' | undefined> {
  const value = await view.get(inodeKey(ino));
  return value === undefined ? undefined : (attempt(() => decodeInode(ino, value)) ?? 'damaged');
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

type Decode = (row: Row) => unknown;

function decodeBorrowed({ key, value }: Row): unknown {
  const [part, local] = parseLoanKey(key);
  return part === BORROWED.lost ? decodeNumber(value) : borrowedLocation(local, decodeLoan(value));
}

function decodeSaved(row: Row): unknown {
  const { key, value } = decodeSavedRow(row);
  return value && DECODERS.get(key[0] ?? 0)?.({ key, value });
}

/** The decoder for each table. Tables that are not listed belong to a later version, or are decoded by their owner (the jobs). */
export const DECODERS: ReadonlyMap<number, Decode> = new Map<number, Decode>([
  [TABLES.blob, ({ key, value }) => [parseBlobKey(key), decodeLocation(decodeLocationRow(value))]],
  [TABLES.borrowed, decodeBorrowed],
  [TABLES.borrowedId, ({ key, value }) => [parseLoanKey(key), decodeNumber(value)]],
  [TABLES.lent, ({ key, value }) => [parseLoanKey(key), decodeNumber(value)]],
  [TABLES.chunkHash, ({ value }) => decodeCopies(value)],
  [TABLES.examined, ({ key, value }) => [parseBlobKey(key), decodeNumber(value)]],
  [TABLES.accessKey, decodeAccessKey],
  [TABLES.bucket, decodeBucket],
  [TABLES.layout, decodeLayoutRow],
  [TABLES.movedLink, ({ value }) => decodeNumber(value)],
  [TABLES.user, decodeUser],
  [TABLES.deletedUser, decodeDeletedUser],
  [TABLES.group, decodeGroup],
  [TABLES.role, decodeRole],
  [TABLES.provider, decodeProvider],
  [TABLES.trustPolicy, decodeTrustPolicy],
  [TABLES.policy, decodePolicy],
  [TABLES.object, ({ key, value }) => [parseNumberKey(key), decodeObject(value)]],
  [TABLES.objectParts, ({ key, value }) => [parseNumberKey(key), decodeObjectParts(value)]],
  [TABLES.upload, decodeUpload],
  [TABLES.part, decodePart],
  [TABLES.version, decodeVersion],
  [TABLES.versionLink, decodeVersionLink],
  [TABLES.endedUpload, ({ key, value }) => [parseNumberKey(key), decodeNumber(value)]],
  [TABLES.lockedEntry, ({ key, value }) => [parseLockedEntryKey(key), decodeNumber(value)]],
  [TABLES.snapshot, decodeSnapshot],
  [TABLES.snapshotTotals, ({ value }) => decodeSnapshotTotals(value)],
  [TABLES.savedRow, decodeSaved],
  [TABLES.savedRange, decodeSavedRange],
  [TABLES.savedPackable, ({ key, value }) => [parseContentKey(key), decodeNumber(value)]],
  [TABLES.change, ({ key, value }) => [parseChangeKey(key), decodeNumber(value)]],
  [TABLES.storageClass, decodeClass],
  [TABLES.diskGroup, decodeDiskGroup],
  [TABLES.conversion, decodeConversion],
  [TABLES.classWalk, decodeClassWalk],
  [TABLES.replica, decodeMirror],
  [TABLES.received, decodeReceived],
  [TABLES.target, decodeTarget],
  [TABLES.queued, (row) => [parseQueuedKey(row.key), decodeEvent(row)]],
  [TABLES.replication, decodeReplication],
  [TABLES.unannounced, ({ key, value }) => [parseNumberKey(key), decodeNumber(value)]],
  [TABLES.eventWalk, decodeEventWalk],
  [TABLES.binding, ({ value }) => decodeNumber(value)],
  [TABLES.counters, ({ value }) => decodeCounters(value)],
  [TABLES.dirent, parseDirent],
  [TABLES.extent, ({ key, value }) => decodeExtent(parseExtentKey(key).offset, value)],
  [TABLES.free, ({ key, value }) => [parseFreeKey(key), decodeLocation(decodeLocationRow(value))]],
  [TABLES.garbage, ({ key, value }) => [parseGarbageKey(key), decodeNumber(value)]],
  [TABLES.inode, ({ key, value }) => decodeInode(parseNumberKey(key), value)],
  [TABLES.packable, ({ key, value }) => [parseNumberKey(key), decodeNumber(value)]],
  [TABLES.symlink, ({ key, value }) => [parseNumberKey(key), decodeBytes(value, 'symlink')]],
  [TABLES.endangered, ({ key, value }) => [parseBlobKey(key), decodeEndangered(value)]],
  [TABLES.order, ({ key, value }) => [parseOrderKey(key), decodeOrder(value)]],
  [TABLES.stagedBlob, ({ key, value }) => [parseStagedBlobKey(key), decodeNumber(value)]],
  [TABLES.references, ({ key, value }) => [parseBlobKey(key), decodeReferences(value)]],
  [TABLES.quota, ({ key, value }) => [parseNumberKey(key), decodeQuota(value)]],
  [TABLES.ownerQuota, ({ key, value }) => [parseOwnerQuotaKey(key), decodeOwnerQuota(value)]],
  [TABLES.quotaWalk, ({ key, value }) => [parseQuotaWalkKey(key), decodeNumber(value)]],
  [TABLES.setting, ({ value }) => decodeSetting(value)],
  [TABLES.writeBack, ({ key, value }) => [parseNumberKey(key), decodeWriteBack(value)]],
  [TABLES.diskOut, ({ key, value }) => [parseNumberKey(key), decodeDiskOut(value)]],
  [TABLES.xattr, ({ key, value }) => [parseXattrKey(key), decodeBytes(value, 'xattr')]],
  [TABLES.orphan, ({ key, value }) => [parseNumberKey(key), decodeNumber(value)]],
]);
