/**
 * The rows of snapshots. A snapshot stores nothing when it is taken. The first later change saves what it replaces: an
 * entire row for the tables that traits.ts marks as saved, and a range of bytes for file contents. README.md has the
 * layout and the rules.
 */
import { Buffer } from 'node:buffer';
import type { Time } from '../../../base/async/clock.js';
import { ByteReader, ByteWriter, DecodeError } from '../../../base/data/bytes.js';
import type { IndexRange, Row } from '../api/index-store.js';
import { startKey, KeyReader } from '../kv/keys.js';
import { checkVersion } from './inode-row.js';
import { getNumbers, putNumbers } from './purge-rows.js';
import { TABLES } from './tables.js';
import { decodeRow } from './values.js';

const VERSION = 1;
const SCHEDULED = 1;
const DELETED = 2;
const FULL = 4;
const OF_CLUSTER = 8;
const EXCLUDES = 16;
const UNDO = 32;
const writer = new ByteWriter(256);

/**
 * The bound on slots, which are the small numbers that snapshots have besides their ids. Slots go from 1 to one less
 * than this, so a front end can fit a slot and an inode number in one number of 52 bits.
 */
export const SNAPSHOT_SLOTS = 2 ** 14;

/** What makes the snapshot of a partition a part of one of the cluster. */
export interface ClusterPart {
  /** All parts have the same one. */
  readonly identity: string;
  /** The number of partitions, and the revision of the bucket map, when this part was taken. */
  readonly partitions: number;
  readonly bucketMap: number;
  /** Some buckets of this partition had keys in others. */
  readonly hadSplitBuckets: boolean;
}

export interface SnapshotRow {
  /**
   * Comes from the counter of inode numbers, so ids increase with time, and the snapshot has only inodes with lower
   * numbers.
   */
  readonly id: number;
  /** No other snapshot has it. Slots are assigned in rotation, so it is long before one is used again. */
  readonly slot: number;
  readonly name: string;
  readonly created: Time;
  /** The snapshot cannot be deleted before this time, in seconds since 1970. */
  readonly heldUntilSeconds: number;
  /** True if a schedule took the snapshot. */
  readonly scheduled: boolean;
  /** Set if the snapshot holds the state before a restore or a rollback, and expires. Earlier releases ignore it. */
  readonly undo?: true;
  /** True if the snapshot is deleted, and its saved rows and ranges are still being released. */
  readonly deleted: boolean;
  /** True if the snapshot holds all saved tables. One from before the feature `full-snapshots` holds only the tree. */
  readonly full: boolean;
  /** Makes the snapshot a part of one of the whole cluster. It needs the feature `cluster-snapshots`. */
  readonly part?: ClusterPart;
  /** The directories that the snapshot shows as empty. They need the feature `partial-snapshots`. */
  readonly excluded?: readonly number[];
}

export const snapshotKey = (id: number): Buffer => startKey(TABLES.snapshot).number(id).end();

export function encodeSnapshot({
  slot,
  name,
  created,
  heldUntilSeconds,
  scheduled,
  undo,
  deleted,
  full,
  part,
  excluded,
}: SnapshotRow): Buffer {
  writer
    .reset()
    .u8(VERSION)
    .varint(slot)
    .text(name)
    .varint(created.seconds)
    .varint(created.nanoseconds)
    .varint(heldUntilSeconds);
  const flags = (scheduled ? SCHEDULED : 0) | (deleted ? DELETED : 0) | (full ? FULL : 0) | (undo ? UNDO : 0);
  writer.u8(flags | (part ? OF_CLUSTER : 0) | (excluded ? EXCLUDES : 0));
  if (part !== undefined) {
    writer.text(part.identity).varint(part.partitions).varint(part.bucketMap).u8(Number(part.hadSplitBuckets));
  }
  if (excluded !== undefined) putNumbers(writer, excluded);
  return writer.copy();
}

/** @throws DecodeError */
export function decodeSnapshot({ key, value }: Row): SnapshotRow {
  const parsed = new KeyReader(key);
  const id = parsed.number();
  parsed.end();
  return decodeRow(value, 'snapshot', (reader) => {
    const head = {
      id,
      slot: reader.varint(),
      name: reader.text(),
      created: { seconds: reader.varint(), nanoseconds: reader.varint() },
    };
    const heldUntilSeconds = reader.varint();
    const flags = reader.u8();
    const row = {
      ...head,
      heldUntilSeconds,
      scheduled: (flags & SCHEDULED) !== 0,
      deleted: (flags & DELETED) !== 0,
      full: (flags & FULL) !== 0,
      ...((flags & UNDO) !== 0 && { undo: true as const }),
    };
    const part = (flags & OF_CLUSTER) === 0 ? undefined : getClusterPart(reader);
    const excluded = (flags & EXCLUDES) === 0 ? undefined : getNumbers(reader);
    return { ...row, ...(part && { part }), ...(excluded && { excluded }) };
  });
}

function getClusterPart(reader: ByteReader): ClusterPart {
  return {
    identity: reader.text(),
    partitions: reader.varint(),
    bucketMap: reader.varint(),
    hadSplitBuckets: reader.u8() === 1,
  };
}

export interface SnapshotTotals {
  /** The slot of the last snapshot that was taken. */
  readonly lastSlot: number;
  /** The sum of the lengths of all saved extents. */
  readonly savedBytes: number;
}

