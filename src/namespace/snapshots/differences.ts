/**
 * Lists what changed between two states of the tree. It reads the table of changes between their snapshots and the directories that are new,
 * so its cost follows what changed. Only a changed file whose row does not lead to a name needs a search of all entries.
 */
import type { Clock } from '../../base/async/clock.js';
import { refuse } from '../../base/errors.js';
import { pages } from '../../index/kv/pages.js';
import { ROOT_INO, type InodeRow } from '../../index/schema/inode-row.js';
import { changeRange, parseChangeKey, savedRowKey } from '../../index/schema/snapshot-rows.js';
import { parseNumberKey, TABLES } from '../../index/schema/tables.js';
import { fileType, isDirectory, S_IFDIR } from '../api/modes.js';
import type { Ino } from '../api/namespace.js';
import type { Difference } from '../api/snapshots.js';
import { DIFF_SEARCHED_FILES_MAX } from '../limits.js';
import { nameOf } from '../transactions/entry-names.js';
import { hasChanged } from './comparison.js';
import { SavedState, type Source } from './saved-state.js';
import { nameInKey, StatePaths, type Entry, type Name } from './state-paths.js';

type Lines = AsyncGenerator<Difference, void, undefined>;

/** The changes that are examined between two yields. Each takes about ten reads. */
const STEP_ROWS = 32;

/** @param to the later snapshot, or Infinity for the live tree; `view` must not change meanwhile */
export function differences(view: Source, clock: Pick<Clock, 'yield'>, from: number, to: number): Lines {
  const side = (id: number): StatePaths => new StatePaths(new SavedState(view, id, clock), clock);
  return new Differences(view, clock, side(from), side(to)).all();
}

async function pathIn(side: StatePaths, name: Name): Promise<string[]> {
  return (await side.pathOf(name)) ?? refuse('EIO', `the path of directory ${name.parent} cannot be found; run "ostraka check"`);
}

async function hintedName({ state }: StatePaths, row: InodeRow): Promise<Name | undefined> {
  const name = await nameOf(state, row);
  return name === undefined ? undefined : { parent: row.parent, name };
}

const isSame = (a: Name, b: Name): boolean => a.parent === b.parent && a.name === b.name;

class Differences {
  /** Changed files whose names are still to be searched for. */
  readonly #searched = new Set<Ino>();
  #steps = 0;

  constructor(
    private readonly view: Source,
    private readonly clock: Pick<Clock, 'yield'>,
    private readonly before: StatePaths,
    private readonly after: StatePaths,
  ) {}

  async *all(): Lines {
    const { view, before, after } = this;
    const first = before.state.id;
    for await (const rows of pages(view, changeRange(first, after.state.id, STEP_ROWS), this.clock))
      for (const row of rows) {
        const { id, key } = parseChangeKey(row.key);
        if (key[0] !== TABLES.dirent && key[0] !== TABLES.inode) continue;
        // A row that changed after several snapshots is listed under each of them.
        if (id > first && (await view.scan({ start: savedRowKey(key, first), end: savedRowKey(key, id), limit: 1 })).length > 0) continue;
        yield* key[0] === TABLES.dirent ? this.#name(nameInKey(key)) : this.#inode(parseNumberKey(key));
        if (this.#searched.size >= DIFF_SEARCHED_FILES_MAX) yield* this.#search();
      }
    if (this.#searched.size > 0) yield* this.#search();
  }

  async *#name(name: Name): Lines {
    const { before, after } = this;
    // The entries of a new directory are listed with it.
    if (name.parent >= before.state.id) return;
    const [old, now] = [await before.state.dirent(name.parent, name.name), await after.state.dirent(name.parent, name.name)];
    if (old?.ino === now?.ino) return;
    const renamed = old && (await this.#renameOf(old.ino));
    const isMoved = renamed !== undefined && isSame(renamed.from ?? name, name);
    if (old !== undefined && isMoved)
      yield { change: 'renamed', type: old.type, path: await pathIn(after, renamed.to), from: await pathIn(before, name) };
    // Editors, rsync and S3 replace a file with a new one.
    else if (old?.type === now?.type && now !== undefined && now.type !== S_IFDIR && now.ino >= before.state.id)
      return yield { change: 'changed', type: now.type, path: await pathIn(after, name) };
    else if (old !== undefined) yield { change: 'removed', type: old.type, path: await pathIn(before, name) };
    if (now !== undefined) yield* this.#added({ ...name, ...now });
  }

  /** Lists a new name, and the contents of a new directory. */
  async *#added(first: Entry): Lines {
    const { before, after } = this;
    const walks: AsyncGenerator<Entry, void, undefined>[] = [];
    for (let entry: Entry | undefined = first; entry !== undefined || walks.length > 0;) {
      if (entry !== undefined) {
        const renamed = await this.#renameOf(entry.ino);
        if (renamed === undefined || !isSame(renamed.to, entry))
          yield { change: 'added', type: entry.type, path: await pathIn(after, entry) };
        if (entry.type === S_IFDIR && entry.ino >= before.state.id) walks.push(after.entries(entry.ino));
        if (++this.#steps % STEP_ROWS === 0) await this.clock.yield();
      }
      entry = (await walks.at(-1)?.next())?.value ?? undefined;
      if (entry === undefined) walks.pop();
    }
  }

  /**
   * Returns the new name of an inode that is in both states and has lost a name. For a file with several names, only a move of the name in
   * its row is recognised; `from` is undefined if the inode had only one.
   */
  async #renameOf(ino: Ino): Promise<{ from: Name | undefined; to: Name } | undefined> {
    const { before, after } = this;
    const old = await before.state.inode(ino);
    const now = old && (await after.state.inode(ino));
    const to = now && (await hintedName(after, now));
    if (old === undefined || now === undefined || to === undefined) return undefined;
    if ((await before.state.dirent(to.parent, to.name))?.ino === ino) return undefined;
    if (isDirectory(old.mode) || (old.links === 1 && now.links === 1)) return { from: undefined, to };
    const from = await hintedName(before, old);
    return from === undefined || (await after.state.dirent(from.parent, from.name))?.ino === ino ? undefined : { from, to };
  }

  async *#inode(ino: Ino): Lines {
    const { before, after } = this;
    const old = await before.state.inode(ino);
    const row = old && (await after.state.inode(ino));
    if (old === undefined || row === undefined || !(await hasChanged({ state: before.state, row: old }, { state: after.state, row })))
      return;
    const type = fileType(row.mode);
    if (ino === ROOT_INO) return yield { change: 'changed', type, path: [] };
    const name = type === S_IFDIR ? await after.directory(ino) : await hintedName(after, row);
    if (name === undefined) this.#searched.add(ino);
    else yield { change: 'changed', type, path: await pathIn(after, name) };
  }

  async *#search(): Lines {
    for await (const entry of this.after.entries(undefined)) {
      if (this.#searched.delete(entry.ino)) yield { change: 'changed', type: entry.type, path: await pathIn(this.after, entry) };
      if (this.#searched.size === 0) return;
    }
    this.#searched.clear();
  }
}
