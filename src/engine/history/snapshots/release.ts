/**
 * Releases what was saved for deleted snapshots, in bounded steps that continue after a crash (I10). It needs no free
 * space: it deletes rows, or moves them without growing.
 *
 * A saved row stays where it is if it is the first one after an older snapshot, which reads it too. Saved ranges move
 * to the older snapshot as far as that lacks them, so that a reader never has to look through more sets of ranges than
 * there are snapshots.
 */
import type { Clock } from '../../../base/async/clock.js';
import { CHANGE_STEP_BYTES, CHANGE_STEP_ROWS } from '../../../base/limits.js';
import { keyAfter } from '../../../metadata/index/kv/keys.js';
import {
  changeRange,
  decodeSavedRange,
  encodeSavedRange,
  parseChangeKey,
  parseContentKey,
  savedPackableKey,
  savedRangeKey,
  savedRowKey,
  snapshotKey,
  type SavedRange,
} from '../../../metadata/index/schema/snapshot-rows.js';
import { TABLES } from '../../../metadata/index/schema/tables.js';
import { overlapping, withinBudget } from '../../namespace/content/content.js';
import {
  clipped,
  dropSavedExtent,
  putSavedExtent,
  savedContent,
  saveRanges,
  slices,
  findUnsavedRanges,
} from '../../namespace/content/saved-ranges.js';
import type { MetadataStore } from '../../namespace/transactions/metadata-store.js';
import type { MetadataTransaction } from '../../namespace/transactions/metadata-transaction.js';

/** The saved rows or ranges that one transaction handles. Each takes several reads. */
export const STEP_ITEMS = CHANGE_STEP_ROWS / 2;

export class SnapshotRelease {
  /** The key in the table of changes at which the work on a snapshot continues. The rows before it stay. */
  #cursor: { readonly id: number; readonly key: Buffer } | undefined;

  constructor(
    private readonly metadataStore: MetadataStore,
    private readonly clock: Pick<Clock, 'yield'>,
    private readonly stopped: () => boolean,
  ) {}

  /**
   * Works until no deleted snapshot is left. The oldest goes first, so that its ranges arrive before those of later
   * ones.
   */
  async run(): Promise<void> {
    const { metadataStore, clock, stopped } = this;
    while (!stopped() && metadataStore.snapshots.deleted.length > 0) {
      await metadataStore.cleanUp((change) => this.#step(change));
      await clock.yield();
    }
  }

  async #step(change: MetadataTransaction): Promise<void> {
    const { snapshots } = change;
    const id = snapshots.deleted[0]?.id;
    if (id === undefined) return;
    const all = changeRange(id, snapshots.after(id), STEP_ITEMS);
    const rows = await change.scan(this.#cursor?.id === id ? { ...all, start: this.#cursor.key } : all);
    if (rows.length === 0) {
      change.delete(snapshotKey(id));
      change.onCommit(() => snapshots.set(id, undefined));
      return;
    }
    let next = rows[0]?.key;
    const budget = { items: STEP_ITEMS };
    for (const row of rows) {
      const listed = parseChangeKey(row.key);
      if (listed.key[0] !== TABLES.savedRange) await releaseRow(change, row.key, listed);
      // The ranges of a later deleted snapshot wait for their own turn.
      else if (listed.id === id && !(await releaseRanges(change, row.key, listed, budget))) break;
      next = keyAfter(row.key);
      if (change.entryBytes > CHANGE_STEP_BYTES) break;
    }
    change.onCommit(() => {
      this.#cursor = next && { id, key: next };
    });
  }
}

interface Listed {
  readonly id: number;
  readonly key: Buffer;
}

async function releaseRow(change: MetadataTransaction, listedAs: Buffer, { id, key }: Listed): Promise<void> {
  const older = change.snapshots.upTo(id);
  const earlier = { start: savedRowKey(key, older), end: savedRowKey(key, id), limit: 1 };
  if (change.snapshots.holds(older, key) && (await change.scan(earlier)).length === 0) return;
  change.delete(savedRowKey(key, id));
  change.delete(listedAs);
}

/** Returns true when the content has no range left for this snapshot. */
export async function releaseRanges(
  change: MetadataTransaction,
  listedAs: Buffer,
  { id, key }: Listed,
  budget: { items: number },
): Promise<boolean> {
  const content = parseContentKey(key);
  const firstKeyOf = (snapshot: number): Buffer => savedRangeKey({ ...content, id: snapshot, start: 0 });
  for (; budget.items > 0 && change.entryBytes <= CHANGE_STEP_BYTES; budget.items--) {
    const [row] = await change.scan({ start: firstKeyOf(id), end: firstKeyOf(id + 1), limit: 1 });
    if (row === undefined) {
      change.delete(savedPackableKey(content.ino, savedContent(content.ino, id).generation));
      change.delete(listedAs);
      return true;
    }
    await releaseRange(change, decodeSavedRange(row));
  }
  return false;
}

/** Releases a range, or its first part if it has many extents. */
async function releaseRange(change: MetadataTransaction, range: SavedRange): Promise<void> {
  const { ino, id, start } = range;
  const holder = savedContent(ino, id);
  const needed = await findUnsavedRanges(change, change.snapshots, range, range, id);
  const { extents, all } = withinBudget(change, await overlapping(change, holder, start, needed.reached));
  const last = extents.at(-1);
  const end = all || last === undefined ? needed.reached : Math.min(needed.reached, last.offset + last.bytes);
  for (const extent of extents) dropSavedExtent(change, holder, extent);
  // The packer joins the extents of adjacent ranges.
  for (const rest of slices(extents, [{ start: end, end: Infinity }])) putSavedExtent(change, holder, rest);
  saveRanges(change, range, clipped(needed.spans, start, end), extents);
  change.delete(savedRangeKey(range));
  if (end < range.end) change.put(savedRangeKey({ ...range, start: end }), encodeSavedRange(range.end));
}
