/** Checks a rollback, takes the snapshot of the present, and runs the steps in order. README.md describes them. */
import { must } from '../../../base/assert.js';
import { OperatingError, refuse } from '../../../base/errors.js';
import { SUBCODES } from '../../../base/subcodes.js';
import type { DirentRow } from '../../../metadata/index/schema/dirent-row.js';
import { changedInode, ROOT_INO } from '../../../metadata/index/schema/inode-row.js';
import { S_IFDIR } from '../../namespace/api/modes.js';
import type { Ino } from '../../namespace/api/namespace.js';
import type { RollbackOptions, RollbackProgress, Rollbacks } from '../../namespace/api/rollback.js';
import type { Snapshot } from '../../namespace/api/snapshots.js';
import type { PoolSnapshots } from '../snapshots/pool-snapshots.js';
import { ancestors } from '../snapshots/ancestors.js';
import type { RestorePath } from '../snapshots/restore-run.js';
import { SavedState } from '../snapshots/saved-state.js';
import { watchSnapshot } from '../snapshots/snapshot-watch.js';
import { checkFileName } from '../../namespace/tree/directories.js';
import { checkWritablePath, followDirectories } from '../../namespace/tree/mirror-directories.js';
import { BucketMatcher } from './bucket-matcher.js';
import { changedHistories, markChanges, MarkedNames } from './changed-names.js';
import { EntryEditor, type DirectoryContext } from './entry-editor.js';
import { InodeMatcher } from './inode-matcher.js';
import type { KeptPathsDependencies } from './kept-paths.js';
import { KeyHistories } from './key-histories.js';
import { RollbackRun, type RollbackDependencies } from './rollback-run.js';
import {
  NOT_ROLLED_BACK,
  OUTSIDE_BUCKETS,
  TreeMatcher,
  enterDirectory,
  type Matchers,
  type Pair,
} from './tree-matcher.js';

type PoolRollbacksOptions = RollbackDependencies &
  KeptPathsDependencies & {
    readonly snapshots: Pick<PoolSnapshots, 'create' | 'whileRestoring'>;
  };

export class PoolRollbacks implements Rollbacks {
  #isRunning = false;

  constructor(private readonly parts: PoolRollbacksOptions) {}

  async check(snapshot: Snapshot, path: RestorePath): Promise<void> {
    const { metadataStore, changes, clock } = this.parts;
    for (const name of path) checkFileName(name);
    const checkSnapshot = watchSnapshot(metadataStore, snapshot);
    checkSnapshot();
    if (changes.isMountedExclusively === true) {
      refuse(
        'EBUSY',
        'nothing can be rolled back while the pool is mounted with the fuse-native binding',
        'Unmount the pool and run the command again, or mount it with the default binding.',
      );
    }
    if (!snapshot.full && metadataStore.buckets.size > 0) {
      refuse(
        'ENOTSUP',
        'an earlier release took the snapshot, so it holds no buckets or versions',
        'Use "ostraka snapshot restore".',
      );
    }
    await checkWritablePath(metadataStore, path);
    const { directory: deepest } = await followDirectories(metadataStore, ROOT_INO, path);
    const above = await ancestors(metadataStore, deepest);
    if (above.some((ino) => metadataStore.isExcluded(ino, snapshot))) {
      refuse(
        'EINVAL',
        'a directory that is excluded from snapshots is not rolled back',
        'If the snapshot has its files, use "ostraka snapshot restore", which deletes nothing.',
      );
    }
    if (above.some((ino) => metadataStore.isSparedByRollback(ino, snapshot))) {
      refuse(
        'EINVAL',
        'the bucket has gained keys from another partition since the snapshot',
        'Use "ostraka snapshot restore", which deletes nothing.',
      );
    }
    const state = new SavedState(metadataStore.index, snapshot, clock);
    let old: Ino = ROOT_INO;
    let live: Ino | undefined = ROOT_INO;
    for (const name of path) {
      const entry = await state.dirent(old, name);
      const present: DirentRow | undefined = live === undefined ? undefined : await metadataStore.dirent(live, name);
      live = present?.ino;
      if (entry === undefined) {
        throw new OperatingError('ENOENT', `the snapshot "${snapshot.name}" has no such directory`, {
          hint: "Give the path from the pool's root.",
          subcode: SUBCODES.notHere,
        });
      }
      if (entry.type !== S_IFDIR) {
        refuse('ENOTDIR', 'only a directory can be rolled back', 'For a file, use "ostraka snapshot restore".');
      }
      if (present && present.type !== S_IFDIR) {
        refuse('ENOTDIR', 'a file is in the place of the directory', 'Roll back the directory above it.');
      }
      old = entry.ino;
    }
  }

