/**
 * The snapshot that keeps what one restore replaces (I23). It is taken when the first file needs it, and is durable
 * before that file is replaced, so it survives an interruption. `pool/jobs/undo-expiry.ts` deletes it later.
 */
import type { Clock } from '../../../base/async/clock.js';
import { asOperatingError, OperatingError } from '../../../base/errors.js';
import { ignoreInCleanup } from '../../../base/expected-errors.js';
import { isoTime } from '../../../base/values/moment.js';
import type { InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { isDirectory } from '../../namespace/api/modes.js';
import type { Ino } from '../../namespace/api/namespace.js';
import type { Bucket } from '../../namespace/api/object-store.js';
import type { Snapshot, SnapshotStore } from '../../namespace/api/snapshots.js';
import type { Undo } from '../../namespace/api/undo.js';
import type { NamespaceDependencies } from '../../namespace/dependencies.js';
import { olderVersion } from '../../objects/history.js';
import { findObject } from '../../objects/key-lookup.js';
import { toBytes } from '../../objects/keys.js';
import { ancestors } from './ancestors.js';
import { hasChanged } from './comparison.js';
import type { ExcludedDirectories } from './excluded-directories.js';
import { PRESENT, SavedState } from './saved-state.js';
import { checkLive } from './snapshot-watch.js';
import { StatePaths } from './state-paths.js';

interface UndoDependencies extends Pick<NamespaceDependencies, 'metadataStore' | 'activeInodes'> {
  readonly clock: Pick<Clock, 'now' | 'yield'>;
}

interface UndoStore extends Pick<SnapshotStore, 'create' | 'delete'> {
  readonly exclusions: Pick<ExcludedDirectories, 'inEffect'>;
  commitOpenFiles(): Promise<void>;
}

/** The present state of a file cannot be kept, so the file stays. A restore continues with the next one. */
export class NotKept extends OperatingError {}

/** Returns the name of the snapshot that a restore takes at its end. */
export const nameAfter = (undoSnapshot: string): string => undoSnapshot.replace(/^before-/, 'after-');

export function refuseChangedFile(): never {
  throw new NotKept('EBUSY', 'the file was written during the restore, so it stays', {
    hint: 'Stop the program that writes it, and run the command again.',
  });
}

function refuseWithoutSnapshot(thrown: unknown): never {
  const { code, message } = asOperatingError(thrown);
  if (code !== 'ENOSPC') throw thrown;
  throw new NotKept(code, `the present file stays, because no snapshot can be taken to keep it: ${message}`, {
    hint: 'Delete a snapshot, or restore to a new place.',
  });
}

export class UndoSnapshot {
  #taking: Promise<Snapshot> | undefined;
  #taken: Snapshot | undefined;
  #excluded: readonly Ino[] | undefined;

  /** @param earlier an undo snapshot that the same restore has taken */
  constructor(
    private readonly dependencies: UndoDependencies,
    private readonly store: UndoStore,
    earlier?: Snapshot,
  ) {
    this.#taking = earlier && Promise.resolve(earlier);
  }

  /** Returns the row of a present file, once all that was written to it is committed. */
  async committedRow(ino: Ino): Promise<InodeRow | undefined> {
    const { activeInodes, metadataStore } = this.dependencies;
    if (activeInodes.mayBeDirty(ino)) await this.store.commitOpenFiles();
    return metadataStore.inode(ino);
  }

  /** @throws NotKept if snapshots leave out the files of this directory */
  async checkCovered(directory: Ino): Promise<void> {
    const { metadataStore } = this.dependencies;
    const excluded = this.#excluded ?? (await this.store.exclusions.inEffect(metadataStore));
    this.#excluded = excluded;
    if (excluded.length === 0) return;
    const above = await ancestors(metadataStore, directory);
    if (!above.some((ino) => excluded.includes(ino))) return;
    throw new NotKept('EBUSY', 'the present file stays, because its directory is excluded from snapshots', {
      hint: 'No snapshot could keep it. Move it away first, or restore to a new place.',
    });
  }

  /**
   * Returns the name of the snapshot, and the present row of the file, which the snapshot has too.
   * @param ino undefined for an older version, which does not change
   * @throws NotKept
   */
  async keep(directory: Ino, ino: Ino | undefined): Promise<{ snapshot: string; row?: InodeRow }> {
    const { metadataStore, clock } = this.dependencies;
    await this.checkCovered(directory);
    this.#taking ??= this.#take();
    const snapshot = await this.#taking;
    checkLive(metadataStore, snapshot);
    if (ino === undefined) return { snapshot: snapshot.name };

    const state = new SavedState(metadataStore.index, snapshot, clock);
    const live = new SavedState(metadataStore.index, PRESENT, clock);
    const saved = await state.inode(ino);
    const row = await live.inode(ino);
    if (saved === undefined || row === undefined) refuseChangedFile();
    if (await hasChanged({ state, row: saved }, { state: live, row })) refuseChangedFile();
    return { snapshot: snapshot.name, row };
  }

  async #take(): Promise<Snapshot> {
    const time = isoTime(this.dependencies.clock.now().seconds).replaceAll(':', '-');
    const taking = this.store.create(`before-restore-${time}`, { undo: true, needsRoom: 'index' });
    this.#taken = await taking.catch(refuseWithoutSnapshot);
    return this.#taken;
  }

  /** Takes the snapshot that shows what the restore has changed. Without it, an undo compares with the present. */
  async takeAfter(): Promise<void> {
    if (this.#taken === undefined) return;
    await this.store.create(nameAfter(this.#taken.name), { undo: true, needsRoom: 'index' }).catch(ignoreInCleanup);
  }

  /** Deletes the snapshot, if this object has taken one. If that fails, it expires like any other. */
  async discard(): Promise<void> {
    if (this.#taken !== undefined) await this.store.delete(this.#taken.name).catch(ignoreInCleanup);
  }

  /** Returns true if a write to a key replaces an older null version, as it does while versioning is suspended. */
  async replacesOlderVersion({ directory, versioning }: Bucket, key: string): Promise<boolean> {
    if (versioning !== 'suspended') return false;
    const older = await olderVersion(this.dependencies.metadataStore.index, directory, key, 0);
    return older !== undefined && older.ino !== 0;
  }

  /** See `SnapshotStore.keepKey`. */
  async keepKey(bucket: Bucket, text: string): Promise<Undo | undefined> {
    const { metadataStore, clock } = this.dependencies;
    const key = toBytes(text);
    const found = await metadataStore.exclusively(() => findObject(metadataStore, bucket.directory, key));
    const replacesOlder = await this.replacesOlderVersion(bucket, key);
    if (found === undefined && !replacesOlder) return undefined;

    const row = found && !isDirectory(found.row.mode) ? await this.committedRow(found.row.ino) : undefined;
    const { snapshot } = await this.keep(found?.parents.at(-1) ?? bucket.directory, row?.ino);
    const paths = new StatePaths(new SavedState(metadataStore.index, PRESENT, clock), clock);
    const name = await paths.directory(bucket.directory);
    const top = (name && (await paths.pathOf(name))) ?? [];
    if (found === undefined || replacesOlder) return { snapshot, path: top, by: 'rollback' };
    return { snapshot, path: [...top, ...found.names], by: 'restore' };
  }
}
