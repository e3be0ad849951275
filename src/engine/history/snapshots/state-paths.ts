/** Finds the paths of inodes in one state of the tree. */
import { LRUCache } from 'lru-cache';
import type { Clock } from '../../../base/async/clock.js';
import { CHANGE_STEP_ROWS } from '../../../base/limits.js';
import type { IndexRange } from '../../../metadata/index/api/index-store.js';
import { KeyReader } from '../../../metadata/index/kv/keys.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import { decodeDirent, type DirentRow } from '../../../metadata/index/schema/dirent-row.js';
import { ROOT_INO } from '../../../metadata/index/schema/inode-row.js';
import { direntRange, tableRange, TABLES } from '../../../metadata/index/schema/tables.js';
import type { Ino } from '../../namespace/api/namespace.js';
import { DIRECTORY_DEPTH_MAX } from '../../namespace/limits.js';
import { PATH_DIRECTORIES_MAX } from '../limits.js';
import { findEntryName } from '../../namespace/transactions/entry-names.js';
import type { SavedState } from './saved-state.js';

/** A name in a directory. */
export interface Name {
  readonly parent: Ino;
  readonly name: string;
}

/** A directory entry with its name and its directory. */
export type NamedDirent = Name & DirentRow;

/** Decodes the directory and the name from the key of a directory entry's row. */
export function nameInKey(key: Uint8Array): Name {
  const reader = new KeyReader(key);
  return { parent: reader.number(), name: reader.restText() };
}

export class StatePaths {
  readonly #directories = new LRUCache<Ino, Name>({ max: PATH_DIRECTORIES_MAX });

  constructor(
    readonly state: SavedState,
    private readonly clock: Pick<Clock, 'yield'>,
  ) {}

  /** Yields the entries of a directory in order of their names, or those of all directories. */
  async *entries(directory: Ino | undefined): AsyncGenerator<NamedDirent, void, undefined> {
    const range: IndexRange =
      directory === undefined ? tableRange(TABLES.dirent, CHANGE_STEP_ROWS) : direntRange(directory, CHANGE_STEP_ROWS);
    for await (const rows of pages(this.state, range, this.clock)) {
      for (const { key, value } of rows) yield { ...nameInKey(key), ...decodeDirent(value) };
    }
  }

  /** Returns undefined if a damaged row hides one of the directories. */
  async pathOf(last: Name): Promise<string[] | undefined> {
    const names: string[] = [];
    let at: Name | undefined = last;
    while (at !== undefined && names.length < DIRECTORY_DEPTH_MAX) {
      names.push(at.name);
      if (at.parent === ROOT_INO) return names.reverse();
      at = await this.directory(at.parent);
    }
    return undefined;
  }

  /** Returns the name of a directory other than the root. */
  async directory(ino: Ino): Promise<Name | undefined> {
    const known = this.#directories.get(ino);
    const row = known === undefined ? await this.state.inode(ino) : undefined;
    if (row === undefined) return known;
    let name = await findEntryName(this.state, row);
    if (name === undefined) {
      for await (const entry of this.entries(row.parent)) {
        if (entry.ino === ino) ({ name } = entry);
      }
    }
    if (name === undefined) return undefined;
    this.#directories.set(ino, { parent: row.parent, name });
    return { parent: row.parent, name };
  }
}
