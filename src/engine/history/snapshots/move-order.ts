/**
 * Orders the moves of a diff so that each can be applied after the one before it. Every path is the one that the tree
 * has at that moment.
 *
 * A move waits until all directories above its target are in their final places, which keeps a directory from being
 * moved into itself. Whatever has the target's name goes first. If that cannot go to its own final place yet, as in a
 * swap, it gets a temporary name.
 */
import { refuse } from '../../../base/errors.js';
import { ROOT_INO } from '../../../metadata/index/schema/inode-row.js';
import { S_IFDIR } from '../../namespace/api/modes.js';
import type { Ino } from '../../namespace/api/namespace.js';
import type { Difference } from '../../namespace/api/snapshots.js';
import { DIRECTORY_DEPTH_MAX } from '../../namespace/limits.js';
import type { RenamedEntry, RenamedEntries } from './moves.js';
import type { Name, StatePaths } from './state-paths.js';

/** The lines of a diff, as a stream. */
export type Lines = AsyncGenerator<Difference, void, undefined>;

/** The moves that may wait for each other, as in a rotation of logs. A longer chain is cut with a temporary name. */
const CHAIN_MAX = 128;

/** A removed directory that must stay until its moved contents have left. */
interface Remains {
  readonly moves: RenamedEntry[];
  readonly directories: Ino[];
}

/** Throws the error for a directory whose path cannot be found. */
export function lostPath(directory: Ino): never {
  return refuse('EIO', `the path of directory ${Math.abs(directory)} cannot be found; run "ostraka check"`);
}

const nameIn = async (side: StatePaths, directory: Ino): Promise<Name> =>
  (await side.directory(directory)) ?? lostPath(directory);

export class MoveOrder {
  /** The removed directories whose lines come from here. */
  readonly remains = new Map<Ino, Remains>();
  /**
   * The current names of all that has left its earlier one. An added directory has its negated number, here and as a
   * parent.
   */
  readonly #names = new Map<Ino, Name>();
  readonly #placed = new Set<Ino>();
  /** The moves that wait for their targets to become free. */
  readonly #waiting = new Set<Ino>();

  constructor(private readonly moves: RenamedEntries) {}

  /** Finds the removed directories that have moved contents. */
  async prepare(pause: () => Promise<void>): Promise<void> {
    const { moves, remains } = this;
    for (const move of moves.byInode.values()) {
      await pause();
      let child: Ino | undefined;
      let at = move.from.parent;
      while (!(await moves.survives(at))) {
        const known = remains.get(at);
        const left = known ?? { moves: [], directories: [] };
        remains.set(at, left);
        if (child === undefined) left.moves.push(move);
        else left.directories.push(child);
        if (known !== undefined) break;
        const { parent } = await nameIn(moves.before, at);
        child = at;
        at = parent;
      }
    }
  }

  /** Returns true if `lines` has added this directory. */
  hasAdded(directory: Ino): boolean {
    return this.#names.has(-directory);
  }

  /**
   * Yields the moves, the new directories above their targets, and the removal of `remains`. All other removals must
   * precede them.
   */
  async *lines(): Lines {
    const all = [...this.moves.byInode.values()];
    // If files go first, most of them are listed under their earlier paths.
    for (const move of [...all.filter(({ type }) => type !== S_IFDIR), ...all.filter(({ type }) => type === S_IFDIR)]) {
      for (const directory of await this.#unsettled(move.to.parent)) {
        const above = this.moves.byInode.get(directory);
        yield* above === undefined ? this.#add(directory) : this.#place(above);
      }
      yield* this.#place(move);
    }
    for (const directory of this.remains.keys()) yield* this.#remove(directory);
  }

