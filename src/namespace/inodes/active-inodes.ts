/**
 * Which inodes are in use, and what becomes of those that lost their last name. The content of an unlinked file lives as long as somebody has it open (or holds it);
 * an orphan row remembers it over a crash. What the kernel merely still knows (a lookup, a working directory) keeps its attributes: a ghost.
 *
 *   linked ──last name gone, open──▶ orphan ──last close──▶ removed (ghost while looked up) ──forgotten──▶ nothing
 *      └──────last name gone, not open─────────────────────────▲
 */
import { when, type Awaitable } from '../../base/async/awaitable.js';
import { asOperatingError, OperatingError } from '../../base/errors.js';
import { NumberMap } from '../../base/data/number-map.js';
import { pages } from '../../index/kv/pages.js';
import { changedInode, INODE_HAS_XATTRS, type InodeRow } from '../../index/schema/inode-row.js';
import { orphanKey, packableKey, symlinkKey, xattrRange } from '../../index/schema/tables.js';
import { encodeNumber } from '../../index/schema/work-rows.js';
import type { Background } from '../../base/async/background.js';
import type { MetadataTransaction } from '../transactions/metadata-transaction.js';
import { dropContent } from '../content/content.js';
import type { MetadataStore } from '../transactions/metadata-store.js';
import { LookupCounts } from './lookup-counts.js';
import { fileType, S_IFLNK } from '../api/modes.js';
import type { Ino } from '../api/namespace.js';
import { ActiveInode } from './active-inode.js';
import type { Unsaved } from './unsaved.js';

export class ActiveInodes {
  readonly #metadataStore: MetadataStore;
  readonly #epoch: number;
  readonly #activeInodes = new NumberMap<ActiveInode>();
  readonly #lookups = new LookupCounts();
  readonly #ghosts = new Map<Ino, InodeRow>();
  readonly #unsaved: Unsaved;
  readonly #background: Background;
  /** Without a name, and used by nobody, but the index did not take that they go: each waits for the next removal that it takes. */
  readonly #left = new Set<ActiveInode>();
  /** Inodes below this one the kernel may know from an earlier process, which counted their lookups. */
  #inheritedEnd = 0;

  constructor(metadataStore: MetadataStore, epoch: number, unsaved: Unsaved, background: Background) {
    this.#metadataStore = metadataStore;
    this.#epoch = epoch;
    this.#unsaved = unsaved;
    this.#background = background;
    metadataStore.onInode = (ino, row) => {
      const active = this.#activeInodes.get(ino);
      if (active !== undefined && row !== undefined) active.row = row;
    };
  }

  get(ino: Ino): ActiveInode | undefined {
    return this.#activeInodes.get(ino);
  }

