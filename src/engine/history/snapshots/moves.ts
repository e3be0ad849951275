/**
 * Knows which files and directories have moved between two states of the tree, and so which directories of the earlier
 * state live on in the later one. A move beyond DIFF_MOVES_MAX is not recorded, and then counts as a removal and an
 * addition.
 */
import { LRUCache } from 'lru-cache';
import { ROOT_INO, type InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { isDirectory } from '../../namespace/api/modes.js';
import type { Ino } from '../../namespace/api/namespace.js';
import { PATH_DIRECTORIES_MAX } from '../limits.js';
import { findEntryName } from '../../namespace/transactions/entry-names.js';
import type { NamedDirent, Name, StatePaths } from './state-paths.js';

/**
 * The renames that a diff keeps in memory to order them, at about 500 bytes each. Further ones are listed as removed
 * and added.
 */
const DIFF_MOVES_MAX = 262_144;

/** A file or directory that has moved between two states of the tree. */
export interface RenamedEntry {
  readonly ino: Ino;
  readonly type: number;
  readonly from: Name;
  readonly to: Name;
}

const isSameName = (a: Name, b: Name): boolean => a.parent === b.parent && a.name === b.name;

/** Resolves with the name to which an inode's own row leads, or with undefined if it leads to none. */
export async function hintedName({ state }: StatePaths, row: InodeRow): Promise<Name | undefined> {
  const name = await findEntryName(state, row);
  return name === undefined ? undefined : { parent: row.parent, name };
}

export class RenamedEntries {
  /** An inode has at most one move. Its other names count as removed and added. */
  readonly byInode = new Map<Ino, RenamedEntry>();
  readonly #survivors = new LRUCache<Ino, boolean>({ max: PATH_DIRECTORIES_MAX });

  constructor(
    readonly before: StatePaths,
    readonly after: StatePaths,
    private readonly movesMax = DIFF_MOVES_MAX,
  ) {}

  /**
   * Examines an entry that the later state lacks. All such entries must be examined before the other methods are
   * called.
   */
  async examine(gone: NamedDirent): Promise<void> {
    const { before, after, byInode } = this;
    const { ino, type, parent, name } = gone;
    if (byInode.size >= this.movesMax || byInode.has(ino)) return;
    const old = await before.state.inode(ino);
    const current = await after.state.inode(ino);
    const to = current && (await hintedName(after, current));
    if (old === undefined || current === undefined || to === undefined) return;
    if ((await before.state.dirent(to.parent, to.name))?.ino === ino) return;
    // For a file with several names, only a move of the name in its row is recognised.
    const from =
      isDirectory(old.mode) || (old.links === 1 && current.links === 1) ? gone : await hintedName(before, old);
    if (from !== undefined && isSameName(from, gone)) byInode.set(ino, { ino, type, from: { parent, name }, to });
  }

  /** Returns the move that begins or ends at this entry. */
  at(end: 'from' | 'to', entry: Name & { readonly ino: Ino }): RenamedEntry | undefined {
    const move = this.byInode.get(entry.ino);
    return move !== undefined && isSameName(move[end], entry) ? move : undefined;
  }

  /** Returns true if a directory is in both states, so that a diff neither removes nor adds it. */
  async survives(directory: Ino): Promise<boolean> {
    const visited: Ino[] = [];
    let survives: boolean | undefined;
    for (let at = directory; survives === undefined;) {
      survives = at === ROOT_INO || this.byInode.has(at) || this.#survivors.get(at);
      if (survives !== undefined) break;
      visited.push(at);
      const old = await this.before.directory(at);
      const current = await this.after.directory(at);
      if (old === undefined || current === undefined || !isSameName(old, current) || visited.includes(old.parent)) {
        survives = false;
      } else {
        at = old.parent;
      }
    }
    for (const ino of visited) this.#survivors.set(ino, survives);
    return survives;
  }
}
