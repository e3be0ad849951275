/**
 * Finds the names and keys that a rollback must examine, from the table of changes. Beyond its bounds, it examines more
 * than it must.
 */
import type { Clock } from '../../../base/async/clock.js';
import { KeyReader } from '../../../metadata/index/kv/keys.js';
import { INODE_LOCK_FLAGS, ROOT_INO, type InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { parseNumberKey, TABLES } from '../../../metadata/index/schema/tables.js';
import { decodeVersionLink, versionLinkKey } from '../../../metadata/index/schema/version-rows.js';
import { sameTime } from '../../namespace/api/file-times.js';
import { isDirectory } from '../../namespace/api/modes.js';
import type { Ino } from '../../namespace/api/namespace.js';
import { DIFF_SEARCHED_FILES_MAX, ROLLBACK_NAMES_MAX } from '../limits.js';
import { changedKeys } from '../snapshots/changed-keys.js';
import { hasChanged, type Seen } from '../snapshots/comparison.js';
import { hintedName } from '../snapshots/moves.js';
import { PRESENT, SavedState, type RowSource, type StateChoice } from '../snapshots/saved-state.js';
import { nameInKey, StatePaths, type Name } from '../snapshots/state-paths.js';

/** Stands for all names of a directory, or all keys of a bucket. */
export const ALL = 'all';

/** Names by their directories, or keys by their buckets. */
export class NameSets {
  /** The number of names that were added. */
  count = 0;
  readonly #sets = new Map<Ino, Set<string> | typeof ALL>();
  #held = 0;
  #isEverything = false;

  of(directory: Ino): ReadonlySet<string> | typeof ALL | undefined {
    return this.#isEverything ? ALL : this.#sets.get(directory);
  }

  add(directory: Ino, name: string | undefined): void {
    const names = this.#isEverything ? ALL : (this.#sets.get(directory) ?? new Set<string>());
    if (names !== ALL && name !== undefined && names.has(name)) return;
    this.count++;
    if (names === ALL) return;
    if (name !== undefined) names.add(name);
    this.#held++;
    const isFull = this.#held > ROLLBACK_NAMES_MAX;
    if (isFull) this.#held -= names.size;
    this.#sets.set(directory, isFull ? ALL : names);
    if (this.#sets.size > ROLLBACK_NAMES_MAX) this.#isEverything = true;
  }
}

/** Names in the directories of a snapshot, together with the names that lead there from the root. */
export class MarkedNames extends NameSets {
  constructor(private readonly paths: StatePaths) {
    super();
  }

  /** @param name undefined marks only the directory itself */
  async mark(directory: Ino, name: string | undefined): Promise<void> {
    let isKnown = this.of(directory) !== undefined;
    this.add(directory, name);
    for (let at = directory; !isKnown && at !== ROOT_INO;) {
      const above = await this.paths.directory(at);
      if (above === undefined) return;
      isKnown = this.of(above.parent) !== undefined;
      this.add(above.parent, above.name);
      at = above.parent;
    }
  }
}

/** Returns false if only the names of a file have changed. */
async function differs(old: Seen, now: Seen): Promise<boolean> {
  const a = old.row;
  const b = now.row;
  if (a.etag !== b.etag || a.changes !== b.changes || a.version !== b.version || !sameTime(a.atime, b.atime)) {
    return true;
  }
  return a.lockedUntilMs !== b.lockedUntilMs || ((a.flags ^ b.flags) & INODE_LOCK_FLAGS) !== 0 || hasChanged(old, now);
}

/** What is needed to read the changes that were made since a snapshot. */
export interface ChangeSource {
  readonly view: RowSource;
  readonly clock: Pick<Clock, 'yield'>;
  readonly snapshot: StateChoice;
  /** Is called for each change, and may throw to end the work. */
  readonly pause: () => Promise<void>;
}

/** Marks each name that leads to another inode than in the snapshot, or to one that has changed. */
export async function markChanges({ view, clock, snapshot, pause }: ChangeSource, marks: MarkedNames): Promise<void> {
  const since = snapshot.id;
  const state = new SavedState(view, snapshot, clock);
  const live = new SavedState(view, PRESENT, clock);
  const paths = new StatePaths(state, clock);
  for await (const key of changedKeys(view, clock, since, Infinity, TABLES.dirent)) {
    const { parent, name } = nameInKey(key);
    if (parent < since && (await state.dirent(parent, name))?.ino !== (await live.dirent(parent, name))?.ino) {
      await marks.mark(parent, name);
    }
    await pause();
  }
  /** The changed files whose rows do not lead to all their names, with the number of those. */
  const searched = new Map<Ino, number>();
  const search = async (): Promise<void> => {
    for await (const { parent, name, ino } of paths.entries(undefined)) {
      const left = searched.get(ino);
      await pause();
      if (left === undefined) continue;
      await marks.mark(parent, name);
      if (left > 1) {
        searched.set(ino, left - 1);
      } else {
        const wasSearched = searched.delete(ino);
        if (wasSearched && searched.size === 0) return;
      }
    }
    searched.clear();
  };
  for await (const key of changedKeys(view, clock, since, Infinity, TABLES.inode)) {
    await pause();
    const old: InodeRow | undefined = await state.inode(parseNumberKey(key));
    const row = old && (await live.inode(old.ino));
    if (old === undefined || row === undefined) continue;
    if (isDirectory(old.mode)) {
      await marks.mark(old.ino, undefined);
    } else if (await differs({ state, row: old }, { state: live, row })) {
      const name: Name | undefined = old.links > 1 ? undefined : await hintedName(paths, old);
      if (name === undefined) searched.set(old.ino, old.links);
      else await marks.mark(name.parent, name.name);
    }
    if (searched.size >= DIFF_SEARCHED_FILES_MAX) await search();
  }
  if (searched.size > 0) await search();
}

/** Returns the keys whose older versions or delete markers have changed. */
export async function changedHistories({ view, clock, snapshot, pause }: ChangeSource): Promise<NameSets> {
  const since = snapshot.id;
  const keys = new NameSets();
  const state = new SavedState(view, snapshot, clock, true);
  for await (const written of changedKeys(view, clock, since, Infinity, TABLES.version)) {
    const reader = new KeyReader(written);
    keys.add(reader.number(), reader.text());
    await pause();
  }
  for await (const written of changedKeys(view, clock, since, Infinity, TABLES.inode)) {
    const key = versionLinkKey(parseNumberKey(written));
    const value = await state.get(key);
    const link = value && decodeVersionLink({ key, value });
    if (link !== undefined) keys.add(link.bucket, link.key);
    await pause();
  }
  return keys;
}
