/**
 * Declares, for each table, how its rows are decoded and what snapshots, locks, backups, moves and the check do with
 * them.
 */
import { DecodeError } from '../../../base/data/bytes.js';
import type { Loan } from '../../../base/data/location.js';
import type { Row } from '../api/index-store.js';
import { KeyReader } from '../kv/keys.js';
import {
  decodeAccessKey,
  decodeUser,
  decodeDeletedUser,
  decodeGroup,
  decodePolicy,
  decodeRole,
} from './account-rows.js';
import { decodeProvider, decodeTrustPolicy } from './sso-rows.js';
import {
  decodeEndangered,
  decodeLocationRow,
  decodeReferences,
  BORROWED,
  decodeLoan,
  parseLoanKey,
} from './blob-rows.js';
import { decodeBytes, decodeOrder, parseDirent } from './dirent-row.js';
import { decodeExtent, type Extent } from './extent-row.js';
import { decodeInode, type InodeRow } from './inode-row.js';
import { decodeBucket, decodeLayoutRow } from './bucket-rows.js';
import { decodeClass, decodeClassWalk, decodeConversion, decodeDiskGroup } from './class-rows.js';
import { decodeCopies } from './dedup-rows.js';
import { parseLockedEntryKey } from './lock-rows.js';
import { decodeObject, decodeObjectParts, decodePart, decodeUpload } from './object-rows.js';
import { decodeOrigin } from './origin-rows.js';
import { decodeEvent, decodeEventWalk, decodeReplication, decodeTarget, parseQueuedKey } from './outbox-rows.js';
import { decodeOwnerQuota, parseOwnerQuotaKey, decodeQuota } from './quota-row.js';
import { decodeReceived, decodeMirror } from './mirror-rows.js';
import { decodeMountRow } from './mount-rows.js';
import { decodeDiskOut, decodeSetting } from './pool-rows.js';
import { decodePreallocation } from './preallocation-row.js';
import { decodePurge } from './purge-rows.js';
import {
  decodeSavedRange,
  decodeSavedRow,
  decodeSnapshot,
  decodeSnapshotTotals,
  parseChangeKey,
  parseContentKey,
  type SnapshotRow,
} from './snapshot-rows.js';
import {
  parseBlobKey,
  parseExtentKey,
  parseFreeKey,
  parseGarbageKey,
  parseNumberKey,
  parseOrderKey,
  parseStagedBlobKey,
  parseQuotaWalkKey,
  parseXattrKey,
  TABLES,
} from './tables.js';
import { decodeBackReference, decodeSpaceTotalsRow, decodeUsage, parseSparseBlobKey } from './usage-rows.js';
import { decodeVersion, decodeVersionLink } from './version-rows.js';
import { decodeCounters, decodeNumber, decodeWriteBack } from './work-rows.js';

export type TableName = keyof typeof TABLES;

interface Traits {
  /**
   * Which snapshots hold the rows: all, only full ones, or none. Saving, reading, releasing and checking follow this.
   */
  readonly saved: 'always' | 'full' | 'never';
  /**
   * Which guards examine a written key. `locks` includes `mirrors`. Both guards also see every changed inode and name,
   * as decoded rows.
   */
  readonly guard: 'locks' | 'mirrors' | 'none';
  /**
   * How a backup carries a row: among the attributes of its inode, as a link to an inode, in a record, or in the
   * settings of the tree.
   */
  readonly sent: 'attribute' | 'link' | 'record' | 'setting' | 'no';
  /**
   * The same for a move between partitions. It finds a `key` row by its S3 key, and copies a `setting` to each
   * partition of the bucket.
   */
  readonly moved: 'attribute' | 'key' | 'record' | 'setting' | 'no';
  /**
   * The key begins with the number of an inode, or with the id of an upload or a snapshot, which comes from the same
   * counter.
   */
  readonly byInode: boolean;
  /**
   * The rows follow from other rows, or are rewritten when they are needed. Any other table needs a repair of its own.
   */
  readonly derived?: true | undefined;
  /** The name in README.md and in messages, unless it is the words of the identifier. */
  readonly title?: string;
  /** @throws DecodeError */
  readonly decode: (row: Row) => unknown;
  /** Returns the blob's location in a row, which only the storage layer can decode. */
  readonly location?: ((row: Row) => Uint8Array | undefined) | undefined;
}

