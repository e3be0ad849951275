/**
 * Decides what a restore does with a file that is in its way. The file stays if the rule for overwriting says so.
 * Otherwise it is replaced only if the undo snapshot has it, or if nothing of it is lost (I23).
 */
import { OperatingError } from '../../../base/errors.js';
import type { InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { sameTime } from '../../namespace/api/file-times.js';
import { isDirectory, S_IFDIR } from '../../namespace/api/modes.js';
import type { Ino } from '../../namespace/api/namespace.js';
import { overwrites, type Undo } from '../../namespace/api/undo.js';
import type { MetadataTransaction } from '../../namespace/transactions/metadata-transaction.js';
import { ACCESS_XATTRS, changesAccess } from '../../namespace/tree/restored-access.js';
import { findBucketPath, pathToObjectKey } from '../../objects/key-places.js';
import { hasSameContent, haveOtherXattrs } from './comparison.js';
import { STILL_OPEN, type RestorePath, type RestoreRun } from './restore-run.js';
import { PRESENT, SavedState } from './saved-state.js';
import type { Name } from './state-paths.js';
import { refuseChangedFile, type UndoSnapshot } from './undo-snapshot.js';

/** A name in the live tree, and its path. */
export interface RestoredName extends Name {
  readonly path: RestorePath;
}

/** Allows one transaction to give a name to a restored file. */
export interface Clearance {
  /** The file that had the name when the decision was made. */
  readonly present: InodeRow | undefined;
  /** Undefined if nothing is lost. */
  readonly undo: Undo | undefined;
}

function commonPath(a: RestorePath, b: RestorePath): RestorePath {
  const differing = a.findIndex((name, depth) => name !== b[depth]);
  return differing < 0 ? a : a.slice(0, differing);
}

function isSameState(a: InodeRow, b: InodeRow | undefined): boolean {
  return a.ino === b?.ino && a.size === b.size && sameTime(a.mtime, b.mtime) && sameTime(a.ctime, b.ctime);
}

export class PresentFiles {
  readonly #live: SavedState;
  readonly #hasSuspendedBuckets: boolean;
  /** By the partition and the name of the snapshot. */
  readonly #undos = new Map<string, Undo>();
  /** The path of the undo then says exactly what was replaced. */
  #isOneFile = true;

  constructor(
    private readonly run: RestoreRun,
    private readonly snapshot: UndoSnapshot,
  ) {
    const { metadataStore, clock } = run.dependencies;
    this.#live = new SavedState(metadataStore.index, PRESENT, clock);
    const buckets = [...metadataStore.buckets.values()];
    this.#hasSuspendedBuckets = buckets.some(({ versioning }) => versioning === 'suspended');
  }

  /** Returns the file that has a name now, unless that is a directory. */
  async presentFile({ parent, name }: Name): Promise<InodeRow | undefined> {
    const entry = await this.#live.dirent(parent, name);
    if (entry === undefined || entry.type === S_IFDIR) return undefined;
    return this.snapshot.committedRow(entry.ino);
  }

  /** Returns true if the rule for overwriting leaves a present file or directory as it is. */
  leaves(source: InodeRow, present: InodeRow): boolean {
    const { overwrite = 'always', onlyContents = false } = this.run.options;
    if (isDirectory(present.mode)) return (overwrite !== 'always' || onlyContents) && present.size > 0;
    return !overwrites(overwrite, source.mtime, present.mtime);
  }

  /** Returns true if the restore of `source` would take something from the present file or directory. */
  async loses(source: InodeRow, present: InodeRow): Promise<boolean> {
    const { state, snapshot, dependencies, options } = this.run;
    const saved = { state, row: source };
    const live = { state: this.#live, row: present };
    const limits = options.oldPermissions === true ? undefined : { present: [present], isExposed: false };
    if (await changesAccess(this.#live, state, { source, row: present }, limits)) return true;
    if (await haveOtherXattrs(saved, live, ACCESS_XATTRS)) return true;
    return !isDirectory(present.mode) && !(await hasSameContent(dependencies, snapshot, saved, live));
  }

  /** Returns true if a directory would lose attributes. An empty one that is not the original has none to lose. */
  async losesAttributes(source: InodeRow, present: InodeRow): Promise<boolean> {
    return (present.size > 0 || present.ino === source.ino) && this.loses(source, present);
  }

  /** Keeps the attributes of a directory, if the restore would replace them. @throws NotKept */
  async clearDirectory(source: InodeRow, { parent, path }: RestoredName, present: InodeRow): Promise<void> {
    if (!(await this.losesAttributes(source, present))) return;
    const { snapshot } = await this.snapshot.keep(parent, present.ino);
    this.#isOneFile = false;
    this.record(path, { snapshot, path, by: 'restore' });
  }

  /** @throws NotKept if no file in this directory can be replaced */
  checkCovered(directory: Ino): Promise<void> {
    return this.snapshot.checkCovered(directory);
  }

  /** Keeps what the restore of a file would replace. @throws NotKept */
  async clear(source: InodeRow, place: RestoredName, present: InodeRow | undefined): Promise<Clearance> {
    const bucketPath = await this.#bucketOfOlderVersion(place);
    const isLost = present !== undefined && (await this.loses(source, present));
    if (!isLost && bucketPath === undefined) return { present, undo: undefined };
    const { snapshot, row } = await this.snapshot.keep(place.parent, present?.ino);
    const by = bucketPath === undefined ? 'restore' : 'rollback';
    return { present: row, undo: { snapshot, path: bucketPath ?? place.path, by } };
  }

  /** Returns the path of the bucket, if a new file at this place would replace an older version there. */
  async #bucketOfOlderVersion({ parent, name, path }: RestoredName): Promise<RestorePath | undefined> {
    if (!this.#hasSuspendedBuckets) return undefined;
    const { buckets } = this.run.dependencies.metadataStore;
    const found = await findBucketPath(this.#live, (at) => buckets.get(at), parent, name);
    const key = found && pathToObjectKey(found);
    if (found === undefined || key === undefined) return undefined;
    const isReplaced = await this.snapshot.replacesOlderVersion(found.bucket, key);
    return isReplaced ? path.slice(0, -found.names.length) : undefined;
  }

  /** Runs in the transaction that gives the name. @throws NotKept if the file there has changed since `clear` */
  async confirm(change: MetadataTransaction, place: RestoredName, { present, undo }: Clearance): Promise<void> {
    const entry = await change.dirent(place.parent, place.name);
    const row = entry === undefined || entry.type === S_IFDIR ? undefined : await change.inode(entry.ino);
    if (row !== undefined) {
      const hasPendingWrites = this.run.dependencies.activeInodes.get(row.ino)?.top !== undefined;
      if (hasPendingWrites || !isSameState(row, present)) refuseChangedFile();
    }
    if (undo !== undefined) change.onCommit(() => this.record(place.path, undo));
    if (row !== undefined && this.run.dependencies.activeInodes.get(row.ino)?.openForWriting === true) {
      change.onCommit(() => this.run.omit(place.path, 'open', STILL_OPEN));
    }
  }

  /** Counts a replaced file. @param undo undefined in a dry run */
  record(path: RestorePath, undo: Undo | undefined): void {
    const { progress, options } = this.run;
    progress.replaced++;
    options.onReplaced?.(path);
    if (undo === undefined) return;
    const id = `${undo.partition ?? ''}/${undo.snapshot}`;
    const known = this.#undos.get(id) ?? undo;
    this.#isOneFile &&= known === undo;
    const by = known.by === 'rollback' ? known.by : undo.by;
    this.#undos.set(id, { ...undo, by, path: commonPath(known.path, undo.path) });
    options.onUndo?.([...this.#undos.values()]);
  }

  /** Returns the error that has ended the restore, with a hint that names the undo snapshots. */
  withWayBack(thrown: unknown): unknown {
    if (this.#undos.size === 0 || !(thrown instanceof OperatingError)) return thrown;
    const { code, message, path, hint = '' } = thrown;
    const names = [...this.#undos.values()].map(({ snapshot }) => `"${snapshot}"`).join(', ');
    const wayBack = `Snapshot ${names} keeps the replaced files.`;
    return new OperatingError(code, message, { path, hint: `${hint} ${wayBack}`.trim() });
  }

  /** Marks the end of the restore. The undo snapshot goes if nothing was replaced, as when a lock has refused it. */
  async finish(): Promise<void> {
    const isUsed = [...this.#undos.values()].some(({ partition }) => partition === undefined);
    if (!isUsed) await this.snapshot.discard();
    else if (!this.#isOneFile) await this.snapshot.takeAfter();
  }
}
