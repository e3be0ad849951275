/**
 * Returns the older versions and delete markers of keys to those of the snapshot. The newer ones are deleted before the
 * tree is changed, as S3 would delete them, and the missing ones are put back afterwards. A key with a newer version
 * that is locked keeps all its versions, and gets the snapshot's content as a new one, or a delete marker.
 */
import type { Time } from '../../../base/async/clock.js';
import { refuse } from '../../../base/errors.js';
import { CHANGE_STEP_ROWS } from '../../../base/limits.js';
import type { IndexRange } from '../../../metadata/index/api/index-store.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import {
  changedInode,
  INODE_HIDDEN,
  INODE_ORDINARY_PATH,
  type InodeRow,
  INODE_APPEND_ONLY,
  INODE_IMMUTABLE,
} from '../../../metadata/index/schema/inode-row.js';
import {
  decodeVersion,
  versionKey,
  versionRange,
  type VersionRow,
} from '../../../metadata/index/schema/version-rows.js';
import { checkRemovable, LockError, explainProtection } from '../../namespace/api/locks.js';
import { isDirectory } from '../../namespace/api/modes.js';
import type { Bucket } from '../../namespace/api/object-store.js';
import { deleteVersion, markerTime, newestOlder, olderVersion, putVersion } from '../../objects/history.js';
import { findObject } from '../../objects/key-lookup.js';
import { pastPrefix } from '../../objects/keys.js';
import { withBindingRetention, withSoftRetention } from '../../objects/versioning-rules.js';
import type { RestorePath } from '../snapshots/restore-run.js';
import { RestoredVersions } from '../snapshots/restored-versions.js';
import type { RowSource } from '../snapshots/saved-state.js';
import { allowDespiteLock } from '../../namespace/transactions/lock-changes.js';
import type { MetadataTransaction } from '../../namespace/transactions/metadata-transaction.js';
import { isOrdinaryPath } from '../../namespace/tree/private-paths.js';
import { ALL, type NameSets } from './changed-names.js';
import type { InodeMatcher } from './inode-matcher.js';
import type { RollbackRun } from './rollback-run.js';

/** A live bucket with versioning, and the snapshot's bucket that it stands for. */
export interface Versioned {
  readonly live: Bucket;
  readonly saved: Bucket | undefined;
  /** The path of the bucket's directory. */
  readonly path: RestorePath;
}

/** A key in a bucket with versioning. */
export interface Key extends Versioned {
  readonly key: string;
}

const pathOf = ({ path, key }: Key): RestorePath => [...path, ...key.split('/').filter((name) => name !== '')];

/** A newer bucket would have to be deleted, which its locked versions prevent. */
const keepsLocked = ({ live, saved, key }: Key): boolean =>
  live.objectLock === true && saved !== undefined && !key.endsWith('/');

export class KeyHistories {
  readonly #restored: RestoredVersions;

  constructor(
    private readonly run: RollbackRun,
    private readonly matcher: InodeMatcher,
    private readonly changed: NameSets,
  ) {
    this.#restored = new RestoredVersions(run, run.settings);
  }

