/** Finds the name of an inode without a search, from the directory and the cookie in its row. */
import type { IndexStore } from '../../index/api/index-store.js';
import { decodeOrder } from '../../index/schema/dirent-row.js';
import type { InodeRow } from '../../index/schema/inode-row.js';
import { orderKey } from '../../index/schema/tables.js';

/** Returns the inode's name in the directory `parent`, or undefined if the row's hint is missing or outdated. The caller must then search. */
export async function nameOf(from: Pick<IndexStore, 'get'>, { ino, parent, cookie }: InodeRow): Promise<string | undefined> {
  const value = cookie === 0 ? undefined : await from.get(orderKey(parent, cookie));
  const order = value && decodeOrder(value);
  return order?.ino === ino ? order.name : undefined;
}
