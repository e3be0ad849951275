/**
 * Returns the buckets to those of the snapshot: removes newer ones, brings deleted ones back, and restores their
 * settings.
 */
import { isDeepStrictEqual } from 'node:util';
import { asOperatingError, refuse } from '../../../base/errors.js';
import { deletedUserKey } from '../../../metadata/index/schema/account-rows.js';
import { ROOT_INO, type InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { savedRowRange } from '../../../metadata/index/schema/snapshot-rows.js';
import { tableRows } from '../../../metadata/index/schema/table-rows.js';
import { hasSameAccess, withLaterAccess, withAclId } from '../../namespace/api/access-settings.js';
import { heldAccessText, heldAfterDeletion, isAccessHeld } from '../../namespace/api/held-access.js';
import {
  heldText,
  isLifecycleHeld,
  LIFECYCLE_SETTING,
  storedLifecycleJson,
  withHeldLifecycle,
} from '../../namespace/api/lifecycle.js';
import type { Ino } from '../../namespace/api/namespace.js';
import { ObjectError, type Bucket } from '../../namespace/api/object-store.js';
import { hasRules, keepOutboxRules } from '../../namespace/api/outbox.js';
import { ancestors } from '../snapshots/ancestors.js';
import { hasPathPrefix, type RestorePath } from '../snapshots/restore-run.js';
import { StatePaths } from '../snapshots/state-paths.js';
import type { KeyHistories, Versioned } from './key-histories.js';
import type { RollbackRun } from './rollback-run.js';

async function pathOfDirectory(paths: StatePaths, ino: Ino): Promise<RestorePath | undefined> {
  if (ino === ROOT_INO) return [];
  const name = await paths.directory(ino);
  return name && paths.pathOf(name);
}

/**
 * Versioning and Object Lock cannot be taken back, so a bucket that differs in them is made again.
 */
const canBecome = (live: Bucket, saved: Bucket | undefined): boolean =>
  saved?.name === live.name &&
  (live.versioning === undefined || saved.versioning !== undefined) &&
  (live.objectLock === undefined || saved.objectLock !== undefined);

/** A refusal of the bucket store concerns only this bucket. */
function forPath(thrown: unknown): never {
  const error = asOperatingError(thrown);
  return error instanceof ObjectError || error.code === 'EACCES'
    ? refuse('EPERM', error.message)
    : refuse(error.code, error.message, error.hint);
}

export class BucketMatcher {
  /** By their directories. The limits of a pool's buckets bound them. */
  readonly #saved = new Map<Ino, Bucket>();
  /** The directories of those that are now in another partition. */
  readonly away = new Set<Ino>();
  readonly #savedByName = new Map<string, Bucket>();

  /** @param top the path of the directory that is rolled back */
  constructor(
    private readonly run: RollbackRun,
    private readonly histories: KeyHistories,
    private readonly top: RestorePath,
  ) {}

  savedAt(directory: Ino): Bucket | undefined {
    return this.#saved.get(directory);
  }

  /**
   * Yields the live buckets in or above the top, each with the snapshot's bucket that it stands for, and the prefix of
   * its keys.
   */
  async *#overlapping(): AsyncGenerator<Versioned & { readonly prefix: string }, void> {
    const { run, top } = this;
    const { buckets, metadataStore, clock } = run.dependencies;
    const paths = new StatePaths(run.live, clock);
    for (const live of buckets.all()) {
      await run.pause();
      const path = await pathOfDirectory(paths, live.directory);
      if (path === undefined || !(hasPathPrefix(path, top) || hasPathPrefix(top, path))) continue;
      const above = await ancestors(metadataStore, live.directory);
      const isSpared = (ino: Ino): boolean => metadataStore.isSparedByRollback(ino, run.snapshot);
      if (above.some(isSpared) || run.kept.has(path) || (await run.isLeftOut(live.directory))) continue;
      // The rollback of a directory inside such a bucket leaves its settings anyway.
      if (hasPathPrefix(path, top) && above.some((ino) => run.kept.hasBucket(ino))) continue;
      const named = this.#savedByName.get(live.name);
      const oldPath = named && (await pathOfDirectory(run.paths, named.directory));
      const movesBack =
        named?.directory === live.directory && hasPathPrefix(path, top) && hasPathPrefix(oldPath ?? [], top);
      const saved = movesBack || isDeepStrictEqual(oldPath, path) ? named : undefined;
      yield { live, saved, path, prefix: top.slice(path.length).reduce((prefix, name) => `${prefix}${name}/`, '') };
    }
  }

  /** Deletes newer versions, and the newer buckets that need no change of the tree for that. */
  async prepare(): Promise<void> {
    const { run } = this;
    for await (const bucket of tableRows(run.state, 'bucket', run.dependencies.clock)) {
      this.#saved.set(bucket.directory, bucket);
      this.#savedByName.set(bucket.name, bucket);
      if (run.dependencies.buckets.get(bucket.name) === undefined && (await run.options.moved?.find(bucket.name))) {
        this.away.add(bucket.directory);
      }
    }
    for await (const { prefix, ...bucket } of this.#overlapping()) {
      if (bucket.live.versioning !== undefined) await this.histories.unwind(bucket, prefix);
      if (prefix === '' && !canBecome(bucket.live, bucket.saved)) {
        await run.attempt(() => this.#delete(bucket.live, bucket.path));
      }
    }
  }

  async #delete(bucket: Bucket, path: RestorePath): Promise<void> {
    this.run.checkLive();
    await this.run.dependencies.buckets.delete(bucket, true).catch(forPath);
    this.run.counts.removed++;
    const lost = 'loses its rules for notifications and replication, so its targets miss the changes of the rollback';
    if (hasRules(bucket)) this.run.omit(path, 'bucket-setting', `the bucket "${bucket.name}" ${lost}`);
  }

  /** Removes the bucket of a directory, if it is one. */
  async remove(directory: Ino, path: RestorePath): Promise<void> {
    const live = this.run.dependencies.metadataStore.buckets.get(directory);
    if (live?.versioning !== undefined) await this.histories.unwind({ live, saved: undefined, path }, '');
    if (live !== undefined) await this.#delete(live, path);
  }

  /** Returns the directories of the snapshot whose buckets may differ from the live ones. */
  *differing(): Generator<Ino, void> {
    const { buckets } = this.run.dependencies.metadataStore;
    for (const [directory, saved] of this.#saved) {
      if (!isDeepStrictEqual(saved, buckets.get(directory))) yield directory;
    }
    for (const directory of buckets.keys()) {
      if (directory < this.run.snapshot.id && !this.#saved.has(directory)) yield directory;
    }
  }

  /** Makes a live directory the bucket that `source` was, or no bucket. */
  async match(source: InodeRow, directory: Ino, path: RestorePath): Promise<void> {
    const { run } = this;
    let saved = this.#saved.get(source.ino);
    let live = run.dependencies.metadataStore.buckets.get(directory);
    const present = live?.name === saved?.name ? live : undefined;
    if (live !== undefined && !canBecome(live, saved)) {
      // A bucket with Object Lock can only be deleted when it is empty.
      const reason = await run.attempt(() =>
        live?.name === saved?.name && live !== undefined ? this.#delete(live, path) : this.remove(directory, path),
      );
      if (reason !== undefined) refuse('EPERM', `the bucket "${live.name}" keeps its present settings: ${reason}`);
      live = undefined;
    }
    if (saved === undefined) return;
    if (present === undefined) {
      saved = heldAfterDeletion(saved);
      if (isAccessHeld(saved)) run.omit(path, 'bucket-setting', heldAccessText(saved.name));
    } else if (!hasSameAccess(saved, present)) {
      saved = withLaterAccess(saved, present);
      run.omit(path, 'bucket-setting', `the bucket "${saved.name}" keeps its present owner and permissions`);
    }
    const isInForce =
      live !== undefined && live.settings.get(LIFECYCLE_SETTING) === storedLifecycleJson(saved.settings);
    const settings = isInForce ? saved.settings : withHeldLifecycle(saved.settings);
    await this.#configure({ ...saved, settings }, live, source, directory).catch(forPath);
    if (isLifecycleHeld(settings) && settings.get(LIFECYCLE_SETTING) !== live?.settings.get(LIFECYCLE_SETTING)) {
      run.omit(path, 'bucket-setting', `the ${heldText(saved.name)}`);
    }
    if (live === undefined && hasRules(saved)) {
      run.omit(
        path,
        'bucket-setting',
        `the bucket "${saved.name}" is restored without its rules for notifications and replication`,
      );
    }
  }

  async #configure(saved: Bucket, found: Bucket | undefined, creator: InodeRow, directory: Ino): Promise<void> {
    const { dependencies, snapshot } = this.run;
    const { buckets } = dependencies;
    const { name, files, madeDirectory, versioning: state, objectLock, defaultRetention } = saved;
    const settings = keepOutboxRules(found, withAclId(saved).settings);
    // The name of a deleted user may belong to a new one by now.
    const wasDeleted =
      (await dependencies.metadataStore.index.scan(savedRowRange(deletedUserKey(saved.owner), snapshot.id, 1))).length >
      0;
    const owner = wasDeleted ? '' : saved.owner;
    this.run.checkLive();
    if (found === undefined) {
      const versioning = { state, objectLock, defaultRetention };
      await buckets.create({ name, owner, creator, directory, madeDirectory, files, settings, versioning });
      this.run.counts.restored++;
      return;
    }
    const present = withAclId(found).settings;
    for (const setting of new Set([...settings.keys(), ...present.keys()])) {
      if (settings.get(setting) !== present.get(setting)) {
        await buckets.configure(found, setting, settings.get(setting));
      }
    }
    if (
      !isDeepStrictEqual(
        [state, objectLock, defaultRetention],
        [found.versioning, found.objectLock, found.defaultRetention],
      )
    ) {
      await buckets.setVersioning(found, { state, objectLock, defaultRetention: defaultRetention ?? null });
    }
  }

  /** Puts back the deleted versions, once the tree is as in the snapshot. */
  async finish(): Promise<void> {
    for await (const { prefix, ...bucket } of this.#overlapping()) {
      if (bucket.live.versioning !== undefined) await this.histories.restore(bucket, prefix);
    }
    await this.run.dependencies.buckets.closeReopened();
  }
}
