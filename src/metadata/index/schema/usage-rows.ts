/**
 * The rows that tell how much of each blob is in use, and by which extents. They are hints that follow from the
 * extents: a wrong or missing one costs space or time, and never data. namespace/usage/README.md explains how they are
 * kept.
 */
import * as v from 'valibot';
import { ByteWriter, DecodeError } from '../../../base/data/bytes.js';
import type { BlobId } from '../../../base/data/ids.js';
import { integer, type Infer } from '../../../base/data/schemas.js';
import type { IndexRange, Row } from '../api/index-store.js';
import { startKey, parseKey } from '../kv/keys.js';
import type { BlobExtent } from './extent-row.js';
import { settingRowKey } from './pool-rows.js';
import { parseNumberKey, TABLES } from './tables.js';
import { decodeRow } from './values.js';

const VERSION = 1;
const writer = new ByteWriter(128);

/** An extent in a blob, and the content that it belongs to. */
export interface BackReference {
  readonly ino: number;
  readonly generation: number;
  readonly extent: BlobExtent;
}

export function backReferenceKey(ino: number, generation: number, { blob, offset }: BlobExtent): Buffer {
  return startKey(TABLES.backReference).number(blob).number(ino).number(generation).number(offset).end();
}

export const backReferenceRange = (blob: BlobId, limit: number): IndexRange =>
  startKey(TABLES.backReference).number(blob).range(limit);

export function encodeBackReference({ bytes, blobOffset }: BlobExtent): Buffer {
  return writer.reset().u8(VERSION).varint(bytes).varint(blobOffset).copy();
}

/** @throws DecodeError */
export function decodeBackReference({ key, value }: Row): BackReference {
  const { blob, ino, generation, offset } = parseKey(key, (reader) => ({
    blob: reader.number(),
    ino: reader.number(),
    generation: reader.number(),
    offset: reader.number(),
  }));
  const { bytes, blobOffset } = decodeRow(value, 'back reference', (reader) => ({
    bytes: reader.varint(),
    blobOffset: reader.varint(),
  }));
  return { ino, generation, extent: { kind: 'blob', offset, bytes, blob, blobOffset } };
}

/**
 * - `plain`: the blob is not compressed, no two extents overlap, and no older version or other partition has one. A
 *   transaction can update the figures exactly.
 * - `measured`: the figures are exact until the next change.
 * - `outdated`: the blob waits to be measured.
 */
const USAGE_STATES = ['plain', 'measured', 'outdated'] as const;
export type UsageState = (typeof USAGE_STATES)[number];

/** Space on the disks, including parity. */
export interface SpaceTotals {
  readonly liveDiskBytes: number;
  readonly historyDiskBytes: number;
  /** The space that a repack would gain. */
  readonly sparseDiskBytes: number;
  /** The space of blobs that no extent uses any more, and that wait for an index backup. */
  readonly keptDiskBytes: number;
}

/** The usage row of a blob: its sizes, and how much of it files, history and other partitions cover. */
export interface BlobUsage extends SpaceTotals {
  readonly state: UsageState;
  readonly storageClass: number;
  readonly k: number;
  readonly m: number;
  readonly storedBytes: number;
  readonly contentBytes: number;
  /** The content that present files cover. */
  readonly liveBytes: number;
  /** The content that only snapshots and older versions cover. */
  readonly historyBytes: number;
  /** The content that other partitions cover. */
  readonly elsewhereBytes: number;
  /**
   * The stored size that the blob would have if all its content compressed as the covered part does. By default it is
   * `storedBytes`.
   */
  readonly scaledBytes?: number | undefined;
}

const TOTALS_FIELDS = ['liveDiskBytes', 'historyDiskBytes', 'sparseDiskBytes', 'keptDiskBytes'] as const;
const USAGE_FIELDS = [
  'storageClass',
  'k',
  'm',
  'storedBytes',
  'contentBytes',
  'liveBytes',
  'historyBytes',
  'elsewhereBytes',
  ...TOTALS_FIELDS,
] as const;

export const usageKey = (blob: BlobId): Buffer => startKey(TABLES.blobUsage).number(blob).end();

export function encodeUsage(usage: BlobUsage): Buffer {
  writer.reset().u8(VERSION).u8(USAGE_STATES.indexOf(usage.state));
  for (const field of USAGE_FIELDS) writer.varint(usage[field]);
  if (usage.scaledBytes !== undefined) writer.varint(usage.scaledBytes);
  return writer.copy();
}

