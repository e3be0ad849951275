/**
 * Tracks the inodes in use, and removes those that have lost their last name. An unlinked file keeps its content while
 * it is open or held; an orphan row lets the next daemon remove it after a crash. A removed inode that the kernel still
 * knows, for example as a working directory, keeps only its attributes, in memory, and is called a ghost.
 *
 *   linked ──last name gone, open──▶ orphan ──last close──▶ removed (ghost while looked up) ──forgotten──▶ nothing
 *      └──────last name gone, not open─────────────────────────▲
 */
import { when, type Awaitable } from '../../../base/async/awaitable.js';
import { OperatingError } from '../../../base/errors.js';
import { NumberMap } from '../../../base/data/number-map.js';
import { type Supervisor, tryEach } from '../../../base/tasks/supervisor.js';
import type { Task } from '../../../base/tasks/task.js';
import {
  changedInode,
  INODE_HAS_XATTRS,
  type InodeRow,
  ROOT_INO,
  UNCHARGED,
} from '../../../metadata/index/schema/inode-row.js';
import { orphanKey, packableKey, symlinkKey } from '../../../metadata/index/schema/tables.js';
import { encodeNumber } from '../../../metadata/index/schema/work-rows.js';
import type { MetadataTransaction } from '../transactions/metadata-transaction.js';
import { dropContent, dropXattrs } from '../content/content.js';
import type { MetadataStore } from '../transactions/metadata-store.js';
import { LookupCounts } from './lookup-counts.js';
import { fileType, S_IFLNK } from '../api/modes.js';
import type { Attributes, Ino } from '../api/namespace.js';
import { ActiveInode, statAttributes } from './active-inode.js';
import type { UnsavedFiles } from './unsaved.js';

export class ActiveInodes {
  /** Stands for the root directory of a read-only pool that was never written to, and so has no rows. */
  emptyRoot: InodeRow | undefined;
  readonly #metadataStore: MetadataStore;
  readonly #epoch: number;
  readonly #activeInodes = new NumberMap<ActiveInode>();
  readonly #lookups = new LookupCounts();
  readonly #ghosts = new Map<Ino, InodeRow>();
  readonly #unsaved: UnsavedFiles;
  readonly #removal: Task;
  readonly #tasks: Supervisor;
  /** Unlinked, unused inodes whose removal has to wait, or was refused. Each successful removal retries them. */
  readonly #left = new Set<ActiveInode>();
  /** The kernel may know inodes below this number from an earlier daemon, whose lookup counts are gone. */
  #inheritedEnd = 0;
  /** Is set while unlinked inodes are kept in `#left`. */
  #reopening: PromiseWithResolvers<void> | undefined;

