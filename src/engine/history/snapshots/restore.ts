/**
 * Copies a file or a tree from a snapshot into the live tree. This file walks the tree and gives the copies their
 * names. The files named `restored-*.ts` decide their permissions, locks, quotas, classes, buckets and versions, and
 * `present-files.ts` what becomes of the files in their way. A restore that was interrupted can be repeated.
 */
import { must } from '../../../base/assert.js';
import type { Time } from '../../../base/async/clock.js';
import { isErrno, OperatingError, refuse } from '../../../base/errors.js';
import { SUBCODES } from '../../../base/subcodes.js';
import { withClass } from '../../../metadata/index/schema/class-rows.js';
import {
  changedInode,
  INODE_HAD_NAMES,
  ROOT_INO,
  type InodeRow,
  hasName,
} from '../../../metadata/index/schema/inode-row.js';
import { sameTime } from '../../namespace/api/file-times.js';
import { hasLock } from '../../namespace/api/locks.js';
import { isDirectory, S_IFDIR } from '../../namespace/api/modes.js';
import { CONTROL_NAME, type Ino } from '../../namespace/api/namespace.js';
import { MirrorError } from '../../namespace/api/mirror-error.js';
import { checkWritablePath } from '../../namespace/tree/mirror-directories.js';
import { ACL_ENTRY, type Bucket } from '../../namespace/api/object-store.js';
import type { SnapshotRestoreOptions, RestoreProgress, Snapshot } from '../../namespace/api/snapshots.js';
import { LINKS_MAX } from '../../namespace/limits.js';
import { RESTORED_LINKS_MAX } from '../limits.js';
import { fileOfDirectory } from '../../objects/history.js';
import { pathToObjectKey, findBucketPath } from '../../objects/key-places.js';
import { writeMetadata } from '../../objects/metadata.js';
import type { MetadataTransaction } from '../../namespace/transactions/metadata-transaction.js';
import { checkFileName, directory, target } from '../../namespace/tree/directories.js';
import { addEntry, makeDirectory, publishFile } from '../../namespace/tree/entries.js';
import { admitsEveryone, admitsOnly, madePrivate } from '../../namespace/tree/private-paths.js';
import { hasChanged, haveOtherXattrs, equalsSnapshotFile, isSameObject } from './comparison.js';
import { MovedKeys } from './moved-keys.js';
import { type Clearance, PresentFiles } from './present-files.js';
import { RestorePreview } from './restore-preview.js';
import { LACKS_DATA, RestoreRun, hasPathPrefix, type RestorePath, type RestoreDependencies } from './restore-run.js';
import { lastSavedInode } from '../../namespace/packing/extent-class.js';
import { ACCESS_XATTRS, isSameFile } from '../../namespace/tree/restored-access.js';
import { RestoredBuckets, type BucketAbove } from './restored-buckets.js';
import { moveKeyBack, placeOfKey, refuseMovedKey, type RestoreEntry } from './restored-keys.js';
import { RestoredSettings } from './restored-settings.js';
import { RestoredVersions } from './restored-versions.js';
import { PRESENT, SavedState } from './saved-state.js';
import { StatePaths } from './state-paths.js';
import type { UndoSnapshot } from './undo-snapshot.js';
import { UndoneChanges } from './undone-changes.js';

/** The copy of a file with several names, some of which may still follow. */
interface Copy {
  readonly ino: Ino;
  left: number;
  /** Locks the file, once it has all its names. */
  readonly lock: (() => Promise<void>) | undefined;
}

export class Restore {
  readonly #run: RestoreRun;
  readonly #paths: StatePaths;
  readonly #live: SavedState;
  readonly #settings: RestoredSettings;
  readonly #buckets: RestoredBuckets;
  readonly #versions: RestoredVersions;
  readonly #presentFiles: PresentFiles;
  /** By the number of the original. */
  readonly #copies = new Map<Ino, Copy>();

