/**
 * Finds the directories in which an unchanged link may be excluded from one of two trees, but not from the other. That
 * follows from other exclusions, from a directory that has moved, and from a cache's tag that has come or gone.
 */
import { isDeepStrictEqual } from 'node:util';
import { IdSet } from '../../../base/data/id-set.js';
import { parseNumberKey, TABLES } from '../../../metadata/index/schema/tables.js';
import { CACHE_TAG } from '../../namespace/api/exclusions.js';
import { isRegular, S_IFDIR } from '../../namespace/api/modes.js';
import type { Ino } from '../../namespace/api/namespace.js';
import { findEntryName } from '../../namespace/transactions/entry-names.js';
import { nameInKey } from '../snapshots/state-paths.js';
import { mayDiffer } from './content-pieces.js';
import type { SavedTree } from './saved-tree.js';

type ChangedKeys = (table: number) => AsyncIterable<Buffer>;

export class Refiltered {
  readonly #found = new IdSet();
  readonly #walked = new IdSet();

  constructor(
    private readonly before: SavedTree,
    private readonly after: SavedTree,
    private readonly changedKeys: ChangedKeys,
  ) {}

  async find(): Promise<IdSet> {
    const { before, after } = this;
    const exclusions = after.filter?.options.exclusions;
    if (!isDeepStrictEqual(before.filter?.options.exclusions, exclusions)) {
      await this.#addTree(after.top);
      return this.#found;
    }

    if (exclusions !== undefined) await this.#examineNames(exclusions.caches);
    if (exclusions?.caches === true) {
      for await (const key of this.changedKeys(TABLES.inode)) await this.#examineContent(parseNumberKey(key));
    }
    return this.#found;
  }

  async #examineNames(caches: boolean): Promise<void> {
    const { before, after } = this;
    for await (const key of this.changedKeys(TABLES.dirent)) {
      const { parent, name } = nameInKey(key);
      const old = await before.state.dirent(parent, name);
      const current = await after.state.dirent(parent, name);
      if (old?.ino === current?.ino) continue;
      if (caches && name === CACHE_TAG) this.#found.add(parent);
      // A directory may bring a tag to the path of a key, or take it away.
      if (caches && (name === CACHE_TAG || old?.type === S_IFDIR || current?.type === S_IFDIR)) {
        await this.#addBucketOf(parent);
      }

      const hasMoved = current?.type === S_IFDIR && (await before.state.inode(current.ino)) !== undefined;
      if (hasMoved && (await after.contains(current.ino))) await this.#addTree(current.ino);
    }
  }

  /** A tag may have been written in place. Its row does not tell all its names, so any directory may have one. */
  async #examineContent(ino: Ino): Promise<void> {
    const { before, after } = this;
    const old = await before.state.linkedInode(ino);
    const row = old && (await after.state.linkedInode(ino));
    if (old === undefined || row === undefined || !isRegular(row.mode)) return;
    if (!(await mayDiffer({ state: before.state, row: old }, { state: after.state, row }))) return;
    const onlyName = row.links === 1 ? await findEntryName(after.state, row) : undefined;
    if (onlyName !== undefined && onlyName !== CACHE_TAG) return;
    const wasTag = await before.filter?.isTag(old);
    const isTag = await after.filter?.isTag(row);
    if (wasTag !== isTag) await this.#addTree(after.top);
  }

  async #addBucketOf(directory: Ino): Promise<void> {
    const { after } = this;
    if (after.buckets.size === 0 || !(await after.contains(directory))) return;
    let at = directory;
    while (!after.buckets.has(at) && at !== after.top) at = (await after.row(at)).parent;
    if (after.buckets.get(at)?.versioning !== undefined) this.#found.add(at);
  }

  async #addTree(directory: Ino): Promise<void> {
    if (this.#walked.has(directory)) return;
    this.#walked.add(directory);
    this.#found.add(directory);
    await this.after.eachLink(directory, async ({ ino, type }) => {
      if (type === S_IFDIR) await this.#addTree(ino);
    });
  }
}
