/**
 * Shows a mirror as it was, while received changes are applied to its live rows. The files keep their inode numbers,
 * and are read from the snapshot `receipt.before`.
 *
 * The kernel must show no mixture either. Each transaction of the change makes it drop what that has outdated, and it
 * may not cache what it gets from here. At the flip it therefore holds only what both states share, except for listings
 * and the ctimes of files, which it always caches. It drops a listing when the directory's mtime changes, and `outdate`
 * drops the rest.
 *
 * A received change never alters the content of an inode. A file that still has its live inode is therefore opened as
 * usual, and keeps its content like any deleted file. Only one that is already gone gets a handle from here, which
 * works for as long as the snapshot exists.
 */
import { LRUCache } from 'lru-cache';
import { when, type Awaitable } from '../../../base/async/awaitable.js';
import type { Clock } from '../../../base/async/clock.js';
import { refuse } from '../../../base/errors.js';
import { CHANGE_STEP_ROWS } from '../../../base/limits.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import { ROOT_INO } from '../../../metadata/index/schema/inode-row.js';
import { hasCustomerKey } from '../../../metadata/index/schema/object-rows.js';
import {
  changeRange,
  parseChangeKey,
  parseSavedRowKey,
  savedRowRange,
} from '../../../metadata/index/schema/snapshot-rows.js';
import { inodeKey, parseNumberKey, TABLES } from '../../../metadata/index/schema/tables.js';
import { isDirectory, isRegular } from '../../namespace/api/modes.js';
import type { Attributes, DirectoryEntry, OpenHandle, Ino } from '../../namespace/api/namespace.js';
import { needsCustomerKey } from '../../namespace/api/object-store.js';
import type { Snapshot } from '../../namespace/api/snapshots.js';
import type { Files, TakenOverFile } from '../../namespace/files/files.js';
import type { ActiveInodes } from '../../namespace/inodes/active-inodes.js';
import { DIRECTORY_DEPTH_MAX, MIRROR_MEMBERS_MAX } from '../../namespace/limits.js';
import type { ObjectChanges } from '../../objects/object-changes.js';
import { SavedState } from './saved-state.js';
import { SnapshotFiles, type SnapshotFilesOptions } from './snapshot-tree.js';

export interface OldStateOptions extends SnapshotFilesOptions {
  readonly clock: Pick<Clock, 'yield'>;
  readonly activeInodes: ActiveInodes;
  readonly files: Pick<Files, 'reserveHandle' | 'releaseReserved'>;
  readonly changes: ObjectChanges;
}

/** The files of a mirror in one snapshot. Like `Namespace`, it counts the lookups. */
export class OldTree {
  readonly files: SnapshotFiles;
  readonly #state: SavedState;
  /** Says which inodes are in the mirror. That never changes, because the snapshot does not. */
  readonly #members = new LRUCache<Ino, boolean>({ max: MIRROR_MEMBERS_MAX });

  constructor(
    private readonly options: OldStateOptions,
    readonly top: Ino,
    readonly snapshot: Snapshot,
  ) {
    this.files = new SnapshotFiles(options, snapshot);
    this.#state = new SavedState(options.metadataStore.index, snapshot, options.clock);
  }

