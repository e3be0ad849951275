/** Gives a typed path the spelling that it has in a pool's files or in a snapshot. */
import { systemClock } from '../../base/async/clock.js';
import { storedName } from '../../base/printable.js';
import { hasOneSpelling, respell } from '../../base/values/spellings.js';
import { PRESENT, SavedState } from '../../engine/history/snapshots/saved-state.js';
import type { Snapshot } from '../../engine/namespace/api/snapshots.js';
import { ROOT_INO } from '../../metadata/index/schema/inode-row.js';
import type { Pool } from '../../pool/pool.js';

/** Follows a path from the root, so that a further name costs one lookup at any depth. */
class PathWalk {
  readonly #state: SavedState;
  readonly #names: string[] = [];
  #ino: number | undefined = ROOT_INO;

  /** Without a snapshot, it walks the present files. */
  constructor({ index }: Pool, snapshot?: Snapshot) {
    this.#state = new SavedState(index, snapshot ?? PRESENT, systemClock);
  }

  get exists(): boolean {
    return this.#ino !== undefined;
  }

  async #find(name: string): Promise<number | undefined> {
    if (this.#ino === undefined) return undefined;
    const entry = await this.#state.dirent(this.#ino, storedName(name));
    return entry?.ino;
  }

  async has(name: string): Promise<boolean> {
    return (await this.#find(name)) !== undefined;
  }

  async enter(name: string): Promise<void> {
    this.#ino = await this.#find(name);
    this.#names.push(name);
  }

  /** Returns the names that were entered, followed by the rest of the typed path. */
  complete(typed: readonly string[]): string[] {
    return this.#names.concat(typed.slice(this.#names.length));
  }
}

/** Returns the first spelling of a name that one of the walks has. */
async function spelledIn(walks: readonly PathWalk[], name: string): Promise<string> {
  const exists = async ([spelling = name]: readonly string[]): Promise<boolean> => {
    const answers = await Promise.all(walks.map((walk) => walk.has(spelling)));
    return answers.includes(true);
  };
  const [found = name] = await respell([name], exists);
  return found;
}

/** Returns the names of a typed path as the pool's present files spell them. */
export async function spelledInPool(pool: Pool, names: readonly string[]): Promise<string[]> {
  if (names.every(hasOneSpelling)) return [...names];
  const present = new PathWalk(pool);
  for (const name of names) {
    if (!present.exists) break;
    await present.enter(await spelledIn([present], name));
  }
  return present.complete(names);
}

/**
 * Returns the spellings that a typed path has in a snapshot, and in the present files. They differ only if a name has
 * changed its spelling. Two spellings that exist side by side are two files, of which the typed one is meant.
 */
export async function spelledInBoth(
  pool: Pool,
  names: readonly string[],
  snapshot: Snapshot,
): Promise<{ saved: string[]; present: string[] }> {
  const saved = new PathWalk(pool, snapshot);
  const present = new PathWalk(pool);
  for (const name of names) {
    if (!saved.exists && !present.exists) break;
    const meant = await spelledIn([saved, present], name);
    const old = await spelledIn([saved], meant);
    const current = await spelledIn([present], meant);
    const isRespelled = !(await present.has(old)) && !(await saved.has(current));
    await saved.enter(isRespelled ? old : meant);
    await present.enter(isRespelled ? current : meant);
  }
  return { saved: saved.complete(names), present: present.complete(names) };
}
