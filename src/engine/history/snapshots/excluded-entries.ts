/**
 * Decides what one snapshot hides below its excluded directories. The rows there are saved like all others, so that a
 * file can move in and out. The contents are not, so no reader may see those rows. `SnapshotViewers` decides for the
 * writers, and saves the content of every file that this class shows.
 */
import { LRUCache } from 'lru-cache';
import type { IndexStore } from '../../../metadata/index/api/index-store.js';
import { KeyReader } from '../../../metadata/index/kv/keys.js';
import { changedInode, decodeInode, type InodeRow, ROOT_INO } from '../../../metadata/index/schema/inode-row.js';
import { inodeKey, TABLES } from '../../../metadata/index/schema/tables.js';
import { isDirectory } from '../../namespace/api/modes.js';
import type { Ino } from '../../namespace/api/namespace.js';
import { DIRECTORY_DEPTH_MAX } from '../../namespace/limits.js';
import { findEntryName } from '../../namespace/transactions/entry-names.js';
import { PATH_DIRECTORIES_MAX } from '../limits.js';

export class ExcludedEntries {
  readonly #emptied = new LRUCache<Ino, boolean>({ maxSize: PATH_DIRECTORIES_MAX, sizeCalculation: () => 1 });

  /** @param stored the rows of the snapshot, with the hidden ones */
  constructor(
    private readonly stored: Pick<IndexStore, 'get'>,
    private readonly excluded: readonly Ino[],
  ) {}

  /** Returns true for the key of an entry in a directory that the snapshot shows as empty, or not at all. */
  async hides(key: Uint8Array): Promise<boolean> {
    const isEntry = key[0] === TABLES.dirent || key[0] === TABLES.order;
    return isEntry && this.#isEmptied(new KeyReader(key).number());
  }

  /** Returns an inode as the snapshot shows it. A file with several names stays, even if none of them is shown. */
  async shown(row: InodeRow): Promise<InodeRow | undefined> {
    if (isDirectory(row.mode)) {
      if (await this.#isEmptied(row.parent)) return undefined;
      return this.excluded.includes(row.ino) ? changedInode(row, { size: 0, links: 2 }) : row;
    }
    if (row.links > 1 || !(await this.#isEmptied(row.parent))) return row;
    const name = await findEntryName(this.stored, row);
    return name === undefined ? row : undefined;
  }

  async #isEmptied(directory: Ino): Promise<boolean> {
    const climbed: Ino[] = [];
    let at = directory;
    let isEmptied = this.#known(at);
    while (isEmptied === undefined) {
      climbed.push(at);
      const value = await this.stored.get(inodeKey(at));
      const isLost = value === undefined || climbed.length > DIRECTORY_DEPTH_MAX;
      at = isLost ? ROOT_INO : decodeInode(at, value).parent;
      isEmptied = this.#known(at);
    }
    for (const ino of climbed) this.#emptied.set(ino, isEmptied);
    return isEmptied;
  }

  #known(directory: Ino): boolean | undefined {
    if (directory === ROOT_INO) return false;
    return this.excluded.includes(directory) || this.#emptied.get(directory);
  }
}