  constructor(
    private readonly dependencies: RestoreDependencies,
    snapshot: Snapshot,
    private readonly paths: { readonly from: RestorePath; readonly to: RestorePath },
    undo: UndoSnapshot,
    options: SnapshotRestoreOptions,
  ) {
    const run = new RestoreRun(dependencies, snapshot, options, paths.from.join('/') === paths.to.join('/'));
    this.#run = run;
    this.#paths = new StatePaths(run.state, dependencies.clock);
    this.#live = new SavedState(dependencies.metadataStore.index, PRESENT, dependencies.clock);
    this.#settings = new RestoredSettings(run);
    this.#buckets = new RestoredBuckets(run);
    this.#versions = new RestoredVersions(run, this.#settings);
    this.#presentFiles = new PresentFiles(run, undo);
  }

  async run(): Promise<RestoreProgress> {
    try {
      await this.#restoreAll();
    } catch (thrown) {
      throw this.#presentFiles.withWayBack(thrown);
    } finally {
      await this.#presentFiles.finish();
    }
    return { ...this.#run.progress };
  }

  async #restoreAll(): Promise<void> {
    const { from, to } = this.paths;
    const run = this.#run;
    for (const name of [...from, ...to]) checkFileName(name);
    if (to[0] === CONTROL_NAME && from[0] !== CONTROL_NAME) {
      refuse('EINVAL', `nothing can be restored into /${CONTROL_NAME}`);
    }
    // The commit path would refuse the first name, but only after the attributes of some directories had changed.
    if (this.dependencies.changes.isMountedExclusively === true) {
      throw new OperatingError(
        'EBUSY',
        'nothing can be restored while the pool is mounted with the fuse-native binding',
        {
          hint: 'Unmount the pool and run the command again, or mount it with the default binding.',
        },
      );
    }
    await this.#settings.load();
    await this.#buckets.load();
    const sources = await this.#walk(from);
    const source = must(sources.at(-1), 'a walk begins at the root');
    const isDone = run.inPlace ? await this.#restoreMoved(sources, from) : await this.#copyToMoved(sources);
    if (isDone) return;
    await checkWritablePath(this.dependencies.metadataStore, to);
    if (to.length === 0 && !isDirectory(source.mode)) {
      refuse('ENOTDIR', "a file cannot replace the pool's root directory");
    }
    if (run.options.undo === true) return this.#undo(source, sources.at(-2) ?? source);
    this.#omitMissingParts();
    if (run.options.dryRun === true) return this.#preview().count(source, to);
    const place = await this.#topPlace(sources);
    await this.#restore(source, place);
    if (place.bucket !== undefined) await this.#versions.restore(place.bucket, source, from, to);
    await this.#settle();
  }

  async #settle(): Promise<void> {
    for (const { lock } of this.#copies.values()) await lock?.();
    await this.dependencies.changes.settled();
  }

