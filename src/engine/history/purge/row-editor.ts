/**
 * Changes the value that a row has in some snapshots, and in no other state. This is the one exception to the rule that
 * history is read-only (I12).
 */
import type { Buffer } from 'node:buffer';
import { changeKey, encodeSavedRow, savedRowKey } from '../../../metadata/index/schema/snapshot-rows.js';
import { encodeNumber } from '../../../metadata/index/schema/work-rows.js';
import type { MetadataTransaction } from '../../namespace/transactions/metadata-transaction.js';
import type { RowVersion, States, Timeline } from '../../namespace/transactions/timeline.js';

type StoredVersion = Omit<RowVersion, 'states'>;

/** Returns the new value of a row, or undefined to remove it. */
export type RowEdit = (value: Buffer) => Buffer | undefined;

const removal: RowEdit = () => undefined;

export class RowEditor {
  /** The saved rows that were added, less those that were deleted. */
  addedRows = 0;

  /** @param timeline reads through `change` */
  constructor(
    private readonly change: MetadataTransaction,
    readonly timeline: Timeline,
  ) {}

  /**
   * Every boundary between two saved values stays, because it also stands for a change of the file's content or
   * attributes. Only a row that says "absent" before another that does is dropped, so that the name leaves the index.
   * @param states must not include the live tree
   */
  async edit(key: Buffer, states: States, edit = removal): Promise<void> {
    const { change } = this;
    const before = await this.timeline.history(key);
    const divided = before.flatMap((version) => this.#divided(version, states, edit));
    const needed = divided.filter(({ value }, at) => value !== undefined || divided[at + 1]?.value !== undefined);
    const stored = new Map(before.slice(0, -1).map(({ savedFor, value }) => [savedFor, value]));
    for (const { savedFor, value } of needed) {
      const isStored = stored.has(savedFor);
      const isUnchanged = isStored && stored.get(savedFor) === value;
      stored.delete(savedFor);
      if (savedFor === Infinity || isUnchanged) continue;
      change.put(savedRowKey(key, savedFor), encodeSavedRow(value));
      change.put(changeKey(savedFor, key), encodeNumber(0));
      if (!isStored) this.addedRows++;
    }
    for (const savedFor of stored.keys()) {
      change.delete(savedRowKey(key, savedFor));
      change.delete(changeKey(savedFor, key));
      this.addedRows--;
    }
  }

  /** Divides a version where its states enter or leave the edited ones. Its last part keeps its row. */
  #divided(version: RowVersion, edited: States, edit: RowEdit): StoredVersion[] {
    const { states, value, savedFor } = version;
    if (value === undefined || (states & edited) === 0n) return [version];
    const newValue = edit(value);
    const valueIn = (state: States): Buffer | undefined => ((state & edited) === 0n ? value : newValue);
    const followed = states & (states >> 1n);
    const lastOfParts = followed & (edited ^ (edited >> 1n));
    const parts = this.timeline.snapshotsIn(lastOfParts).map(({ id }) => ({
      savedFor: id,
      value: valueIn(this.timeline.of(id)),
    }));
    return [...parts, { savedFor, value: valueIn(states & ~followed) }];
  }
}