export const snapshotTotalsKey = (): Buffer => startKey(TABLES.snapshotTotals).end();

export function encodeSnapshotTotals({ lastSlot, savedBytes }: SnapshotTotals): Buffer {
  return writer.reset().u8(VERSION).varint(lastSlot).varint(savedBytes).copy();
}

/** @throws DecodeError */
export function decodeSnapshotTotals(value: Uint8Array): SnapshotTotals {
  return decodeRow(value, 'snapshot totals', (reader) => ({ lastSlot: reader.varint(), savedBytes: reader.varint() }));
}

/** The row `key` as it was when the snapshot `id` was the newest. */
export const savedRowKey = (key: Uint8Array, id: number): Buffer =>
  startKey(TABLES.savedRow).bytes(key).number(id).end();

/** The saved rows of one key, from the snapshot `id` on. */
export function savedRowRange(key: Uint8Array, id: number, limit: number): IndexRange {
  return { ...startKey(TABLES.savedRow).bytes(key).range(limit), start: savedRowKey(key, id) };
}

/** The value that a row had when the snapshot `id` was the newest. */
export interface SavedRow {
  readonly key: Buffer;
  readonly id: number;
  /** Undefined if the row did not exist. */
  readonly value: Buffer | undefined;
}

export function encodeSavedRow(value: Uint8Array | undefined): Buffer {
  return Buffer.concat([Buffer.of(VERSION, Number(value !== undefined)), value ?? Buffer.alloc(0)]);
}

/** @throws DecodeError */
export function parseSavedRowKey(saved: Uint8Array): Omit<SavedRow, 'value'> {
  const parsed = new KeyReader(saved);
  const key = parsed.bytes();
  const id = parsed.number();
  parsed.end();
  return { key, id };
}

/** @throws DecodeError */
export function decodeSavedRow(row: Row): SavedRow {
  const { key, id } = parseSavedRowKey(row.key);
  const reader = new ByteReader(row.value);
  checkVersion(reader, VERSION, 'saved');
  const exists = reader.u8();
  if (exists > 1 || (exists === 0 && reader.remaining > 0)) throw new DecodeError('saved row of unknown kind');
  return { key, id, value: exists === 0 ? undefined : reader.bytes(reader.remaining) };
}

/**
 * Lists a saved row, or the saved ranges of a content (`savedRangesPrefix`), under its snapshot. Diffs and deletions
 * read this table.
 */
export const changeKey = (id: number, key: Uint8Array): Buffer => startKey(TABLES.change).number(id).rest(key).end();

/** The changes that are listed under the snapshots from `from` (inclusive) to `to` (exclusive). */
export function changeRange(from: number, to: number, limit: number): IndexRange {
  return {
    start: startKey(TABLES.change).number(from).end(),
    end: startKey(TABLES.change).number(Math.min(to, Number.MAX_SAFE_INTEGER)).end(),
    limit,
  };
}

/** @throws DecodeError */
export function parseChangeKey(key: Uint8Array): { id: number; key: Buffer } {
  const parsed = new KeyReader(key);
  return { id: parsed.number(), key: parsed.rest() };
}

/**
 * The first generation of saved data. The data of an inode's saved ranges is in the extent table, in this generation
 * plus the snapshot's id. No file's own generation reaches it.
 */
export const SAVED_GENERATION = 2 ** 52;
/**
 * A garbage row with this generation stands for the extended attributes of a removed inode, which are too large to save
 * in one step.
 */
export const XATTRS_GENERATION = SAVED_GENERATION - 1;

/**
 * A range of a content whose bytes at the time of a snapshot are saved. Where it has no saved extent, the file had a
 * hole.
 */
export interface SavedRange {
  readonly ino: number;
  readonly generation: number;
  readonly id: number;
  readonly start: number;
  readonly end: number;
}

/** The prefix of the keys of one content's saved ranges. */
export const savedRangesPrefix = (ino: number, generation: number): Buffer =>
  startKey(TABLES.savedRange).number(ino).number(generation).end();

/** Parses a prefix of saved ranges, or a key of the saved packable table. @throws DecodeError */
export function parseContentKey(key: Uint8Array): { ino: number; generation: number } {
  const parsed = new KeyReader(key);
  const content = { ino: parsed.number(), generation: parsed.number() };
  parsed.end();
  return content;
}

export const savedRangeKey = ({ ino, generation, id, start }: Omit<SavedRange, 'end'>): Buffer =>
  startKey(TABLES.savedRange).number(ino).number(generation).number(id).number(start).end();

export const encodeSavedRange = (end: number): Buffer => writer.reset().u8(VERSION).varint(end).copy();

/** @throws DecodeError */
export function decodeSavedRange({ key, value }: Row): SavedRange {
  const parsed = new KeyReader(key);
  const ino = parsed.number();
  const generation = parsed.number();
  const id = parsed.number();
  const start = parsed.number();
  parsed.end();
  const end = decodeRow(value, 'saved range', (reader) => reader.varint());
  if (end <= start) throw new DecodeError('empty saved range');
  return { ino, generation, id, start, end };
}

/** Marks saved extents, in this generation of the inode, that are inline and worth packing. */
export const savedPackableKey = (ino: number, generation: number): Buffer =>
  startKey(TABLES.savedPackable).number(ino).number(generation).end();
