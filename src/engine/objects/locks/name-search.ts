/**
 * Finds a name of a file for chattr(1), whose request carries only the inode. Only a file whose row has no valid hint
 * needs a search.
 */
import type { Clock } from '../../../base/async/clock.js';
import { CHANGE_STEP_ROWS } from '../../../base/limits.js';
import type { IndexStore } from '../../../metadata/index/api/index-store.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import { decodeOrder } from '../../../metadata/index/schema/dirent-row.js';
import type { InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { orderKey, parseOrderKey, tableRange, TABLES } from '../../../metadata/index/schema/tables.js';
import { isDirectory } from '../../namespace/api/modes.js';
import { findEntryName } from '../../namespace/transactions/entry-names.js';

/** Identifies a name by its order row. */
export type OrderPosition = Pick<InodeRow, 'parent' | 'cookie'>;

export class NameSearch {
  /** A search begins where the last one ended, because `chattr -R` visits the entries of a directory in this order. */
  #last: OrderPosition = { parent: 0, cookie: 0 };

  constructor(
    private readonly index: IndexStore,
    private readonly clock: Pick<Clock, 'yield'>,
  ) {}

  /** Returns undefined if the row already leads to a name, or if the inode has none. */
  async placeOf(row: InodeRow): Promise<OrderPosition | undefined> {
    if (isDirectory(row.mode) || row.links === 0 || (await findEntryName(this.index, row)) !== undefined) {
      return undefined;
    }
    const all = tableRange(TABLES.order, CHANGE_STEP_ROWS);
    const middle = orderKey(this.#last.parent, this.#last.cookie);
    for (const range of [
      { ...all, start: middle },
      { ...all, end: middle },
    ]) {
      for await (const rows of pages(this.index, range, this.clock)) {
        const found = rows.find(({ value }) => decodeOrder(value).ino === row.ino);
        if (found !== undefined) {
          this.#last = parseOrderKey(found.key);
          return this.#last;
        }
      }
    }
    return undefined;
  }
}