  /**
   * Yields the keys with a prefix that may differ from the snapshot's. If that is not known, they are all that have
   * rows in `source`.
   */
  async *#keys(bucket: Versioned, source: RowSource, { directory }: Bucket, prefix: string): AsyncGenerator<Key, void> {
    const changed = bucket.saved?.directory === bucket.live.directory ? (this.changed.of(directory) ?? []) : ALL;
    if (changed !== ALL) {
      for (const key of changed) {
        if (key.startsWith(prefix)) yield { ...bucket, key };
      }
      return;
    }
    let start = versionKey(directory, prefix, 0);
    for (;;) {
      const [row] = await source.scan({ start, end: versionKey(directory, pastPrefix(prefix), 0), limit: 1 });
      if (row === undefined) return;
      const { key } = decodeVersion(row);
      yield { ...bucket, key };
      start = versionKey(directory, `${key}\0`, 0);
      await this.run.pause();
    }
  }

  async *#rows(source: RowSource, range: IndexRange): AsyncGenerator<VersionRow, void> {
    for await (const rows of pages(source, range, this.run.dependencies.clock)) yield* rows.map(decodeVersion);
  }

  async #savedRow({ saved, key }: Key, version: number): Promise<VersionRow | undefined> {
    return saved && olderVersion(this.run.state, saved.directory, key, version);
  }

  /** Returns true if the snapshot has this row. An id denotes one content, except that of the null version. */
  async #isSavedRow(at: Key, { version, order, ino }: VersionRow): Promise<boolean> {
    const saved = await this.#savedRow(at, version);
    return saved?.order === order && (saved.ino === 0) === (ino === 0);
  }

  /** Deletes the versions that the snapshot lacks. */
  async unwind(bucket: Versioned, prefix: string): Promise<void> {
    for await (const at of this.#keys(bucket, this.run.live, bucket.live, prefix)) {
      if (this.run.kept.has(pathOf(at))) continue;
      const reason = await this.run.attempt(() =>
        this.#unwind(at).catch((error: unknown) => {
          if (!(error instanceof LockError) || !keepsLocked(at)) throw error;
          this.run.omit(
            pathOf(at),
            'version',
            `the newer versions stay in the history of the key, because ${error.message}`,
          );
        }),
      );
      if (reason !== undefined) this.run.fail(pathOf(at), reason);
    }
  }

  async #unwind(at: Key): Promise<void> {
    const { run } = this;
    const { live, key } = at;
    const { metadataStore, keyTree, changes } = run.dependencies;
    const old = await run.savedObject(at.saved, key);
    const isWanted = async (row: VersionRow): Promise<boolean> =>
      (row.version === old?.version && row.ino !== 0 && (row.version !== 0 || row.order > run.snapshot.id)) ||
      this.#isSavedRow(at, row);
    const rows = (): AsyncGenerator<VersionRow, void> =>
      this.#rows(run.live, versionRange(live.directory, key, CHANGE_STEP_ROWS));
    const newerCurrent = async (): Promise<InodeRow | undefined> => {
      const row = (await findObject(metadataStore, live.directory, key))?.row;
      if (row === undefined || row.version === old?.version) return undefined;
      const saved = await this.#savedRow(at, row.version);
      return saved !== undefined && (row.version !== 0 || saved.ino === row.ino) ? undefined : row;
    };
    const check = async (row: InodeRow | undefined, order: number): Promise<void> => {
      if (order >= run.present.id) refuse('EPERM', 'the key was written during the rollback');
      if (row !== undefined) {
        checkRemovable(withBindingRetention(row), run.dependencies.metadataStore.clockWatch.trustedMs);
      }
      if (row !== undefined && !isDirectory(row.mode)) await run.checkSaved(row);
    };
    const remove = (version: number): Promise<void> =>
      run.step(async (change, now) => {
        const older = await olderVersion(change, live.directory, key, version);
        const row = older === undefined ? await newerCurrent() : await change.inode(older.ino);
        if (older === undefined && row?.version !== version) return;
        await check(row, older?.order ?? version);
        await keyTree.delete({ change, now, bucket: changes.checkBucket(live), key }, { version });
        change.onCommit(() => run.counts.removed++);
      });

    const current = await newerCurrent();
    await check(current, current?.version ?? 0);
    for await (const row of rows()) {
      if (!(await isWanted(row))) await check(await metadataStore.inode(row.ino), row.order);
    }
    // Delete markers go last, so that no newer version becomes the current one on the way.
    for (const isMarker of [false, true]) {
      for await (const row of rows()) {
        if ((row.ino === 0) === isMarker && !(await isWanted(row))) await remove(row.version);
      }
    }
    if (current !== undefined && (await newestOlder(run.live, live.directory, key)) !== undefined) {
      await remove(current.version);
    }
  }

  /**
   * Removes the marker that `closeKey` has added for the time being.
   * @throws OperatingError EPERM if the key still has an older version that the snapshot lacks
   */
  async openKey(change: MetadataTransaction, at: Key): Promise<void> {
    let newest = await newestOlder(change, at.live.directory, at.key);
    if (newest?.ino === 0 && newest.order > this.run.present.id) {
      deleteVersion(change, newest);
      newest = await newestOlder(change, at.live.directory, at.key);
    }
    if (newest !== undefined && !keepsLocked(at) && !(await this.#isSavedRow(at, newest))) {
      refuse('EPERM', 'the key has a newer version that cannot be removed');
    }
  }

  /**
   * Returns true if the key keeps an older version that the snapshot lacks, so that its current one cannot have the
   * snapshot's id.
   */
  async hasNewer(rows: Parameters<typeof newestOlder>[0], at: Key): Promise<boolean> {
    const newest = keepsLocked(at) ? await newestOlder(rows, at.live.directory, at.key) : undefined;
    return newest !== undefined && !(await this.#isSavedRow(at, newest));
  }

  /** Returns a copy that is about to become current, as a new version if it has to be one. */
  async asCurrent(change: MetadataTransaction, at: Key, copy: InodeRow, now: Time): Promise<InodeRow> {
    if (!(await this.hasNewer(change, at))) return copy;
    if ((await findObject(change, at.live.directory, at.key)) !== undefined) {
      refuse('EPERM', 'the key has another file that cannot be removed');
    }
    return withSoftRetention(
      changedInode(copy, { version: change.newPublicId() }),
      at.live,
      change.clockWatch.retentionStartMs(now),
    );
  }

  /**
   * Makes a file that loses its name an older version, if it is one in the snapshot or the key keeps all. Returns false
   * otherwise.
   */
  async keep(change: MetadataTransaction, at: Key, row: InodeRow, ctime: Time): Promise<boolean> {
    const saved = await this.#savedRow(at, row.version);
    const isSaved = saved !== undefined && saved.ino !== 0 && (row.version !== 0 || saved.ino === row.ino);
    if (!isSaved) {
      if (!keepsLocked(at) || (row.flags & (INODE_IMMUTABLE | INODE_APPEND_ONLY)) !== 0) return false;
      const protection = explainProtection(withBindingRetention(row), change.clockWatch.trustedMs);
      if (protection === undefined && !(await this.hasNewer(change, at))) return false;
      // `unwind` has reported the keys that have older versions.
      if ((await newestOlder(change, at.live.directory, at.key)) === undefined) {
        change.onCommit(() =>
          this.run.omit(pathOf(at), 'version', `the file stays as an older version, because it ${protection ?? ''}`),
        );
      }
    }
    const isOrdinary = isSaved
      ? ((await this.run.source(saved.ino)).flags & INODE_ORDINARY_PATH) !== 0
      : await isOrdinaryPath(change, row.parent, at.live.directory);
    const order = isSaved ? saved.order : row.version || change.newPublicId();
    allowDespiteLock(change, row.ino, 'versioning');
    change.putInode(
      changedInode(row, { cookie: 0, flags: row.flags | INODE_HIDDEN | (isOrdinary ? INODE_ORDINARY_PATH : 0), ctime }),
    );
    putVersion(change, {
      bucket: at.live.directory,
      key: at.key,
      version: row.version,
      order,
      ino: row.ino,
      deleted: undefined,
    });
    change.onCommit(() => this.run.dependencies.activeInodes.get(row.ino)?.endVersion());
    return true;
  }

  /** A key with older versions and no file needs a delete marker, also if the rollback is interrupted. */
  async closeKey(change: MetadataTransaction, { live, saved, key }: Key, now: Time): Promise<void> {
    const newest = await newestOlder(change, live.directory, key);
    if (newest === undefined || newest.ino === 0 || (await findObject(change, live.directory, key)) !== undefined) {
      return;
    }
    const marker = saved && (await newestOlder(this.run.state, saved.directory, key));
    if (marker?.ino === 0 && marker.order > newest.order) {
      return putVersion(change, { ...marker, bucket: live.directory });
    }
    const version = change.newPublicId();
    putVersion(change, { bucket: live.directory, key, version, order: version, ino: 0, deleted: markerTime(now) });
  }

  /** Puts back the versions that were deleted since the snapshot, and the attributes of the others. */
  async restore(bucket: Versioned, prefix: string): Promise<void> {
    const { run } = this;
    const { live, saved, path } = bucket;
    if (saved === undefined) return;
    for await (const at of this.#keys(bucket, run.state, saved, prefix)) {
      if (run.kept.has(pathOf(at))) continue;
      const range = versionRange(saved.directory, at.key, CHANGE_STEP_ROWS);
      const reason = await run.attempt(async () => {
        for await (const row of this.#rows(run.state, range)) {
          const found = row.ino === 0 ? undefined : await olderVersion(run.live, live.directory, at.key, row.version);
          if (found?.order !== row.order || found.ino === 0) continue;
          const publication = { hadKeys: true, versions: 'both' } as const;
          if (await this.matcher.setAttributes(await run.source(row.ino), found.ino, pathOf(at), publication)) {
            run.counts.restored++;
          }
        }
      });
      if (reason !== undefined) run.fail(pathOf(at), reason);
      await this.#restored.restoreRange(live, range, path);
    }
  }
}
