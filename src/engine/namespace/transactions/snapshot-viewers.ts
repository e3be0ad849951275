/**
 * Finds the snapshots that show the content of a file, and for which its bytes must therefore be saved. The answers
 * stay true until a snapshot is taken, deleted or purged. When in doubt, a snapshot counts as showing the file.
 */
import type { Buffer } from 'node:buffer';
import { LRUCache } from 'lru-cache';
import { tryDecode } from '../../../base/data/bytes.js';
import { partitionPoint } from '../../../base/data/sorted.js';
import { decodeOrder } from '../../../metadata/index/schema/dirent-row.js';
import { decodeInode, hasName, type InodeRow, ROOT_INO } from '../../../metadata/index/schema/inode-row.js';
import type { SnapshotRow } from '../../../metadata/index/schema/snapshot-rows.js';
import { inodeKey, orderKey } from '../../../metadata/index/schema/tables.js';
import { versionLinkKey } from '../../../metadata/index/schema/version-rows.js';
import { DIRECTORY_DEPTH_MAX, FILE_BYTES_MAX } from '../limits.js';
import type { States, Timeline } from './timeline.js';

/**
 * The earlier sizes of files that are remembered with the snapshots that show them. They take up to 20 MiB, and suffice
 * for 250 files that change in each of 1,000 snapshots.
 */
const CACHED_VIEWS_MAX = 256 * 1024;
/** The directories for which it is remembered which snapshots leave their entries out. */
const VIEWED_DIRECTORIES_MAX = 4096;

type Content = Pick<InodeRow, 'ino' | 'generation'>;

/** A snapshot that shows a content, and the size that the file has in it. */
export interface Viewer {
  readonly id: number;
  readonly size: number;
}

/** Consecutive snapshots, from `firstId` to `id`, that show a content with one size. */
interface View extends Viewer {
  readonly firstId: number;
  /** The position of the nearest older view with a larger size, or -1. */
  readonly larger: number;
}

/** The views of one inode's contents by generation, oldest first, and those of its damaged rows under `ANY`. */
type InodeViews = ReadonlyMap<number, readonly View[]>;

const ANY = -1;
/** A list or a map takes about as much memory as this many views. */
const LIST_VIEWS = 3;

/** Appends a view. All appends to a list take linear time together. */
function addView(views: View[], sequence: readonly SnapshotRow[], size: number): void {
  const firstId = sequence[0]?.id ?? 0;
  const id = sequence.at(-1)?.id ?? 0;
  let larger = views.length - 1;
  for (let older = views[larger]; older !== undefined && older.size <= size; older = views[larger]) {
    larger = older.larger;
  }
  views.push({ id, size, firstId, larger });
}

function countViews(ofInode: InodeViews): number {
  return [...ofInode.values()].reduce((sum, views) => sum + views.length + LIST_VIEWS, LIST_VIEWS);
}

export class SnapshotViewers {
  /** A count of what snapshots keep asks about the same inode once for each of them. */
  readonly #views = new LRUCache<number, InodeViews>({ maxSize: CACHED_VIEWS_MAX, sizeCalculation: countViews });
  /** For each directory, the snapshots that leave its entries out. */
  readonly #emptied = new LRUCache<number, States>({ max: VIEWED_DIRECTORIES_MAX });

  constructor(private readonly timeline: Timeline) {}

  /**
   * Returns the snapshots for which bytes of a content are saved, newest first. A byte belongs to the newest snapshot
   * that shows it, so each snapshot in the list has a larger size than the one before it.
   * @param below only snapshots with lower ids count
   * @param ignored snapshots that do not count either
   */
  async of({ ino, generation }: Content, below = Infinity, ignored: States = 0n): Promise<readonly Viewer[]> {
    const ofInode = this.#views.get(ino) ?? (await this.#readViews(ino));
    const views = ofInode.get(generation) ?? ofInode.get(ANY) ?? [];
    const viewers: Viewer[] = [];
    const lastUpTo = (id: number): number => partitionPoint(views.length, (at) => (views[at]?.firstId ?? id) <= id) - 1;
    let at = lastUpTo(below - 1);
    for (let view = views[at]; view !== undefined; view = views[at]) {
      const id = view.id < below && ignored === 0n ? view.id : this.#newestUpTo(Math.min(view.id, below - 1), ignored);
      if (id < view.firstId) {
        at = lastUpTo(id);
        continue;
      }
      if (view.size > (viewers.at(-1)?.size ?? 0)) viewers.push({ id, size: view.size });
      at = view.larger;
    }
    return viewers;
  }

