/** Compares a live inode with one of the snapshot, and gives it the snapshot's attributes. */
import { isDeepStrictEqual } from 'node:util';
import type { Time } from '../../../base/async/clock.js';
import { orElse, refuse } from '../../../base/errors.js';
import {
  changedInode,
  INODE_COMPLIANCE,
  INODE_IMPLICIT,
  INODE_SOFT_RETENTION,
  type InodeRow,
} from '../../../metadata/index/schema/inode-row.js';
import { objectKey, objectPartsKey } from '../../../metadata/index/schema/object-rows.js';
import { symlinkKey } from '../../../metadata/index/schema/tables.js';
import { sameTime } from '../../namespace/api/file-times.js';
import { hasLock, inodeLock } from '../../namespace/api/locks.js';
import { fileType, isDirectory, isRegular, S_IFLNK } from '../../namespace/api/modes.js';
import type { Ino } from '../../namespace/api/namespace.js';
import { summariseObject } from '../../objects/key-lookup.js';
import { haveOtherXattrs, equalsSnapshotFile } from '../snapshots/comparison.js';
import type { RestorePath } from '../snapshots/restore-run.js';
import type { MetadataTransaction } from '../../namespace/transactions/metadata-transaction.js';
import type { RollbackRun } from './rollback-run.js';

/** What S3 knows of the files in a directory. */
export interface DirectoryKeyState {
  /** True if the snapshot has a bucket above them. */
  readonly hadKeys: boolean;
  /** Whether their live bucket has versioning, and whether the snapshot's had it too. */
  readonly versions: 'none' | 'live' | 'both';
}

/** Returns the row with the ETag, the version and the default retention of the source. */
export function withIdentity(row: InodeRow, source: InodeRow, { hadKeys, versions }: DirectoryKeyState): InodeRow {
  const etagOf = (each: InodeRow): string => each.etag || summariseObject('', each).etag;
  // The ETag of a file that the mount wrote follows from its inode, so another inode must store it.
  const shown = hadKeys && isRegular(source.mode) ? etagOf(source) : source.etag;
  const named = changedInode(row, {
    etag: isRegular(source.mode) && source.etag === '' && etagOf(source) === etagOf(row) ? row.etag : shown,
    version: { none: row.version, live: 0, both: source.version }[versions],
  });
  if (versions !== 'both' || (source.flags & INODE_SOFT_RETENTION) === 0 || row.lockedUntilMs !== 0) return named;
  const flags = row.flags | (source.flags & (INODE_SOFT_RETENTION | INODE_COMPLIANCE));
  return changedInode(named, { flags, lockedUntilMs: source.lockedUntilMs });
}

/**
 * Returns the row with the source's attributes, except its permissions and locks. A directory's times follow after its
 * entries.
 */
function withAttributes(row: InodeRow, source: InodeRow, publication: DirectoryKeyState): InodeRow {
  const named = withIdentity(row, source, publication);
  if (!isDirectory(source.mode)) return changedInode(named, { atime: source.atime, mtime: source.mtime });
  return changedInode(
    { ...named, btime: source.btime },
    { flags: (named.flags & ~INODE_IMPLICIT) | (source.flags & INODE_IMPLICIT) },
  );
}

export class InodeMatcher {
  constructor(private readonly run: RollbackRun) {}

  /**
   * Returns true if a file has the same content as in the snapshot. It may return false for a file with equal bytes in
   * other blobs, which then is replaced. Only a locked file is read.
   */
  async hasContent(source: InodeRow, row: InodeRow): Promise<boolean> {
    const { state, live, dependencies, snapshot } = this.run;
    if (fileType(source.mode) !== fileType(row.mode) || source.size !== row.size || source.rdev !== row.rdev) {
      return false;
    }
    if (dependencies.activeInodes.get(row.ino)?.top !== undefined) return false;
    if (
      row.ino === source.ino &&
      row.generation === source.generation &&
      (await state.firstSaving(source)) === Infinity
    ) {
      return true;
    }
    if (fileType(row.mode) === S_IFLNK) {
      return isDeepStrictEqual(await state.get(symlinkKey(source.ino)), await live.get(symlinkKey(row.ino)));
    }
    if (row.lockedUntilMs !== 0 || hasLock(row)) {
      return equalsSnapshotFile(dependencies, snapshot, source, row).catch(orElse(false));
    }
    return row.ino !== source.ino && row.allocatedBytes === source.allocatedBytes && this.#hasExtents(source, row);
  }

