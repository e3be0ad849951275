/** Lists the rows that were written between two states of a pool, from the table of changes. */
import { Buffer } from 'node:buffer';
import type { Clock } from '../../../base/async/clock.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import { changeKey, changeRange, parseChangeKey, savedRowKey } from '../../../metadata/index/schema/snapshot-rows.js';
import type { RowSource } from './saved-state.js';

/** The keys between two yields. A caller needs about ten reads for each. */
const PAGE_ROWS = 32;

/**
 * Yields each key of a table once. While the first snapshot exists, the deletion of others changes neither the list nor
 * its order.
 * @param last a later snapshot, or Infinity for the live rows
 */
export async function* changedKeys(
  source: RowSource,
  clock: Pick<Clock, 'yield'>,
  first: number,
  last: number,
  table: number,
): AsyncGenerator<Buffer, void, undefined> {
  let from = first;
  for (;;) {
    const [next] = await source.scan(changeRange(from, last, 1));
    if (next === undefined) return;
    const { id } = parseChangeKey(next.key);
    const range = {
      start: changeKey(id, Buffer.of(table)),
      end: changeKey(id, Buffer.of(table + 1)),
      limit: PAGE_ROWS,
    };
    for await (const rows of pages(source, range, clock)) {
      for (const { key } of rows.map((row) => parseChangeKey(row.key))) {
        // A row that changed after several snapshots is listed under each of them.
        if (
          id === first ||
          (await source.scan({ start: savedRowKey(key, first), end: savedRowKey(key, id), limit: 1 })).length === 0
        ) {
          yield key;
        }
      }
    }
    from = id + 1;
    await clock.yield();
  }
}
