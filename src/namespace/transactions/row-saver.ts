/**
 * Saves the rows that one transaction replaces, for the newest snapshot. A row is saved only once for each snapshot, and not at all if its
 * inode is younger than the snapshot. Older snapshots share it, unless they have a saved row of their own.
 */
import { Buffer } from 'node:buffer';
import { DecodeError } from '../../base/data/bytes.js';
import { OperatingError } from '../../base/errors.js';
import type { IndexStore, Transaction } from '../../index/api/index-store.js';
import { KeyReader } from '../../index/kv/keys.js';
import { changeKey, encodeSavedRow, SAVED_TABLES, savedRowKey, savedRowRange } from '../../index/schema/snapshot-rows.js';
import { encodeNumber } from '../../index/schema/work-rows.js';

/** An upper estimate of what saving a row adds to the log entry, without its key. The value of an extended attribute may be larger. */
const SAVED_ROW_BYTES = 160;

/** Returns true if this is a row of the tree, and a snapshot with this id may show it. */
export function mayShow(id: number, key: Uint8Array): boolean {
  if (!SAVED_TABLES.has(key[0] ?? 0)) return false;
  try {
    return new KeyReader(key).number() < id;
  } catch (error) {
    // A repair is removing a row with a damaged key.
    if (error instanceof DecodeError) return false;
    throw error;
  }
}

export class RowSaver {
  /** The estimated size of the saved rows. */
  entryBytes = 0;
  readonly #keys = new Map<string, Buffer>();

  /** @param id that of the newest snapshot */
  constructor(private readonly id: number) {}

  /** Records that the transaction writes or deletes this row. */
  add(key: Uint8Array, valueBytes: number): void {
    const own = Buffer.from(key.buffer, key.byteOffset, key.length);
    const { size } = this.#keys;
    if (this.#keys.set(own.toString('latin1'), own).size > size) this.entryBytes += SAVED_ROW_BYTES + 3 * key.length + valueBytes;
  }

  /**
   * Runs after the transaction's last write.
   * @throws OperatingError ENOSPC if a row must be saved, and `hasRoom` is false
   */
  async save(committed: Pick<IndexStore, 'get' | 'scan'>, tx: Transaction, hasRoom: boolean): Promise<void> {
    const { id } = this;
    for (const key of this.#keys.values()) {
      // A row that was saved for a later snapshot, which is deleted now, serves this one too.
      if ((await committed.scan(savedRowRange(key, id, 1))).length > 0) continue;
      if (!hasRoom)
        throw new OperatingError('ENOSPC', 'the pool is too full to save the change for its snapshots', {
          hint: 'Delete a snapshot, or add a disk.',
        });
      tx.put(savedRowKey(key, id), encodeSavedRow(await committed.get(key)));
      tx.put(changeKey(id, key), encodeNumber(0));
    }
  }
}