/** The rows describe no file or bucket, or follow from those that do. */
const LOCAL = { saved: 'never', guard: 'none', sent: 'no', moved: 'no' } as const;

function pair<Key, Value>(parse: (key: Buffer) => Key, decode: (value: Buffer) => Value): (row: Row) => [Key, Value] {
  return ({ key, value }) => [parse(key), decode(value)];
}

const numbers = pair(parseNumberKey, decodeNumber);
const decodeSymlink = pair(parseNumberKey, (value) => decodeBytes(value, 'symlink'));
const decodeXattr = pair(parseXattrKey, (value) => decodeBytes(value, 'xattr'));
const decodeInodeRow = ({ key, value }: Row): InodeRow => decodeInode(parseNumberKey(key), value);
const decodeExtentRow = ({ key, value }: Row): Extent => decodeExtent(parseExtentKey(key).offset, value);
const decodeBorrowed = ({ key, value }: Row): Loan | number =>
  (parseLoanKey(key)[0] === BORROWED.lost ? decodeNumber : decodeLoan)(value);
const location = ({ value }: Row): Uint8Array => decodeLocationRow(value);

function locationOfLoan(row: Row): Uint8Array | undefined {
  const loan = decodeBorrowed(row);
  return typeof loan === 'number' || loan.hint.length === 0 ? undefined : loan.hint;
}

