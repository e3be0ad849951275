/**
 * Lists the steps that turn one state of the tree into another: removals, then moves, then additions and changes. It
 * reads the table of changes between their snapshots and the directories that are new or gone, so its cost follows what
 * changed. Only a changed file with several names, or one whose row does not lead to a name, needs a search of all
 * entries.
 */
import type { Clock } from '../../../base/async/clock.js';
import { ROOT_INO } from '../../../metadata/index/schema/inode-row.js';
import { parseNumberKey, TABLES } from '../../../metadata/index/schema/tables.js';
import { fileType, S_IFDIR } from '../../namespace/api/modes.js';
import type { Ino } from '../../namespace/api/namespace.js';
import type { Difference } from '../../namespace/api/snapshots.js';
import { DIFF_SEARCHED_FILES_MAX } from '../limits.js';
import { changedKeys } from './changed-keys.js';
import { hasChanged } from './comparison.js';
import { lostPath, MoveOrder, type Lines } from './move-order.js';
import { hintedName, RenamedEntries } from './moves.js';
import { SavedState, type RowSource, type StateChoice } from './saved-state.js';
import { nameInKey, StatePaths, type NamedDirent, type Name } from './state-paths.js';

/** The changes that are examined between two yields. Each takes about ten reads. */
const STEP_ROWS = 32;

/** A name that leads to different inodes in the two states. */
interface Changed {
  readonly parent: Ino;
  readonly old: NamedDirent | undefined;
  readonly now: NamedDirent | undefined;
}

/**
 * Yields the differences between two states of the tree. A directory that either state excludes counts as empty in
 * both.
 * @param to the later snapshot, or the live tree; `view` must not change meanwhile
 */
export function differences(
  view: RowSource,
  clock: Pick<Clock, 'yield'>,
  from: StateChoice,
  to: StateChoice,
  movesMax?: number,
): Lines {
  const ofEither = [from, to].flatMap((state) => state.excluded ?? []);
  const excluded = ofEither.length > 0 ? ofEither : undefined;
  const side = ({ id }: StateChoice): StatePaths =>
    new StatePaths(new SavedState(view, { id, excluded }, clock), clock);
  return new Differences(view, clock, new RenamedEntries(side(from), side(to), movesMax)).all();
}

async function line(change: Difference['change'], side: StatePaths, name: Name, type: number): Promise<Difference> {
  return { change, type, path: (await side.pathOf(name)) ?? lostPath(name.parent) };
}

class Differences {
  readonly #order: MoveOrder;
  /** The changed files whose names are still to be searched for, with the number of those names. */
  readonly #searched = new Map<Ino, number>();
  #steps = 0;

  constructor(
    private readonly view: RowSource,
    private readonly clock: Pick<Clock, 'yield'>,
    private readonly moves: RenamedEntries,
  ) {
    this.#order = new MoveOrder(moves);
  }

  async *all(): Lines {
    const { moves } = this;
    for await (const { old } of this.#names()) {
      if (old !== undefined) await moves.examine(old);
    }
    await this.#order.prepare(() => this.#pause());
    // The entries of a directory that is removed or added are listed with it.
    for await (const name of this.#names()) {
      if (name.old !== undefined && !this.#isReplaced(name) && (await moves.survives(name.parent))) {
        yield* this.#removed(name.old);
      }
    }
    for await (const move of this.#order.lines()) {
      yield move;
      await this.#pause();
    }
    for await (const name of this.#names()) {
      if (name.now === undefined || !(await moves.survives(name.parent))) continue;
      if (this.#isReplaced(name)) yield line('changed', moves.after, name.now, name.now.type);
      else yield* this.#added(name.now);
    }
    for await (const key of this.#keys(TABLES.inode)) {
      yield* this.#inode(parseNumberKey(key));
      if (this.#searched.size >= DIFF_SEARCHED_FILES_MAX) yield* this.#search();
    }
    if (this.#searched.size > 0) yield* this.#search();
  }

  async #pause(): Promise<void> {
    this.#steps++;
    if (this.#steps % STEP_ROWS === 0) await this.clock.yield();
  }

  #keys(table: number): AsyncGenerator<Buffer, void, undefined> {
    return changedKeys(this.view, this.clock, this.moves.before.state.id, this.moves.after.state.id, table);
  }

  async *#names(): AsyncGenerator<Changed, void, undefined> {
    const { before, after } = this.moves;
    for await (const key of this.#keys(TABLES.dirent)) {
      const name = nameInKey(key);
      if (name.parent >= before.state.id) continue;
      const old = await before.state.dirent(name.parent, name.name);
      const now = await after.state.dirent(name.parent, name.name);
      if (old?.ino !== now?.ino) {
        yield { parent: name.parent, old: old && { ...name, ...old }, now: now && { ...name, ...now } };
      }
    }
  }

  /** Editors, rsync and S3 replace a file with a new one, which counts as a change. */
  #isReplaced({ old, now }: Changed): boolean {
    if (old === undefined || now?.type !== old.type || now.type === S_IFDIR) return false;
    return now.ino >= this.moves.before.state.id && this.moves.at('from', old) === undefined;
  }

