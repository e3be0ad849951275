/** The committed mirrors of a pool, in memory. */
import { LRUCache } from 'lru-cache';
import { repeat, when, type Awaitable } from '../../../base/async/awaitable.js';
import type { IndexStore } from '../../../metadata/index/api/index-store.js';
import type { DirentRow } from '../../../metadata/index/schema/dirent-row.js';
import { INODE_HIDDEN, type InodeRow, ROOT_INO } from '../../../metadata/index/schema/inode-row.js';
import type { MirrorRow } from '../../../metadata/index/schema/mirror-rows.js';
import { loadTable } from '../../../metadata/index/schema/table-rows.js';
import { decodeVersionLink, versionLinkKey } from '../../../metadata/index/schema/version-rows.js';
import { isDirectory } from '../api/modes.js';
import { MirrorError } from '../api/mirror-error.js';
import { DIRECTORY_DEPTH_MAX, MIRROR_MEMBERS_MAX } from '../limits.js';

/** The committed rows. */
export interface MirrorRows {
  readonly index: Pick<IndexStore, 'get'>;
  inode(ino: number): Awaitable<InodeRow | undefined>;
  dirent(parent: number, name: string): Awaitable<DirentRow | undefined>;
}

/**
 * The session in the orphan row of a spool. No daemon has this epoch, and no start removes such an orphan while a
 * mirror refers to it.
 */
export const SPOOL_SESSION = 0;

/**
 * Returns true while the live rows of a mirror are a mixture of two states. Readers must then see the snapshot
 * `receipt.before`.
 */
export const isChanging = (row: MirrorRow | undefined): boolean =>
  row?.receipt?.phase === 'applying' || row?.receipt?.phase === 'undoing';

/** Returns true if the directory is still receiving its first state, and becomes an ordinary one afterwards. */
export const isStagedRestore = ({ holds, receipt }: MirrorRow): boolean =>
  holds === undefined && receipt?.phase === 'staging' && receipt.promotes;

/** A set of directories whose trees `mirror-guard.ts` keeps from changing. */
export abstract class ReadOnlyTrees<Row> {
  readonly #rows = new Map<number, Row>();
  /**
   * The tree around each directory, or 0. No directory moves into or out of a tree, so this holds until one begins or
   * ends.
   */
  #around: LRUCache<number, number> | undefined;

  constructor(private readonly committed: MirrorRows) {}

  abstract refusal(): MirrorError;

  get size(): number {
    return this.#rows.size;
  }

  get(directory: number): Row | undefined {
    return this.#rows.get(directory);
  }

  all(): Row[] {
    return [...this.#rows.values()];
  }

  /** Records a committed row; undefined removes it. */
  set(directory: number, row: Row | undefined): void {
    if (this.#rows.has(directory) !== (row !== undefined)) this.#around = undefined;
    if (row === undefined) this.#rows.delete(directory);
    else this.#rows.set(directory, row);
  }

  /** Returns the top of the tree that a directory is, or lies in. */
  around(directory: number): Awaitable<number | undefined> {
    if (this.size === 0) return undefined;
    this.#around ??= new LRUCache({ max: MIRROR_MEMBERS_MAX });
    const cache = this.#around;
    let at = directory;
    let depth = 0;
    let found: number | undefined;
    const climbed = repeat(() => {
      if (this.#rows.has(at)) found = at;
      else if (at === ROOT_INO) found = 0;
      else found = cache.get(at);
      if (found !== undefined) return false;
      depth++;
      if (depth > DIRECTORY_DEPTH_MAX) return false;
      return when(this.committed.inode(at), (row) => {
        at = row?.parent ?? 0;
        return row !== undefined;
      });
    });
    return when(climbed, () => {
      if (cache !== this.#around) return this.around(directory);
      if (found !== undefined && depth > 0) cache.set(directory, found);
      return found === 0 ? undefined : found;
    });
  }

  /**
   * Returns the top of the tree that has an inode. An older version belongs to its bucket, and an orphan to no tree.
   */
  of({ ino, mode, links, flags, parent }: InodeRow): Awaitable<number | undefined> {
    if (this.size === 0 || links === 0) return undefined;
    if ((flags & INODE_HIDDEN) === 0) return this.around(isDirectory(mode) ? ino : parent);
    const key = versionLinkKey(ino);
    return when(
      this.committed.index.get(key),
      (value) => value && this.around(decodeVersionLink({ key, value }).bucket),
    );
  }
}

export class MirrorSet extends ReadOnlyTrees<MirrorRow> {
  /** The mirror that `isChanging`. A pool has at most one. */
  changing: MirrorRow | undefined;
  /** Counts how often a mirror has begun or ceased to be `changing`. */
  transitions = 0;
  /** Is called when a mirror has begun or ended. */
  onChange: (() => void) | undefined;

  /**
   * The restores that wait to be repeated. Their directories are ordinary ones meanwhile, so `get` and `all` leave them
   * out.
   */
  readonly interrupted = new Map<number, MirrorRow>();
  /** Is called when the directory of one of them was removed. */
  onAbandoned: (() => void) | undefined;

  refusal(): MirrorError {
    return new MirrorError();
  }

  /** Like `get`, but it also finds an interrupted restore. */
  stored(directory: number): MirrorRow | undefined {
    return this.get(directory) ?? this.interrupted.get(directory);
  }

  allStored(): MirrorRow[] {
    return [...this.all(), ...this.interrupted.values()];
  }

  /**
   * Makes a directory writable if a restore has only staged changes for it. This writes nothing, so it cannot fail.
   * `set` undoes it.
   */
  interrupt(directory: number): void {
    const row = this.get(directory);
    if (row === undefined || !isStagedRestore(row)) return;
    this.set(directory, undefined);
    this.interrupted.set(directory, row);
  }

  /** Reads the rows, and returns a description of the damage if one cannot be read. */
  async load(index: Pick<IndexStore, 'scan'>): Promise<string | undefined> {
    const damage = await loadTable(index, 'replica', (mirror) => {
      this.set(mirror.directory, mirror);
      this.interrupt(mirror.directory);
    });
    return damage && `the row of a mirror cannot be read: ${damage.message}`;
  }

  override set(directory: number, row: MirrorRow | undefined): void {
    const was = this.get(directory);
    this.interrupted.delete(directory);
    if (isChanging(was) !== isChanging(row)) this.transitions++;
    super.set(directory, row);
    if (isChanging(row)) this.changing = row;
    else if (this.changing?.directory === directory) this.changing = undefined;
    if ((was === undefined) !== (row === undefined)) this.onChange?.();
  }

  isSpool(ino: number): boolean {
    return this.allStored().some(({ receipt }) => receipt?.records === ino || receipt?.data === ino);
  }
}
