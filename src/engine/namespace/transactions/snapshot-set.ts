/**
 * The committed snapshots of a pool, in memory. Transactions ask it whether, and for which snapshot, they must save
 * what they replace.
 */
import { Buffer } from 'node:buffer';
import { LRUCache } from 'lru-cache';
import { partitionPoint } from '../../../base/data/sorted.js';
import { when, type Awaitable } from '../../../base/async/awaitable.js';
import { attempt } from '../../../base/data/bytes.js';
import type { IndexStore, Row } from '../../../metadata/index/api/index-store.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import { decodeInode, type InodeRow, hasName } from '../../../metadata/index/schema/inode-row.js';
import {
  decodeSavedRow,
  decodeSnapshot,
  decodeSnapshotTotals,
  parseChangeKey,
  savedRowKey,
  savedRowRange,
  snapshotTotalsKey,
  type SnapshotRow,
  type SnapshotTotals,
  parseSavedRowKey,
  SNAPSHOT_SLOTS,
} from '../../../metadata/index/schema/snapshot-rows.js';
import { inodeKey, parseNumberKey, tableRange, TABLES } from '../../../metadata/index/schema/tables.js';
import { holdsRow } from '../../../metadata/index/schema/traits.js';
import { versionLinkKey } from '../../../metadata/index/schema/version-rows.js';
import { CHANGE_STEP_ROWS } from '../../../base/limits.js';
import { VIEWED_CONTENTS_MAX, FILE_BYTES_MAX } from '../limits.js';

/** A snapshot that shows a content, and the size that the file has in it. */
export interface Viewer {
  readonly id: number;
  readonly size: number;
}

export class SnapshotSet {
  /** In order of their ids. */
  live: readonly SnapshotRow[] = [];
  /** The snapshots whose saved rows and ranges are still being released, in the same order. */
  deleted: readonly SnapshotRow[] = [];
  /** The id of the last live snapshot, or 0. No snapshot has an inode with this number or a higher one. */
  newestId = 0;
  totals: SnapshotTotals = { lastSlot: 0, savedBytes: 0 };
  /** Is called when a commit has saved inline data that is worth packing, with its key in the packer's queue. */
  onPackable: (key: Buffer, bytes: number) => void = () => undefined;
  /** Returns false if the disks have only the room left that deletions need. */
  indexHasRoom: () => boolean = () => true;
  /** See `Space.makeIndexRoom`. */
  makeIndexRoom: () => Promise<boolean> = async () => false;
  /**
   * The id of the first full snapshot. It needs the rows that are saved for all later ones, even for one whose own row
   * was lost.
   */
  #firstFullId = Infinity;
  /** Nothing is saved under a higher id. Rows may stay under the id of a snapshot that is gone. */
  #highestId = 0;
  /** These stay true until the set of snapshots changes. */
  readonly #viewers = new LRUCache<string, readonly Viewer[]>({ max: VIEWED_CONTENTS_MAX });

  constructor(private readonly index: Pick<IndexStore, 'get' | 'scan'>) {}

  /** Reads the rows, and returns a description of the damage if one cannot be read. */
  async load(): Promise<string | undefined> {
    let damage: string | undefined;
    const decoded = <T>(decode: () => T): T | undefined =>
      attempt(decode, ({ message }) => (damage = `a row of the snapshots cannot be read: ${message}`));
    const all: SnapshotRow[] = [];
    for await (const rows of pages(this.index, tableRange(TABLES.snapshot, CHANGE_STEP_ROWS))) {
      for (const row of rows) {
        // Repairs must go on saving rows for a snapshot whose own row is damaged.
        const snapshot = decoded(() => decodeSnapshot(row)) ?? decoded(() => unknownSnapshot(parseNumberKey(row.key)));
        if (snapshot !== undefined) all.push(snapshot);
      }
    }
    const [last] = await this.index.scan({ ...tableRange(TABLES.change, 1), reverse: true });
    if (last !== undefined) this.#highestId = attempt(() => parseChangeKey(last.key).id) ?? Infinity;
    this.#replaceAll(all);
    const value = await this.index.get(snapshotTotalsKey());
    if (value !== undefined) this.totals = decoded(() => decodeSnapshotTotals(value)) ?? this.totals;
    return damage;
  }

  /** Records a committed row; undefined removes it. */
  set(id: number, row: SnapshotRow | undefined): void {
    const others = [...this.live, ...this.deleted].filter((each) => each.id !== id);
    this.#replaceAll(row === undefined ? others : [...others, row]);
  }

