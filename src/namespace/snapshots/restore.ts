/**
 * Copies a file or a tree from a snapshot into the live tree. A file is filled while it has no name, in bounded steps that share its blobs,
 * and gets its name with the last of them (I3). Until then it is an orphan, which the next daemon frees after a crash (I10). A restore that
 * was interrupted can be repeated.
 */
import { must } from '../../base/assert.js';
import type { Clock, Time } from '../../base/async/clock.js';
import { asOperatingError, ignoreFailure, OperatingError, refuse, type ErrnoName, isErrno } from '../../base/errors.js';
import { CHANGE_STEP_ROWS } from '../../base/limits.js';
import { classOf, withClass } from '../../index/schema/class-rows.js';
import { changedInode, INODE_HAD_NAMES, ROOT_INO, type InodeRow, hasName } from '../../index/schema/inode-row.js';
import { isDirectory, S_IFDIR, isRegular } from '../api/modes.js';
import { CONTROL_NAME, type Ino } from '../api/namespace.js';
import type { RestoreOptions, RestoreProgress, Snapshot } from '../api/snapshots.js';
import type { ActiveInodes } from '../inodes/active-inodes.js';
import { LINKS_MAX, RESTORED_LINKS_MAX } from '../limits.js';
import { addEntry, makeDirectory, publishFile } from '../objects/key-tree.js';
import type { ObjectChanges } from '../objects/object-changes.js';
import type { MetadataStore } from '../transactions/metadata-store.js';
import type { MetadataTransaction } from '../transactions/metadata-transaction.js';
import { checkName, directory, type Directories } from '../tree/directories.js';
import type { WriteBack } from '../write/write-back.js';
import { hasChanged } from './comparison.js';
import { InodeCopier, type CopierParts, type Cursor } from './inode-copier.js';
import { SavedState } from './saved-state.js';
import { checkLive } from './snapshot-tree.js';
import { StatePaths, type Name } from './state-paths.js';

export interface RestoreParts extends CopierParts {
  readonly metadataStore: MetadataStore;
  readonly activeInodes: ActiveInodes;
  readonly directories: Directories;
  readonly changes: ObjectChanges;
  readonly writeBack: Pick<WriteBack, 'room'>;
  readonly clock: Pick<Clock, 'yield'>;
  readonly stopped: () => boolean;
}

