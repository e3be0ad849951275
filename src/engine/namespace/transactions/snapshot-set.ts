/**
 * The committed snapshots of a pool, in memory. Transactions ask it whether, and for which snapshot, they must save
 * what they replace.
 */
import type { Buffer } from 'node:buffer';
import { partitionPoint } from '../../../base/data/sorted.js';
import { when, type Awaitable } from '../../../base/async/awaitable.js';
import { tryDecode } from '../../../base/data/bytes.js';
import type { IndexStore } from '../../../metadata/index/api/index-store.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import type { InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { decodePurge, excludedDirectories, type PurgeRow } from '../../../metadata/index/schema/purge-rows.js';
import {
  decodeSnapshot,
  decodeSnapshotTotals,
  parseChangeKey,
  savedRowKey,
  savedRowRange,
  snapshotTotalsKey,
  type SnapshotRow,
  type SnapshotTotals,
  SNAPSHOT_SLOTS,
} from '../../../metadata/index/schema/snapshot-rows.js';
import { parseNumberKey, tableRange, TABLES } from '../../../metadata/index/schema/tables.js';
import { holdsRow } from '../../../metadata/index/schema/traits.js';
import { CHANGE_STEP_ROWS } from '../../../base/limits.js';
import { SnapshotViewers, type Viewer } from './snapshot-viewers.js';
import { Timeline } from './timeline.js';

export class SnapshotSet {
  /** In order of their ids. */
  live: readonly SnapshotRow[] = [];
  /** The snapshots whose saved rows and ranges are still being released, in the same order. */
  deleted: readonly SnapshotRow[] = [];
  /**
   * The ids of the snapshots that may have saved ranges of files which they do not show: deleted ones, and those of a
   * purge that has not completed.
   */
  releasing: readonly number[] = [];
  /** In order of their ids. */
  purges: readonly PurgeRow[] = [];
  /** The directories whose contents new snapshots leave out. Some may have been deleted. */
  marked: ReadonlySet<number> = new Set();
  /** The id of the last live snapshot, or 0. No snapshot has an inode with this number or a higher one. */
  newestId = 0;
  totals: SnapshotTotals = { lastSlot: 0, savedBytes: 0 };
  /** Is called when a commit has saved inline data that is worth packing, with its key in the packer's queue. */
  onPackable: (key: Buffer, bytes: number) => void = () => undefined;
  /** Returns false if the disks have only the room left that deletions need. */
  indexHasRoom: () => boolean = () => true;
  /** See `PoolSpace.makeIndexRoom`. */
  makeIndexRoom: () => Promise<boolean> = async () => false;
  /**
   * The id of the first full snapshot. It needs the rows that are saved for all later ones, even for one whose own row
   * was lost.
   */
  #firstFullId = Infinity;
  /** Nothing is saved under a higher id. Rows may stay under the id of a snapshot that is gone. */
  #highestId = 0;
  #viewers: SnapshotViewers | undefined;

  constructor(private readonly index: Pick<IndexStore, 'get' | 'scan'>) {}

  /** Reads the rows, and returns a description of the damage if one cannot be read. */
  async load(): Promise<string | undefined> {
    let damage: string | undefined;
    const decoded = <T>(decode: () => T): T | undefined =>
      tryDecode(decode, ({ message }) => (damage = `a row of the snapshots cannot be read: ${message}`));
    const all: SnapshotRow[] = [];
    for await (const rows of pages(this.index, tableRange(TABLES.snapshot, CHANGE_STEP_ROWS))) {
      for (const row of rows) {
        // Repairs must go on saving rows for a snapshot whose own row is damaged.
        const snapshot = decoded(() => decodeSnapshot(row)) ?? decoded(() => unknownSnapshot(parseNumberKey(row.key)));
        if (snapshot !== undefined) all.push(snapshot);
      }
    }
    const [last] = await this.index.scan({ ...tableRange(TABLES.change, 1), reverse: true });
    if (last !== undefined) this.#highestId = tryDecode(() => parseChangeKey(last.key).id) ?? Infinity;
    this.#replaceAll(all);
    for await (const rows of pages(this.index, tableRange(TABLES.purge, CHANGE_STEP_ROWS))) {
      for (const row of rows) {
        const purge = tryDecode(() => decodePurge(row)) ?? tryDecode(() => this.unknownPurge(parseNumberKey(row.key)));
        if (purge !== undefined) this.setPurge(purge.id, purge);
      }
    }
    this.marked = new Set(await excludedDirectories(this.index));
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
    this.#findReleasing();
    this.forgetViewers();
  }

  /** Records a committed row of a purge; undefined removes it. */
  setPurge(id: number, row: PurgeRow | undefined): void {
    const others = this.purges.filter((each) => each.id !== id);
    this.purges = row === undefined ? others : [...others, row].sort((a, b) => a.id - b.id);
    this.#findReleasing();
  }

  get runningPurge(): PurgeRow | undefined {
    return this.purges.find(({ phase }) => phase === 'running');
  }

  /** Returns the purges that have changed a snapshot, or are changing it. */
  purgesOf(id: number): PurgeRow[] {
    return this.purges.filter(({ snapshots }) => snapshots.includes(id));
  }

  /**
   * Stands for a purge whose row is damaged. It may have changed any older snapshot, and runs once more to release
   * their data.
   */
  unknownPurge(id: number): PurgeRow {
    const snapshots = this.live.map((each) => each.id).filter((each) => each < id);
    return { id, phase: 'running', atSeconds: 0, path: [], snapshots, directories: [] };
  }

  #findReleasing(): void {
    const purged = this.purges.flatMap(({ phase, snapshots }) => (phase === 'done' ? [] : snapshots));
    const ids = new Set([...this.deleted.map(({ id }) => id), ...purged]);
    this.releasing = [...ids].sort((a, b) => a - b);
  }

  /** Follows each commit that changes what a snapshot shows. */
  forgetViewers(): void {
    this.#viewers = undefined;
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

  /** See `SnapshotViewers.of`. The caller holds the lock of the `MetadataStore`. */
  viewersOf(content: Pick<InodeRow, 'ino' | 'generation'>, below = Infinity): Promise<readonly Viewer[]> {
    this.#viewers ??= new SnapshotViewers(new Timeline(this.index, this.live));
    return this.#viewers.of(content, below);
  }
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
