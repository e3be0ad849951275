/**
 * The transactions of a rollback that change names. Each leaves a valid tree, and valid versions, if it is the last
 * before a crash.
 */
import type { Time } from '../../../base/async/clock.js';
import { asOperatingError, refuse } from '../../../base/errors.js';
import { withClass } from '../../../metadata/index/schema/class-rows.js';
import { changedInode, hasName, INODE_HAD_NAMES, type InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { checkRemovable } from '../../namespace/api/locks.js';
import { isDirectory, isRegular } from '../../namespace/api/modes.js';
import type { Ino } from '../../namespace/api/namespace.js';
import { LINKS_MAX } from '../../namespace/limits.js';
import { pathToObjectKey } from '../../objects/key-places.js';
import { withBindingRetention } from '../../objects/versioning-rules.js';
import { ancestors } from '../snapshots/ancestors.js';
import { STILL_OPEN, LACKS_DATA, type RestorePath } from '../snapshots/restore-run.js';
import type { Name } from '../snapshots/state-paths.js';
import { findEntryName } from '../../namespace/transactions/entry-names.js';
import type { MetadataTransaction } from '../../namespace/transactions/metadata-transaction.js';
import { checkNoNesting } from '../../namespace/tree/bucket-directories.js';
import { directory, entry, changedDirectory, target } from '../../namespace/tree/directories.js';
import { addEntry } from '../../namespace/tree/entries.js';
import { moveToQuota } from '../../namespace/tree/quota-moves.js';
import { withIdentity, type DirectoryKeyState } from './inode-matcher.js';
import type { Key, KeyHistories, Versioned } from './key-histories.js';
import type { RollbackRun } from './rollback-run.js';

/** An entry that is in the way, and that belongs elsewhere, waits under this name with its inode number. */
const ASIDE_PREFIX = '.ostraka-rollback-';

/** What holds for all entries of a live directory. */
export interface DirectoryContext extends DirectoryKeyState {
  readonly bucket: Versioned | undefined;
}

/** A name in the live tree. */
export interface RollbackEntry extends Name, DirectoryContext {
  readonly path: RestorePath;
  /** The snapshot's directory that `parent` stands for, or the nearest one above. */
  readonly oldParent: InodeRow;
}

export function rollbackEntryKey(
  { bucket, path }: Pick<RollbackEntry, 'bucket' | 'path'>,
  { mode }: InodeRow,
): Key | undefined {
  if (bucket === undefined || !(isRegular(mode) || isDirectory(mode))) return undefined;
  const key = pathToObjectKey({ bucket: bucket.live, names: path.slice(bucket.path.length) }, isDirectory(mode));
  return key === undefined ? undefined : { ...bucket, key };
}

export class EntryEditor {
  /** In the first pass, an inode of the snapshot is kept until its place is reached. */
  spares = true;

  /**
   * @param top the live directory that is rolled back; nothing is moved in from outside
   * @param onAside is told each name that `ASIDE_PREFIX` begins
   */
  constructor(
    private readonly run: RollbackRun,
    private readonly histories: KeyHistories,
    private readonly top: Ino,
    private readonly onAside: (place: RollbackEntry, name: string) => Promise<void>,
  ) {}

  /** Returns true if removing this name would destroy an inode that can still be moved back. */
  async isSpared(row: InodeRow, { bucket }: RollbackEntry): Promise<boolean> {
    if (!this.spares || bucket !== undefined || (!isDirectory(row.mode) && row.links > 1)) return false;
    return row.ino < this.run.snapshot.id && (await this.run.state.inode(row.ino)) !== undefined;
  }

  /** Removes a file, or an empty directory. */
  remove(place: RollbackEntry, ino: Ino): Promise<void> {
    const { run } = this;
    return run.step(async (change, now) => {
      const found = await change.dirent(place.parent, place.name);
      if (found === undefined) return;
      if (found.ino !== ino) refuse('EPERM', 'the file was replaced during the rollback');
      const row = await target(change, found);
      const key = rollbackEntryKey(place, row);
      if (key !== undefined && isDirectory(row.mode) && row.etag !== '') await this.histories.openKey(change, key);
      if (isDirectory(row.mode)) {
        await run.dependencies.directories.rmdirIn(change, await directory(change, place.parent), place.name, now);
      } else {
        await this.#unlink(change, place, row, now);
      }
      if (key !== undefined) await this.histories.closeKey(change, key, now);
      change.onCommit(() => run.counts.removed++);
    });
  }

  async #unname(change: MetadataTransaction, { parent, name }: Name, row: InodeRow, now: Time): Promise<void> {
    change.deleteDirent(parent, name, await entry(change, parent, name));
    change.putInode(changedDirectory(await directory(change, parent), -1, isDirectory(row.mode) ? -1 : 0, now));
  }

  async #unlink(change: MetadataTransaction, place: RollbackEntry, row: InodeRow, now: Time): Promise<void> {
    const key = rollbackEntryKey(place, row);
    if (row.links === 1) await this.run.checkSaved(row);
    if (row.links === 1 && this.run.dependencies.activeInodes.get(row.ino)?.openForWriting === true) {
      change.onCommit(() => this.run.omit(place.path, 'open', STILL_OPEN));
    }
    if (key !== undefined) await this.histories.openKey(change, key);
    await this.#unname(change, place, row, now);
    if (key !== undefined && (await this.histories.keep(change, key, row, now))) return;
    // The file is a version, so a bucket's default retention protects it.
    checkRemovable(withBindingRetention(row), change.clockWatch.trustedMs);
    await this.run.dependencies.directories.dropLink(change, row, now);
  }

  /** Frees a name for `source`, in the transaction that fills it again. */
  async #vacate(change: MetadataTransaction, place: RollbackEntry, source: InodeRow, now: Time): Promise<void> {
    const key = isDirectory(source.mode) ? undefined : rollbackEntryKey(place, source);
    if (key !== undefined) await this.histories.openKey(change, key);
    const found = await change.dirent(place.parent, place.name);
    if (found === undefined) return;
    const row = await target(change, found);
    if (!isDirectory(row.mode) && (row.ino === source.ino || !(await this.isSpared(row, place)))) {
      await this.#unlink(change, place, row, now);
      const left = rollbackEntryKey(place, row);
      if (left !== undefined && key === undefined) await this.histories.closeKey(change, left, now);
      return;
    }
    const name = ASIDE_PREFIX + String(row.ino);
    if (!this.spares || place.bucket !== undefined || (await change.dirent(place.parent, name)) !== undefined) {
      refuse('ENOTEMPTY', 'a directory that cannot be removed is in its place');
    }
    await this.#unname(change, place, row, now);
    await addEntry(change, place.parent, name, changedInode(row, { ctime: now }), now);
    await this.onAside(place, name);
  }

  /** Returns true if a mirror or a bucket with versioning holds the directory, or is the directory. */
  #isEnclosed(above: readonly Ino[]): boolean {
    const { metadataStore } = this.run.dependencies;
    return above.some(
      (ino) =>
        metadataStore.isSparedByRollback(ino, this.run.snapshot) ||
        metadataStore.buckets.get(ino)?.versioning !== undefined,
    );
  }

  /**
   * Moves the source's own inode back from its present name. Returns false if that is not possible, so that a copy is
   * needed.
   */
  async moveBack(source: InodeRow, place: RollbackEntry): Promise<boolean> {
    const { run } = this;
    const { buckets, mirrors } = run.dependencies.metadataStore;
    const moving = run.step(async (change, now) => {
      const row = await change.inode(source.ino);
      const name = row && hasName(row) ? await findEntryName(change, row) : undefined;
      if (row === undefined || name === undefined || place.bucket !== undefined || mirrors.get(row.ino) !== undefined) {
        return false;
      }
      const above = await ancestors(change, row.parent);
      if (
        !above.includes(this.top) ||
        this.#isEnclosed(above) ||
        (await ancestors(change, place.parent)).includes(row.ino)
      ) {
        return false;
      }
      if (isDirectory(row.mode) && buckets.size > 0) await checkNoNesting(change, buckets, row, place.parent);
      await this.#vacate(change, place, source, now);
      await this.#unname(change, { parent: row.parent, name }, row, now);
      await addEntry(change, place.parent, place.name, changedInode(row, { ctime: now }), now);
      if (change.quotas.any) {
        await moveToQuota(change, row.ino, change.quotas.effective((await directory(change, place.parent)).quota));
      }
      change.onCommit(() => run.counts.moved++);
      return true;
    });
    return moving.catch((thrown: unknown) => {
      // A lock, the size of a tree that changes its quota, or a bucket within it keeps the inode where it is.
      if (['EPERM', 'EXDEV', 'EBUSY'].includes(asOperatingError(thrown).code)) return false;
      throw thrown;
    });
  }

  /** Gives a file one more name. Returns false if it cannot have one, so that a copy is needed. */
  link(source: InodeRow, ino: Ino, place: RollbackEntry): Promise<boolean> {
    return this.run.step(async (change, now) => {
      const row = await change.inode(ino);
      if (row === undefined || !hasName(row) || row.links >= LINKS_MAX) return false;
      const above = (await findEntryName(change, row)) === undefined ? [] : await ancestors(change, row.parent);
      // A version has one key.
      if (isRegular(row.mode) && (place.bucket !== undefined || this.#isEnclosed(above))) return false;
      await this.#vacate(change, place, source, now);
      const linked = changedInode(row, { links: row.links + 1, flags: row.flags | INODE_HAD_NAMES, ctime: now });
      await addEntry(change, place.parent, place.name, linked, now);
      change.onCommit(() => this.run.counts.restored++);
      return true;
    });
  }

  /** Replaces what is at the place by a copy that shares the source's blobs (I3). */
  async copy(source: InodeRow, place: RollbackEntry): Promise<Ino> {
    const { run } = this;
    const { ino } = await run.copy(source, async (change, copy, now) => {
      await this.#vacate(change, place, source, now);
      const above = await directory(change, place.parent);
      const key = rollbackEntryKey(place, source);
      const same = withIdentity(copy, source, place);
      const current = key === undefined ? same : await this.histories.asCurrent(change, key, same, now);
      const named = changedInode(current, { links: 1, quota: change.quotas.effective(above.quota) });
      await addEntry(
        change,
        place.parent,
        place.name,
        withClass(named, run.settings.classOfCopy(source, place.oldParent, above)),
        now,
      );
    });
    // The snapshot of the present keeps the file that was replaced.
    if (await run.lacksData(source)) run.fail(place.path, LACKS_DATA);
    run.counts.restored++;
    return ino;
  }

  /** The directory is private until it gets its attributes. */
  makeDirectory(source: InodeRow, place: RollbackEntry): Promise<Ino> {
    const { run } = this;
    return run.step(async (change, now) => {
      await this.#vacate(change, place, source, now);
      const above = await directory(change, place.parent);
      const row = changedInode(run.copier.emptyCopy(change, source, now), {
        etag: '',
        quota: change.quotas.effective(above.quota),
      });
      await addEntry(
        change,
        place.parent,
        place.name,
        withClass(row, run.settings.classOfCopy(source, place.oldParent, above)),
        now,
      );
      return row.ino;
    });
  }
}
