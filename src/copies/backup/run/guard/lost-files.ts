/** Lists the files of one snapshot whose content a later one lacks. It reads the index, and no data. */
import { LRUCache } from 'lru-cache';
import type { Time } from '../../../../base/async/clock.js';
import { IdSet } from '../../../../base/data/id-set.js';
import { mayDiffer } from '../../../../engine/history/mirrors/content-pieces.js';
import {
  linkDirectory,
  type SavedLink,
  linkOfRow,
  type SavedTree,
} from '../../../../engine/history/mirrors/saved-tree.js';
import { type DiffDependencies, TreeDiff } from '../../../../engine/history/mirrors/tree-diff.js';
import { sameTime } from '../../../../engine/namespace/api/file-times.js';
import { isDirectory, isRegular, S_IFREG } from '../../../../engine/namespace/api/modes.js';
import type { Ino } from '../../../../engine/namespace/api/namespace.js';
import type { NamePlace, NodeLink, StructureChange } from '../../../../engine/namespace/api/tree-changes.js';
import { hasName, type InodeRow } from '../../../../metadata/index/schema/inode-row.js';
import { direntKey } from '../../../../metadata/index/schema/tables.js';

/** The directories whose ancestors a comparison remembers. */
const CACHED_DIRECTORIES_MAX = 16_384;

/** One file that a folder has lost between two snapshots, and how. */
export interface GuardedFileLoss {
  /**
   * A file that is `moved` keeps its content, but leaves its top folder. One that is `changed` keeps its inode, and one
   * that is `extended` is replaced by a file with a further or another extension.
   */
  readonly fate: 'deleted' | 'replaced' | 'extended' | 'changed' | 'moved';
  /** The directories above the file, from its top folder down. For a file in the tree's own directory, it is that. */
  readonly folders: FolderChain;
  readonly ino: Ino;
  readonly bytes: number;
  /** When the file got the lost content. */
  readonly writtenMs: number;
  /** The time from which its age counts. A rotating copy has the times of its source, but goes with its directory. */
  readonly agedFromMs: number;
}

/** Whether a link is a regular file's name in a directory. The guard counts only these, and no older versions. */
export const isNamedFile = ({ type, place }: SavedLink): boolean => type === S_IFREG && place.kind === 'name';

export const timeToMs = ({ seconds, nanoseconds }: Time): number => 1000 * seconds + nanoseconds / 1e6;

/**
 * Returns when a file was last written: the earlier of its mtime and its ctime. A rename or a new link advances only
 * the ctime, and a program can set the mtime to the future.
 */
export const lastWrittenMs = ({ mtime, ctime }: InodeRow): number => Math.min(timeToMs(mtime), timeToMs(ctime));

type FolderChain = readonly [top: Ino, ...deeper: Ino[]];

/** Finds the directories from a top folder down to a directory of a tree. */
export class FolderChains {
  readonly #known = new LRUCache<Ino, FolderChain>({ max: CACHED_DIRECTORIES_MAX });

  constructor(private readonly tree: SavedTree) {}

  async of(directory: Ino): Promise<FolderChain> {
    const { tree } = this;
    if (directory === tree.top) return [directory];
    const known = this.#known.get(directory);
    if (known !== undefined) return known;
    const { parent } = await tree.row(directory);
    const chain: FolderChain = parent === tree.top ? [directory] : [...(await this.of(parent)), directory];
    this.#known.set(directory, chain);
    return chain;
  }
}

export class LostFiles {
  /** By how many files the tree has grown. */
  growth = 0;
  readonly #counted = new IdSet();
  readonly #foldersBefore: FolderChains;
  readonly #foldersAfter: FolderChains;

  constructor(
    private readonly before: SavedTree,
    private readonly after: SavedTree,
    private readonly onLost: (file: GuardedFileLoss) => void,
  ) {
    this.#foldersBefore = new FolderChains(before);
    this.#foldersAfter = new FolderChains(after);
  }

