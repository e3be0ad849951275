/**
 * Saves the bytes that a change removes from a file, if a snapshot shows them. Snapshots keep ranges of bytes rather
 * than extent rows, so packing and defragmentation, which change rows but no bytes, save nothing. The saved data are
 * ordinary extents in a generation of their own, and hold references like any other (I5).
 */
import { when, type Awaitable } from '../../../base/async/awaitable.js';
import { CHANGE_STEP_ROWS } from '../../../base/limits.js';
import type { IndexStore } from '../../../metadata/index/api/index-store.js';
import { sliceExtent, type Extent } from '../../../metadata/index/schema/extent-row.js';
import { hasName, type InodeRow } from '../../../metadata/index/schema/inode-row.js';
import {
  changeKey,
  decodeSavedRange,
  encodeSavedRange,
  SAVED_GENERATION,
  savedPackableKey,
  savedRangeKey,
  savedRangesPrefix,
} from '../../../metadata/index/schema/snapshot-rows.js';
import { inodeKey } from '../../../metadata/index/schema/tables.js';
import { encodeNumber } from '../../../metadata/index/schema/work-rows.js';
import { PACK_EXTENT_BYTES_MIN } from '../limits.js';
import { deleteExtentRow, putExtentRow } from './extent-rows.js';
import type { MetadataTransaction } from '../transactions/metadata-transaction.js';
import type { SnapshotSet } from '../transactions/snapshot-set.js';

type Content = Pick<InodeRow, 'ino' | 'generation'>;
type Source = Pick<IndexStore, 'scan'>;

/** A range of bytes. */
export interface OffsetSpan {
  readonly start: number;
  /** Exclusive. */
  readonly end: number;
}

/** A range that is still to be saved for the snapshot `id`. */
export interface UnsavedRange extends OffsetSpan {
  readonly id: number;
}

/** Spans in order. The list is complete up to `reached`, which is past the start of the range that was asked for. */
interface Spans<T extends OffsetSpan> {
  readonly spans: readonly T[];
  readonly reached: number;
}

/** Returns the content that holds the saved extents of an inode for one snapshot. */
export function savedContent(ino: number, id: number): Content {
  return { ino, generation: SAVED_GENERATION + id };
}

export const bytesOfSpans = (spans: readonly OffsetSpan[]): number =>
  spans.reduce((sum, { start, end }) => sum + end - start, 0);

/** Returns the parts of the spans that lie between two offsets. */
export function clipped<T extends OffsetSpan>(spans: readonly T[], start: number, end: number): T[] {
  return spans.flatMap((span) =>
    span.end > start && span.start < end
      ? { ...span, start: Math.max(span.start, start), end: Math.min(span.end, end) }
      : [],
  );
}

/** Returns the parts of `spans` that `taken` does not cover. Both are in order. */
export function subtractSpans<T extends OffsetSpan>(spans: readonly T[], taken: readonly OffsetSpan[]): T[] {
  const left: T[] = [];
  let next = 0;
  for (const span of spans) {
    let at = span.start;
    for (let other = taken[next]; other !== undefined && other.start < span.end; other = taken[++next]) {
      if (other.start > at) left.push({ ...span, start: at, end: other.start });
      at = Math.max(at, other.end);
      if (other.end > span.end) break;
    }
    if (at < span.end) left.push({ ...span, start: at });
  }
  return left;
}

/** Returns the parts of extents that lie in the spans. Both are in order. */
export function slices(extents: readonly Extent[], spans: readonly OffsetSpan[]): Extent[] {
  const found: Extent[] = [];
  let next = 0;
  for (const { start, end } of spans) {
    for (let extent = extents[next]; extent !== undefined && extent.offset < end; extent = extents[++next]) {
      const extentEnd = extent.offset + extent.bytes;
      if (extentEnd > start) found.push(sliceExtent(extent, Math.max(extent.offset, start), Math.min(extentEnd, end)));
      if (extentEnd > end) break;
    }
  }
  return found;
}

