/**
 * Reads a row as it is in all snapshots and in the live tree at once. The cost follows the number of times that the row
 * has changed, and not the number of snapshots.
 *
 * The live row is read before the saved ones. A commit in between saves the row that it replaces, so the snapshots'
 * values are right without a lock. The list of snapshots must stay true meanwhile.
 */
import type { Buffer } from 'node:buffer';
import { tryDecode } from '../../../base/data/bytes.js';
import { partitionPoint } from '../../../base/data/sorted.js';
import { CHANGE_STEP_ROWS } from '../../../base/limits.js';
import type { IndexStore, IndexRange, Row } from '../../../metadata/index/api/index-store.js';
import { compareKeys, keyAfter, KeyReader } from '../../../metadata/index/kv/keys.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import {
  decodeSavedRow,
  parseSavedRowKey,
  savedRowKey,
  savedRowRange,
  type SavedRow,
  type SnapshotRow,
} from '../../../metadata/index/schema/snapshot-rows.js';
import { findTableTraits } from '../../../metadata/index/schema/traits.js';

/** A set of states of the tree. Bit n stands for the nth snapshot, and the bit after the last for the live tree. */
export type States = bigint;

/** The value that a row has in consecutive states. */
export interface RowVersion {
  /** Empty for a row that was saved for a deleted snapshot, and is about to be released. */
  readonly states: States;
  /** Undefined if the row does not exist in them. */
  readonly value: Buffer | undefined;
  /** The id under which the value is saved, or Infinity for the live row. */
  readonly savedFor: number;
}

/** The values that one row has in the snapshots and in the live tree. */
export interface RowHistory {
  readonly key: Buffer;
  /** Oldest first. The last is the live row. */
  readonly versions: readonly RowVersion[];
}

/** A damaged row gets a value that no decoder accepts. */
function savedOrDamaged(row: Row): SavedRow {
  return tryDecode(() => decodeSavedRow(row)) ?? { ...parseSavedRowKey(row.key), value: row.value.subarray(0, 0) };
}

export class Timeline {
  /** The live tree alone. */
  readonly live: States;
  readonly all: States;
  /** The states that hold all saved tables. Every snapshot after a full one does. */
  readonly #full: States;
  /** For each directory that a snapshot leaves empty, all snapshots that do. */
  readonly #excluding = new Map<number, States>();

  /** @param snapshots all that are not deleted, in order */
  constructor(
    readonly source: Pick<IndexStore, 'get' | 'scan'>,
    readonly snapshots: readonly SnapshotRow[],
  ) {
    this.live = 1n << BigInt(snapshots.length);
    this.all = 2n * this.live - 1n;
    const firstFull = snapshots.find(({ full }) => full);
    this.#full = firstFull === undefined ? this.live : this.all & ~this.upTo(firstFull.id - 1);
    for (const { id, excluded = [] } of snapshots) {
      for (const directory of excluded) this.#excluding.set(directory, this.excluding(directory) | this.of(id));
    }
  }

  /** Returns the snapshots with this id or a lower one. Infinity adds the live tree. */
  upTo(id: number): States {
    if (id === Infinity) return this.all;
    const count = partitionPoint(this.snapshots.length, (at) => (this.snapshots[at]?.id ?? Infinity) <= id);
    return (1n << BigInt(count)) - 1n;
  }

  /** Returns the set of one snapshot, which is empty if there is none with this id. */
  of(id: number): States {
    return this.upTo(id) & ~this.upTo(id - 1);
  }

  /** Returns the snapshots in a set, oldest first. */
  snapshotsIn(states: States): SnapshotRow[] {
    return this.sequencesIn(states).flat();
  }

  /** Returns the sequences of consecutive snapshots in a set, oldest first. */
  sequencesIn(states: States): SnapshotRow[][] {
    const bits = (states & (this.live - 1n)).toString(2);
    const sequences = [...bits.matchAll(/1+/g)].map(({ 0: ones, index }) => {
      const end = bits.length - index;
      return this.snapshots.slice(end - ones.length, end);
    });
    return sequences.reverse();
  }

  newestIn(states: States): SnapshotRow | undefined {
    const ofSnapshots = states & ~this.live;
    return ofSnapshots === 0n ? undefined : this.snapshots[ofSnapshots.toString(2).length - 1];
  }

  get hasExclusions(): boolean {
    return this.#excluding.size > 0;
  }

  /** Returns the snapshots that were taken while this very directory was excluded. */
  excluding(directory: number): States {
    return this.#excluding.get(directory) ?? 0n;
  }

  /** Returns the states that hold a row of a saved table, or its absence. */
  #holders(key: Uint8Array): States {
    const table = findTableTraits(key);
    const states = table?.saved === 'full' ? this.#full : this.all;
    return table?.byInode === true ? states & ~this.upTo(new KeyReader(key).number()) : states;
  }

  #versions(key: Uint8Array, saved: readonly SavedRow[], live: Buffer | undefined): RowVersion[] {
    const versions: RowVersion[] = [];
    let left = this.#holders(key);
    for (const { id, value } of saved) {
      const states = left & this.upTo(id);
      versions.push({ states, value, savedFor: id });
      left &= ~states;
    }
    versions.push({ states: left, value: live, savedFor: Infinity });
    return versions;
  }

  /** Returns the versions of a row, oldest first. The last is the live row. */
  async history(key: Uint8Array): Promise<RowVersion[]> {
    const live = await this.source.get(key);
    const saved: SavedRow[] = [];
    for await (const rows of pages(this.source, savedRowRange(key, 0, CHANGE_STEP_ROWS))) {
      saved.push(...rows.map(savedOrDamaged));
    }
    return this.#versions(key, saved, live);
  }

  /** Yields, in order, the histories of all keys in a range that are live or saved. The caller must yield. */
  async *histories(range: IndexRange): AsyncGenerator<RowHistory, void, undefined> {
    let start: Uint8Array | undefined = range.start;
    while (start !== undefined) {
      const live: Row[] = await this.source.scan({ ...range, start });
      const last = live.length < range.limit ? undefined : live.at(-1);
      const end = last && keyAfter(last.key);
      let next = 0;
      for await (const { key, saved } of this.#savedRows({ ...range, start, end: end ?? range.end })) {
        for (let row = live[next]; row !== undefined && compareKeys(row.key, key) < 0; row = live[++next]) {
          yield this.#unsaved(row);
        }
        const own = live[next]?.key.equals(key) === true ? live[next] : undefined;
        if (own !== undefined) next++;
        yield { key, versions: this.#versions(key, saved, own?.value) };
      }
      for (const row of live.slice(next)) yield this.#unsaved(row);
      start = end;
    }
  }

  #unsaved({ key, value }: Row): RowHistory {
    return { key, versions: this.#versions(key, [], value) };
  }

  /** Yields the saved rows of each key in a range. */
  async *#savedRows({
    start,
    end,
    limit,
  }: IndexRange): AsyncGenerator<{ key: Buffer; saved: SavedRow[] }, void, undefined> {
    let group: { key: Buffer; saved: SavedRow[] } | undefined;
    for await (const rows of pages(this.source, { start: savedRowKey(start, 0), end: savedRowKey(end, 0), limit })) {
      for (const row of rows.map(savedOrDamaged)) {
        if (group?.key.equals(row.key) !== true) {
          if (group !== undefined) yield group;
          group = { key: row.key, saved: [] };
        }
        group.saved.push(row);
      }
    }
    if (group !== undefined) yield group;
  }
}
