/**
 * Bounded steps that change a file's content inside a transaction. A content is the set of extents of one generation of an inode. In every
 * committed state the extents do not overlap and none extends past the inode's size, except during a truncation in several steps, which a
 * garbage row records.
 */
import { when, type Awaitable } from '../../base/async/awaitable.js';
import { CHANGE_STEP_ROWS, KiB } from '../../base/limits.js';
import type { Extent } from '../../index/schema/extent-row.js';
import { decodeExtent, encodeExtent, sliceExtent } from '../../index/schema/extent-row.js';
import { type InodeRow, changedInode } from '../../index/schema/inode-row.js';
import { extentKey, extentRange, garbageKey, parseExtentKey } from '../../index/schema/tables.js';
import { encodeNumber } from '../../index/schema/work-rows.js';
import type { IndexStore, Row } from '../../index/api/index-store.js';
import type { MetadataTransaction } from '../transactions/metadata-transaction.js';

/** Identifies a content. */
export interface ContentId {
  readonly ino: number;
  readonly generation: number;
}

/** The result of one step. */
export interface Step {
  /** The bytes that the dropped extents covered. */
  readonly droppedBytes: number;
  /** The work is complete up to this offset. */
  readonly reached: number;
  /** True if the range replaced a single extent that began at the same offset. The next write probably does the same. */
  readonly inPlace: boolean;
}

export function extentOfRow(row: Row): Extent {
  return decodeExtent(parseExtentKey(row.key).offset, row.value);
}

export function putExtent(change: MetadataTransaction, { ino, generation }: ContentId, extent: Extent): void {
  change.touch(ino);
  change.put(extentKey(ino, generation, extent.offset), encodeExtent(extent));
  if (extent.kind === 'blob') change.addReferences(extent.blob, 1);
}

function dropExtent(change: MetadataTransaction, { ino, generation }: ContentId, extent: Extent): void {
  change.touch(ino);
  change.delete(extentKey(ino, generation, extent.offset));
  if (extent.kind === 'blob') change.addReferences(extent.blob, -1);
}

/** Returns the extent that begins before `offset` and extends past it. */
function straddling(change: MetadataTransaction, { ino, generation }: ContentId, offset: number): Awaitable<Extent | undefined> {
  if (offset === 0) return undefined;
  return when(change.scan(extentRange(ino, generation, 0, offset, 1, true)), ([row]) => {
    const extent = row === undefined ? undefined : extentOfRow(row);
    return extent !== undefined && extent.offset + extent.bytes > offset ? extent : undefined;
  });
}

/** The row limits of the first backward scan: for a write of one page, and for a larger one. */
const PAGE_ROWS = 1;
const NEAR_ROWS = 3;
const PAGE_BYTES = 4 * KiB;

/**
 * Returns the extents that overlap `start` … `end` in order, perhaps with some earlier ones, using one backward scan. Returns undefined if
 * there may be more than `limit`.
 * @param end undefined means the end of the file
 */
export function extentsBackFrom(
  from: Pick<IndexStore, 'scan'>,
  { ino, generation }: ContentId,
  start: number,
  end: number | undefined,
  limit: number,
): Awaitable<Extent[] | undefined> {
  return when(from.scan(extentRange(ino, generation, 0, end, limit, true)), (rows) => {
    const extents = rows.map(extentOfRow).reverse();
    return extents.length < limit || (extents[0]?.offset ?? 0) <= start ? extents : undefined;
  });
}

/** Returns the extent that begins at `start` and covers the range up to `end`, if there is one. */
function beginningAt(
  change: MetadataTransaction,
  { ino, generation }: ContentId,
  start: number,
  end: number,
): Awaitable<Extent | undefined> {
  return when(change.get(extentKey(ino, generation, start)), (value) => {
    const extent = value === undefined ? undefined : decodeExtent(start, value);
    return extent !== undefined && start + extent.bytes >= end ? extent : undefined;
  });
}

/** Extents in order. */
interface Overlapping {
  readonly extents: readonly Extent[];
  /** True if no further extent overlaps the range. */
  readonly all: boolean;
}

/** Returns the extents that overlap `start` … `end`, at most CHANGE_STEP_ROWS and the one that begins before `start`. */
export function overlapping(change: MetadataTransaction, content: ContentId, start: number, end: number): Awaitable<Overlapping> {
  const to = end === Infinity ? undefined : end;
  return when(extentsBackFrom(change, content, start, to, end - start <= PAGE_BYTES ? PAGE_ROWS : NEAR_ROWS), (near) =>
    near === undefined
      ? manyOverlapping(change, content, start, to)
      : { extents: near.filter(({ offset, bytes }) => offset + bytes > start), all: true },
  );
}