/** Returns the parts of a finite range that are saved for one snapshot. */
export async function findSavedSpans(
  from: Source,
  { ino, generation }: Content,
  id: number,
  { start, end }: OffsetSpan,
): Promise<Spans<OffsetSpan>> {
  const key = (offset: number): Buffer => savedRangeKey({ ino, generation, id, start: offset });
  const before = (await from.scan({ start: key(0), end: key(start + 1), limit: 1, reverse: true })).map(
    decodeSavedRange,
  );
  const rows =
    (before[0]?.end ?? 0) >= end
      ? []
      : await from.scan({ start: key(start + 1), end: key(end), limit: CHANGE_STEP_ROWS });
  const spans = clipped([...before, ...rows.map(decodeSavedRange)], start, end);
  return { spans, reached: rows.length < CHANGE_STEP_ROWS ? end : (spans.at(-1)?.end ?? end) };
}

/**
 * Returns the parts of a range that snapshots show and that are not saved yet. The caller holds the lock of the
 * `MetadataStore`.
 * @param below only snapshots with lower ids count
 */
export async function findUnsavedRanges(
  from: Source,
  snapshots: Pick<SnapshotSet, 'viewersOf' | 'releasing'>,
  content: Content,
  range: OffsetSpan,
  below = Infinity,
): Promise<Spans<UnsavedRange>> {
  let start = range.start;
  const spans: UnsavedRange[] = [];
  for (const { id, size } of await snapshots.viewersOf(content, below)) {
    const end = Math.min(size, range.end);
    if (start >= end) continue;
    let reached = end;
    let left: UnsavedRange[] = [{ id, start, end }];
    // The ranges of a later snapshot that is being deleted or purged serve this one, until they are moved to it.
    const later = snapshots.releasing.filter((each) => each > id && each < below);
    for (const holder of [id, ...later]) {
      const saved = await findSavedSpans(from, content, holder, { start, end: reached });
      left = subtractSpans(clipped(left, start, saved.reached), saved.spans);
      reached = left[CHANGE_STEP_ROWS]?.start ?? saved.reached;
      left = left.slice(0, CHANGE_STEP_ROWS);
    }
    spans.push(...left);
    if (reached < end) return { spans, reached };
    if (spans.length >= CHANGE_STEP_ROWS) return { spans, reached: end };
    start = end;
  }
  return { spans, reached: range.end };
}

/**
 * Returns the size of a content if the newest snapshot shows it as committed, and has saved none of it. Undefined means
 * "perhaps not".
 */
export function unchangedBytes(
  change: MetadataTransaction,
  { ino, generation }: Content,
): Awaitable<number | undefined> {
  const { snapshots } = change;
  if (!snapshots.newestIsLast || snapshots.live.at(-1)?.excluded !== undefined) return undefined;
  const listing = changeKey(snapshots.newestId, savedRangesPrefix(ino, generation));
  const hasChanged = when(change.get(listing), (listed) => listed !== undefined || snapshots.hasSaved(inodeKey(ino)));
  return when(hasChanged, (changed) =>
    when(changed ? undefined : change.before(ino), (row) =>
      row?.generation === generation && hasName(row) ? row.size : undefined,
    ),
  );
}

/** Saves ranges of a content. `extents` are all its extents in those ranges, in order. */
export function saveRanges(
  change: MetadataTransaction,
  content: Content,
  spans: readonly UnsavedRange[],
  extents: readonly Extent[],
): void {
  const { ino, generation } = content;
  for (const id of new Set(spans.map((span) => span.id))) {
    const own = spans.filter((span) => span.id === id);
    change.put(changeKey(id, savedRangesPrefix(ino, generation)), encodeNumber(0));
    for (const { start, end } of own) change.put(savedRangeKey({ ino, generation, id, start }), encodeSavedRange(end));
    for (const extent of slices(extents, own)) putSavedExtent(change, savedContent(ino, id), extent);
  }
}

export function putSavedExtent(change: MetadataTransaction, { ino, generation }: Content, extent: Extent): void {
  putExtentRow(change, { ino, generation }, extent);
  change.countSaved(extent.bytes);
  if (extent.kind === 'inline' && extent.bytes > PACK_EXTENT_BYTES_MIN) {
    const key = savedPackableKey(ino, generation);
    change.put(key, encodeNumber(0));
    change.onCommit(() => change.snapshots.onPackable(key, extent.bytes));
  }
}

export function dropSavedExtent(change: MetadataTransaction, content: Content, extent: Extent): void {
  deleteExtentRow(change, content, extent);
  change.countSaved(-extent.bytes);
}