/** These concern one path, so the restore continues with the next. */
const PATH_ERRORS: ReadonlySet<ErrnoName> = new Set([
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
/** The steps between two yields. */
const YIELD_STEPS = 8;

/** A name in the live tree. */
interface Place extends Name {
  readonly path: readonly string[];
}

export class Restore {
  readonly #paths: StatePaths;
  readonly #live: SavedState;
  readonly #copier: InodeCopier;
  readonly #progress = { files: 0, bytes: 0, unchanged: 0, failed: 0 };
  /** The copies of files with several names, by the number of the original, while some of those names may still follow. */
  readonly #copies = new Map<Ino, { readonly ino: Ino; left: number }>();
  #inPlace = false;
  #steps = 0;

  constructor(
    private readonly parts: RestoreParts,
    private readonly snapshot: Snapshot,
    private readonly options: RestoreOptions,
  ) {
    const { metadataStore, clock } = parts;
    this.#paths = new StatePaths(new SavedState(metadataStore.index, snapshot.id, clock), clock);
    this.#live = new SavedState(metadataStore.index, Infinity, clock);
    this.#copier = new InodeCopier(parts, this.#paths.state);
  }

  async run(path: readonly string[], to: readonly string[]): Promise<RestoreProgress> {
    for (const name of [...path, ...to]) checkName(name);
    if (to[0] === CONTROL_NAME && path[0] !== CONTROL_NAME) refuse('EINVAL', `nothing can be restored into /${CONTROL_NAME}`);
    // The commit path would refuse the first name, but only after the attributes of some directories had changed.
    if (this.parts.changes.isMountedExclusively === true)
      throw new OperatingError('EBUSY', 'nothing can be restored while the pool is mounted with the fuse-native binding', {
        hint: 'Unmount the pool and run the command again, or mount it with the default binding.',
      });
    this.#inPlace = path.join('/') === to.join('/');
    const sources = await this.#walk(path);
    const source = must(sources.at(-1), 'a walk begins at the root');
    const name = to.at(-1);
    if (name !== undefined) await this.#restore(source, { parent: await this.#parentOf(to, sources), name, path: to });
    else if (isDirectory(source.mode)) await this.#fill(source, ROOT_INO, to);
    else refuse('ENOTDIR', "a file cannot replace the pool's root directory");
    await this.parts.changes.settled();
    return { ...this.#progress };
  }

  /** Returns the inodes on a path in the snapshot, beginning with the root. */
  async #walk(path: readonly string[]): Promise<InodeRow[]> {
    const rows = [await this.#source(ROOT_INO)];
    for (const name of path) {
      const entry = await this.#paths.state.dirent(rows.at(-1)?.ino ?? ROOT_INO, name);
      rows.push(await this.#source(entry?.ino ?? refuse('ENOENT', `the snapshot "${this.snapshot.name}" has no such file`)));
    }
    return rows;
  }

  async #source(ino: Ino): Promise<InodeRow> {
    const row = await this.#paths.state.inode(ino);
    checkLive(this.parts.metadataStore, this.snapshot);
    return row ?? refuse('EIO', `an entry of the snapshot points to inode ${ino}, which does not exist`);
  }

  /** Returns the directory that will hold `to`. Missing ones are made: as they were, or else for the owner of the restored file. */
  async #parentOf(to: readonly string[], sources: readonly InodeRow[]): Promise<Ino> {
    let parent = ROOT_INO;
    for (const [depth, name] of to.slice(0, -1).entries()) {
      const source = must(this.#inPlace ? sources[depth + 1] : sources.at(-1), 'each name has an inode');
      const { ino, isNew } = await this.#directoryAt({ parent, name }, source, !this.#inPlace);
      if (isNew && this.#inPlace) await this.#copyAttributes(source, ino);
      parent = ino;
    }
    return parent;
  }

  /** Runs one transaction. The restore waits for the disks and the kernel only now and then. */
  async #step<T>(body: (change: MetadataTransaction, now: Time) => Promise<T>): Promise<T> {
    const { metadataStore, changes, writeBack } = this.parts;
    await this.#pause();
    // A restore stores no blob, and may be what frees space on a pool that overwrites have filled.
    if (!metadataStore.snapshots.indexHasRoom()) await writeBack.room();
    return changes.commit((change, now) => {
      checkLive(metadataStore, this.snapshot);
      return body(change, now);
    });
  }

  async #pause(): Promise<void> {
    const { changes, clock, stopped } = this.parts;
    if (stopped()) refuse('ECANCELED', 'the pool is closing');
    if (++this.#steps % CHANGE_STEP_ROWS === 0) await changes.settled();
    if (this.#steps % YIELD_STEPS !== 0) return;
    await clock.yield();
    await this.options.onProgress?.({ ...this.#progress });
  }

  async #restore(source: InodeRow, place: Place): Promise<void> {
    if (!isDirectory(source.mode)) return this.#file(source, place);
    const { ino, isNew } = await this.#directoryAt(place, source, false);
    if (isNew) this.#progress.files++;
    await this.#fill(source, ino, place.path);
  }

  async #fill(source: InodeRow, ino: Ino, path: readonly string[]): Promise<void> {
    await this.#trying(path, () => this.#copyAttributes(source, ino));
    for await (const entry of this.#paths.entries(source.ino)) {
      const place = { parent: ino, name: entry.name, path: [...path, entry.name] };
      await this.#trying(place.path, async () => {
        // The entry would hide the mount's own directory, and with it the snapshots.
        if (ino === ROOT_INO && source.ino !== ROOT_INO && entry.name === CONTROL_NAME) refuse('EINVAL', 'the name is reserved');
        await this.#restore(await this.#source(entry.ino), place);
      });
    }
    // A deletion of the snapshot may have shortened the listing.
    checkLive(this.parts.metadataStore, this.snapshot);
    await this.#trying(path, () => this.#step((change, now) => this.#copier.copyTimes(change, source, ino, now)));
  }

  async #trying(path: readonly string[], action: () => Promise<void>): Promise<void> {
    try {
      await action();
    } catch (thrown) {
      const error = asOperatingError(thrown);
      if (!PATH_ERRORS.has(error.code)) throw error;
      this.#progress.failed++;
      this.options.onFailure?.(path, error.message);
    }
  }

  /** @param isPlain make an ordinary directory for the owner of `source`; otherwise it is private until it gets its attributes */
  async #directoryAt({ parent, name }: Name, source: InodeRow, isPlain: boolean): Promise<{ ino: Ino; isNew: boolean }> {
    return this.#step(async (change, now) => {
      const above = await directory(change, parent);
      const entry = await change.dirent(parent, name);
      if (entry?.type === S_IFDIR) return { ino: entry.ino, isNew: false };
      if (entry !== undefined) refuse('ENOTDIR', 'a file is in the place of the directory');
      if (isPlain) return { ino: (await makeDirectory(change, { parent, name }, source, now)).ino, isNew: true };
      const row = changedInode(this.#copier.emptyCopy(change, source, now), { quota: change.quotas.effective(above.quota) });
      return { ino: (await addEntry(change, parent, name, withClass(row, classOf(above)), now)).ino, isNew: true };
    });
  }

  async #copyAttributes(source: InodeRow, ino: Ino): Promise<void> {
    if (ino === source.ino && (await this.#isUnchanged(source))) return;
    for (let from: string | undefined = ''; from !== undefined;) {
      const start: string = from;
      from = await this.#step((change, now) => this.#copier.copyDirectoryAttributes(change, source, ino, start, now));
    }
  }

  /** Returns true if the inode itself is still in the live tree, as the snapshot shows it. */
  async #isUnchanged(source: InodeRow): Promise<boolean> {
    const { activeInodes, changes } = this.parts;
    if (activeInodes.get(source.ino)?.openForWriting === true) await changes.flushKernel?.(source.ino);
    if (activeInodes.get(source.ino)?.top !== undefined) return false;
    const row = await this.#live.inode(source.ino);
    if (row === undefined) return false;
    return !(await hasChanged({ state: this.#paths.state, row: source }, { state: this.#live, row }));
  }

  async #file(source: InodeRow, place: Place): Promise<void> {
    const isThere = (await this.#live.dirent(place.parent, place.name))?.ino === source.ino;
    const isIntact = (isThere || (this.#inPlace && source.links > 1)) && (await this.#isUnchanged(source));
    if (isThere && isIntact) {
      this.#progress.unchanged++;
      return this.#pause();
    }
    const copy = this.#copies.get(source.ino);
    if (copy !== undefined && --copy.left === 0) this.#copies.delete(source.ino);
    const other = isIntact ? source.ino : copy?.ino;
    if (other !== undefined && (await this.#linked(other, place))) return;
    const ino = await this.#copy(source, place);
    if (source.links > 1 && copy === undefined && this.#copies.size < RESTORED_LINKS_MAX)
      this.#copies.set(source.ino, { ino, left: source.links - 1 });
    this.#progress.files++;
    this.#progress.bytes += source.allocatedBytes;
  }

  /** Gives a file one more name. Returns false if it cannot have this one, so that a copy is needed. */
  async #linked(ino: Ino, place: Place): Promise<boolean> {
    return this.#step((change, now) => this.#link(change, ino, place, now)).catch((error: unknown) => {
      // Locked files and those in versioned buckets take no further names.
      if (isErrno(error, 'EPERM')) return false;
      throw error;
    });
  }

  async #link(change: MetadataTransaction, ino: Ino, place: Place, now: Time): Promise<boolean> {
    const row = await change.inode(ino);
    const quota = change.quotas.effective((await directory(change, place.parent)).quota);
    if (row === undefined || !hasName(row) || row.links >= LINKS_MAX || change.quotas.effective(row.quota) !== quota) return false;
    if ((await change.dirent(place.parent, place.name))?.ino === ino) return true;
    await publishFile(
      change,
      this.parts.directories,
      changedInode(row, { links: row.links + 1, flags: row.flags | INODE_HAD_NAMES }),
      place,
      now,
    );
    return true;
  }

  async #copy(source: InodeRow, place: Place): Promise<Ino> {
    let cursor: Cursor | undefined;
    try {
      for (;;) {
        const from = cursor;
        const step = await this.#step(async (change, now) => {
          const copied = await this.#copier.copyStep(change, source, from, now);
          if (copied.next === undefined) {
            const storageClass = isRegular(source.mode) ? classOf(await directory(change, place.parent)) : 0;
            await publishFile(change, this.parts.directories, withClass(changedInode(copied.row, { links: 1 }), storageClass), place, now);
          }
          return copied;
        });
        cursor = step.next;
        if (cursor === undefined) return step.row.ino;
      }
    } finally {
      // Releasing an orphan removes it. If that fails, the next daemon does it.
      const held = cursor && this.parts.activeInodes.hold(cursor.ino);
      await held?.then((release) => release()).catch(ignoreFailure);
    }
  }
}
