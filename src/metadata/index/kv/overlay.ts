/**
 * Merges rows in memory over an underlying state. The rows are a transaction's writes, or rows that the working replica
 * has not yet written to its file.
 *
 * Deleting a range step by step from its front (a queue, or the extents of a large file) hides thousands of underlying
 * rows, and each step would read them all again. The overlay therefore remembers the last such run and skips it. This
 * is valid as long as the overlay's rows are only added, and the underlying state changes only where they hide it.
 */
import { Buffer } from 'node:buffer';
import type { IndexRange, Row } from '../api/index-store.js';
import { compareKeys, keyAfter } from './keys.js';
import type { SortedRows } from './sorted-rows.js';

/** So many hidden rows in a run are worth remembering. */
const HIDDEN_ROWS_MIN = 32;
/** Where a page below was not enough the next one is twice as long, up to this. */
const PAGE_ROWS_MAX = 256;

type Span = Pick<IndexRange, 'start' | 'end'>;
type Scan = (range: IndexRange) => Row[];

export class Overlay {
  readonly #own: SortedRows<Buffer | null>;
  /** Each row below that lies here has an own one over it. */
  #hidden: Span | undefined;

  /** @param own the overlay's rows; a null value marks a deleted row */
  constructor(own: SortedRows<Buffer | null>) {
    this.#own = own;
  }

  /** Returns the rows of `range`, with the overlay's rows merged over those that `below` returns. */
  scan(range: IndexRange, below: Scan): Row[] {
    if (this.#own.size === 0) return below(range);
    const { start, end, limit, reverse = false } = range;
    const own = reverse ? this.#own.entriesReverse(start, end) : this.#own.entries(start, end);
    let mine = own.next();
    if (mine.done === true) return below(range);
    const rows = new RowsBelow(range, below, this.#hidden);
    const merged: Row[] = [];
    // Rows below that were hidden before any was seen.
    let hidden = reverse ? -Infinity : 0;
    let lastHidden: Buffer | undefined;
    while (merged.length < limit) {
      const under = rows.peek();
      let order: number;
      if (mine.done === true) order = 1;
      else if (under === undefined) order = -1;
      else order = compareKeys(mine.value[0], under.key) * (reverse ? -1 : 1);
      if (order >= 0) rows.pass();
      if (mine.done === true || order > 0) {
        if (under === undefined) break;
        merged.push(under);
        hidden = -Infinity;
        continue;
      }
      const [key, value] = mine.value;
      if (value !== null) merged.push({ key, value });
      if (order === 0) {
        hidden++;
        if (hidden >= HIDDEN_ROWS_MIN) lastHidden = key;
      }
      mine = own.next();
    }
    if (lastHidden !== undefined) this.#hidden = { start: Buffer.from(start), end: keyAfter(lastHidden) };
    return merged;
  }
}

/**
 * Reads the underlying rows of a range page by page. A page is fetched only on demand, to avoid a useless scan after
 * the last row.
 */
class RowsBelow {
  readonly #scan: Scan;
  readonly #hidden: Span | undefined;
  /** Of the page that was fetched last, or of the first. */
  #range: IndexRange;
  #page: readonly Row[] | undefined;
  #at = 0;

  constructor(range: IndexRange, scan: Scan, hidden: Span | undefined) {
    this.#range = range;
    this.#scan = scan;
    this.#hidden = hidden;
  }

  peek(): Row | undefined {
    if (this.#page === undefined || this.#at === this.#range.limit) {
      this.#range = this.#next();
      this.#page = compareKeys(this.#range.start, this.#range.end) < 0 ? this.#scan(this.#range) : [];
      this.#at = 0;
    }
    return this.#page[this.#at];
  }

  pass(): void {
    this.#at++;
  }

  #next(): IndexRange {
    const { reverse = false } = this.#range;
    let { start, end, limit } = this.#range;
    const last = this.#page?.at(-1);
    if (last !== undefined) {
      if (reverse) end = last.key;
      else start = keyAfter(last.key);
      limit = Math.max(limit, Math.min(2 * limit, PAGE_ROWS_MAX));
    }
    const hidden = this.#hidden;
    if (hidden !== undefined && reverse && touches(hidden, end)) end = hidden.start;
    if (hidden !== undefined && !reverse && touches(hidden, start)) start = hidden.end;
    return { start, end, limit, reverse };
  }
}

function touches({ start, end }: Span, key: Uint8Array): boolean {
  return compareKeys(start, key) <= 0 && compareKeys(key, end) <= 0;
}
