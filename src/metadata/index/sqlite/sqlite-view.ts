/**
 * A fixed view of the working replica: a read transaction on a separate connection, plus the rows that were not yet in
 * the file. It is read on the main thread, in small steps. The working replica creates it, and invalidates it if it
 * makes the write-ahead log too large. A view can escape that by moving to a copy of the file.
 */
import { rm } from 'node:fs/promises';
import type { PoolKeys } from '../../../base/crypto/pool-keys.js';
import { OperatingError } from '../../../base/errors.js';
import type { LogPoint } from '../../quorum/api/state-machine.js';
import type { IndexRange, Row } from '../api/index-store.js';
import { checkRange, type ReplicaView } from '../kv/readable-replica.js';
import type { ReplicaClient } from './replica-threads.js';
import { asIndexError, isDamage } from './sqlite-error.js';
import { SqliteFile } from './sqlite-file.js';
import type { UnwrittenRows } from './unwritten-rows.js';

/** The state that the view adds to the file. */
export interface Above {
  /** The replica's point, including the unwritten rows. */
  readonly point: LogPoint;
  /** Frozen sets of unwritten rows. Later ones take precedence. */
  readonly layers: readonly UnwrittenRows[];
}

let copies = 0;

export class SqliteView implements ReplicaView {
  readonly point: LogPoint;
  readonly #path: string;
  readonly #onClose: () => void;
  readonly #onDamage: (error: unknown) => void;
  #layers: readonly UnwrittenRows[];
  #file: SqliteFile | undefined;
  readonly #keys: PoolKeys | undefined;
  /** The view reads the `shared` file, does so only while it is `copying` it, or has its `own`. */
  source: 'shared' | 'copying' | 'own' = 'shared';

  /**
   * @param onDamage called with an error after which the file cannot be trusted
   * @throws SQLite's errors
   */
  constructor(
    path: string,
    { point, layers }: Above,
    onClose: () => void,
    onDamage: (error: unknown) => void,
    keys: PoolKeys | undefined,
  ) {
    this.#path = path;
    this.point = point;
    this.#layers = layers;
    this.#onClose = onClose;
    this.#onDamage = onDamage;
    this.#keys = keys;
    this.#file = new SqliteFile(path, 'reading', false, keys);
    try {
      this.#file.beginReading();
    } catch (error) {
      this.#file.close();
      throw error;
    }
  }

  get(key: Uint8Array): Buffer | undefined {
    return this.#read((file) => {
      for (let layer = this.#layers.length - 1; layer >= 0; layer--) {
        const value = this.#layers[layer]?.get(key);
        if (value !== undefined) return value ?? undefined;
      }
      return file.get(key);
    });
  }

  scan(range: IndexRange): Row[] {
    checkRange(range);
    return this.#read((file) => {
      const inFile = ({ start, end, limit, reverse }: IndexRange): Row[] =>
        file.scan(start, end, limit, reverse === true);
      const all = this.#layers.reduce(
        (below, layer) =>
          (asked: IndexRange): Row[] =>
            layer.scan(asked, below),
        inFile,
      );
      return all(range);
    });
  }

  #read<T>(read: (file: SqliteFile) => T): T {
    if (this.#file === undefined) {
      throw new OperatingError('EBUSY', 'too much was written to the pool while its index was read', {
        hint: 'Try again when the pool is less busy.',
      });
    }
    try {
      return read(this.#file);
    } catch (error) {
      if (isDamage(error) && this.source !== 'own') this.#onDamage(error);
      throw asIndexError(error, { path: this.#path });
    }
  }

  /**
   * Copies the pages of the file in a thread, which is much faster than reading its rows, and continues on the copy. If
   * that fails, as for lack of room, the view stays on the shared file.
   * @param beforeWrites runs a call before any batch that is later than the view
   */
  async moveToCopy(
    worker: ReplicaClient,
    beforeWrites: (call: () => Promise<unknown>) => Promise<unknown>,
  ): Promise<void> {
    const from = this.#path;
    copies++;
    const to = `${this.#path}.view-${copies}`;
    this.source = 'copying';
    try {
      await beforeWrites(() => worker.request<'pin'>({ kind: 'pin', path: from }));
      if (this.#file !== undefined) await worker.request<'copy'>({ kind: 'copy', from, to, pages: false });
      if (this.#file === undefined) return;
      const copy = new SqliteFile(to, 'reading', false, this.#keys);
      this.#file.close();
      this.#file = copy;
      this.source = 'own';
      copy.beginReading();
    } finally {
      if (this.source === 'copying') this.source = 'shared';
      await worker.end();
      // The open file keeps its space until the view is closed.
      await rm(to, { force: true });
    }
  }

  /** Invalidates the view. Later reads fail with EBUSY. */
  giveUp(): void {
    this.#file?.close();
    this.#file = undefined;
    this.#layers = [];
  }

  close(): void {
    this.giveUp();
    this.#onClose();
  }
}