  all(): ActiveInode[] {
    return [...this.#activeInodes.values()];
  }

  /** Inodes in use, of whatever kind: nothing may be left when the kernel has let go of everything. */
  get size(): number {
    return this.#activeInodes.size + this.#ghosts.size;
  }

  /** The kernel knows inodes that an earlier process told it of. @param ghosts those that are gone */
  inherit(ghosts: readonly InodeRow[]): void {
    this.#inheritedEnd = this.#metadataStore.counters.nextIno;
    for (const row of ghosts) this.#ghosts.set(row.ino, row);
  }

  /** For another process that takes the mount over. */
  ghosts(): InodeRow[] {
    return [...this.#ghosts.values()];
  }

  /** The kernel got attributes of this inode, and will tell when it forgets them. */
  remember(ino: Ino): void {
    this.#lookups.add(ino, 1);
  }

  /** True: the kernel knows this inode no more. */
  forget(ino: Ino, count: number, told: boolean): boolean {
    if (this.#lookups.add(ino, -count) > 0 || (!told && ino < this.#inheritedEnd)) return false;
    this.#ghosts.delete(ino);
    return true;
  }

  /** What is left of an inode that is gone, where the kernel still knows it. */
  ghost(ino: Ino): InodeRow | undefined {
    return this.#ghosts.get(ino);
  }

  changeGhost(row: InodeRow): void {
    if (this.#ghosts.has(row.ino)) this.#ghosts.set(row.ino, row);
  }

  /** The row of an inode, or what is left of it. @throws OperatingError ESTALE */
  row(ino: Ino): Awaitable<InodeRow> {
    return this.#activeInodes.get(ino)?.row ?? this.#metadataStore.cachedInode(ino) ?? this.#ghosts.get(ino) ?? this.#readRow(ino);
  }

  #readRow(ino: Ino): Awaitable<InodeRow> {
    return when(this.#metadataStore.inode(ino), (found) => {
      const row = found ?? this.#ghosts.get(ino);
      if (row === undefined) throw new OperatingError('ESTALE', `inode ${ino} is gone`);
      return row;
    });
  }

  /**
   * Runs `use` with the inode's node in the same turn in which it was found, made if need be; no commit can remove it before `use` took hold of it.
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
      if (row === undefined) throw new OperatingError('ESTALE', `inode ${ino} is gone`);
      return this.adopt(row);
    });
  }

  /** Keeps an inode as if it were open, until what this resolves to is called. @throws OperatingError ESTALE */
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

  /** The node of an inode that has none. Of one that is made: call it among the effects of its transaction. */
  adopt(row: InodeRow): ActiveInode {
    const active = new ActiveInode(row);
    this.#activeInodes.set(row.ino, active);
    return active;
  }

  /** The last name of an inode goes in this transaction. `row`: with no links left. */
  unlinked(change: MetadataTransaction, row: InodeRow): Awaitable<void> {
    if (!this.#activeInodes.has(row.ino)) return this.remove(change, row);
    change.putInode(row);
    change.tx.put(orphanKey(row.ino), encodeNumber(this.#epoch));
    change.onCommit(() => {
      // Whoever had it in use may have let go of it while this was on its way, and it had a name then.
      this.settleLater(this.#activeInodes.get(row.ino) ?? this.adopt(row));
    });
  }

  /** Takes out an orphan, with all that belongs to it. */
  removeOrphan(change: MetadataTransaction, row: InodeRow): Awaitable<void> {
    change.tx.delete(orphanKey(row.ino));
    return this.remove(change, row);
  }

  /** Takes an inode out, with all that belongs to it, that had a name up to now. */
  remove(change: MetadataTransaction, row: InodeRow): Awaitable<void> {
    const { ino } = row;
    if (row.allocatedBytes > 0) change.tx.delete(packableKey(ino));
    if (fileType(row.mode) === S_IFLNK) change.tx.delete(symlinkKey(ino));
    change.deleteInode(ino);
    change.count(-1, 0);
    change.onCommit(() => {
      if (ino < this.#inheritedEnd || this.#lookups.has(ino)) this.#ghosts.set(ino, changedInode(row, { links: 0 }));
      if (this.#left.size > 0) this.#removeNextLeft();
    });
    return when(dropContent(change, row), () => ((row.flags & INODE_HAS_XATTRS) === 0 ? undefined : removeXattrs(change, ino)));
  }

  /** Lets go of a node that nobody uses. An unlinked file goes for good. */
  settle(active: ActiveInode): Promise<void> | undefined {
    if (!active.idle || this.#activeInodes.get(active.ino) !== active) return undefined;
    if (active.row.links === 0) return this.#removeUnlinked(active);
    this.#drop(active);
    return undefined;
  }

  /** The same, for those who do not wait for it. */
  settleLater(active: ActiveInode): void {
    const settled = this.settle(active);
    if (settled !== undefined) this.#background.run(`end of inode ${active.ino}`, settled);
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
      // Damage stays: that is for a check.
      if (asOperatingError(error).code !== 'EIO') this.#left.add(active);
      throw error;
    }
  }

  /** One at a time: its removal brings the next. */
  #removeNextLeft(): void {
    const [active] = this.#left;
    if (active === undefined) return;
    this.#left.delete(active);
    this.settleLater(active);
  }
}

async function removeXattrs({ tx }: MetadataTransaction, ino: Ino): Promise<void> {
  for await (const rows of pages(tx, xattrRange(ino))) for (const { key } of rows) tx.delete(key);
}