  /** Returns the directories from the root down to this one that are not yet where the later state has them. */
  async #unsettled(directory: Ino): Promise<Ino[]> {
    const found: Ino[] = [];
    for (let at = directory, depth = 0; at !== ROOT_INO && !this.#placed.has(at) && !this.hasAdded(at); depth++) {
      if (depth > DIRECTORY_DEPTH_MAX) lostPath(directory);
      if (this.moves.byInode.has(at) || !(await this.moves.survives(at))) found.push(at);
      at = (await nameIn(this.moves.after, at)).parent;
    }
    return found.reverse();
  }

  async #pathOf(last: Name): Promise<string[]> {
    const names = [last.name];
    for (let at = last.parent; at !== ROOT_INO;) {
      const { parent, name } = this.#names.get(at) ?? (await nameIn(this.moves.before, at));
      names.push(name);
      if (names.length > DIRECTORY_DEPTH_MAX) lostPath(last.parent);
      at = parent;
    }
    return names.reverse();
  }

  /** Turns a name of the later state into a current one. */
  #current({ parent, name }: Name): Name {
    return { parent: this.hasAdded(parent) ? -parent : parent, name };
  }

  async *#add(directory: Ino): Lines {
    const name = this.#current(await nameIn(this.moves.after, directory));
    yield* this.#vacate(name);
    this.#names.set(-directory, name);
    yield { change: 'added', type: S_IFDIR, path: await this.#pathOf(name) };
  }

  async *#place(move: RenamedEntry): Lines {
    if (this.#placed.has(move.ino)) return;
    const to = this.#current(move.to);
    this.#waiting.add(move.ino);
    yield* this.#vacate(to);
    this.#waiting.delete(move.ino);
    yield await this.#renamed(move, to);
    this.#placed.add(move.ino);
  }

  async #renamed({ ino, type, from }: RenamedEntry, to: Name): Promise<Difference> {
    const line = {
      change: 'renamed',
      type,
      from: await this.#pathOf(this.#names.get(ino) ?? from),
      path: await this.#pathOf(to),
    } as const;
    this.#names.set(ino, to);
    return line;
  }

  async *#vacate(name: Name): Lines {
    const old = name.parent < 0 ? undefined : await this.moves.before.state.dirent(name.parent, name.name);
    const move = old && this.moves.at('from', { ...name, ino: old.ino });
    if (move !== undefined) yield* this.#evict(move);
    else if (old !== undefined) yield* this.#remove(old.ino);
  }

  /** Takes a file or a directory away from its earlier name. */
  async *#evict(move: RenamedEntry): Lines {
    if (this.#names.has(move.ino)) return;
    const mayPlace =
      !this.#waiting.has(move.ino) &&
      this.#waiting.size < CHAIN_MAX &&
      (await this.#unsettled(move.to.parent)).length === 0;
    if (mayPlace) yield* this.#place(move);
    else yield await this.#renamed(move, await this.#temporaryName(move.ino));
  }

  async #temporaryName(ino: Ino): Promise<Name> {
    const { before, after } = this.moves;
    let name = `.ostraka-moving-${ino}`;
    while ((await before.state.dirent(ROOT_INO, name)) ?? (await after.state.dirent(ROOT_INO, name))) name += '_';
    return { parent: ROOT_INO, name };
  }

  /** Removes a directory of `remains`, if it is still there, with those below it. */
  async *#remove(top: Ino): Lines {
    const directories = this.remains.has(top) ? [top] : [];
    const moves: RenamedEntry[][] = [];
    // The loop also visits the directories that it adds.
    for (const directory of directories) {
      const left = this.remains.get(directory);
      for (const below of left?.directories ?? []) {
        if (this.remains.has(below)) directories.push(below);
      }
      moves.push(left?.moves ?? []);
      this.remains.delete(directory);
    }
    for (const move of moves.flat()) yield* this.#evict(move);
    for (const directory of directories.reverse()) {
      yield { change: 'removed', type: S_IFDIR, path: await this.#pathOf(await nameIn(this.moves.before, directory)) };
    }
  }
}