  constructor(metadataStore: MetadataStore, epoch: number, unsaved: UnsavedFiles, tasks: Supervisor) {
    this.#metadataStore = metadataStore;
    this.#epoch = epoch;
    this.#unsaved = unsaved;
    this.#tasks = tasks;
    const step = (): Promise<void> => tryEach(this.#left, (active) => this.settle(active));
    this.#removal = tasks.add({ name: 'unlinked-files', what: 'removal of unlinked files', effect: 'writes', step });
    metadataStore.onInode = (ino, row) => {
      const active = this.#activeInodes.get(ino);
      if (active !== undefined && row !== undefined) active.row = row;
    };
  }

  get(ino: Ino): ActiveInode | undefined {
    return this.#activeInodes.get(ino);
  }

  /** Returns the attributes of an inode with this committed row. */
  attributes(row: InodeRow): Attributes {
    return statAttributes(row, this.get(row.ino), this.#metadataStore.preallocations.get(row.ino)?.bytes);
  }

  /** Returns true if the inode is open for writing, or has changes that are not committed. */
  mayBeDirty(ino: Ino): boolean {
    const active = this.get(ino);
    return active !== undefined && (active.openForWriting || active.top !== undefined);
  }

  all(): ActiveInode[] {
    return [...this.#activeInodes.values()];
  }

  /** The number of active inodes and ghosts. It must be zero when the kernel has released everything. */
  get size(): number {
    return this.#activeInodes.size + this.#ghosts.size;
  }

  /**
   * Accounts for the inodes that the kernel knows from an earlier daemon.
   * @param ghosts those that have been removed
   */
  inherit(ghosts: readonly InodeRow[]): void {
    this.#inheritedEnd = this.#metadataStore.counters.nextIno;
    for (const row of ghosts) this.#ghosts.set(row.ino, row);
  }

  /** Keeps all unlinked inodes until `endReopening`, because mounts on other nodes may have them open. */
  beginReopening(): void {
    this.#reopening = Promise.withResolvers<void>();
  }

  endReopening(): void {
    this.#reopening?.resolve();
    this.#reopening = undefined;
    if (this.#left.size > 0) this.#removal.run();
  }

  /** Resolves at `endReopening`. It is undefined if unlinked inodes are not being kept. */
  get reopened(): Promise<void> | undefined {
    return this.#reopening?.promise;
  }

  /** Returns the ghosts, for a daemon that takes the mount over. */
  ghosts(): InodeRow[] {
    return [...this.#ghosts.values()];
  }

  /** Counts one lookup by the kernel, which reports later when it forgets the inode. */
  remember(ino: Ino): void {
    this.#lookups.add(ino, 1);
  }

  /** Returns true if the kernel may have the inode in its caches. */
  isLookedUp(ino: Ino): boolean {
    return ino === ROOT_INO || ino < this.#inheritedEnd || this.#lookups.has(ino);
  }

  /** Returns true if lookups that this process counted are outstanding. */
  hasLookups(ino: Ino): boolean {
    return this.#lookups.has(ino);
  }

  /** Subtracts lookups, and drops the ghost of an inode that the kernel no longer knows. */
  forget(ino: Ino, count: number, delivered: boolean): void {
    const lookupsLeft = this.#lookups.add(ino, -count);
    if (lookupsLeft > 0 || (!delivered && ino < this.#inheritedEnd)) return;
    this.#ghosts.delete(ino);
  }

  /** Returns the last row of a removed inode that the kernel still knows. */
  ghost(ino: Ino): InodeRow | undefined {
    return this.#ghosts.get(ino);
  }

  changeGhost(row: InodeRow): void {
    if (this.#ghosts.has(row.ino)) this.#ghosts.set(row.ino, row);
  }

  /**
   * Returns the row of an inode or a ghost.
   * @throws OperatingError ESTALE
   */
  row(ino: Ino): Awaitable<InodeRow> {
    return (
      this.#activeInodes.get(ino)?.row ??
      this.#metadataStore.cachedInode(ino) ??
      this.#ghosts.get(ino) ??
      this.#readRow(ino)
    );
  }

  #readRow(ino: Ino): Awaitable<InodeRow> {
    return when(this.#metadataStore.inode(ino), (found) => {
      const row = found ?? (ino === this.emptyRoot?.ino ? this.emptyRoot : this.#ghosts.get(ino));
      if (row === undefined) throw new OperatingError('ESTALE', 'the file does not exist any more');
      return row;
    });
  }

  /**
   * Calls `use` with the inode's `ActiveInode`, creating that if needed. The lock of the `MetadataStore` is held
   * throughout, so no commit can remove the inode before `use` has taken hold of it.
   * @throws OperatingError ESTALE
   */
  attach<T>(ino: Ino, use: (active: ActiveInode) => T): Awaitable<T> {
    return this.#metadataStore.exclusively(() =>
      when(this.#activeInodes.get(ino) ?? this.#make(ino), (active) => {
        try {
          return use(active);
        } finally {
          this.settleLater(active);
        }
      }),
    );
  }

  #make(ino: Ino): Awaitable<ActiveInode> {
    return when(this.#metadataStore.inode(ino), (row) => {
      if (row === undefined) throw new OperatingError('ESTALE', 'the file does not exist any more');
      return this.adopt(row);
    });
  }

  /**
   * Keeps an inode alive as if it were open. The result is the function that releases it.
   * @throws OperatingError ESTALE
   */
  async hold(ino: Ino): Promise<() => Promise<void>> {
    const active = await this.attach(ino, (found) => {
      found.holds++;
      return found;
    });
    return async () => {
      active.holds--;
      await this.settle(active);
    };
  }

  #drop(active: ActiveInode): void {
    this.#activeInodes.delete(active.ino);
    this.#unsaved.dropped(active);
  }

  /**
   * Creates the `ActiveInode` of an inode that has none. For a new inode, the caller must be an `onCommit` effect of
   * its transaction.
   */
  adopt(row: InodeRow): ActiveInode {
    const active = new ActiveInode(row);
    this.#activeInodes.set(row.ino, active);
    return active;
  }

  /** Handles an inode that loses its last name in this transaction. `row` must have no links. */
  unlinked(change: MetadataTransaction, row: InodeRow): Awaitable<void> {
    const active = this.#activeInodes.get(row.ino);
    if (active === undefined && this.#reopening === undefined) return this.remove(change, row);
    // A download or a copy cannot add to the file, and must not keep another file from taking its place in the quota.
    const isOnlyRead =
      active === undefined ||
      (active.readers > 0 &&
        active.readers === active.holds &&
        active.handles.length === 0 &&
        active.top === undefined);
    change.putInode(isOnlyRead ? changedInode(row, { quota: 0, writer: change.ownerQuotas.writerOf(UNCHARGED) }) : row);
    change.put(orphanKey(row.ino), encodeNumber(this.#epoch));
    change.onCommit(() => {
      // The last user may have released the inode during this commit, while it still had a name.
      this.settleLater(this.#activeInodes.get(row.ino) ?? this.adopt(row));
    });
  }

  /** Removes an orphan and everything that belongs to it. */
  removeOrphan(change: MetadataTransaction, row: InodeRow): Awaitable<void> {
    change.delete(orphanKey(row.ino));
    return this.remove(change, row);
  }

  /** Removes an inode and everything that belongs to it, except an orphan row. */
  remove(change: MetadataTransaction, row: InodeRow): Awaitable<void> {
    const { ino } = row;
    if (row.allocatedBytes > 0) change.delete(packableKey(ino));
    if (fileType(row.mode) === S_IFLNK) change.delete(symlinkKey(ino));
    change.dropObjectRows(row);
    change.deleteInode(ino);
    change.count(-1, 0);
    change.onCommit(() => {
      if (ino < this.#inheritedEnd || this.#lookups.has(ino)) this.#ghosts.set(ino, changedInode(row, { links: 0 }));
      this.#removal.retry();
    });
    return when(dropContent(change, row), () =>
      (row.flags & INODE_HAS_XATTRS) === 0 ? undefined : dropXattrs(change, ino).then(() => undefined),
    );
  }

  /** Drops an `ActiveInode` if it is unused. An unlinked file is then removed from the index. */
  settle(active: ActiveInode): Promise<void> | undefined {
    if (!active.idle || this.#activeInodes.get(active.ino) !== active) return undefined;
    if (active.row.links > 0) this.#drop(active);
    else if (this.#reopening === undefined) return this.#removeUnlinked(active);
    else this.#left.add(active);
    return undefined;
  }

  /** Works like `settle`, in the background. */
  settleLater(active: ActiveInode): void {
    const settled = this.settle(active);
    if (settled !== undefined) this.#tasks.track(settled);
  }

  async #removeUnlinked(active: ActiveInode): Promise<void> {
    try {
      await this.#metadataStore.cleanUp(async (change) => {
        if (!active.idle || this.#activeInodes.get(active.ino) !== active) return;
        const row = await change.inode(active.ino);
        if (row?.links === 0) await this.removeOrphan(change, row);
        change.onCommit(() => {
          this.#drop(active);
        });
      });
    } catch (error) {
      if (!this.#left.has(active)) this.#removal.fail(error);
      this.#left.add(active);
      throw error;
    }
  }
}
