/**
 * Bounded steps that change a file's content inside a transaction. A content is the set of extents of one generation of
 * an inode. In every committed state the extents do not overlap and none extends past the inode's size, except during a
 * truncation in several steps, which a garbage row records.
 *
 * Every byte that leaves a content passes through this file, which saves it first if a snapshot shows it (I12).
 */
import { when, type Awaitable } from '../../../base/async/awaitable.js';
import { CHANGE_STEP_ROWS, KiB, CHANGE_STEP_BYTES } from '../../../base/limits.js';
import type { Extent } from '../../../metadata/index/schema/extent-row.js';
import { decodeExtent, sliceExtent } from '../../../metadata/index/schema/extent-row.js';
import { type InodeRow, changedInode } from '../../../metadata/index/schema/inode-row.js';
import {
  extentKey,
  extentRange,
  garbageKey,
  parseExtentKey,
  xattrRange,
} from '../../../metadata/index/schema/tables.js';
import { encodeNumber, decodeNumber } from '../../../metadata/index/schema/work-rows.js';
import type { IndexStore, Row } from '../../../metadata/index/api/index-store.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import { XATTRS_GENERATION } from '../../../metadata/index/schema/snapshot-rows.js';
import type { MetadataTransaction } from '../transactions/metadata-transaction.js';
import { type ContentId, deleteExtentRow, putExtentRow } from './extent-rows.js';
import { clipped, saveRanges, unchangedBytes, findUnsavedRanges } from './saved-ranges.js';

export type { ContentId };

/** The result of one step. */
export interface ContentStep {
  /** The bytes that the dropped extents covered. */
  readonly droppedBytes: number;
  /** The work is complete up to this offset. */
  readonly reached: number;
  /**
   * True if the range replaced a single extent that began at the same offset. The next write probably does the same.
   */
  readonly inPlace: boolean;
}

export function extentOfRow(row: Row): Extent {
  return decodeExtent(parseExtentKey(row.key).offset, row.value);
}

export function putExtent(change: MetadataTransaction, content: ContentId, extent: Extent): void {
  change.touch(content.ino);
  putExtentRow(change, content, extent);
  if (extent.offset > 0) change.usage.noteFragment(content.ino, content.generation, extent);
}

function dropExtent(change: MetadataTransaction, content: ContentId, extent: Extent): void {
  change.touch(content.ino);
  deleteExtentRow(change, content, extent);
}