  /**
   * Yields an entry and all below it, except what is moved. A directory comes twice: before its contents, and after
   * them.
   */
  async *#walk(
    end: 'from' | 'to',
    first: NamedDirent,
  ): AsyncGenerator<{ entry: NamedDirent; isFirst: boolean; isLast: boolean }, void, undefined> {
    const side = end === 'from' ? this.moves.before : this.moves.after;
    const walks: { directory: NamedDirent; entries: AsyncGenerator<NamedDirent, void, undefined> }[] = [];
    let entry: NamedDirent | undefined = first;
    while (entry !== undefined || walks.length > 0) {
      if (entry !== undefined && this.moves.at(end, entry) === undefined) {
        yield { entry, isFirst: true, isLast: entry.type !== S_IFDIR };
        if (entry.type === S_IFDIR) walks.push({ directory: entry, entries: side.entries(entry.ino) });
      }
      entry = (await walks.at(-1)?.entries.next())?.value ?? undefined;
      const ended = entry === undefined ? walks.pop() : undefined;
      if (ended !== undefined) yield { entry: ended.directory, isFirst: false, isLast: true };
      await this.#pause();
    }
  }

  async *#removed(first: NamedDirent): Lines {
    for await (const { entry, isLast } of this.#walk('from', first)) {
      if (isLast && !this.#order.remains.has(entry.ino)) yield line('removed', this.moves.before, entry, entry.type);
    }
  }

  async *#added(first: NamedDirent): Lines {
    for await (const { entry, isFirst } of this.#walk('to', first)) {
      if (isFirst && !this.#order.hasAdded(entry.ino)) yield line('added', this.moves.after, entry, entry.type);
    }
  }

  async *#inode(ino: Ino): Lines {
    const { before, after } = this.moves;
    const old = await before.state.inode(ino);
    const row = old && (await after.state.inode(ino));
    if (
      old === undefined ||
      row === undefined ||
      !(await hasChanged({ state: before.state, row: old }, { state: after.state, row }))
    ) {
      return;
    }
    const type = fileType(row.mode);
    if (ino === ROOT_INO) return yield { change: 'changed', type, path: [] };
    let name;
    if (type === S_IFDIR) name = await after.directory(ino);
    else if (row.links <= 1) name = await hintedName(after, row);
    if (name === undefined) this.#searched.set(ino, type === S_IFDIR ? 1 : row.links);
    else yield* this.#changed({ ...name, ino }, type);
  }

  /** A name that was listed as added needs no further line. */
  async *#changed(entry: Name & { readonly ino: Ino }, type: number): Lines {
    const { moves } = this;
    const isKept =
      (await moves.before.state.dirent(entry.parent, entry.name))?.ino === entry.ino &&
      (await moves.survives(entry.parent));
    if (isKept || moves.at('to', entry) !== undefined) yield line('changed', moves.after, entry, type);
  }

  async *#search(): Lines {
    for await (const entry of this.moves.after.entries(undefined)) {
      const left = this.#searched.get(entry.ino);
      if (left === undefined) continue;
      yield* this.#changed(entry, entry.type);
      if (left > 1) {
        this.#searched.set(entry.ino, left - 1);
      } else {
        const wasSearched = this.#searched.delete(entry.ino);
        if (wasSearched && this.#searched.size === 0) return;
      }
    }
    this.#searched.clear();
  }
}