  /** Returns the id of the last snapshot up to `id` that is not ignored, or 0. */
  #newestUpTo(id: number, ignored: States): number {
    const { timeline } = this;
    return timeline.newestIn(timeline.upTo(id) & ~ignored)?.id ?? 0;
  }

  async #readViews(ino: number): Promise<InodeViews> {
    const { timeline } = this;
    const ofInode = new Map<number, View[]>();
    for (const { states, value } of await timeline.history(inodeKey(ino))) {
      if (value === undefined || (states & ~timeline.live) === 0n) continue;
      const shown = await this.#shown(ino, value, states);
      const own = ofInode.get(shown.generation) ?? [...(ofInode.get(ANY) ?? [])];
      ofInode.set(shown.generation, own);
      const lists = shown.generation === ANY ? [...ofInode.values()] : [own];
      for (const sequence of timeline.sequencesIn(shown.states)) {
        for (const views of lists) addView(views, sequence, shown.size);
      }
    }
    this.#views.set(ino, ofInode);
    return ofInode;
  }

  /**
   * Returns which content an inode row shows, how much of it, and in which of its states. A damaged row may show all of
   * any content, and must not keep the file from being changed.
   */
  async #shown(
    ino: number,
    value: Buffer,
    states: States,
  ): Promise<{ generation: number; size: number; states: States }> {
    const row = tryDecode(() => decodeInode(ino, value));
    if (row === undefined) return { generation: ANY, size: FILE_BYTES_MAX, states };
    const { generation, size } = row;
    if (row.links === 0) return { generation, size: 0, states };
    const showing = hasName(row) ? ~(await this.#excluding(row)) : await this.#havingVersion(ino);
    return { generation, size, states: states & showing };
  }

  /** Returns the states that hold the inode as an older version. The other hidden inodes are parts of uploads. */
  async #havingVersion(ino: number): Promise<States> {
    const versions = await this.timeline.history(versionLinkKey(ino));
    return versions.reduce((all, { states, value }) => (value === undefined ? all : all | states), 0n);
  }

  /** Returns the snapshots in which the only name of a file is left out. Of several names, the row knows only one. */
  async #excluding({ ino, links, parent, cookie }: InodeRow): Promise<States> {
    if (!this.timeline.hasExclusions || links > 1 || cookie === 0) return 0n;
    const emptied = await this.#emptying(parent, 0);
    if (emptied === 0n) return 0n;
    let named = 0n;
    for (const { states, value } of await this.timeline.history(orderKey(parent, cookie))) {
      const order = value && tryDecode(() => decodeOrder(value));
      if (order?.ino === ino) named |= states;
    }
    return emptied & named;
  }

  /**
   * Returns the snapshots in which a directory is excluded, or lies below an excluded one.
   * @param wanted the states that matter. Two directories may each have been above the other.
   */
  async #emptying(directory: number, depth: number, wanted = this.timeline.all): Promise<States> {
    const { timeline } = this;
    const known = this.#emptied.get(directory);
    if (known !== undefined) return known & wanted;
    if (directory === ROOT_INO || depth > DIRECTORY_DEPTH_MAX) return 0n;
    const parents = new Map<number, States>();
    for (const { states, value } of await timeline.history(inodeKey(directory))) {
      const parent = value && tryDecode(() => decodeInode(directory, value).parent);
      if (parent === undefined || (states & wanted) === 0n) continue;
      parents.set(parent, (parents.get(parent) ?? 0n) | (states & wanted));
    }
    let emptied = timeline.excluding(directory) & wanted;
    for (const [parent, states] of parents) emptied |= await this.#emptying(parent, depth + 1, states);
    if (wanted === timeline.all) this.#emptied.set(directory, emptied);
    return emptied;
  }
}