  /** Recognises the copy that an earlier rollback or restore has made. */
  async #hasExtents(source: InodeRow, row: InodeRow): Promise<boolean> {
    const { state, live, dependencies } = this.run;
    let next: number | undefined = 0;
    while (next !== source.size) {
      if (next === undefined) return false;
      const start: number = next;
      next = await dependencies.metadataStore.exclusively(async () => {
        const { end } = await state.extents(source, { start, end: source.size });
        const present = await live.extents(row, { start, end });
        return isDeepStrictEqual(await state.extents(source, { start, end: present.end }), present)
          ? present.end
          : undefined;
      });
      await this.run.pause();
    }
    return true;
  }

  /**
   * Changes the attributes of a directory, or of a file that has the source's content. Returns false if they were
   * right.
   * @param last runs in the transaction that changes the ETag
   */
  async setAttributes(
    source: InodeRow,
    ino: Ino,
    path: RestorePath,
    publication: DirectoryKeyState,
    last?: (change: MetadataTransaction, now: Time) => Promise<void>,
  ): Promise<boolean> {
    const { run } = this;
    const row =
      (await run.dependencies.metadataStore.inode(ino)) ?? refuse('ENOENT', 'the file was removed during the rollback');
    const hasXattrs = !(await haveOtherXattrs({ state: run.state, row: source }, { state: run.live, row }));
    const hasAccess = row.mode === source.mode && row.uid === source.uid && row.gid === source.gid;
    const hasObjectRows = source.etag === '' || (await this.#hasObjectRows(source, ino));
    if (
      hasXattrs &&
      hasAccess &&
      hasObjectRows &&
      isDeepStrictEqual(withAttributes(row, source, publication), changedInode(row, {}))
    ) {
      return false;
    }
    for (let next: string | undefined = ''; next !== undefined;) {
      const from: string = next;
      next = await run.step(async (change, ctime) => {
        const { size, mtime } = (await change.inode(ino)) ?? row;
        if (
          !isDirectory(row.mode) &&
          (size !== row.size ||
            !sameTime(mtime, row.mtime) ||
            run.dependencies.activeInodes.get(ino)?.top !== undefined)
        ) {
          refuse('EPERM', 'the file was written during the rollback');
        }
        const rest = await run.copier.copyDirectoryAttributes(change, source, ino, from, ctime);
        const before = await change.inode(ino);
        if (rest !== undefined || before === undefined) return rest;
        const after = withAttributes(
          await run.withAccess(change, source, before, path, { present: [], isExposed: false }),
          source,
          publication,
        );
        if (after.etag !== before.etag || !hasObjectRows) {
          change.dropObjectRows(before);
          await run.copier.copyObjectRows(change, source, ino);
        }
        change.putInode(after);
        if (after.etag !== before.etag || after.version !== before.version) await last?.(change, ctime);
        return undefined;
      });
    }
    return true;
  }

  /** Two objects with the same ETag can have different checksums. */
  async #hasObjectRows(source: InodeRow, ino: Ino): Promise<boolean> {
    const { state, live } = this.run;
    for (const keyOf of [objectKey, objectPartsKey]) {
      if (!isDeepStrictEqual(await state.get(keyOf(source.ino)), await live.get(keyOf(ino)))) return false;
    }
    return true;
  }

  async setTimes(source: InodeRow, ino: Ino): Promise<void> {
    const { run } = this;
    const row = await run.dependencies.metadataStore.inode(ino);
    if (row !== undefined && sameTime(row.atime, source.atime) && sameTime(row.mtime, source.mtime)) return;
    await run.step((change, now) => run.copier.copyTimes(change, source, ino, now));
  }

  /** Brings a lifted lock back, and reports a newer one, which stays. */
  async setLock(source: InodeRow, ino: Ino, path: RestorePath, obstacle?: string): Promise<void> {
    const { run } = this;
    await run.settings.lock(source, ino, path, obstacle);
    const row = await run.dependencies.metadataStore.inode(ino);
    if (row !== undefined && hasLock(row) && !isDeepStrictEqual(inodeLock(row), inodeLock(source))) {
      run.omit(path, 'lock', 'its present lock stays, because a rollback never weakens a lock');
    }
  }
}