  async list(dependencies: DiffDependencies, signal: AbortSignal): Promise<void> {
    const add = async (change: StructureChange): Promise<void> => {
      signal.throwIfAborted();
      if (change.kind === 'node' && isRegular(change.attributes.mode)) await this.#written(change.id, change.place);
      if (change.kind !== 'unlink' || change.id === 0) return;
      const row = await this.before.row(change.id);
      if (change.isGone) await this.#gone(row, change.place);
      else if (change.place.kind === 'name') await this.#unlinked(row, change.place);
    };
    await new TreeDiff(dependencies, this.before, this.after, { add, content: () => undefined }).changes();
  }

  #report(
    fate: GuardedFileLoss['fate'],
    folders: FolderChain,
    row: InodeRow,
    writtenMs = lastWrittenMs(row),
    createdMs = 0,
  ): void {
    const agedFromMs = Math.max(createdMs, writtenMs);
    this.onLost({ fate, folders, ino: row.ino, bytes: row.allocatedBytes, writtenMs, agedFromMs });
  }

  async #written(ino: Ino, place: NodeLink): Promise<void> {
    const { before, after } = this;
    const old = await before.member(ino);
    if (place.kind !== 'name') return;
    if (old === undefined) {
      this.growth++;
      return;
    }
    const row = await after.row(ino);
    if (!(await mayDiffer({ state: before.state, row: old }, { state: after.state, row }))) return;
    // Of a file that keeps its modification time through a write, only the change time tells the last one.
    const writtenMs = sameTime(old.mtime, row.mtime) ? timeToMs(old.ctime) : lastWrittenMs(old);
    this.#report('changed', await this.#foldersAfter.of(place.parent), old, writtenMs);
  }

  async #gone(row: InodeRow, place: NodeLink): Promise<void> {
    // An older version has counted when it lost its name.
    if (!isRegular(row.mode) || place.kind !== 'name' || this.#counted.has(row.ino)) return;
    if (row.links > 1) this.#counted.add(row.ino);
    this.growth--;
    const fate = await this.#fateOf(place);
    const folders = await this.#foldersBefore.of(place.parent);
    const hasDirectory = await this.after.contains(place.parent);
    const createdMs = !hasDirectory && row.btime !== undefined ? timeToMs(row.btime) : 0;
    this.#report(fate, folders, row, lastWrittenMs(row), createdMs);
  }

  /** A file is replaced if a new one has its name, or the same with another extension. */
  async #fateOf({ parent, name }: NamePlace): Promise<GuardedFileLoss['fate']> {
    if ((await this.after.state.dirent(parent, name)) !== undefined) return 'replaced';
    if (await this.#hasNewExtension(parent, name)) return 'extended';
    const stem = name.replace(/\.[^.]*$/, '');
    return stem !== name && (await this.#hasNewExtension(parent, stem)) ? 'extended' : 'deleted';
  }

  async #hasNewExtension(parent: Ino, stem: string): Promise<boolean> {
    const range = { start: direntKey(parent, `${stem}.`), end: direntKey(parent, `${stem}/`), limit: 1 };
    const [first] = await this.after.state.scan(range);
    return first !== undefined && linkOfRow(first).ino > this.before.state.id;
  }

  /** Follows the loss of a name by an inode that stays in the tree. */
  async #unlinked(old: InodeRow, oldPlace: NamePlace): Promise<void> {
    const { before, after } = this;
    if (!isDirectory(old.mode) && (!isRegular(old.mode) || old.links > 1)) return;
    const row = await after.row(old.ino);
    // A lifecycle rule will remove an older version, and a plain restore leaves it out.
    if (isRegular(row.mode) && !hasName(row)) return this.#gone(old, oldPlace);
    const place = isDirectory(row.mode) ? await after.placeOfDirectory(row.ino) : await after.placeOf(row);
    if (place === undefined || place.kind === 'top') return;
    const [folder] = await this.#foldersBefore.of(oldPlace.parent);
    const [newFolder] = await this.#foldersAfter.of(linkDirectory(place));
    if (folder === before.top || folder === newFolder) return;
    if (!isDirectory(old.mode)) return this.#report('moved', [folder], old);
    await before.walk(async (link) => {
      if (isNamedFile(link)) this.#report('moved', [folder], await before.row(link.ino));
    }, old.ino);
  }
}