  /** Puts back only what an earlier restore has replaced, and so no bucket, older version or quota. */
  async #undo(top: InodeRow, parent: InodeRow): Promise<void> {
    const preview = this.#run.options.dryRun === true ? this.#preview() : undefined;
    const changes = new UndoneChanges(this.#run, {
      source: (ino) => this.#source(ino),
      restoreMoved: (row, path) => this.#restoreMoved([row], path),
      putBack: (source, oldParent, name) => {
        const place = { ...name, oldParent, bucket: undefined, isTop: false, isExposed: false };
        if (!isDirectory(source.mode)) return preview?.count(source, name.path) ?? this.#file(source, place);
        const counting = preview?.countAttributes(source, source.ino, name.path);
        return counting ?? this.#replaceAttributes(source, source.ino, place);
      },
    });
    await changes.undo(top, parent, this.paths.from);
    if (preview === undefined) await this.#settle();
  }

  #omitMissingParts(): void {
    const { from, to } = this.paths;
    const run = this.#run;
    if (!run.snapshot.full && this.dependencies.metadataStore.features.has('s3')) {
      run.omit(
        to,
        'not-in-snapshot',
        'an earlier release took the snapshot, so it holds no S3 checksums, parts, older versions or buckets',
      );
    }
    for (const purged of run.purgedPaths().filter((path) => hasPathPrefix(path, from))) {
      run.omit([...to, ...purged.slice(from.length)], 'not-in-snapshot', 'the path was purged from the snapshot');
    }
  }

  #preview(): RestorePreview {
    return new RestorePreview(this.#run, this.#paths, this.#presentFiles, {
      source: (ino) => this.#source(ino),
      isUnchanged: (row) => this.#isUnchanged(row),
      countMoved: (row, path) => this.#restoreMoved([row], path),
    });
  }

  /**
   * Returns the bucket that a path lay in, with the inodes from its directory down.
   * @param rows the inodes at the end of the path
   */
  #savedBucket(rows: readonly InodeRow[]): { saved: Bucket; within: readonly InodeRow[] } | undefined {
    const at = rows.findIndex(({ ino }) => this.#buckets.savedAt(ino) !== undefined);
    const saved = this.#buckets.savedAt(rows[at]?.ino ?? 0);
    return saved && { saved, within: rows.slice(at) };
  }

  /** Returns false unless the files return into a bucket that has moved. */
  async #restoreMoved(rows: readonly InodeRow[], path: RestorePath): Promise<boolean> {
    const run = this.#run;
    const found = this.#savedBucket(rows);
    const live = found && (await run.options.moved?.find(found.saved.name));
    if (found === undefined || live === undefined) return false;
    const { name, createdSeconds, owner } = found.saved;
    if (!run.inPlace) {
      // The other partitions write their keys into the same bucket.
      const top = await this.dependencies.metadataStore.dirent(ROOT_INO, this.paths.to[0] ?? '');
      const bucket = this.dependencies.buckets.get(this.paths.to[0] ?? '');
      if (bucket === undefined || bucket.directory !== top?.ino) {
        run.omit(
          path,
          'part',
          `the bucket "${name}" is split or has moved, so this copy has only the keys that one partition had`,
        );
      }
      return false;
    }
    // The restore of another partition may just have brought a deleted bucket back.
    if (live.createdSeconds !== createdSeconds && live.owner !== owner) {
      refuse(
        'EEXIST',
        `the name "${name}" now belongs to a bucket of another owner`,
        'Restore the files into a new bucket with --to.',
      );
    }
    const depth = path.length - found.within.length + 1;
    await new MovedKeys(run, this.#paths, this.#presentFiles, live, depth).restore(found.within, path);
    return true;
  }

  /** Returns false unless the copy goes into a bucket that is split or in another partition. */
  async #copyToMoved(rows: readonly InodeRow[]): Promise<boolean> {
    const run = this.#run;
    const { to } = this.paths;
    const found = this.#savedBucket(rows);
    const [name = ''] = to;
    const live = name === '' ? undefined : await run.options.moved?.find(name);
    const entry = live && (await this.dependencies.metadataStore.dirent(ROOT_INO, name));
    if (live === undefined || (entry !== undefined && entry.ino !== this.dependencies.buckets.get(name)?.directory)) {
      return this.#restoreMoved(rows, this.paths.from);
    }
    if (found === undefined) {
      refuse(
        'EXDEV',
        `the bucket "${name}" is split or in another partition, so it takes only the keys of a bucket`,
        'Choose another directory.',
      );
    }
    await new MovedKeys(run, this.#paths, this.#presentFiles, live, 1).restore(found.within, to);
    return true;
  }

  /** Returns the inodes on a path in the snapshot, beginning with the root. */
  async #walk(path: RestorePath): Promise<InodeRow[]> {
    const rows = [await this.#source(ROOT_INO)];
    for (const name of path) {
      const entry = await this.#run.state.dirent(rows.at(-1)?.ino ?? ROOT_INO, name);
      if (entry === undefined) {
        const why = this.#whyAbsent(path, rows);
        throw new OperatingError('ENOENT', `the snapshot "${this.#run.snapshot.name}" has no such file${why}`, {
          subcode: SUBCODES.notHere,
        });
      }
      rows.push(await this.#source(entry.ino));
    }
    return rows;
  }

  #whyAbsent(path: RestorePath, above: readonly InodeRow[]): string {
    const run = this.#run;
    if (above.some(({ ino }) => run.snapshot.excluded?.includes(ino))) return ', because its directory was excluded';
    return run.purgedPaths().some((purged) => hasPathPrefix(path, purged)) ? ', because the path was purged' : '';
  }

  async #source(ino: Ino): Promise<InodeRow> {
    const row = await this.#run.state.inode(ino);
    this.#run.checkLive();
    return row ?? refuse('EIO', `an entry of the snapshot points to inode ${ino}, which does not exist`);
  }

  async #row(ino: Ino): Promise<InodeRow> {
    return (
      (await this.dependencies.metadataStore.inode(ino)) ?? refuse('ENOENT', 'the file was removed during the restore')
    );
  }

  /**
   * Returns the place that the caller has named. Missing parents are made: as they were, or else for the owner of the
   * restored file.
   */
  async #topPlace(sources: readonly InodeRow[]): Promise<RestoreEntry> {
    const { to } = this.paths;
    const source = must(sources.at(-1), 'a walk begins at the root');
    const olds = sources.slice(0, -1);
    const plain = { oldParent: olds.at(-1) ?? source, bucket: undefined, isTop: false, isExposed: false };
    const parents = [await this.#row(ROOT_INO)];
    const made: Ino[] = [];
    for (const [depth, name] of to.slice(0, -1).entries()) {
      const place = {
        ...plain,
        parent: must(parents.at(-1), 'the root is there').ino,
        name,
        path: to.slice(0, depth + 1),
      };
      const old = this.#run.inPlace ? olds[depth + 1] : undefined;
      const { ino, isNew } =
        old === undefined
          ? await this.#plainParent(place, source, await this.#isExposed(olds, parents, source))
          : await this.#oldParent(old, { ...place, oldParent: olds[depth] ?? old });
      if (isNew) made.push(ino);
      parents.push(await this.#row(ino));
    }
    const isExposed = await this.#isExposed(olds, parents, source);
    const bucket = await this.#bucketAbove(olds, parents, made);
    return {
      ...plain,
      parent: must(parents.at(-1), 'the root is there').ino,
      name: to.at(-1) ?? '',
      path: to,
      bucket,
      isTop: true,
      isExposed,
    };
  }

  /**
   * Returns true if a directory above the source kept users out, and the live `parents` have nothing that stands for
   * it.
   */
  async #isExposed(olds: readonly InodeRow[], parents: readonly InodeRow[], source: InodeRow): Promise<boolean> {
    const { oldPermissions, onlyContents } = this.#run.options;
    if (oldPermissions === true || onlyContents === true) return false;
    for (const [depth, old] of olds.entries()) {
      const standsFor = (row: InodeRow, at: number): boolean =>
        row.ino === old.ino ||
        (this.#run.inPlace && at === depth && isSameFile(old, row)) ||
        admitsOnly(row, source.uid);
      if (!parents.some(standsFor) && !(await admitsEveryone(this.#run.state, old))) return true;
    }
    return false;
  }

  /**
   * Returns the snapshot's bucket above the source. If the restore has `made` its directory again, the bucket comes
   * back too.
   */
  async #bucketAbove(
    olds: readonly InodeRow[],
    parents: readonly InodeRow[],
    made: readonly Ino[],
  ): Promise<BucketAbove | undefined> {
    const depth = olds.findIndex(({ ino }) => this.#buckets.savedAt(ino) !== undefined);
    const saved = this.#buckets.savedAt(olds[depth]?.ino ?? 0);
    if (saved === undefined) return undefined;
    const row = this.#run.inPlace ? parents[depth] : undefined;
    if (row !== undefined && made.includes(row.ino)) {
      return {
        saved,
        depth,
        live: await this.#buckets.restore(saved, changedInode(row, { size: 0 }), this.paths.to.slice(0, depth)),
      };
    }
    const live = this.dependencies.buckets.get(saved.name);
    return { saved, depth, live: row !== undefined && live?.directory === row.ino ? live : undefined };
  }

  async #oldParent(old: InodeRow, place: RestoreEntry): Promise<{ ino: Ino; isNew: boolean }> {
    const { ino, isNew } = await this.#directoryAt(place, old);
    if (!isNew) return { ino, isNew };
    await this.#copyAttributes(old, ino, place);
    this.#settings.compareClass(old, await this.#row(ino), place.path, undefined);
    await this.#settings.quota(old, ino, place.path);
    await this.#settings.lock(old, ino, place.path, 'only a part of the directory is restored');
    return { ino, isNew };
  }

  async #plainParent(place: RestoreEntry, owner: InodeRow, isPrivate: boolean): Promise<{ ino: Ino; isNew: boolean }> {
    return this.#makeDirectory(place, async (change, now) => {
      const row = await makeDirectory(change, place, owner, now);
      if (isPrivate) change.putInode(await madePrivate(change, row));
      return row;
    });
  }

  /** A new directory is private until it gets its attributes. */
  async #directoryAt(place: RestoreEntry, source: InodeRow): Promise<{ ino: Ino; isNew: boolean }> {
    const { copier } = this.#run;
    return this.#makeDirectory(place, async (change, now) => {
      const above = await directory(change, place.parent);
      const row = changedInode(copier.emptyCopy(change, source, now), { quota: change.quotas.effective(above.quota) });
      await copier.copyObjectRows(change, source, row.ino);
      return addEntry(
        change,
        place.parent,
        place.name,
        withClass(row, this.#settings.classOfCopy(source, place.oldParent, above)),
        now,
      );
    });
  }

  async #makeDirectory(
    place: RestoreEntry,
    make: (change: MetadataTransaction, now: Time) => Promise<InodeRow>,
  ): Promise<{ ino: Ino; isNew: boolean }> {
    return this.#run.step(async (change, now) => {
      await directory(change, place.parent);
      const entry = await change.dirent(place.parent, place.name);
      if (entry?.type === S_IFDIR) return { ino: entry.ino, isNew: false };
      if (entry !== undefined && !(await moveKeyBack(this.#run, change, now, place))) {
        refuse('ENOTDIR', 'a file is in the place of the directory');
      }
      return { ino: (await make(change, now)).ino, isNew: true };
    });
  }

  async #restore(source: InodeRow, place: RestoreEntry): Promise<void> {
    if (!isDirectory(source.mode)) return this.#file(source, await placeOfKey(this.#run, source, place));
    const { ino, isNew } =
      place.path.length === 0 ? { ino: ROOT_INO, isNew: false } : await this.#directoryAt(place, source);
    if (this.dependencies.metadataStore.mirrors.get(ino) !== undefined) throw new MirrorError();
    if (this.dependencies.metadataStore.splitBuckets.get(ino) !== undefined) {
      throw this.dependencies.metadataStore.splitBuckets.refusal();
    }
    if (isNew) this.#run.progress.files++;
    else if (!this.#isContainer(place)) await this.#checkMergeable(source, await this.#row(ino));
    await this.#fill(source, ino, place);
  }

  /**
   * If two users' directories were merged, one of them would get the files of the other.
   * @throws OperatingError EPERM
   */
  async #checkMergeable(source: InodeRow, row: InodeRow): Promise<void> {
    if (row.uid === source.uid || row.uid === 0 || row.size === 0 || isSameFile(source, row)) return;
    if (this.#run.options.oldPermissions !== true && !(await admitsEveryone(this.#run.state, source))) {
      refuse(
        'EPERM',
        `the directory was private to user ${source.uid}, and one of user ${row.uid} has taken its place`,
      );
    }
  }

  /** Returns true for the directory that only takes the entries of the source. */
  #isContainer({ isTop }: RestoreEntry): boolean {
    return isTop && this.#run.options.onlyContents === true;
  }

  /** Returns true if a directory that keeps its attributes may admit users whom the source kept out. */
  async #exposesEntries(source: InodeRow, present: InodeRow, { isExposed }: RestoreEntry): Promise<boolean> {
    if (this.#run.options.oldPermissions === true || admitsOnly(present, source.uid)) return false;
    if (isExposed) return true;
    const hasSameAccess = source.mode === present.mode && source.uid === present.uid && source.gid === present.gid;
    const standsForSource = isSameFile(source, present) && (this.#run.inPlace || hasSameAccess);
    return !standsForSource && !(await admitsEveryone(this.#run.state, source));
  }

  async #fill(source: InodeRow, ino: Ino, own: RestoreEntry): Promise<void> {
    const run = this.#run;
    const { path } = own;
    const { failed } = run.progress;
    const present = await this.#row(ino);
    const keepsAttributes = this.#isContainer(own) || this.#presentFiles.leaves(source, present);
    if (!keepsAttributes) await run.trying(path, () => this.#replaceAttributes(source, ino, own));
    if (!this.#isContainer(own)) await this.#compareClass(source, ino, own);
    const saved = this.#buckets.savedAt(source.ino);
    const bucket = saved && {
      saved,
      live: await this.#buckets.restore(saved, await this.#row(ino), path),
      depth: path.length,
    };
    run.omitIfExcluded(source, path);
    const isExposed = keepsAttributes && (await this.#exposesEntries(source, present, own));
    const below = { parent: ino, oldParent: source, bucket: bucket ?? own.bucket, isTop: false, isExposed };
    for await (const entry of this.#paths.entries(source.ino)) {
      const place = { ...below, name: entry.name, path: [...path, entry.name] };
      await run.trying(place.path, async () => {
        // The entry would hide the mount's own directory, and with it the snapshots.
        if (ino === ROOT_INO && source.ino !== ROOT_INO && entry.name === CONTROL_NAME) {
          refuse('EINVAL', 'the name is reserved');
        }
        const row = await this.#source(entry.ino);
        if (!(await this.#restoreMoved([row], place.path))) await this.#restore(row, place);
      });
    }
    // A deletion of the snapshot may have shortened the listing.
    run.checkLive();
    if (bucket !== undefined) await this.#versions.restore(bucket, source, path, path);
    if (!keepsAttributes) {
      await run.trying(path, () => run.step((change, now) => run.copier.copyTimes(change, source, ino, now)));
    }
    await this.#settings.quota(source, ino, path);
    await this.#settings.lock(
      source,
      ino,
      path,
      run.progress.failed > failed ? 'a path below it could not be restored' : undefined,
    );
  }

  async #compareClass(source: InodeRow, ino: Ino, { path, oldParent, parent, isTop }: RestoreEntry): Promise<void> {
    if (this.#settings.classOf(source) === 0 && !this.dependencies.metadataStore.classes.areUsed) return;
    this.#settings.compareClass(
      source,
      await this.#row(ino),
      path,
      isTop ? undefined : [oldParent, await this.#row(parent)],
    );
  }

  async #replaceAttributes(source: InodeRow, ino: Ino, place: RestoreEntry): Promise<void> {
    await this.#presentFiles.clearDirectory(source, place, await this.#row(ino));
    await this.#run.trying(place.path, () => this.#copyObject(source, ino, place));
    await this.#copyAttributes(source, ino, place);
  }

  /** Makes an existing directory the S3 object that it was. */
  async #copyObject(source: InodeRow, ino: Ino, { parent, name, path }: RestoreEntry): Promise<void> {
    if (source.etag === '' || path.length === 0) return;
    // All such objects are empty, so only their metadata tells two versions apart.
    const live = { state: this.#live, row: await this.#row(ino) };
    if (
      live.row.etag === source.etag &&
      !(await haveOtherXattrs({ state: this.#run.state, row: source }, live, ACCESS_XATTRS))
    ) {
      return;
    }
    const { metadataStore, keyTree } = this.dependencies;
    await this.#run.step(async (change, now) => {
      const place = await findBucketPath(change, (at) => metadataStore.buckets.get(at), parent, name);
      const key = place && pathToObjectKey(place, true);
      if (place === undefined || key === undefined) return;
      const file = await fileOfDirectory(change, this.#run.state, source);
      // The S3 ACL follows with the directory's other permissions.
      const object = await writeMetadata(change, file, new Map([[ACL_ENTRY, undefined]]));
      await keyTree.restore({ change, now, bucket: place.bucket, key }, object);
    });
  }

  async #copyAttributes(source: InodeRow, ino: Ino, { path, isExposed }: RestoreEntry): Promise<void> {
    if (ino === source.ino && (await this.#isUnchanged(source))) return;
    const run = this.#run;
    for (let from: string | undefined = ''; from !== undefined;) {
      const start: string = from;
      from = await run.step(async (change, now) => {
        const next = await run.copier.copyDirectoryAttributes(change, source, ino, start, now);
        if (next !== undefined) return next;
        const row = await directory(change, ino);
        // An empty copy is this restore's own, or that of one that was interrupted.
        const isBlank = row.size === 0 && ino !== source.ino && isSameFile(source, row);
        const present = [...(isBlank ? [] : [row]), ...(await originalOf(change, source, ino))];
        change.putInode(await run.withAccess(change, source, row, path, { present, isExposed }));
        return undefined;
      });
    }
  }

  /** Returns true if the inode itself is still in the live tree, as the snapshot shows it. */
  async #isUnchanged(source: InodeRow): Promise<boolean> {
    const { activeInodes, changes } = this.dependencies;
    if (activeInodes.get(source.ino)?.openForWriting === true) await changes.flushKernel?.(source.ino);
    if (activeInodes.get(source.ino)?.top !== undefined) return false;
    const row = await this.#live.inode(source.ino);
    if (row === undefined) return false;
    return !(await hasChanged({ state: this.#run.state, row: source }, { state: this.#live, row }));
  }

  /**
   * Returns true if the inode needs no replacing. An earlier restore may have left a locked copy, which could not be
   * replaced, or a version, which would be doubled. Such a version only gets the permissions that a new copy would get.
   */
  async #isRestored(source: InodeRow, ino: Ino, { path, bucket, isExposed }: RestoreEntry): Promise<boolean> {
    if (ino === source.ino) return this.#isUnchanged(source);
    const run = this.#run;
    const row = await this.#live.inode(ino);
    if (row === undefined) return false;
    if (hasLock(source) && hasLock(row)) return equalsSnapshotFile(this.dependencies, run.snapshot, source, row);
    if ((row.version === 0 && bucket?.live?.versioning === undefined) || row.links > 1) return false;
    if (
      !(await isSameObject(
        this.dependencies,
        run.snapshot,
        { state: run.state, row: source },
        { state: this.#live, row },
      ))
    ) {
      return false;
    }
    return run.step(async (change, ctime) => {
      const latest = await change.inode(ino);
      if (
        latest === undefined ||
        !sameTime(latest.ctime, row.ctime) ||
        this.dependencies.activeInodes.mayBeDirty(ino)
      ) {
        return false;
      }
      const present = [latest, ...(await originalOf(change, source, ino))];
      change.putInode(
        changedInode(await run.withAccess(change, source, latest, path, { present, isExposed }), { ctime }),
      );
      this.dependencies.xattrs.changedBy(change, ino);
      return true;
    });
  }

  async #isSkipped(source: InodeRow, present: InodeRow): Promise<boolean> {
    if (!this.#presentFiles.leaves(source, present)) return false;
    return present.ino !== source.ino || !(await this.#isUnchanged(source));
  }

  async #file(source: InodeRow, place: RestoreEntry): Promise<void> {
    const run = this.#run;
    const present = await this.#presentFiles.presentFile(place);
    const there = present?.ino;
    const copy = this.#copies.get(source.ino);
    const isLast = copy === undefined ? source.links === 1 : --copy.left === 0;
    if (present !== undefined && (await this.#isSkipped(source, present))) {
      run.progress.skipped++;
      return run.pause();
    }
    let ino = there !== undefined && (await this.#isRestored(source, there, place)) ? there : undefined;
    if (ino !== undefined) {
      run.progress.unchanged++;
      await run.pause();
    } else {
      const isIntact = there !== source.ino && run.inPlace && source.links > 1 && (await this.#isUnchanged(source));
      const other = isIntact ? source.ino : copy?.ino;
      const clearance = await this.#presentFiles.clear(source, place, present);
      const isLinked = other !== undefined && (await this.#linked(other, place, clearance));
      ino = isLinked ? other : await this.#copy(source, place, clearance);
    }
    await this.#compareClass(source, ino, place);
    const locked = ino;
    const lock = hasLock(source)
      ? () => run.trying(place.path, () => this.#settings.lock(source, locked, place.path))
      : undefined;
    if (
      copy === undefined &&
      !isLast &&
      (ino !== source.ino || lock !== undefined) &&
      this.#copies.size < RESTORED_LINKS_MAX
    ) {
      this.#copies.set(source.ino, { ino, left: source.links - 1, lock });
    } else if (copy?.ino !== ino) {
      await lock?.();
    }
    if (isLast) {
      const hadCopy = this.#copies.delete(source.ino);
      if (hadCopy) await copy?.lock?.();
    }
  }

  /** Gives a file one more name. Returns false if it cannot have this one, so that a copy is needed. */
  async #linked(ino: Ino, place: RestoreEntry, clearance: Clearance): Promise<boolean> {
    const linking = this.#run.step((change, now) => this.#link(change, ino, place, clearance, now));
    return linking.catch((error: unknown) => {
      // Locked files and those in versioned buckets take no further names.
      if (isErrno(error, 'EPERM')) return false;
      throw error;
    });
  }

  async #link(
    change: MetadataTransaction,
    ino: Ino,
    place: RestoreEntry,
    clearance: Clearance,
    now: Time,
  ): Promise<boolean> {
    const row = await change.inode(ino);
    const quota = change.quotas.effective((await directory(change, place.parent)).quota);
    if (row === undefined || !hasName(row) || row.links >= LINKS_MAX || change.quotas.effective(row.quota) !== quota) {
      return false;
    }
    if ((await change.dirent(place.parent, place.name))?.ino === ino) return true;
    // The file must not become private under its other names.
    if (place.isExposed) return false;
    await this.#presentFiles.confirm(change, place, clearance);
    const linked = changedInode(row, { links: row.links + 1, flags: row.flags | INODE_HAD_NAMES });
    await publishFile(change, this.dependencies.directories, linked, place, now);
    return true;
  }

  async #copy(source: InodeRow, place: RestoreEntry, clearance: Clearance): Promise<Ino> {
    const run = this.#run;
    const { parent, name, path, isExposed } = place;
    const lacksData = await run.lacksData(source);
    const { ino } = await run.copy(source, async (change, copy, now) => {
      const entry = await change.dirent(parent, name);
      if (lacksData && entry !== undefined) refuse('EIO', `${LACKS_DATA}, so the present file stays`);
      await this.#presentFiles.confirm(change, place, clearance);
      const replaced = entry === undefined || entry.type === S_IFDIR ? [] : [await target(change, entry)];
      const present = [...replaced, ...(await originalOf(change, source, entry?.ino))];
      let row = await run.withAccess(change, source, changedInode(copy, { links: 1 }), path, { present, isExposed });
      if (entry === undefined) await refuseMovedKey(change, place);
      if (entry === undefined) row = await this.#versions.withOwnId(change, place.bucket, path, source, row);
      const storageClass = this.#settings.classOfCopy(source, place.oldParent, await directory(change, parent));
      await publishFile(change, this.dependencies.directories, withClass(row, storageClass), place, now);
    });
    if (lacksData) run.reportFailure(path, `${LACKS_DATA}; the rest is restored`);
    run.progress.files++;
    run.progress.bytes += source.allocatedBytes;
    return ino;
  }
}

/** Returns the source's own inode if it lives on under another name or as an older version, and is not `except`. */
async function originalOf(change: MetadataTransaction, source: InodeRow, except: Ino | undefined): Promise<InodeRow[]> {
  const row = source.ino === except ? undefined : await change.inode(source.ino);
  if (row !== undefined && row.links > 0) return [row];
  // A file that was closed and then deleted stays closed.
  const last = source.ino === except ? undefined : await lastSavedInode(change, source.ino);
  return last !== undefined && (source.mode & ~last.mode & 0o077) !== 0 ? [last] : [];
}