/** Returns the extent that begins before `offset` and extends past it. */
function straddling(
  change: MetadataTransaction,
  { ino, generation }: ContentId,
  offset: number,
): Awaitable<Extent | undefined> {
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
 * Returns the extents that overlap `start` … `end` in order, perhaps with some earlier ones, using one backward scan.
 * Returns undefined if there may be more than `limit`.
 * @param end undefined means the end of the file
 */
export function readExtentsBackwards(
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

/**
 * Returns the extents that overlap `start` … `end`, at most CHANGE_STEP_ROWS and the one that begins before `start`.
 */
export function overlapping(
  change: MetadataTransaction,
  content: ContentId,
  start: number,
  end: number,
): Awaitable<Overlapping> {
  const to = end === Infinity ? undefined : end;
  return when(
    readExtentsBackwards(change, content, start, to, end - start <= PAGE_BYTES ? PAGE_ROWS : NEAR_ROWS),
    (near) =>
      near === undefined
        ? manyOverlapping(change, content, start, to)
        : { extents: near.filter(({ offset, bytes }) => offset + bytes > start), all: true },
  );
}

function manyOverlapping(
  change: MetadataTransaction,
  content: ContentId,
  start: number,
  to: number | undefined,
): Awaitable<Overlapping> {
  return when(straddling(change, content, start), (over) =>
    when(change.scan(extentRange(content.ino, content.generation, start, to, CHANGE_STEP_ROWS)), (rows) => ({
      extents: [...(over === undefined ? [] : [over]), ...rows.map(extentOfRow)],
      all: rows.length < CHANGE_STEP_ROWS,
    })),
  );
}

/**
 * Drops the range `start` … `end` from at most CHANGE_STEP_ROWS extents, keeping their parts outside the range.
 * @param inPlace an extent probably begins at `start`, as when a database overwrites a page; a point read is then
 * cheaper than a scan
 */
export function clearRange(
  change: MetadataTransaction,
  content: ContentId,
  start: number,
  end: number,
  inPlace = false,
): Awaitable<ContentStep> {
  if (change.isInSnapshot(content.ino)) return clearSaving(change, content, start, end, inPlace);
  return when(extentsToClear(change, content, start, end, inPlace), (old) =>
    dropOverlapping(change, content, start, end, old),
  );
}

function extentsToClear(
  change: MetadataTransaction,
  content: ContentId,
  start: number,
  end: number,
  inPlace: boolean,
): Awaitable<Overlapping> {
  const one = inPlace ? beginningAt(change, content, start, end) : undefined;
  return when(one, (extent) =>
    extent === undefined ? overlapping(change, content, start, end) : { extents: [extent], all: true },
  );
}

/** Works like `clearRange`, and saves the bytes and holes that snapshots show. That may end the step earlier. */
async function clearSaving(
  change: MetadataTransaction,
  content: ContentId,
  start: number,
  end: number,
  inPlace: boolean,
): Promise<ContentStep> {
  const { spans, reached } = await findUnsavedRanges(change, change.snapshots, content, { start, end });
  const found = await extentsToClear(change, content, start, reached, inPlace);
  const old = spans.length === 0 ? found : withinBudget(change, found);
  const step = dropOverlapping(change, content, start, reached, old);
  saveRanges(change, content, clipped(spans, start, step.reached), old.extents);
  return step;
}

/** Shortens a list to the extents whose inline data the transaction can still write, but keeps at least one. */
export function withinBudget(change: MetadataTransaction, found: Overlapping): Overlapping {
  let left = CHANGE_STEP_BYTES - change.entryBytes;
  const count = found.extents.findIndex(({ kind, bytes }, at) => kind === 'inline' && (left -= bytes) < 0 && at > 0);
  return count < 0 ? found : { extents: found.extents.slice(0, count), all: false };
}

function dropOverlapping(
  change: MetadataTransaction,
  content: ContentId,
  start: number,
  end: number,
  { extents, all }: Overlapping,
): ContentStep {
  let droppedBytes = 0;
  let reached = start;
  for (const extent of extents) {
    const extentEnd = extent.offset + extent.bytes;
    dropExtent(change, content, extent);
    if (extent.offset < start) putExtent(change, content, sliceExtent(extent, extent.offset, start));
    if (extentEnd > end) putExtent(change, content, sliceExtent(extent, end, extentEnd));
    reached = Math.min(extentEnd, end);
    droppedBytes += reached - Math.max(extent.offset, start);
  }
  return { droppedBytes, reached: all ? end : reached, inPlace: extents.length === 1 && extents[0]?.offset === start };
}

/** Drops up to CHANGE_STEP_ROWS extents from offset `from` on. `reached` is Infinity when none is left. */
function cutContent(change: MetadataTransaction, content: ContentId, from: number): Awaitable<ContentStep> {
  return clearRange(change, content, from, Infinity);
}

/**
 * Returns the extent that makes up a whole content, or undefined. Most files have one extent, and a point read is
 * cheaper than a scan.
 */
export function onlyExtent(
  from: Pick<IndexStore, 'get'>,
  { ino, generation, allocatedBytes }: InodeRow,
): Awaitable<Extent | undefined> {
  return when(from.get(extentKey(ino, generation, 0)), (value) => {
    const first = value === undefined ? undefined : decodeExtent(0, value);
    return first?.bytes === allocatedBytes ? first : undefined;
  });
}

/**
 * Drops a whole content. A small one goes at once; a large one gets a garbage row, which the collector processes with
 * `dropGarbage`. The same transaction must delete the inode or give it a new generation.
 */
export function dropContent(change: MetadataTransaction, row: InodeRow): Awaitable<void> {
  if (row.allocatedBytes === 0) return;
  change.touch(row.ino);
  change.count(0, -row.allocatedBytes);
  if (change.isInSnapshot(row.ino)) return dropSaving(change, row);
  return when(onlyExtent(change, row), (only) => {
    if (only === undefined) return dropExtents(change, row);
    dropExtent(change, row, only);
  });
}

/**
 * Most deleted files have one extent and have not changed since the newest snapshot. That extent is saved without any
 * scan.
 */
function dropSaving(change: MetadataTransaction, row: InodeRow): Awaitable<void> {
  return when(onlyExtent(change, row), (only) =>
    when(only && unchangedBytes(change, row), (bytes) => {
      if (only === undefined || only.bytes !== bytes) return dropInSteps(change, row);
      dropExtent(change, row, only);
      return saveRanges(change, row, [{ id: change.snapshots.newestId, start: 0, end: bytes }], [only]);
    }),
  );
}

async function dropInSteps(change: MetadataTransaction, row: InodeRow): Promise<void> {
  const { reached } = await dropFirstExtents(change, row);
  if (reached < Infinity) change.put(garbageKey(row.ino, row.generation), encodeNumber(0));
}

/** Nothing writes to a dropped content again, so its holes need not be saved. */
async function dropFirstExtents(change: MetadataTransaction, content: ContentId): Promise<ContentStep> {
  const [first] = await change.scan(extentRange(content.ino, content.generation, 0, undefined, 1));
  if (first === undefined) return { droppedBytes: 0, reached: Infinity, inPlace: false };
  return cutContent(change, content, parseExtentKey(first.key).offset);
}

/**
 * Deletes the extended attributes of a removed inode. If a snapshot needs more than one step can save, a garbage row
 * stands for the rest.
 */
export async function dropXattrs(change: MetadataTransaction, ino: number): Promise<boolean> {
  const garbage = garbageKey(ino, XATTRS_GENERATION);
  for await (const rows of pages(change, xattrRange(ino))) {
    for (const { key, value } of rows) {
      if (change.isInSnapshot(ino) && change.entryBytes > CHANGE_STEP_BYTES) {
        change.put(garbage, encodeNumber(0));
        return false;
      }
      change.delete(key, value.length);
    }
  }
  return true;
}

function dropExtents(change: MetadataTransaction, row: InodeRow): Awaitable<void> {
  return when(change.scan(extentRange(row.ino, row.generation, 0, undefined, CHANGE_STEP_ROWS)), (rows) => {
    if (rows.length < CHANGE_STEP_ROWS) {
      for (const extent of rows) dropExtent(change, row, extentOfRow(extent));
    } else {
      change.put(garbageKey(row.ino, row.generation), encodeNumber(0));
    }
  });
}

/** Drops one batch of a content that has a garbage row. Returns true when the content and the row are gone. */
export async function dropGarbage(change: MetadataTransaction, content: ContentId): Promise<boolean> {
  const { ino, generation } = content;
  const done =
    generation === XATTRS_GENERATION
      ? await dropXattrs(change, ino)
      : (await dropFirstExtents(change, content)).reached === Infinity;
  if (done) change.delete(garbageKey(ino, generation));
  return done;
}

/**
 * Runs one step of truncating a content at `offset`. The first step shortens the inode. A garbage row records the
 * offset from which extents remain past its end; they must be dropped before the file may grow again. Returns true when
 * none is left.
 */
export async function cutStep(change: MetadataTransaction, ino: number, offset: number): Promise<boolean> {
  const row = await change.inode(ino);
  if (row === undefined) return true;
  const begun = row.size > offset ? undefined : await change.get(garbageKey(ino, row.generation));
  const { droppedBytes, reached } = await cutContent(
    change,
    row,
    Math.max(offset, begun === undefined ? 0 : decodeNumber(begun)),
  );
  // A step may save nothing but holes. It is still a change of content, which a full index does not refuse.
  change.touch(ino);
  const done = reached === Infinity;
  if (done) change.delete(garbageKey(ino, row.generation));
  else change.put(garbageKey(ino, row.generation), encodeNumber(reached));
  change.count(0, -droppedBytes);
  const cut = changedInode(row, {
    size: Math.min(row.size, offset),
    allocatedBytes: row.allocatedBytes - droppedBytes,
  });
  change.putInode(change.withChangedContent(cut));
  return done;
}
