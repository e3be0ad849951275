/**
 * Saves the rows that one transaction replaces, for the newest snapshot. A row is saved only once for each snapshot,
 * and not at all if its inode is younger than the snapshot. Older snapshots share it, unless they have a saved row of
 * their own.
 */
import { Buffer } from 'node:buffer';
import { each, when, type Awaitable } from '../../../base/async/awaitable.js';
import { OperatingError } from '../../../base/errors.js';
import { CHANGE_STEP_BYTES, KiB, LOG_ENTRY_BYTES_MAX } from '../../../base/limits.js';
import type { IndexStore, Transaction } from '../../../metadata/index/api/index-store.js';
import { changeKey, encodeSavedRow, savedRowKey } from '../../../metadata/index/schema/snapshot-rows.js';
import { TABLES } from '../../../metadata/index/schema/tables.js';
import { encodeNumber } from '../../../metadata/index/schema/work-rows.js';
import type { SnapshotSet } from './snapshot-set.js';

/**
 * An upper estimate of what saving a row adds to the log entry, without its key. The value of an extended attribute may
 * be larger.
 */
const SAVED_ROW_BYTES = 160;

/**
 * A transaction that would grow beyond this by saving a large row has that row saved in advance. The rest is for its
 * small rows.
 */
const ENTRY_BYTES_MAX = LOG_ENTRY_BYTES_MAX - CHANGE_STEP_BYTES;
/** Only an object's list of parts and a bucket's settings can be larger. */
const SMALL_ROW_BYTES_MAX = 65 * KiB;

/** Abandons a transaction until the index may grow again. */
export class NoRoomToSave extends OperatingError {
  constructor() {
    super('ENOSPC', 'the pool is too full to save the change for its snapshots', {
      hint: 'Delete a snapshot, or add a disk.',
    });
  }
}

/**
 * Abandons a transaction until a transaction of its own has saved a row. Saving a row before it changes alters no
 * snapshot.
 */
export class SaveFirst extends OperatingError {
  constructor(readonly key: Buffer) {
    super('EFBIG', 'the change is too large to be saved for a snapshot');
  }
}

export class RowSaver {
  /** The estimated size of the saved rows. */
  entryBytes = 0;
  readonly #keys = new Map<string, Buffer>();

  constructor(private readonly snapshots: Pick<SnapshotSet, 'newestId' | 'hasSaved'>) {}

  /** Records that the transaction writes or deletes this row. */
  add(key: Uint8Array, valueBytes: number): void {
    const own = Buffer.from(key.buffer, key.byteOffset, key.length);
    const keysBefore = this.#keys.size;
    this.#keys.set(own.toString('latin1'), own);
    if (this.#keys.size > keysBefore) {
      this.entryBytes += SAVED_ROW_BYTES + 3 * key.length + valueBytes;
    }
  }

  /**
   * Runs after the transaction's last write.
   * @throws NoRoomToSave if a row must be saved, and `hasRoom` is false; SaveFirst; both always as a rejection
   */
  save(committed: Pick<IndexStore, 'get'>, tx: Transaction, hasRoom: boolean): Awaitable<void> {
    return each(this.#keys.values(), (key) =>
      when(this.snapshots.hasSaved(key), (isSaved) => {
        if (isSaved) return;
        // Deleting a file that no snapshot has changes its quota too, and must work. A pool has few quotas, and their
        // rows are small.
        if (!hasRoom && key[0] !== TABLES.quota) return Promise.reject(new NoRoomToSave());
        return when(committed.get(key), (old) => this.#put(tx, key, encodeSavedRow(old)));
      }),
    );
  }

  #put(tx: Transaction, key: Buffer, value: Buffer): Awaitable<void> {
    if (value.length > SMALL_ROW_BYTES_MAX && tx.entryBytes + value.length > ENTRY_BYTES_MAX && this.#keys.size > 1) {
      return Promise.reject(new SaveFirst(key));
    }
    const { newestId } = this.snapshots;
    tx.put(savedRowKey(key, newestId), value);
    tx.put(changeKey(newestId, key), encodeNumber(0));
  }
}