const TRAITS = {
  inode: { saved: 'always', guard: 'none', sent: 'record', moved: 'record', byInode: true, decode: decodeInodeRow },
  dirent: { saved: 'always', guard: 'none', sent: 'link', moved: 'key', byInode: true, decode: parseDirent },
  // A snapshot saves contents as ranges instead.
  extent: { saved: 'never', guard: 'locks', sent: 'record', moved: 'record', byInode: true, decode: decodeExtentRow },
  symlink: {
    saved: 'always',
    guard: 'locks',
    sent: 'attribute',
    moved: 'attribute',
    byInode: true,
    decode: decodeSymlink,
  },
  xattr: { saved: 'always', guard: 'locks', sent: 'record', moved: 'record', byInode: true, decode: decodeXattr },
  object: {
    saved: 'full',
    guard: 'mirrors',
    sent: 'attribute',
    moved: 'attribute',
    byInode: true,
    decode: pair(parseNumberKey, decodeObject),
  },
  objectParts: {
    saved: 'full',
    guard: 'mirrors',
    sent: 'attribute',
    moved: 'attribute',
    byInode: true,
    decode: pair(parseNumberKey, decodeObjectParts),
  },
  version: { saved: 'full', guard: 'mirrors', sent: 'link', moved: 'key', byInode: true, decode: decodeVersion },
  quota: {
    saved: 'full',
    guard: 'none',
    sent: 'setting',
    moved: 'setting',
    byInode: true,
    decode: pair(parseNumberKey, decodeQuota),
  },
  bucket: { saved: 'full', guard: 'mirrors', sent: 'record', moved: 'setting', byInode: false, decode: decodeBucket },
  // An unfinished upload is no file yet.
  upload: { ...LOCAL, guard: 'mirrors', moved: 'key', byInode: true, decode: decodeUpload },
  part: { ...LOCAL, moved: 'record', byInode: true, decode: decodePart },
  replication: { ...LOCAL, moved: 'key', byInode: false, decode: decodeReplication },
  origin: { ...LOCAL, byInode: true, decode: decodeOrigin },
  order: { ...LOCAL, saved: 'always', byInode: true, derived: true, decode: pair(parseOrderKey, decodeOrder) },
  versionLink: { ...LOCAL, saved: 'full', byInode: true, derived: true, decode: decodeVersionLink },
  storageClass: { ...LOCAL, saved: 'full', byInode: false, decode: decodeClass },
  // A saved row here shows that a user was deleted after the snapshot, even if the name is in use again.
  deletedUser: { ...LOCAL, saved: 'full', byInode: false, decode: decodeDeletedUser },
  blob: { ...LOCAL, byInode: false, decode: pair(parseBlobKey, decodeLocationRow), location },
  borrowed: { ...LOCAL, byInode: false, derived: true, decode: decodeBorrowed, location: locationOfLoan },
  borrowedId: { ...LOCAL, byInode: false, derived: true, decode: pair(parseLoanKey, decodeNumber) },
  lent: { ...LOCAL, byInode: false, decode: pair(parseLoanKey, decodeNumber) },
  chunkHash: { ...LOCAL, byInode: false, derived: true, decode: ({ value }) => decodeCopies(value) },
  examined: {
    ...LOCAL,
    byInode: false,
    derived: true,
    title: 'examined blob',
    decode: pair(parseBlobKey, decodeNumber),
  },
  backReference: { ...LOCAL, byInode: false, derived: true, decode: decodeBackReference },
  blobUsage: { ...LOCAL, byInode: false, derived: true, decode: pair(parseBlobKey, decodeUsage) },
  sparseBlob: { ...LOCAL, byInode: false, derived: true, decode: pair(parseSparseBlobKey, decodeNumber) },
  spaceTotals: { ...LOCAL, byInode: false, derived: true, decode: decodeSpaceTotalsRow },
  unmeasuredBlob: { ...LOCAL, byInode: false, derived: true, decode: numbers },
  unmeasuredInode: { ...LOCAL, byInode: false, derived: true, decode: numbers },
  fragmentedWindow: { ...LOCAL, byInode: false, derived: true, decode: pair(parseExtentKey, decodeNumber) },
  accessKey: { ...LOCAL, byInode: false, decode: decodeAccessKey },
  layout: { ...LOCAL, byInode: false, derived: true, decode: decodeLayoutRow },
  movedLink: { ...LOCAL, byInode: false, derived: true, decode: ({ value }) => decodeNumber(value) },
  user: { ...LOCAL, byInode: false, decode: decodeUser },
  group: { ...LOCAL, byInode: false, decode: decodeGroup },
  role: { ...LOCAL, byInode: false, decode: decodeRole },
  provider: { ...LOCAL, byInode: false, decode: decodeProvider },
  trustPolicy: { ...LOCAL, byInode: false, decode: decodeTrustPolicy },
  policy: { ...LOCAL, byInode: false, decode: decodePolicy },
  endedUpload: { ...LOCAL, byInode: true, derived: true, decode: numbers },
  lockedEntry: { ...LOCAL, byInode: false, derived: true, decode: pair(parseLockedEntryKey, decodeNumber) },
  snapshot: { ...LOCAL, byInode: true, decode: decodeSnapshot },
  snapshotTotals: { ...LOCAL, byInode: false, derived: true, decode: ({ value }) => decodeSnapshotTotals(value) },
  purge: { ...LOCAL, byInode: true, decode: decodePurge },
  savedRow: { ...LOCAL, byInode: false, decode: decodeSavedRow },
  savedRange: { ...LOCAL, byInode: false, decode: decodeSavedRange },
  savedPackable: { ...LOCAL, byInode: false, derived: true, decode: pair(parseContentKey, decodeNumber) },
  change: { ...LOCAL, byInode: true, derived: true, decode: pair(parseChangeKey, decodeNumber) },
  diskGroup: { ...LOCAL, byInode: false, decode: decodeDiskGroup },
  conversion: { ...LOCAL, byInode: false, decode: decodeConversion },
  classWalk: { ...LOCAL, byInode: false, decode: decodeClassWalk },
  replica: { ...LOCAL, byInode: true, decode: decodeMirror },
  received: { ...LOCAL, byInode: true, title: 'received state', decode: decodeReceived },
  target: { ...LOCAL, byInode: false, decode: decodeTarget },
  queued: {
    ...LOCAL,
    byInode: false,
    title: 'queued event',
    decode: (row) => [parseQueuedKey(row.key), decodeEvent(row)],
  },
  unannounced: { ...LOCAL, byInode: false, title: 'unannounced file', decode: numbers },
  eventWalk: { ...LOCAL, byInode: false, decode: decodeEventWalk },
  binding: { ...LOCAL, byInode: false, decode: ({ value }) => decodeNumber(value) },
  counters: { ...LOCAL, byInode: false, decode: ({ value }) => decodeCounters(value) },
  free: { ...LOCAL, byInode: false, decode: pair(parseFreeKey, decodeLocationRow), location },
  garbage: { ...LOCAL, byInode: true, decode: pair(parseGarbageKey, decodeNumber) },
  packable: { ...LOCAL, byInode: true, derived: true, decode: numbers },
  endangered: { ...LOCAL, byInode: false, derived: true, decode: pair(parseBlobKey, decodeEndangered) },
  stagedBlob: { ...LOCAL, byInode: false, decode: pair(parseStagedBlobKey, decodeNumber) },
  references: { ...LOCAL, byInode: false, derived: true, decode: pair(parseBlobKey, decodeReferences) },
  ownerQuota: { ...LOCAL, byInode: false, decode: pair(parseOwnerQuotaKey, decodeOwnerQuota) },
  preallocation: { ...LOCAL, byInode: true, decode: pair(parseNumberKey, decodePreallocation) },
  quotaWalk: { ...LOCAL, byInode: true, decode: pair(parseQuotaWalkKey, decodeNumber) },
  setting: { ...LOCAL, byInode: false, decode: ({ value }) => decodeSetting(value) },
  writeBack: { ...LOCAL, byInode: false, title: 'write-back', decode: pair(parseNumberKey, decodeWriteBack) },
  diskOut: {
    ...LOCAL,
    byInode: false,
    derived: true,
    title: 'offline disk',
    decode: pair(parseNumberKey, decodeDiskOut),
  },
  mount: { ...LOCAL, byInode: false, derived: true, decode: decodeMountRow },
  orphan: { ...LOCAL, byInode: true, derived: true, decode: numbers },
  // The owner of the jobs decodes their rows.
  job: { ...LOCAL, byInode: false, decode: (row) => row },
} as const satisfies Record<TableName, Traits>;

