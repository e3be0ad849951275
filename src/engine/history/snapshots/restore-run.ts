/**
 * What the parts of one restore share: the snapshot's rows, the pace of the transactions, the counts and the reports.
 */
import type { NamespaceDependencies } from '../../namespace/dependencies.js';
import type { Clock, Time } from '../../../base/async/clock.js';
import { asOperatingError, refuse, type ErrnoName } from '../../../base/errors.js';
import { CHANGE_STEP_ROWS } from '../../../base/limits.js';
import type { InodeRow } from '../../../metadata/index/schema/inode-row.js';
import type { Buckets } from '../../namespace/api/object-store.js';
import { MirrorError } from '../../namespace/api/mirror-error.js';
import type { Omission, SnapshotRestoreOptions, Snapshot } from '../../namespace/api/snapshots.js';
import type { LockedFiles } from '../../namespace/files/locked-files.js';
import type { Locker } from '../../objects/locks/locker.js';
import type { KeyTree } from '../../objects/key-tree.js';
import type { ObjectChanges } from '../../objects/object-changes.js';
import type { MetadataTransaction } from '../../namespace/transactions/metadata-transaction.js';
import type { QuotaKeeper } from '../../namespace/tree/quota-keeper.js';
import type { WriteBack } from '../../namespace/write/write-back.js';
import { InodeCopier, type CopierDependencies, type CopyCursor } from './inode-copier.js';
import { restoreAccess, type RestoreAccessLimits } from '../../namespace/tree/restored-access.js';
import { SavedState } from './saved-state.js';
import { type SnapshotFilesOptions } from './snapshot-tree.js';
import { watchSnapshot } from './snapshot-watch.js';
import { UnreadableFiles, type UnreadableFilesDependencies } from './unreadable-files.js';
import { NotKept } from './undo-snapshot.js';
import { ignoreInCleanup } from '../../../base/expected-errors.js';

export interface RestoreDependencies
  extends
    CopierDependencies,
    SnapshotFilesOptions,
    Pick<UnreadableFilesDependencies, 'unreadable'>,
    Pick<NamespaceDependencies, 'activeInodes' | 'directories' | 'stopped'> {
  readonly changes: ObjectChanges;
  readonly buckets: Buckets;
  readonly keyTree: KeyTree;
  readonly quotas: Pick<QuotaKeeper, 'set'>;
  readonly locker: Pick<Locker, 'set'>;
  readonly lockedFiles: Pick<LockedFiles, 'needsFlush'>;
  readonly writeBack: Pick<WriteBack, 'room'>;
  readonly clock: Pick<Clock, 'yield'>;
}

export type RestorePath = readonly string[];

/** The errors that concern only one path, so the restore continues with the next. */
export const PATH_ERRORS: ReadonlySet<ErrnoName> = new Set([
  'EPERM',
  'EISDIR',
  'ENOTDIR',
  'ENOENT',
  'EEXIST',
  'EILSEQ',
  'EINVAL',
  'ENAMETOOLONG',
  'EDQUOT',
  'EIO',
]);
/** The message for a file whose data in the snapshot cannot all be read. */
export const LACKS_DATA = "some of the snapshot's data of this file cannot be read";
export const STILL_OPEN =
  'a program still has the replaced file open, and what it writes there is lost. Restart it, so that it opens the new one';
/** The steps between two yields. */
const YIELD_STEPS = 8;

export const hasPathPrefix = (path: RestorePath, start: RestorePath): boolean =>
  start.every((name, depth) => path[depth] === name);

export class RestoreRun {
  readonly state: SavedState;
  readonly copier: InodeCopier;
  readonly progress = { files: 0, bytes: 0, unchanged: 0, replaced: 0, skipped: 0, failed: 0, versions: 0, omitted: 0 };
  readonly #checkSnapshot: () => void;
  readonly #unreadable: UnreadableFiles;
  #steps = 0;

  /** @param inPlace true if the files return to their own paths */
  constructor(
    readonly dependencies: RestoreDependencies,
    readonly snapshot: Snapshot,
    readonly options: SnapshotRestoreOptions,
    readonly inPlace: boolean,
  ) {
    this.state = new SavedState(dependencies.metadataStore.index, snapshot, dependencies.clock, snapshot.full);
    this.copier = new InodeCopier(dependencies, this.state);
    this.#unreadable = new UnreadableFiles(dependencies);
    this.#checkSnapshot = watchSnapshot(dependencies.metadataStore, snapshot);
  }

