/** Answers questions about a path in all states of the tree, each from one view of the index. */
import type { Clock } from '../../../base/async/clock.js';
import { autoClose } from '../../../base/auto-close.js';
import { refuse } from '../../../base/errors.js';
import { S_IFDIR } from '../../namespace/api/modes.js';
import type {
  FileVersion,
  FoundPath,
  OnExamined,
  PathHistory,
  PathSpace,
  PathTest,
} from '../../namespace/api/path-history.js';
import { checkFileName } from '../../namespace/tree/directories.js';
import type { MetadataStore } from '../../namespace/transactions/metadata-store.js';
import { type States, Timeline } from '../../namespace/transactions/timeline.js';
import type { PoolSnapshots } from '../snapshots/pool-snapshots.js';
import type { RestorePath } from '../snapshots/restore-run.js';
import { UnreadableFiles, type UnreadableFilesDependencies } from '../snapshots/unreadable-files.js';
import { fileVersions } from './file-versions.js';
import { SpaceCount } from './path-space.js';
import { type InodeInStates, TreeHistory, type TreeHistoryOptions, type VersionLink } from './tree-history.js';

export interface HistoryDependencies {
  readonly metadataStore: MetadataStore;
  readonly clock: Pick<Clock, 'yield'>;
  readonly stopped: () => boolean;
}

/** The pool's counters at the moment of a view. */
interface Totals {
  readonly usedBytes: number;
  readonly savedBytes: number;
}

/**
 * Lets `use` read all states as they are now, however long it takes.
 * @param path is checked for names that no file can have
 */
export async function withHistory<T>(
  { metadataStore, clock, stopped }: HistoryDependencies,
  path: RestorePath,
  { hidesExcluded, onExamined }: Omit<TreeHistoryOptions, 'clock'>,
  use: (tree: TreeHistory, totals: Totals) => Promise<T>,
): Promise<T> {
  for (const name of path) checkFileName(name);
  const { snapshots, counters } = metadataStore;
  using view = autoClose(metadataStore.index.view());
  const timeline = new Timeline(view, snapshots.live);
  const totals = { usedBytes: counters.usedBytes, savedBytes: snapshots.totals.savedBytes };
  const onStep = async (names: number): Promise<void> => {
    if (stopped()) refuse('ECANCELED', 'the pool is closing');
    await onExamined?.(names);
  };
  const tree = await TreeHistory.open(timeline, { clock, hidesExcluded, onExamined: onStep });
  return await use(tree, totals);
}

interface PoolHistoryDependencies extends HistoryDependencies, UnreadableFilesDependencies {
  readonly snapshots: Pick<PoolSnapshots, 'exclusions'>;
}

export class PoolHistory implements PathHistory {
  constructor(private readonly dependencies: PoolHistoryDependencies) {}

  async space(path: RestorePath, entriesMax: number, onExamined?: OnExamined): Promise<PathSpace> {
    const { metadataStore, snapshots } = this.dependencies;
    const marked = new Set(await snapshots.exclusions.inEffect(metadataStore));
    return withHistory(this.dependencies, path, { onExamined }, async (tree, { usedBytes, savedBytes }) => {
      const count = new SpaceCount(tree, marked);
      const space = await count.run(path, entriesMax);
      const { liveBytes, versionBytes, snapshotBytes } = space.total;
      const unnamed = {
        liveBytes: Math.max(0, usedBytes - liveBytes - versionBytes),
        snapshotBytes: Math.max(0, savedBytes - snapshotBytes - count.sharedBytes),
      };
      return { ...space, unnamed: path.length === 0 ? unnamed : undefined };
    });
  }

  versions(path: RestorePath): Promise<FileVersion[]> {
    const unreadable = new UnreadableFiles(this.dependencies);
    return withHistory(this.dependencies, path, { hidesExcluded: true }, (tree) =>
      fileVersions(tree, path, unreadable),
    );
  }

  find(top: RestorePath, matches: PathTest, limit: number, onExamined?: OnExamined): Promise<FoundPath[]> {
    return withHistory(this.dependencies, top, { hidesExcluded: true, onExamined }, async (tree) => {
      const { links } = await tree.resolve(top);
      const directories = top.length === 0 ? [tree.root()] : links.filter(({ type }) => type === S_IFDIR);
      if (directories.length === 0) refuse('ENOENT', 'neither the pool nor a snapshot has this directory');
      return findNames(tree, top, directories, matches, limit);
    });
  }
}

/** The search goes on at the limit, because a path that it has found may come again below a replaced directory. */
async function findNames(
  tree: TreeHistory,
  top: RestorePath,
  tops: readonly InodeInStates[],
  matches: PathTest,
  limit: number,
): Promise<FoundPath[]> {
  const found = new Map<string, { path: RestorePath; type: number; states: States }>();
  const note = (path: RestorePath, { type, states }: InodeInStates): void => {
    if (!matches(path.at(-1) ?? '', path, type === S_IFDIR)) return;
    const key = path.join('/') + (type === S_IFDIR ? '/' : '');
    const known = found.get(key);
    if (known !== undefined) known.states |= states;
    else if (found.size < limit) found.set(key, { path, type, states });
  };
  // An older version makes no key present.
  const noteVersion = async (path: RestorePath, link: VersionLink): Promise<void> => {
    if (link.ino !== 0) note(path, { ...link, states: link.states & ~tree.timeline.live });
  };
  const search = async (directory: InodeInStates, above: RestorePath): Promise<void> => {
    await tree.eachName(directory, async (link) => {
      const path = [...above, link.name];
      note(path, link);
      if (link.type === S_IFDIR) await search(link, path);
    });
    await tree.eachVersion(directory, [], (link) => noteVersion([...above, ...link.key.split('/')], link));
  };
  for (const directory of tops) await search(directory, top);
  await tree.eachVersionAt(top, await tree.resolve(top), (link, below) => noteVersion([...top, ...below], link));
  const { timeline } = tree;
  return [...found.values()].map(({ path, type, states }) => ({
    path,
    type,
    isPresent: (states & timeline.live) !== 0n,
    snapshot: timeline.newestIn(states),
  }));
}