  run(snapshot: Snapshot, path: RestorePath, options: RollbackOptions): Promise<RollbackProgress> {
    return this.parts.snapshots.whileRestoring(snapshot, () => this.#run(snapshot, path, options));
  }

  async #run(snapshot: Snapshot, path: RestorePath, options: RollbackOptions): Promise<RollbackProgress> {
    if (this.#isRunning) refuse('EBUSY', 'another rollback is running');
    this.#isRunning = true;
    try {
      await this.check(snapshot, path);
      const present = await this.parts.snapshots.create(options.presentName, {
        undo: true,
        needsRoom: 'index',
        needsFull: true,
        part: options.presentPart,
      });
      options.onPresent?.(present);
      const run = new RollbackRun(this.parts, snapshot, present, options);
      await run.kept.load(run, this.parts, path);
      return await rollBack(run, path);
    } finally {
      this.#isRunning = false;
    }
  }
}

async function rollBack(run: RollbackRun, path: RestorePath): Promise<RollbackProgress> {
  await run.settings.load();
  const inodes = new InodeMatcher(run);
  const histories = new KeyHistories(run, inodes, await run.withChanges(changedHistories));
  const buckets = new BucketMatcher(run, histories, path);
  const matchers = { inodes, histories, buckets };
  await buckets.prepare();
  const [top, outer] = await findTop(run, matchers, path);
  const marks = new MarkedNames(run.paths);
  await run.withChanges((changes) => markChanges(changes, marks));
  for (const directory of buckets.differing()) await marks.mark(directory, undefined);
  // The report names each excluded directory, even if nothing in it has changed.
  for (const directory of run.snapshot.excluded ?? []) await marks.mark(directory, undefined);
  run.counts.toExamine = marks.count;
  await new TreeMatcher(run, matchers, top, marks).match(outer);
  await buckets.finish();
  await run.dependencies.changes.settled();
  return { ...run.report(), fraction: 1 };
}

/** Returns the directory at a path. The directories on the way that are missing are made as the snapshot has them. */
async function findTop(
  run: RollbackRun,
  { inodes, histories, buckets }: Matchers,
  top: RestorePath,
): Promise<[Pair, DirectoryContext]> {
  const editor = new EntryEditor(run, histories, ROOT_INO, () => Promise.resolve());
  let pair: Pair = { source: await run.source(ROOT_INO), ino: ROOT_INO, path: [] };
  let outer = OUTSIDE_BUCKETS;
  for (const name of top) {
    outer = enterDirectory(run, buckets, pair, outer);
    const path = [...pair.path, name];
    const source = await run.source(must(await run.state.dirent(pair.source.ino, name), 'the path was checked').ino);
    if (buckets.away.has(source.ino)) refuse('EINVAL', NOT_ROLLED_BACK);
    const found = await run.dependencies.metadataStore.dirent(pair.ino, name);
    if (found !== undefined && found.type !== S_IFDIR) refuse('ENOTDIR', 'a file is in the place of the directory');
    const ino: Ino =
      found?.ino ??
      (await editor.makeDirectory(source, { ...outer, parent: pair.ino, name, path, oldParent: pair.source }));
    if (found === undefined) {
      await inodes.setAttributes(changedInode(source, { etag: '', version: 0 }), ino, path, outer);
    }
    pair = { source, ino, path };
  }
  return [pair, outer];
}
