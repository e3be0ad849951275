/**
 * Finds the names of an inode. One of them usually needs no search, because the row has its directory and its cookie.
 */
import type { Clock } from '../../../base/async/clock.js';
import { CHANGE_STEP_ROWS } from '../../../base/limits.js';
import type { IndexStore } from '../../../metadata/index/api/index-store.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import { decodeOrder } from '../../../metadata/index/schema/dirent-row.js';
import type { InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { orderKey, parseOrderKey, tableRange, TABLES } from '../../../metadata/index/schema/tables.js';
import type { EntryName } from '../api/namespace.js';

/**
 * Returns the inode's name in the directory `parent`, or undefined if the row's hint is missing or outdated. The caller
 * must then search.
 */
export async function findEntryName(
  from: Pick<IndexStore, 'get'>,
  { ino, parent, cookie }: InodeRow,
): Promise<string | undefined> {
  const value = cookie === 0 ? undefined : await from.get(orderKey(parent, cookie));
  const order = value && decodeOrder(value);
  return order?.ino === ino ? order.name : undefined;
}

/** Returns all names of a file. If it has several, the search may read every name in the pool. */
export async function findAllNames(
  index: IndexStore,
  clock: Pick<Clock, 'yield'>,
  row: InodeRow,
): Promise<EntryName[]> {
  if (row.links === 0) return [];
  const name = row.links === 1 ? await findEntryName(index, row) : undefined;
  if (name !== undefined) return [{ parent: row.parent, name }];
  const names: EntryName[] = [];
  for await (const rows of pages(index, tableRange(TABLES.order, CHANGE_STEP_ROWS), clock)) {
    for (const { key, value } of rows) {
      const order = decodeOrder(value);
      if (order.ino === row.ino) names.push({ parent: parseOrderKey(key).parent, name: order.name });
    }
    if (names.length >= row.links) break;
  }
  return names;
}
