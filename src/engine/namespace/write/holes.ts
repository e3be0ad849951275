/** Finds the holes of an open file. Writing into them makes it take more space, and writing elsewhere does not. */
import type { Clock } from '../../../base/async/clock.js';
import { RangeMap } from '../../../base/data/range-map.js';
import { CHANGE_STEP_ROWS } from '../../../base/limits.js';
import type { ByteRange } from '../../../data/storage/api/storage.js';
import type { IndexStore } from '../../../metadata/index/api/index-store.js';
import type { InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { extentRange } from '../../../metadata/index/schema/tables.js';
import { extentOfRow } from '../content/content.js';
import type { ActiveInode } from '../inodes/active-inode.js';

/** The extents that are read first. A write seldom touches more. */
const FIRST_ROWS = 2;

interface Dependencies {
  readonly index: Pick<IndexStore, 'scan'>;
  readonly clock: Pick<Clock, 'yield'>;
}

export function totalRangeBytes(ranges: readonly ByteRange[]): number {
  return ranges.reduce((sum, { start, end }) => sum + end - start, 0);
}

/** Returns an upper bound for the holes in a range, without reading the index. */
export function estimateHoleBytes({ row, committing, current }: ActiveInode, start: number, end: number): number {
  const keptEnd = Math.min(row.size, committing?.cutOffset ?? Infinity, current?.cutOffset ?? Infinity);
  const from = row.allocatedBytes < row.size ? start : Math.max(start, keptEnd);
  return from >= end ? 0 : end - from - (current?.coveredBytes(from, end) ?? 0);
}

/** Returns the parts of a range that neither the committed content nor a write buffer covers, in order. */
export async function findHoles(
  dependencies: Dependencies,
  active: ActiveInode,
  range: ByteRange,
): Promise<ByteRange[]> {
  for (;;) {
    const { contentVersion, row } = active;
    const data = await readStoredRanges(dependencies, row, range);
    if (active.contentVersion !== contentVersion) continue;
    for (const writeBuffer of [active.committing, active.current]) {
      if (writeBuffer === undefined) continue;
      if (writeBuffer.cutOffset < Infinity) data.cut(writeBuffer.cutOffset);
      for (const { start, end } of writeBuffer.ranges.within(range.start, range.end)) data.set(start, end, true);
    }
    return listGaps(data, range);
  }
}

/** Reads from the end to the start, so that the packer may merge extents between two scans. */
async function readStoredRanges(
  { index, clock }: Dependencies,
  { ino, generation, size, allocatedBytes }: InodeRow,
  { start, end }: ByteRange,
): Promise<RangeMap<true>> {
  const data = new RangeMap<true>();
  let below = Math.min(end, size);
  if (start >= below || allocatedBytes === 0) return data;
  if (allocatedBytes >= size) {
    data.set(start, below, true);
    return data;
  }
  const found: ByteRange[] = [];
  for (let limit = FIRST_ROWS; below > start; limit = Math.min(4 * limit, CHANGE_STEP_ROWS)) {
    if (limit === CHANGE_STEP_ROWS) await clock.yield();
    const rows = await index.scan(extentRange(ino, generation, 0, below, limit, true));
    for (const { offset, bytes } of rows.map(extentOfRow)) {
      found.push({ start: offset, end: Math.min(below, offset + bytes) });
      below = offset;
    }
    if (rows.length < limit) break;
  }
  for (const stored of found.reverse()) data.set(stored.start, stored.end, true);
  return data;
}

function listGaps(data: RangeMap<true>, { start, end }: ByteRange): ByteRange[] {
  const gaps: ByteRange[] = [];
  let at = start;
  for (const range of data.within(start, end)) {
    if (range.start > at) gaps.push({ start: at, end: range.start });
    at = range.end;
  }
  if (at < end) gaps.push({ start: at, end });
  return gaps;
}