  has(ino: Ino): Awaitable<boolean> {
    return ino === this.top || (ino < this.snapshot.id && (this.#members.get(ino) ?? this.#climb(ino)));
  }

  async #climb(ino: Ino): Promise<boolean> {
    const passed: Ino[] = [];
    let found: boolean | undefined;
    for (let at: Ino | undefined = ino; found === undefined; found = at === this.top || this.#members.get(at)) {
      passed.push(at);
      at = at === ROOT_INO || passed.length > DIRECTORY_DEPTH_MAX ? undefined : (await this.#state.inode(at))?.parent;
      if (at === undefined) break;
    }
    for (const each of passed) this.#members.set(each, found ?? false);
    return found ?? false;
  }

  async getattr(ino: Ino): Promise<Attributes> {
    return provisional(await this.files.getattr(ino));
  }

  async lookup(parent: Ino, name: string): Promise<Attributes | undefined> {
    const found = await this.files.lookup(parent, name);
    if (found !== undefined) this.#given(found.ino);
    return found && provisional(found);
  }

  readdir(ino: Ino, offset: number, plus: boolean, room: (entry: DirectoryEntry) => boolean): Promise<void> {
    return this.files.readdir(ino, offset, plus, (entry) => {
      const taken = room({ ...entry, attributes: entry.attributes && provisional(entry.attributes) });
      if (taken && entry.attributes !== undefined) this.#given(entry.ino);
      return taken;
    });
  }

  /** The row of a file with several names may lead to one outside the mirror, or to none. */
  #given(ino: Ino): void {
    this.#members.set(ino, true);
    this.options.activeInodes.remember(ino);
  }

  /** @throws OperatingError ESTALE, EISDIR, EINVAL, ENOKEY */
  async checkOpen(ino: Ino): Promise<void> {
    const row = (await this.#state.inode(ino)) ?? refuse('ESTALE', 'the file does not exist any more');
    if (!isRegular(row.mode)) refuse(isDirectory(row.mode) ? 'EISDIR' : 'EINVAL', 'the file is not a regular file');
    if (hasCustomerKey(row)) throw needsCustomerKey();
  }
}

const provisional = (attributes: Attributes): Attributes => ({ ...attributes, provisional: true });

export class OldState {
  #tree: OldTree | undefined;
  /** The open files that only a snapshot has. The limit of open files bounds them. */
  readonly #open = new Map<Ino, { readonly files: SnapshotFiles; readonly handles: Set<OpenHandle> }>();
  /** False if the kernel has got nothing from an old state since the last `outdate`. */
  #wasShown: boolean;

  /** @param isTakeover an earlier daemon may have shown an old state to the same kernel */
  constructor(
    private readonly options: OldStateOptions,
    isTakeover: boolean,
  ) {
    this.#wasShown = isTakeover;
  }

  /**
   * The old state of the mirror that is changing. If its snapshot is missing, which `check` reports, only the live rows
   * are left.
   */
  get tree(): OldTree | undefined {
    const { mirrors, snapshots } = this.options.metadataStore;
    const { changing } = mirrors;
    if (changing === undefined) {
      this.#tree = undefined;
      return this.#tree;
    }
    if (this.#tree?.top === changing.directory && this.#tree.snapshot.id === changing.receipt?.before) {
      return this.#tree;
    }
    const snapshot = snapshots.live.find(({ id }) => id === changing.receipt?.before);
    this.#tree = snapshot && new OldTree(this.options, changing.directory, snapshot);
    return this.#tree;
  }

  /** Returns the old state if an inode is to be read from that. */
  treeOf(ino: Ino): Awaitable<OldTree | undefined> {
    const { tree } = this;
    if (tree === undefined) return undefined;
    return when(tree.has(ino), (isMember) => {
      if (tree !== this.tree) return this.treeOf(ino);
      this.#wasShown ||= isMember;
      return isMember ? tree : undefined;
    });
  }

  /** Returns the snapshot of an open file that has no live inode. */
  filesOf(ino: Ino): SnapshotFiles | undefined {
    return this.#open.get(ino)?.files;
  }

  /** Opens a file whose live inode is gone. @throws OperatingError ENFILE, and as `OldTree.checkOpen` does */
  async open(tree: OldTree, ino: Ino): Promise<OpenHandle> {
    await tree.checkOpen(ino);
    return this.#opened(ino, tree.files, this.options.files.reserveHandle());
  }

  #opened(ino: Ino, files: SnapshotFiles, handle: OpenHandle): OpenHandle {
    this.#open.set(ino, { files, handles: (this.#open.get(ino)?.handles ?? new Set<OpenHandle>()).add(handle) });
    return handle;
  }

  release(ino: Ino, handle: OpenHandle): void {
    const handles = this.#open.get(ino)?.handles;
    if (handles?.has(handle) !== true) refuse('EBADF', `handle ${handle} is not open on inode ${ino}`);
    handles.delete(handle);
    this.options.files.releaseReserved();
    if (handles.size === 0) this.#open.delete(ino);
  }

  /**
   * Reopens the files that an earlier daemon read from an old state. The last snapshot that has such a file has its
   * only content.
   */
  async inherit(files: readonly TakenOverFile[]): Promise<void> {
    const { metadataStore, activeInodes } = this.options;
    if (!metadataStore.features.has('replicas')) return;
    for (const { ino, handle, writes } of files) {
      if (writes || activeInodes.get(ino) !== undefined) continue;
      const [last] = await metadataStore.index.scan({ ...savedRowRange(inodeKey(ino), 0, 1), reverse: true });
      const id = last && metadataStore.snapshots.upTo(parseSavedRowKey(last.key).id);
      const snapshot = metadataStore.snapshots.live.find((each) => each.id === id);
      if (snapshot !== undefined) {
        this.#opened(ino, new SnapshotFiles(this.options, snapshot), this.options.files.reserveHandle(handle));
      }
    }
  }

  /**
   * Makes the kernel drop what it may have kept of an old state. It follows the flip, while the snapshot `before` still
   * exists.
   * @throws OperatingError EBUSY while the mount cannot be notified; EIO
   */
  async outdate(before: number): Promise<void> {
    const { metadataStore, activeInodes, changes, clock } = this.options;
    if (!this.#wasShown) return;
    for await (const rows of pages(metadataStore.index, changeRange(before, Infinity, CHANGE_STEP_ROWS), clock)) {
      const keys = rows.map(({ key }) => parseChangeKey(key).key).filter((key) => key[0] === TABLES.inode);
      const inodes = [];
      for (const ino of keys.map(parseNumberKey)) {
        if (activeInodes.isLookedUp(ino)) {
          inodes.push({ ino, isDirectory: isDirectory((await metadataStore.inode(ino))?.mode ?? 0) });
        }
      }
      if (inodes.length > 0) await changes.outdate({ names: [], inodes });
    }
    this.#wasShown = this.tree !== undefined;
  }
}
