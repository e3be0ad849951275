/**
 * Defines the tables of the key space, and builds and parses their keys. README.md lists them. Tags are printable, so
 * that a dump is readable. A tag is never reused with another meaning.
 */
import type { BlobId } from '../../../base/data/ids.js';
import { refuse } from '../../../base/errors.js';
import { NAME_BYTES_MAX, KiB } from '../../../base/limits.js';
import type { IndexRange } from '../api/index-store.js';
import { KeyReader, startKey, parseKey } from '../kv/keys.js';

/** A name that is looked up, or from which a listing starts. Its saved row fits a key even if each byte is escaped. */
const SOUGHT_NAME_BYTES_MAX = 1.5 * KiB;
/** The extended attributes that one scan reads. */
const XATTR_PAGE_ROWS = 32;

const tag = (letter: string): number => letter.charCodeAt(0);

/** Table tags, the first byte of each key. */
export const TABLES = {
  sparseBlob: tag('!'),
  spaceTotals: tag('$'),
  blobUsage: tag('%'),
  fragmentedWindow: tag('*'),
  backReference: tag('>'),
  unmeasuredBlob: tag('?'),
  unmeasuredInode: tag('@'),
  chunkHash: tag('#'),
  examined: tag('='),
  origin: tag('<'),
  purge: tag('-'),
  mount: tag('+'),
  preallocation: tag('&'),
  provider: tag('5'),
  trustPolicy: tag('6'),
  borrowed: tag('7'),
  borrowedId: tag('8'),
  lent: tag('9'),
  accessKey: tag('A'),
  bucket: tag('B'),
  layout: tag('0'),
  movedLink: tag('1'),
  savedRange: tag('C'),
  deletedUser: tag('D'),
  endedUpload: tag('E'),
  replica: tag('F'),
  group: tag('G'),
  snapshotTotals: tag('H'),
  policy: tag('I'),
  binding: tag('J'),
  savedPackable: tag('K'),
  objectParts: tag('L'),
  upload: tag('M'),
  snapshot: tag('N'),
  object: tag('O'),
  part: tag('P'),
  received: tag('Q'),
  role: tag('R'),
  savedRow: tag('S'),
  change: tag('T'),
  user: tag('U'),
  version: tag('V'),
  versionLink: tag('X'),
  lockedEntry: tag('W'),
  queued: tag('Y'),
  replication: tag('Z'),
  target: tag('3'),
  unannounced: tag('4'),
  eventWalk: tag('2'),
  storageClass: tag('a'),
  blob: tag('b'),
  counters: tag('c'),
  dirent: tag('d'),
  extent: tag('e'),
  free: tag('f'),
  garbage: tag('g'),
  diskGroup: tag('h'),
  inode: tag('i'),
  job: tag('j'),
  packable: tag('k'),
  symlink: tag('l'),
  endangered: tag('m'),
  conversion: tag('n'),
  order: tag('o'),
  stagedBlob: tag('p'),
  quota: tag('q'),
  references: tag('r'),
  setting: tag('s'),
  quotaWalk: tag('t'),
  writeBack: tag('u'),
  diskOut: tag('v'),
  classWalk: tag('w'),
  xattr: tag('x'),
  ownerQuota: tag('y'),
  orphan: tag('z'),
} as const;

export const countersKey = (): Buffer => startKey(TABLES.counters).end();

export const inodeKey = (ino: number): Buffer => startKey(TABLES.inode).number(ino).end();

/** @throws OperatingError ENAMETOOLONG for a name from a request that no key of the index could hold */
export function direntKey(parent: number, name: string): Buffer {
  if (name.length > SOUGHT_NAME_BYTES_MAX) refuse('ENAMETOOLONG', `a name may have ${NAME_BYTES_MAX} bytes`);
  return startKey(TABLES.dirent).number(parent).restText(name).end();
}
export const direntRange = (parent: number, limit: number): IndexRange =>
  startKey(TABLES.dirent).number(parent).range(limit);

/** The key of the row that gives a directory entry its position (cookie) in listings. */
export const orderKey = (parent: number, cookie: number): Buffer =>
  startKey(TABLES.order).number(parent).number(cookie).end();
/** Entries of a directory with cookies greater than `after`. */
export function orderRange(parent: number, after: number, limit: number): IndexRange {
  const all = startKey(TABLES.order).number(parent).range(limit);
  return { ...all, start: orderKey(parent, after + 1) };
}
export const parseOrderKey = (key: Uint8Array): { parent: number; cookie: number } => {
  const reader = new KeyReader(key);
  const parsed = { parent: reader.number(), cookie: reader.number() };
  reader.end();
  return parsed;
};

export const symlinkKey = (ino: number): Buffer => startKey(TABLES.symlink).number(ino).end();

export const xattrKey = (ino: number, name: string): Buffer => startKey(TABLES.xattr).number(ino).restText(name).end();
export const xattrRange = (ino: number, limit = XATTR_PAGE_ROWS): IndexRange =>
  startKey(TABLES.xattr).number(ino).range(limit);