  /**
   * @throws OperatingError ESTALE or EBUSY if the snapshot was deleted or purged, so that what was read of it may be
   * wrong
   */
  checkLive(): void {
    this.#checkSnapshot();
  }

  /** Returns the paths that were purged from the snapshot. */
  purgedPaths(): RestorePath[] {
    const purges = this.dependencies.metadataStore.snapshots.purgesOf(this.snapshot.id);
    return purges.map(({ path }) => path).filter((path) => path.length > 0);
  }

  /** Returns true if the snapshot's file has data that is known to be unreadable. */
  lacksData(source: InodeRow): Promise<boolean> {
    return this.#unreadable.has(this.state, source);
  }

  /** Runs one transaction. The restore waits for the disks and the kernel only now and then. */
  async step<T>(body: (change: MetadataTransaction, now: Time) => Promise<T>): Promise<T> {
    const { metadataStore, changes, writeBack } = this.dependencies;
    await this.pause();
    // A restore stores no blob, and may be what frees space on a pool that overwrites have filled.
    if (!metadataStore.snapshots.indexHasRoom()) await writeBack.room();
    return changes.commit((change, now) => {
      this.checkLive();
      return body(change, now);
    });
  }

  async pause(): Promise<void> {
    const { changes, clock, stopped } = this.dependencies;
    if (stopped()) refuse('ECANCELED', 'the pool is closing');
    this.#steps++;
    if (this.#steps % CHANGE_STEP_ROWS === 0) await changes.settled();
    if (this.#steps % YIELD_STEPS !== 0) return;
    await clock.yield();
    await this.options.onProgress?.({ ...this.progress });
  }

  /** Reports the failure of `action` if it concerns only this path. */
  async trying(path: RestorePath, action: () => Promise<void>): Promise<void> {
    try {
      await action();
    } catch (thrown) {
      const error = asOperatingError(thrown);
      const concernsPath = PATH_ERRORS.has(error.code) || error instanceof MirrorError || error instanceof NotKept;
      if (!concernsPath) throw error;
      this.reportFailure(path, error.message);
    }
  }

  reportFailure(path: RestorePath, reason: string): void {
    this.progress.failed++;
    this.options.onFailure?.(path, reason);
  }

  omit(path: RestorePath, kind: Omission['kind'], reason: string): void {
    this.progress.omitted++;
    this.options.onOmission?.({ path, kind, reason });
  }

  omitIfExcluded(directory: InodeRow, path: RestorePath): void {
    if (this.snapshot.excluded?.includes(directory.ino) !== true) return;
    this.omit(path, 'not-in-snapshot', 'the directory was excluded from the snapshot, so no file in it is restored');
  }

  /** Returns the row with the permissions that it may have; see `restored-access.ts`. The caller must write it. */
  async withAccess(
    change: MetadataTransaction,
    source: InodeRow,
    row: InodeRow,
    path: RestorePath,
    limits: RestoreAccessLimits,
  ): Promise<InodeRow> {
    const made = await restoreAccess(
      change,
      this.state,
      { source, row },
      this.options.oldPermissions === true ? undefined : limits,
    );
    change.onCommit(() => {
      for (const { kind, reason } of made.reductions) this.omit(path, kind, reason);
    });
    return made.row;
  }

  /**
   * Copies an inode other than a directory. Until its last step the copy is an orphan, which the next daemon frees
   * after a crash (I10).
   * @param link gives the complete copy its link, in that last step (I3)
   */
  async copy(
    source: InodeRow,
    link: (change: MetadataTransaction, row: InodeRow, now: Time) => Promise<void>,
  ): Promise<InodeRow> {
    let cursor: CopyCursor | undefined;
    try {
      for (;;) {
        const from = cursor;
        const step = await this.step(async (change, now) => {
          const copied = await this.copier.copyStep(change, source, from, now);
          if (copied.next === undefined) await link(change, copied.row, now);
          return copied;
        });
        cursor = step.next;
        if (cursor === undefined) return step.row;
      }
    } finally {
      // Releasing an orphan removes it. If that fails, the next daemon does it.
      const held = cursor && this.dependencies.activeInodes.hold(cursor.ino);
      await held?.then((release) => release()).catch(ignoreInCleanup);
    }
  }
}