/** @throws DecodeError */
export function decodeUsage(value: Uint8Array): BlobUsage {
  return decodeRow(value, 'blob usage', (reader) => {
    const state = USAGE_STATES[reader.u8()];
    if (state === undefined) throw new DecodeError('the usage of a blob has an unknown state');
    const usage = {
      state,
      storageClass: reader.varint(),
      k: reader.varint(),
      m: reader.varint(),
      storedBytes: reader.varint(),
      contentBytes: reader.varint(),
      liveBytes: reader.varint(),
      historyBytes: reader.varint(),
      elsewhereBytes: reader.varint(),
      liveDiskBytes: reader.varint(),
      historyDiskBytes: reader.varint(),
      sparseDiskBytes: reader.varint(),
      keptDiskBytes: reader.varint(),
    };
    if (usage.k === 0 || usage.contentBytes === 0) throw new DecodeError('the usage of a blob has no size');
    return reader.remaining > 0 ? { ...usage, scaledBytes: reader.varint() } : usage;
  });
}

export const NO_SPACE: SpaceTotals = { liveDiskBytes: 0, historyDiskBytes: 0, sparseDiskBytes: 0, keptDiskBytes: 0 };

/**
 * Returns the sum of two totals.
 * @param sign -1 subtracts `more`
 */
export function addTotals(sum: SpaceTotals, more: SpaceTotals, sign: 1 | -1 = 1): SpaceTotals {
  return {
    liveDiskBytes: sum.liveDiskBytes + sign * more.liveDiskBytes,
    historyDiskBytes: sum.historyDiskBytes + sign * more.historyDiskBytes,
    sparseDiskBytes: sum.sparseDiskBytes + sign * more.sparseDiskBytes,
    keptDiskBytes: sum.keptDiskBytes + sign * more.keptDiskBytes,
  };
}

export const sameTotals = (a: SpaceTotals, b: SpaceTotals): boolean =>
  TOTALS_FIELDS.every((field) => a[field] === b[field]);

export const spaceTotalsKey = (storageClass: number): Buffer => startKey(TABLES.spaceTotals).number(storageClass).end();

/** Encodes the row of the pool's totals. A negative total is written as 0, and left for `check` to repair. */
export function encodeSpaceTotals(totals: SpaceTotals): Buffer {
  writer.reset().u8(VERSION);
  for (const field of TOTALS_FIELDS) writer.varint(Math.max(0, totals[field]));
  return writer.copy();
}

/** @throws DecodeError */
export function decodeSpaceTotals(value: Uint8Array): SpaceTotals {
  return decodeRow(value, 'space totals', (reader) => ({
    liveDiskBytes: reader.varint(),
    historyDiskBytes: reader.varint(),
    sparseDiskBytes: reader.varint(),
    keptDiskBytes: reader.varint(),
  }));
}

/** Returns the class and the totals in a row. @throws DecodeError */
export const decodeSpaceTotalsRow = ({ key, value }: Row): [number, SpaceTotals] => [
  parseNumberKey(key),
  decodeSpaceTotals(value),
];

/** A blob that is worth repacking. Blobs of a lower rank gain more space for each byte that is copied. */
export interface SparseBlob {
  readonly storageClass: number;
  readonly rank: number;
  readonly blob: BlobId;
}

export function sparseBlobKey({ storageClass, rank, blob }: SparseBlob): Buffer {
  return startKey(TABLES.sparseBlob).number(storageClass).number(rank).number(blob).end();
}

/** @throws DecodeError */
export function parseSparseBlobKey(key: Uint8Array): SparseBlob {
  return parseKey(key, (reader) => ({ storageClass: reader.number(), rank: reader.number(), blob: reader.number() }));
}

/** The key of the row that queues a blob to have its usage measured. */
export const unmeasuredBlobKey = (blob: BlobId): Buffer => startKey(TABLES.unmeasuredBlob).number(blob).end();
/** The key of the row that marks an inode whose blobs are still to be queued for measuring. */
export const unmeasuredInodeKey = (ino: number): Buffer => startKey(TABLES.unmeasuredInode).number(ino).end();

/** An aligned range of one blob's size in a file, in which a small extent was written. */
export interface FragmentedWindow {
  readonly ino: number;
  readonly generation: number;
  readonly offset: number;
}

export function fragmentedWindowKey({ ino, generation, offset }: FragmentedWindow): Buffer {
  return startKey(TABLES.fragmentedWindow).number(ino).number(generation).number(offset).end();
}

/** The key of the marker that holds a `UsageSurvey` as JSON. */
export const usageSurveyKey = (): Buffer => settingRowKey('.usage-survey');

export const usageSurveySchema = v.object({
  /** The last epoch whose daemon has kept these rows. */
  epoch: integer(0),
  /**
   * The key, in hexadecimal, at which the comparison with the extents continues. It is null once the rows are complete.
   */
  next: v.nullable(v.string()),
});
/** The progress of the pass that makes the usage rows agree with the extents. */
export type UsageSurvey = Infer<typeof usageSurveySchema>;
