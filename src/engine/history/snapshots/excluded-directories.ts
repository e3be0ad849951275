/**
 * The directories that the operator has excluded from snapshots. A mark belongs to the inode, so it follows a rename
 * and ends with the directory. A snapshot records the marks that were in effect when it was taken.
 */
import type { Clock } from '../../../base/async/clock.js';
import { refuse } from '../../../base/errors.js';
import { ROOT_INO } from '../../../metadata/index/schema/inode-row.js';
import { encodeSetting } from '../../../metadata/index/schema/pool-rows.js';
import { excludedDirectoriesKey } from '../../../metadata/index/schema/purge-rows.js';
import { S_IFDIR } from '../../namespace/api/modes.js';
import type { Ino } from '../../namespace/api/namespace.js';
import type { ExcludedDirectory, SnapshotExclusions, Snapshot } from '../../namespace/api/snapshots.js';
import type { MetadataStore } from '../../namespace/transactions/metadata-store.js';
import type { MetadataTransaction } from '../../namespace/transactions/metadata-transaction.js';
import type { ObjectChanges } from '../../objects/object-changes.js';
import { ancestors } from './ancestors.js';
import { PRESENT, SavedState } from './saved-state.js';
import { StatePaths } from './state-paths.js';

/** The directories that can be excluded from snapshots. The row of each snapshot lists them. */
const EXCLUDED_DIRECTORIES_MAX = 256;

interface ExclusionDependencies {
  readonly metadataStore: MetadataStore;
  readonly changes: ObjectChanges;
  readonly clock: Pick<Clock, 'yield'>;
  /** Enables the feature `partial-snapshots`. */
  readonly allowPartial: () => Promise<void>;
}

type InodeReader = Pick<MetadataTransaction, 'inode'>;

export class ExcludedDirectories implements SnapshotExclusions {
  constructor(private readonly dependencies: ExclusionDependencies) {}

  async set(path: readonly string[], isExcluded: boolean): Promise<boolean> {
    const { metadataStore, changes, allowPartial } = this.dependencies;
    const check = async (tree: InodeReader & Pick<MetadataTransaction, 'dirent'>): Promise<Ino> => {
      const directory = await directoryAt(tree, path);
      if (isExcluded) await this.#checkExcludable(tree, directory);
      return directory;
    };
    await check(metadataStore);
    if (isExcluded) await allowPartial();
    return changes.run(async (change) => {
      const directory = await check(change);
      const marked = new Set(await this.#existing(change));
      if (marked.has(directory) === isExcluded) return false;
      if (isExcluded) marked.add(directory);
      else marked.delete(directory);
      if (marked.size > EXCLUDED_DIRECTORIES_MAX) {
        const hint = 'Move them into one directory, and exclude that.';
        refuse('ENOSPC', `at most ${EXCLUDED_DIRECTORIES_MAX} directories can be excluded from snapshots`, hint);
      }
      change.put(excludedDirectoriesKey(), encodeSetting(JSON.stringify([...marked])));
      change.onCommit(() => {
        metadataStore.snapshots.marked = marked;
      });
      return true;
    });
  }

  async #checkExcludable(tree: InodeReader, directory: Ino): Promise<void> {
    if (directory === ROOT_INO) {
      const hint = 'To end the schedule, run "ostraka snapshot schedule POOL --off".';
      refuse('EINVAL', "the pool's root cannot be excluded from snapshots", hint);
    }
    const obstacles = await this.#obstacles(tree, [directory]);
    const obstacle = obstacles.get(directory);
    if (obstacle === undefined) return;
    refuse('EINVAL', `the directory cannot be excluded from snapshots, because ${obstacle}`);
  }

  async #existing(tree: InodeReader): Promise<Ino[]> {
    const found: Ino[] = [];
    for (const ino of this.dependencies.metadataStore.snapshots.marked) {
      const row = await tree.inode(ino);
      if (row !== undefined && row.links > 0) found.push(ino);
    }
    return found.sort((a, b) => a - b);
  }

  /**
   * Returns why a snapshot must keep some of these directories. Without its file, a key's versions would be invalid.
   */
  async #obstacles(tree: InodeReader, directories: readonly Ino[]): Promise<Map<Ino, string>> {
    const obstacles = new Map<Ino, string>();
    const { buckets } = this.dependencies.metadataStore;
    const versioned = [...buckets.values()].filter(({ versioning }) => versioning !== undefined);
    if (versioned.length === 0 || directories.length === 0) return obstacles;
    for (const { name, directory } of versioned) {
      for (const above of await ancestors(tree, directory)) {
        if (directories.includes(above)) obstacles.set(above, `it holds the bucket "${name}", which has versioning`);
      }
    }
    for (const directory of directories) {
      const above = await ancestors(tree, directory);
      const bucket = versioned.find((each) => above.includes(each.directory));
      if (bucket !== undefined) obstacles.set(directory, `the bucket "${bucket.name}" has versioning`);
    }
    return obstacles;
  }

  /** Returns what a snapshot that is taken now leaves out, in order. */
  async inEffect(tree: InodeReader): Promise<Ino[]> {
    const existing = await this.#existing(tree);
    const obstacles = await this.#obstacles(tree, existing);
    return existing.filter((ino) => !obstacles.has(ino));
  }

  async list(): Promise<ExcludedDirectory[]> {
    const { metadataStore } = this.dependencies;
    const existing = await this.#existing(metadataStore);
    const obstacles = await this.#obstacles(metadataStore, existing);
    const paths = await this.#paths(PRESENT.id, existing);
    return [...paths].map(([ino, path]) => ({ path, obstacle: obstacles.get(ino) }));
  }

  async of({ id, excluded = [] }: Snapshot): Promise<string[][]> {
    const paths = await this.#paths(id, excluded);
    return [...paths.values()];
  }

  async #paths(id: number, directories: readonly Ino[]): Promise<Map<Ino, string[]>> {
    const { metadataStore, clock } = this.dependencies;
    const paths = new StatePaths(new SavedState(metadataStore.index, { id }, clock), clock);
    const found = new Map<Ino, string[]>();
    for (const ino of directories) {
      const name = await paths.directory(ino);
      const path = name && (await paths.pathOf(name));
      if (path !== undefined) found.set(ino, path);
    }
    return found;
  }
}

/** @throws OperatingError ENOENT, ENOTDIR */
async function directoryAt(tree: Pick<MetadataTransaction, 'dirent'>, path: readonly string[]): Promise<Ino> {
  let ino = ROOT_INO;
  for (const name of path) {
    const entry = await tree.dirent(ino, name);
    if (entry === undefined) refuse('ENOENT', 'there is no such directory');
    if (entry.type !== S_IFDIR) refuse('ENOTDIR', 'only a directory can be excluded from snapshots');
    ino = entry.ino;
  }
  return ino;
}