  #replaceAll(all: SnapshotRow[]): void {
    all.sort((a, b) => a.id - b.id);
    this.live = all.filter(({ deleted }) => !deleted);
    this.deleted = all.filter(({ deleted }) => deleted);
    this.newestId = this.live.at(-1)?.id ?? 0;
    this.#highestId = Math.max(this.#highestId, all.at(-1)?.id ?? 0);
    this.#firstFullId = this.live.find(({ full }) => full)?.id ?? Infinity;
    this.#viewers.clear();
  }

  /** Returns true if a row must be kept for the live snapshot `id`. For the id 0, none must. */
  holds(id: number, key: Uint8Array): boolean {
    return id > 0 && holdsRow({ id, full: id >= this.#firstFullId }, key);
  }

  /**
   * True if no later snapshot than the newest has left anything. What the newest has saved is then found without a
   * scan.
   */
  get newestIsLast(): boolean {
    return this.newestId === this.#highestId;
  }

  /**
   * Returns true if a row is saved for the newest snapshot. One that was saved for a later snapshot, now deleted,
   * serves it too.
   */
  hasSaved(key: Uint8Array): Awaitable<boolean> {
    const { index, newestId } = this;
    if (this.newestIsLast) return when(index.get(savedRowKey(key, newestId)), (value) => value !== undefined);
    return when(index.scan(savedRowRange(key, newestId, 1)), (rows) => rows.length > 0);
  }

  freeSlotAfter(last: number): number {
    const used = new Set(this.live.map(({ slot }) => slot));
    let slot = last;
    do slot = (slot % (SNAPSHOT_SLOTS - 1)) + 1;
    while (used.has(slot));
    return slot;
  }

  /** Returns the id of the last live snapshot up to `id`, or 0. */
  upTo(id: number): number {
    const count = partitionPoint(this.live.length, (at) => (this.live[at]?.id ?? Infinity) <= id);
    return this.live[count - 1]?.id ?? 0;
  }

  /** Returns the id of the first live snapshot after `id`, or Infinity. */
  after(id: number): number {
    return this.live.find((each) => each.id > id)?.id ?? Infinity;
  }

  /**
   * Returns the snapshots for which bytes of a content are saved, newest first. A byte belongs to the newest snapshot
   * that shows it, so each snapshot in the list has a larger size than the one before it. The caller holds the lock of
   * the `MetadataStore`.
   * @param below only snapshots with lower ids count
   */
  async viewersOf(
    { ino, generation }: Pick<InodeRow, 'ino' | 'generation'>,
    below = Infinity,
  ): Promise<readonly Viewer[]> {
    const name = `${ino}/${generation}/${below}`;
    const known = this.#viewers.get(name);
    if (known !== undefined) return known;
    const key = inodeKey(ino);
    const states: { id: number; value: Buffer | undefined }[] = [];
    for await (const rows of pages(this.index, savedRowRange(key, 0, CHANGE_STEP_ROWS))) {
      states.push(...rows.map(savedInode));
    }
    states.push({ id: Infinity, value: await this.index.get(key) });
    const viewers: Viewer[] = [];
    for (const [at, { id: last, value }] of [...states.entries()].reverse()) {
      // Each state is that of the snapshots after the previous state's id, up to its own.
      const id = this.upTo(Math.min(last, below - 1));
      if (value === undefined || id <= Math.max(ino, states[at - 1]?.id ?? 0)) continue;
      const size = await sizeShown(ino, generation, value, () => this.#isVersion(ino, id));
      if (size > (viewers.at(-1)?.size ?? 0)) viewers.push({ id, size });
    }
    this.#viewers.set(name, viewers);
    return viewers;
  }

  /** Returns true if the snapshot holds the inode as an older version. The other hidden inodes are parts of uploads. */
  async #isVersion(ino: number, id: number): Promise<boolean> {
    const key = versionLinkKey(ino);
    if (!this.holds(id, key)) return false;
    const [saved] = await this.index.scan(savedRowRange(key, id, 1));
    return (saved === undefined ? await this.index.get(key) : decodeSavedRow(saved).value) !== undefined;
  }
}

/** A damaged row gets a value that is no inode. */
function savedInode(row: Row): { id: number; value: Buffer | undefined } {
  return attempt(() => decodeSavedRow(row)) ?? { id: parseSavedRowKey(row.key).id, value: Buffer.alloc(0) };
}

/**
 * Returns how much of a content an inode row shows. A damaged row may show all, and must not keep the file from being
 * changed.
 */
async function sizeShown(
  ino: number,
  generation: number,
  value: Buffer,
  isVersion: () => Promise<boolean>,
): Promise<number> {
  const row = attempt(() => decodeInode(ino, value));
  const isShown = row && row.links > 0 && row.generation === generation && (hasName(row) || (await attempt(isVersion)));
  if (row === undefined || isShown === undefined) return FILE_BYTES_MAX;
  return isShown ? row.size : 0;
}

/** Stands for a snapshot whose row is damaged or lost. */
export function unknownSnapshot(id: number): SnapshotRow {
  return {
    id,
    slot: 0,
    name: `recovered-${id}`,
    created: { seconds: 0, nanoseconds: 0 },
    heldUntilSeconds: 0,
    scheduled: false,
    deleted: false,
    full: false,
  };
}
