/**
 * Arithmetic on lists of copies, which map ranges of a chunk or of a blob to ranges of blobs. Each list is in order and
 * has no overlaps.
 */
import { partitionPoint } from '../../../base/data/sorted.js';
import type { DuplicateRange } from '../../../metadata/index/schema/dedup-rows.js';
import type { OffsetSpan } from '../../namespace/content/saved-ranges.js';

/**
 * Returns the parts of the copies that lie in a span, shifted so that the span begins at `origin`. Adjacent parts are
 * joined.
 */
export function sliceCopies(
  copies: readonly DuplicateRange[],
  span: OffsetSpan,
  origin = span.start,
): DuplicateRange[] {
  const found: DuplicateRange[] = [];
  const shift = origin - span.start;
  for (
    let at = firstEndingAfter(copies, span.start), copy = copies[at];
    copy !== undefined && copy.start < span.end;
    copy = copies[++at]
  ) {
    const start = Math.max(copy.start, span.start) + shift;
    const end = Math.min(copy.end, span.end) + shift;
    const blobOffset = copy.blobOffset + start - shift - copy.start;
    const last = found.at(-1);
    if (last?.blob === copy.blob && last.end === start && storedSpan(last).end === blobOffset) {
      found[found.length - 1] = { ...last, end };
    } else {
      found.push({ start, end, blob: copy.blob, blobOffset });
    }
  }
  return found;
}

function firstEndingAfter(copies: readonly DuplicateRange[], offset: number): number {
  return partitionPoint(copies.length, (at) => (copies[at]?.end ?? 0) <= offset);
}

/** Returns the range of its blob that a copy takes. */
export const storedSpan = ({ start, end, blobOffset }: DuplicateRange): OffsetSpan => ({
  start: blobOffset,
  end: blobOffset + end - start,
});

/** Returns the copies sorted by their start. */
export const inOrder = (copies: readonly DuplicateRange[]): DuplicateRange[] =>
  copies.toSorted((a, b) => a.start - b.start);

/** Adds a copy in the place of those that it overlaps. */
export const withDuplicate = (copies: readonly DuplicateRange[], added: DuplicateRange): DuplicateRange[] =>
  inOrder([...copies.filter(({ start, end }) => end <= added.start || start >= added.end), added]);
