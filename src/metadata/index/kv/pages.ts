/** Iterates over many rows without holding all of them in memory or blocking the event loop. */
import type { Awaitable } from '../../../base/async/awaitable.js';
import type { Clock } from '../../../base/async/clock.js';
import type { IndexRange, Row } from '../api/index-store.js';
import { keyAfter } from './keys.js';

/**
 * Yields the rows of a range in order, in non-empty pages of at most `range.limit`. Each page shows the index at the
 * time when it is read, so changes to rows after the previous page are visible.
 * @param clock if given, is used to yield to the event loop between pages; otherwise the caller must yield
 */
export async function* pages(
  source: { scan(range: IndexRange): Awaitable<Row[]> },
  range: IndexRange,
  clock?: Pick<Clock, 'yield'>,
): AsyncGenerator<Row[], void, undefined> {
  for (let page = range; ;) {
    const rows = await source.scan(page);
    const last = rows.at(-1);
    if (last === undefined) return;
    yield rows;
    if (rows.length < range.limit) return;
    page = { ...page, start: keyAfter(last.key) };
    await clock?.yield();
  }
}