/**
 * The tables with one value of a trait. Code that handles each of them is typed with this, so that it cannot omit one.
 */
export type TablesWith<Trait extends keyof Traits, Value extends Traits[Trait]> = {
  [Name in TableName]: (typeof TRAITS)[Name] extends Readonly<Record<Trait, Value>> ? Name : never;
}[TableName];

/**
 * A compile-time check. The type equals `Records`, and compiles only if `Kinds` names the kind of record that carries
 * each of the tables.
 */
export type Carrying<
  Tables extends TableName,
  Kinds extends Record<Tables, Records['kind']>,
  Records extends { kind: string },
> = keyof Kinds extends Tables ? Records : never;

/** The type of a table's decoded rows. */
export type Decoded<Name extends TableName> = ReturnType<(typeof TRAITS)[Name]['decode']>;

export const tableDecoder = <Name extends TableName>(name: Name): ((row: Row) => Decoded<Name>) =>
  TRAITS[name].decode as (row: Row) => Decoded<Name>;

type Table = Traits & { readonly name: TableName; readonly title: string };

const BY_TAG = new Map<number | undefined, Table>(
  (Object.keys(TRAITS) as TableName[]).map((name) => {
    const { saved, guard, sent, moved, byInode, derived, decode, location, title }: Traits = TRAITS[name];
    const words = title ?? name.replace(/[A-Z]/g, ' $&').toLowerCase();
    // Each write of a row reads one of these objects, which is fast only if they all have one shape.
    return [TABLES[name], { name, saved, guard, sent, moved, byInode, derived, decode, location, title: words }];
  }),
);

/** Returns the traits of a key's table, or undefined if that belongs to a later version. */
export const findTableTraits = (key: Uint8Array): Table | undefined => BY_TAG.get(key[0]);

/** Returns true if a snapshot holds the row with this key, or its absence. */
export function holdsRow({ id, full }: Pick<SnapshotRow, 'id' | 'full'>, key: Uint8Array): boolean {
  const table = findTableTraits(key);
  if (table === undefined || table.saved === 'never' || (table.saved === 'full' && !full)) return false;
  try {
    return !table.byInode || new KeyReader(key).number() < id;
  } catch (error) {
    // A repair is removing a row with a damaged key.
    if (error instanceof DecodeError) return false;
    throw error;
  }
}
