/** Applies exclusions to the links of one snapshot. */
import { LRUCache } from 'lru-cache';
import { refuse } from '../../../base/errors.js';
import type { InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { CACHE_SIGNATURE, CACHE_TAG, type BackupExclusions, PathMatcher } from '../../namespace/api/exclusions.js';
import { isRegular, S_IFDIR } from '../../namespace/api/modes.js';
import type { Ino } from '../../namespace/api/namespace.js';
import type { PoolPath } from '../../namespace/api/path-store.js';
import type { NamePlace, VersionPlace } from '../../namespace/api/tree-changes.js';
import { ESCAPED_KEYS_DIRECTORY, keyToPath } from '../../objects/keys.js';
import { PATH_DIRECTORIES_MAX } from '../limits.js';
import type { SavedState } from '../snapshots/saved-state.js';
import type { StatePaths } from '../snapshots/state-paths.js';

export interface FilterOptions {
  readonly exclusions: BackupExclusions;
  /** Whether a file begins with the signature of a cache's tag. */
  readonly hasSignature: (state: SavedState, file: InodeRow) => Promise<boolean>;
}

interface Directory {
  readonly path: PoolPath;
  readonly isCache: boolean;
}

/**
 * Decides which names and versions the exclusions of a transfer let through. The directories that it is asked about
 * must be `top`, or lie below it.
 */
export class LinkFilter {
  readonly #matcher: PathMatcher;
  readonly #directories = new LRUCache<Ino, Directory>({ max: PATH_DIRECTORIES_MAX });

  constructor(
    private readonly paths: StatePaths,
    private readonly top: Ino,
    readonly options: FilterOptions,
  ) {
    this.#matcher = new PathMatcher(options.exclusions.patterns);
  }

  async admits(place: NamePlace | VersionPlace, isDirectory: boolean): Promise<boolean> {
    if (place.kind === 'version') return this.#admitsKey(place);
    const { path: above, isCache } = await this.#directory(place.parent);
    const path = [...above, place.name];
    // The older versions of these keys are copied, and must not lose their current one.
    if (path.includes(ESCAPED_KEYS_DIRECTORY)) return true;
    if (isCache && place.name !== CACHE_TAG) return false;
    return !this.#matcher.excludes(path, isDirectory);
  }

  /** An older version goes with the path of its key. */
  async #admitsKey({ bucket, key }: VersionPlace): Promise<boolean> {
    const names = keyToPath(bucket, key);
    if (names === undefined) return true;
    let parent = bucket;
    for (const name of this.options.exclusions.caches ? names : []) {
      const { isCache } = await this.#directory(parent);
      if (isCache) return false;
      const entry = await this.paths.state.dirent(parent, name);
      if (entry?.type !== S_IFDIR) break;
      parent = entry.ino;
    }
    const { path } = await this.#directory(bucket);
    return !this.#matcher.excludes([...path, ...names], key.endsWith('/'));
  }

  async isTag(file: InodeRow | undefined): Promise<boolean> {
    if (file === undefined || !isRegular(file.mode) || file.size < CACHE_SIGNATURE.length) return false;
    return this.options.hasSignature(this.paths.state, file);
  }

  async #directory(ino: Ino): Promise<Directory> {
    const known = this.#directories.get(ino);
    if (known !== undefined) return known;
    const { state } = this.paths;
    const tag = this.options.exclusions.caches ? await state.dirent(ino, CACHE_TAG) : undefined;
    const isCache = tag !== undefined && (await this.isTag(await state.linkedInode(tag.ino)));
    const directory = { path: await this.#pathOf(ino), isCache };
    this.#directories.set(ino, directory);
    return directory;
  }

  async #pathOf(ino: Ino): Promise<PoolPath> {
    if (ino === this.top) return this.options.exclusions.top;
    const entry = await this.paths.directory(ino);
    if (entry === undefined) refuse('EIO', `directory ${ino} has no name`, 'Run "ostraka check" on the pool.');
    const { path } = await this.#directory(entry.parent);
    return [...path, entry.name];
  }
}
