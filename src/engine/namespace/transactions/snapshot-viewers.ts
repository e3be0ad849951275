/**
 * Finds the snapshots that show the content of a file, and for which its bytes must therefore be saved. The answers
 * stay true until a snapshot is taken, deleted or purged. When in doubt, a snapshot counts as showing the file.
 */
import type { Buffer } from 'node:buffer';
import { LRUCache } from 'lru-cache';
import { tryDecode } from '../../../base/data/bytes.js';
import { decodeOrder } from '../../../metadata/index/schema/dirent-row.js';
import { decodeInode, hasName, type InodeRow, ROOT_INO } from '../../../metadata/index/schema/inode-row.js';
import { inodeKey, orderKey } from '../../../metadata/index/schema/tables.js';
import { versionLinkKey } from '../../../metadata/index/schema/version-rows.js';
import { DIRECTORY_DEPTH_MAX, FILE_BYTES_MAX, VIEWED_CONTENTS_MAX } from '../limits.js';
import type { States, Timeline } from './timeline.js';

type Content = Pick<InodeRow, 'ino' | 'generation'>;

/** A snapshot that shows a content, and the size that the file has in it. */
export interface Viewer {
  readonly id: number;
  readonly size: number;
}

export class SnapshotViewers {
  readonly #viewers = new LRUCache<string, readonly Viewer[]>({ max: VIEWED_CONTENTS_MAX });
  /** For each directory, the snapshots that leave its entries out. */
  readonly #emptied = new LRUCache<number, States>({ max: VIEWED_CONTENTS_MAX });

  constructor(private readonly timeline: Timeline) {}

  /**
   * Returns the snapshots for which bytes of a content are saved, newest first. A byte belongs to the newest snapshot
   * that shows it, so each snapshot in the list has a larger size than the one before it.
   * @param below only snapshots with lower ids count
   * @param ignored snapshots that do not count either
   */
  async of(content: Content, below = Infinity, ignored: States = 0n): Promise<readonly Viewer[]> {
    const { timeline } = this;
    const name = `${content.ino}/${content.generation}/${below}/${ignored.toString(32)}`;
    const known = this.#viewers.get(name);
    if (known !== undefined) return known;
    const counted = timeline.upTo(below - 1) & ~timeline.live & ~ignored;
    const versions = await timeline.history(inodeKey(content.ino));
    const viewers: Viewer[] = [];
    for (const { states, value } of versions.reverse()) {
      if (value === undefined || (states & counted) === 0n) continue;
      const shown = await this.#shown(content, value, states & counted);
      const newest = timeline.newestIn(shown.states);
      const isLarger = shown.size > (viewers.at(-1)?.size ?? 0);
      if (newest !== undefined && isLarger) viewers.push({ id: newest.id, size: shown.size });
    }
    this.#viewers.set(name, viewers);
    return viewers;
  }

  /**
   * Returns how much of a content an inode row shows, and in which of its states. A damaged row may show all, and must
   * not keep the file from being changed.
   */
  async #shown({ ino, generation }: Content, value: Buffer, states: States): Promise<{ size: number; states: States }> {
    const row = tryDecode(() => decodeInode(ino, value));
    if (row === undefined) return { size: FILE_BYTES_MAX, states };
    if (row.links === 0 || row.generation !== generation) return { size: 0, states };
    const showing = hasName(row) ? ~(await this.#excluding(row)) : await this.#havingVersion(ino);
    return { size: row.size, states: states & showing };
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
