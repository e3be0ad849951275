/**
 * Restores the locks, quotas and storage classes of files and directories. A lock is only ever added or extended. A
 * quota or a class that the operator has chosen since the snapshot stays, and the difference is reported.
 */
import { asOperatingError } from '../../../base/errors.js';
import { inodeStorageClass } from '../../../metadata/index/schema/class-rows.js';
import type { InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { decodeQuota } from '../../../metadata/index/schema/quota-row.js';
import { tableRows } from '../../../metadata/index/schema/table-rows.js';
import { quotaKey } from '../../../metadata/index/schema/tables.js';
import {
  addsLock,
  fileLockedUntilMs,
  hasLock,
  inodeLock,
  explainProtection,
  type LockChange,
  type TrustedMs,
} from '../../namespace/api/locks.js';
import { isDirectory, isRegular } from '../../namespace/api/modes.js';
import type { Ino } from '../../namespace/api/namespace.js';
import { changeLock } from '../../namespace/transactions/lock-changes.js';
import type { RestorePath, RestoreRun } from './restore-run.js';

/** Returns the parts of the lock of `source` that `row` lacks. */
function missingLock(source: InodeRow, row: InodeRow, nowMs: TrustedMs): LockChange {
  const old = inodeLock(source);
  const present = inodeLock(row);
  const part = (name: 'legalHold' | 'immutable' | 'appendOnly'): true | undefined =>
    old[name] && !present[name] ? true : undefined;
  const isComplying = present.retention?.mode === 'compliance' && present.retention.untilMs > nowMs;
  const isLonger = old.retention !== undefined && fileLockedUntilMs(source) > row.lockedUntilMs;
  const retention = isLonger
    ? { untilMs: source.lockedUntilMs, mode: isComplying ? 'compliance' : old.retention.mode }
    : undefined;
  // The bypass only lets a longer retention change the mode.
  return {
    retention,
    legalHold: part('legalHold'),
    immutable: part('immutable'),
    appendOnly: part('appendOnly'),
    bypassGovernance: isLonger,
  };
}

export class RestoredSettings {
  /** The names that the classes had in the snapshot. */
  readonly #classNames = new Map<number, string>();

  constructor(private readonly run: RestoreRun) {}

  async load(): Promise<void> {
    for await (const { number, name } of tableRows(this.run.state, 'storageClass')) this.#classNames.set(number, name);
  }

  /**
   * Returns the present number of the class that an inode had, unless that class is gone. A number may have been given
   * to another.
   */
  classOf(source: InodeRow): number | undefined {
    return inodeStorageClass(source) === 0
      ? 0
      : this.run.dependencies.metadataStore.classes.numberOf(this.#classNames.get(inodeStorageClass(source)) ?? '');
  }

  /** Returns the class for a copy. If the original had the class of its directory, so has the copy. */
  classOfCopy(source: InodeRow, oldParent: InodeRow, parent: InodeRow): number {
    if (!isDirectory(source.mode) && !isRegular(source.mode)) return 0;
    return (
      (inodeStorageClass(source) === inodeStorageClass(oldParent) ? undefined : this.classOf(source)) ??
      inodeStorageClass(parent)
    );
  }

  /**
   * Reports a class that differs from the snapshot's.
   * @param parents the directories above both, if they have been compared already
   */
  compareClass(
    source: InodeRow,
    row: InodeRow,
    path: RestorePath,
    parents: readonly [old: InodeRow, present: InodeRow] | undefined,
  ): void {
    if (this.classOf(source) === inodeStorageClass(row) || (!isDirectory(source.mode) && !isRegular(source.mode))) {
      return;
    }
    if (
      parents !== undefined &&
      inodeStorageClass(parents[0]) === inodeStorageClass(source) &&
      inodeStorageClass(parents[1]) === inodeStorageClass(row)
    ) {
      return;
    }
    const { classes } = this.run.dependencies.metadataStore;
    const old = inodeStorageClass(source) === 0 ? classes.nameOf(0) : this.#classNames.get(inodeStorageClass(source));
    const why =
      this.classOf(source) === undefined
        ? 'no longer exists'
        : 'was changed since, or is not that of the new directory';
    const reason = old === undefined ? 'the snapshot does not hold the names of classes' : `${old} ${why}`;
    this.run.omit(
      path,
      'storage-class',
      `the storage class is ${classes.nameOf(inodeStorageClass(row))}, because ${reason}`,
    );
  }

  /**
   * Restores a directory's quota. It runs after the directory's contents are restored, which may have been over the
   * limit.
   */
  async quota(source: InodeRow, ino: Ino, path: RestorePath): Promise<void> {
    if (source.quota !== source.ino) return;
    const { run } = this;
    const { metadataStore, quotas } = run.dependencies;
    const value = await run.state.get(quotaKey(source.ino));
    run.checkLive();
    const present = metadataStore.quotas.get(ino)?.state === 'clearing' ? undefined : metadataStore.quotas.get(ino);
    if (value === undefined) {
      if (present === undefined) {
        run.omit(path, 'quota', 'the directory had a quota, but the snapshot does not hold its limits');
      }
      return;
    }
    const { state, bytesMax, inodesMax } = decodeQuota(value);
    if (
      state === 'clearing' ||
      (present !== undefined && present.bytesMax === bytesMax && present.inodesMax === inodesMax)
    ) {
      return;
    }
    const leftOut = (why: string): void =>
      run.omit(
        path,
        'quota',
        `the quota of ${bytesMax ?? 'unlimited'} bytes and ${inodesMax ?? 'unlimited'} files is left out, because ${why}`,
      );
    if (present !== undefined || ino === source.ino) {
      leftOut('the quota of the directory was changed or cleared since');
    } else {
      await quotas
        .set(ino, { bytesMax, inodesMax })
        .catch((error: unknown) => leftOut(asOperatingError(error).message));
    }
  }

  /**
   * Restores an inode's lock. It runs after the file's last name and the directory's contents are restored, which the
   * lock would refuse.
   * @param obstacle why the inode must not be locked
   */
  async lock(source: InodeRow, ino: Ino, path: RestorePath, obstacle?: string): Promise<void> {
    if (!hasLock(source)) return;
    const { run } = this;
    const why = run.inPlace ? obstacle : 'a copy at another path is not locked';
    const busy = await run.step(async (change, now) => {
      const row = await change.inode(ino);
      const lock = row && missingLock(source, row, change.clockWatch.trustedMs);
      if (row === undefined || lock === undefined || !addsLock(lock)) return undefined;
      if (why === undefined && run.dependencies.lockedFiles.needsFlush(ino)) return lock;
      const protection = explainProtection(source, change.clockWatch.trustedMs);
      if (why === undefined) {
        change.skipVersioning();
        changeLock(change, row, lock, now);
      } else if (protection !== undefined) {
        change.onCommit(() =>
          run.omit(path, 'lock', `the original ${protection}, and its lock is left out, because ${why}`),
        );
      }
      return undefined;
    });
    if (busy !== undefined) await run.dependencies.locker.set(ino, undefined, busy);
  }
}
