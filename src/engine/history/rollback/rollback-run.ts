/** What the parts of one rollback share: the three states of the tree, the transactions, the counts and the reports. */
import type { Clock, Time } from '../../../base/async/clock.js';
import { autoClose } from '../../../base/auto-close.js';
import { asOperatingError, refuse } from '../../../base/errors.js';
import type { InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { sameTime } from '../../namespace/api/file-times.js';
import type { Ino } from '../../namespace/api/namespace.js';
import type { Bucket } from '../../namespace/api/object-store.js';
import { MirrorError } from '../../namespace/api/mirror-error.js';
import type { RollbackOptions, RollbackProgress } from '../../namespace/api/rollback.js';
import type { Snapshot } from '../../namespace/api/snapshots.js';
import { ROLLBACK_NAMES_MAX } from '../limits.js';
import { findObject } from '../../objects/key-lookup.js';
import {
  PATH_ERRORS,
  RestoreRun,
  hasPathPrefix,
  type RestorePath,
  type RestoreDependencies,
} from '../snapshots/restore-run.js';
import { RestoredSettings } from '../snapshots/restored-settings.js';
import { PRESENT, SavedState } from '../snapshots/saved-state.js';
import { watchSnapshot } from '../snapshots/snapshot-watch.js';
import { StatePaths } from '../snapshots/state-paths.js';
import type { MetadataTransaction } from '../../namespace/transactions/metadata-transaction.js';
import type { ChangeSource } from './changed-names.js';
import { KeptPaths } from './kept-paths.js';

export type RollbackDependencies = RestoreDependencies & { readonly clock: Pick<Clock, 'now'> };

export class RollbackRun extends RestoreRun {
  readonly counts: { restored: number; removed: number; moved: number; examined: number; toExamine: number };
  readonly live: SavedState;
  readonly paths: StatePaths;
  readonly livePaths: StatePaths;
  readonly settings = new RestoredSettings(this);
  readonly kept = new KeptPaths();
  readonly #saved: SavedState;
  readonly #checkPresent: () => void;
  readonly #purged: readonly RestorePath[];
  /** The tree and the versions can both fail at one path, which is reported once. */
  readonly #failed = new Set<string>();

  /** @param present the snapshot that was taken before the first change */
  constructor(
    override readonly dependencies: RollbackDependencies,
    snapshot: Snapshot,
    readonly present: Snapshot,
    private readonly rollback: RollbackOptions,
  ) {
    super(
      dependencies,
      snapshot,
      { ...rollback, onProgress: () => rollback.onProgress?.(this.report()), oldPermissions: true },
      true,
    );
    this.counts = { restored: 0, removed: 0, moved: 0, examined: 0, toExamine: 0 };
    this.live = new SavedState(dependencies.metadataStore.index, PRESENT, dependencies.clock);
    this.#saved = new SavedState(dependencies.metadataStore.index, present, dependencies.clock, true);
    this.#purged = this.purgedPaths();
    this.#checkPresent = watchSnapshot(dependencies.metadataStore, present);
    this.paths = new StatePaths(this.state, dependencies.clock);
    this.livePaths = new StatePaths(this.live, dependencies.clock);
  }

  report(): RollbackProgress {
    const { restored, removed, moved, examined, toExamine } = this.counts;
    const { versions, failed, omitted } = this.progress;
    return {
      restored: restored + versions,
      removed,
      moved,
      failed,
      omitted,
      fraction: Math.min(1, examined / Math.max(1, toExamine)),
    };
  }

  /** Without the snapshot of the present, a change could not be undone. */
  override checkLive(): void {
    super.checkLive();
    this.#checkPresent();
  }

  /** Returns true if a path lies in one that was purged, so that the snapshot says nothing about it. */
  isPurged(path: RestorePath): boolean {
    return this.#purged.some((purged) => hasPathPrefix(path, purged));
  }

  /**
   * Returns true if a live inode is older than the snapshot, which lacks it only because it was excluded or purged. It
   * may have moved since, and removing it would lose a file that both states had.
   */
  async isLeftOut(ino: Ino): Promise<boolean> {
    const isPartial = this.#purged.length > 0 || this.state.hasExclusions;
    return isPartial && ino < this.snapshot.id && (await this.state.linkedInode(ino)) === undefined;
  }

  /** The rollback maintains the versions itself. */
  override step<T>(body: (change: MetadataTransaction, now: Time) => Promise<T>): Promise<T> {
    return super.step((change, now) => {
      change.skipVersioning();
      return body(change, now);
    });
  }

  /** Returns the reason if `action` fails in a way that concerns only one path. */
  async attempt(action: () => Promise<void>): Promise<string | undefined> {
    try {
      await action();
      return undefined;
    } catch (thrown) {
      const error = asOperatingError(thrown);
      if (
        !PATH_ERRORS.has(error.code) &&
        !['ENOTEMPTY', 'EMLINK'].includes(error.code) &&
        !(error instanceof MirrorError)
      ) {
        throw error;
      }
      return error.message;
    }
  }

  fail(path: RestorePath, reason: string): void {
    if (this.#failed.has(path.join('/'))) return;
    if (this.#failed.size < ROLLBACK_NAMES_MAX) this.#failed.add(path.join('/'));
    this.progress.failed++;
    this.rollback.onFailure?.(path, reason);
  }

  async source(ino: Ino): Promise<InodeRow> {
    const row = await this.state.linkedInode(ino);
    this.checkLive();
    return row ?? refuse('EIO', `an entry of the snapshot points to inode ${ino}, which does not exist`);
  }

  /** Returns the current version of a key in the snapshot. */
  async savedObject(bucket: Bucket | undefined, key: string): Promise<InodeRow | undefined> {
    return bucket && (await findObject(this.state, bucket.directory, key))?.row;
  }

  /**
   * @throws OperatingError EPERM if a file has data that the snapshot of the present lacks, so that removing it would
   * lose that data
   */
  async checkSaved(row: InodeRow): Promise<void> {
    if (this.dependencies.activeInodes.get(row.ino)?.top === undefined) {
      if (row.size === 0) return;
      const old = await this.#saved.linkedInode(row.ino);
      const isAlike = old?.size === row.size && old.generation === row.generation && sameTime(old.mtime, row.mtime);
      if (isAlike && (await this.#saved.firstSaving(row)) === Infinity) return;
    }
    refuse('EPERM', 'the file was written during the rollback');
  }

  /** Lets `use` read the table of changes as it is now. */
  async withChanges<T>(use: (source: ChangeSource) => Promise<T>): Promise<T> {
    using view = autoClose(this.dependencies.metadataStore.index.view());
    this.checkLive();
    return await use({ view, clock: this.dependencies.clock, snapshot: this.snapshot, pause: () => this.pause() });
  }
}