export const parseXattrKey = (key: Uint8Array): { ino: number; name: string } => {
  const reader = new KeyReader(key);
  return { ino: reader.number(), name: reader.restText() };
};

export const extentKey = (ino: number, generation: number, offset: number): Buffer =>
  startKey(TABLES.extent).number(ino).number(generation).number(offset).end();
/** Extents of one content whose offsets are `from` (inclusive) to `to` (exclusive, default: all). */
export function extentRange(
  ino: number,
  generation: number,
  from: number,
  to: number | undefined,
  limit: number,
  reverse = false,
): IndexRange {
  const end =
    to === undefined
      ? startKey(TABLES.extent).number(ino).number(generation).range(limit).end
      : extentKey(ino, generation, to);
  return { start: extentKey(ino, generation, from), end, limit, reverse };
}
export const parseExtentKey = (key: Uint8Array): { ino: number; generation: number; offset: number } => {
  const reader = new KeyReader(key);
  const parsed = { ino: reader.number(), generation: reader.number(), offset: reader.number() };
  reader.end();
  return parsed;
};

export const blobKey = (blob: BlobId): Buffer => startKey(TABLES.blob).number(blob).end();
/** The key of the row that counts the references to a blob that has more than one. */
export const referencesKey = (blob: BlobId): Buffer => startKey(TABLES.references).number(blob).end();
export const endangeredKey = (blob: BlobId): Buffer => startKey(TABLES.endangered).number(blob).end();
/** Returns the blob id in a key of the blob, references or endangered table. */
export const parseBlobKey = (key: Uint8Array): BlobId => parseNumberKey(key);

/**
 * The key of a dropped location whose space is still to be freed. `serial` distinguishes the dropped locations of one
 * blob: 0 is the entire blob, and 1 and up are places that a rebuild replaced.
 */
export const freeKey = (blob: BlobId, serial: number): Buffer =>
  startKey(TABLES.free).number(blob).number(serial).end();
export const freeRangeOfBlob = (blob: BlobId, limit: number, reverse = false): IndexRange =>
  startKey(TABLES.free).number(blob).range(limit, reverse);
export const parseFreeKey = (key: Uint8Array): { blob: BlobId; serial: number } =>
  parseKey(key, (reader) => ({ blob: reader.number(), serial: reader.number() }));

export const writeBackKey = (writeBackId: number): Buffer => startKey(TABLES.writeBack).number(writeBackId).end();
/** The key of the row that holds a reference to a blob of a write-back that is not committed yet. */
export const stagedBlobKey = (writeBackId: number, blob: BlobId): Buffer =>
  startKey(TABLES.stagedBlob).number(writeBackId).number(blob).end();
export const stagedBlobRange = (writeBackId: number, limit: number): IndexRange =>
  startKey(TABLES.stagedBlob).number(writeBackId).range(limit);
export const parseStagedBlobKey = (key: Uint8Array): { writeBackId: number; blob: BlobId } =>
  parseKey(key, (reader) => ({ writeBackId: reader.number(), blob: reader.number() }));

/** The key of the row that marks an inode without links, such as a deleted file that is still open. */
export const orphanKey = (ino: number): Buffer => startKey(TABLES.orphan).number(ino).end();
/** The key of the row that marks a file whose inline extents are worth packing. */
export const packableKey = (ino: number): Buffer => startKey(TABLES.packable).number(ino).end();
/** The key of the row that marks a content whose extents are still to be dropped, wholly or from an offset on. */
export const garbageKey = (ino: number, generation: number): Buffer =>
  startKey(TABLES.garbage).number(ino).number(generation).end();
export const parseGarbageKey = (key: Uint8Array): { ino: number; generation: number } =>
  parseKey(key, (reader) => ({ ino: reader.number(), generation: reader.number() }));

export const quotaKey = (quota: number): Buffer => startKey(TABLES.quota).number(quota).end();
/** A directory whose entries are still to be counted in a quota. */
export const quotaWalkKey = (quota: number, ino: number): Buffer =>
  startKey(TABLES.quotaWalk).number(quota).number(ino).end();
export const quotaWalkRange = (quota: number, limit: number): IndexRange =>
  startKey(TABLES.quotaWalk).number(quota).range(limit);
export const parseQuotaWalkKey = (key: Uint8Array): { quota: number; ino: number } =>
  parseKey(key, (reader) => ({ quota: reader.number(), ino: reader.number() }));

/** Returns the only number in a key of the inode, symlink, write-back, orphan, packable or quota table. */
export function parseNumberKey(key: Uint8Array): number {
  const reader = new KeyReader(key);
  const value = reader.number();
  reader.end();
  return value;
}

/** All rows of a table, `limit` at a time. */
export const tableRange = (table: (typeof TABLES)[keyof typeof TABLES], limit: number): IndexRange =>
  startKey(table).range(limit);