function manyOverlapping(change: MetadataTransaction, content: ContentId, start: number, to: number | undefined): Awaitable<Overlapping> {
  return when(straddling(change, content, start), (over) =>
    when(change.scan(extentRange(content.ino, content.generation, start, to, CHANGE_STEP_ROWS)), (rows) => ({
      extents: [...(over === undefined ? [] : [over]), ...rows.map(extentOfRow)],
      all: rows.length < CHANGE_STEP_ROWS,
    })),
  );
}

/**
 * Drops the range `start` … `end` from at most CHANGE_STEP_ROWS extents, keeping their parts outside the range.
 * @param inPlace an extent probably begins at `start`, as when a database overwrites a page; a point read is then cheaper than a scan
 */
export function clearRange(change: MetadataTransaction, content: ContentId, start: number, end: number, inPlace = false): Awaitable<Step> {
  const one = inPlace ? beginningAt(change, content, start, end) : undefined;
  const found = when(one, (extent) => (extent === undefined ? overlapping(change, content, start, end) : { extents: [extent], all: true }));
  return when(found, (old) => dropOverlapping(change, content, start, end, old));
}

function dropOverlapping(change: MetadataTransaction, content: ContentId, start: number, end: number, { extents, all }: Overlapping): Step {
  let droppedBytes = 0;
  let reached = start;
  for (const extent of extents) {
    const extentEnd = extent.offset + extent.bytes;
    dropExtent(change, content, extent);
    if (extent.offset < start) putExtent(change, content, sliceExtent(extent, extent.offset, start));
    if (extentEnd > end) putExtent(change, content, sliceExtent(extent, end, extentEnd));
    reached = Math.min(extentEnd, end);
    const bytes = reached - Math.max(extent.offset, start);
    if (extent.kind === 'blob' && bytes < extent.bytes) change.cutBlob(bytes);
    droppedBytes += bytes;
  }
  return { droppedBytes, reached: all ? end : reached, inPlace: extents.length === 1 && extents[0]?.offset === start };
}

/** Drops up to CHANGE_STEP_ROWS extents from offset `from` on. `reached` is Infinity when none is left. */
export function cutContent(change: MetadataTransaction, content: ContentId, from: number): Awaitable<Step> {
  return clearRange(change, content, from, Infinity);
}

/** Returns the extent that makes up a whole content, or undefined. Most files have one extent, and a point read is cheaper than a scan. */
export function onlyExtent(from: Pick<IndexStore, 'get'>, { ino, generation, allocatedBytes }: InodeRow): Awaitable<Extent | undefined> {
  return when(from.get(extentKey(ino, generation, 0)), (value) => {
    const first = value === undefined ? undefined : decodeExtent(0, value);
    return first?.bytes === allocatedBytes ? first : undefined;
  });
}

/**
 * Drops a whole content. A small one goes at once; a large one gets a garbage row, which the collector processes with `dropGarbage`. The
 * same transaction must delete the inode or give it a new generation.
 */
export function dropContent(change: MetadataTransaction, row: InodeRow): Awaitable<void> {
  if (row.allocatedBytes === 0) return;
  change.touch(row.ino);
  change.count(0, -row.allocatedBytes);
  return when(onlyExtent(change, row), (only) => {
    if (only === undefined) return dropExtents(change, row);
    dropExtent(change, row, only);
  });
}

function dropExtents(change: MetadataTransaction, row: InodeRow): Awaitable<void> {
  return when(change.scan(extentRange(row.ino, row.generation, 0, undefined, CHANGE_STEP_ROWS)), (rows) => {
    if (rows.length < CHANGE_STEP_ROWS) for (const extent of rows) dropExtent(change, row, extentOfRow(extent));
    else change.put(garbageKey(row.ino, row.generation), encodeNumber(0));
  });
}

/** Drops one batch of a content that has a garbage row. Returns true when the content and the row are gone. */
export function dropGarbage(change: MetadataTransaction, content: ContentId): Awaitable<boolean> {
  return when(cutContent(change, content, 0), ({ reached }) => {
    const done = reached === Infinity;
    if (done) change.delete(garbageKey(content.ino, content.generation));
    return done;
  });
}

/**
 * Runs one step of truncating a content at `offset`. The first step shortens the inode. A garbage row records that extents remain past its
 * end; they must be dropped before the file may grow again. Returns true when none is left.
 */
export async function cutStep(change: MetadataTransaction, ino: number, offset: number): Promise<boolean> {
  const row = await change.inode(ino);
  if (row === undefined) return true;
  const { droppedBytes, reached } = await cutContent(change, row, offset);
  const done = reached === Infinity;
  if (done) change.delete(garbageKey(ino, row.generation));
  else change.put(garbageKey(ino, row.generation), encodeNumber(offset));
  change.count(0, -droppedBytes);
  const cut = changedInode(row, { size: Math.min(row.size, offset), allocatedBytes: row.allocatedBytes - droppedBytes });
  change.putInode(change.withChangedContent(cut));
  return done;
}
