/** The committed replicas of a pool, in memory. */
import type { IndexStore } from '../../index/api/index-store.js';
import { DecodeError } from '../../base/data/bytes.js';
import { CHANGE_STEP_ROWS } from '../../base/limits.js';
import { pages } from '../../index/kv/pages.js';
import { decodeReplica, type ReplicaRow } from '../../index/schema/replica-rows.js';
import { tableRange, TABLES } from '../../index/schema/tables.js';

/** The session in the orphan row of a spool. No daemon has this epoch, and no start removes such an orphan while a replica refers to it. */
export const SPOOL_SESSION = 0;

/** Returns true while the live rows of a replica are a mixture of two states. Readers must then see the snapshot `receipt.before`. */
export const isChanging = (row: ReplicaRow | undefined): boolean => row?.receipt?.phase === 'applying' || row?.receipt?.phase === 'undoing';

export class ReplicaSet {
  /** The replica that `isChanging`. A pool has at most one. */
  changing: ReplicaRow | undefined;
  readonly #rows = new Map<number, ReplicaRow>();

  /** Reads the rows, and returns a description of the damage if one cannot be read. */
  async load(index: Pick<IndexStore, 'scan'>): Promise<string | undefined> {
    let damage: string | undefined;
    for await (const rows of pages(index, tableRange(TABLES.replica, CHANGE_STEP_ROWS)))
      for (const row of rows)
        try {
          const replica = decodeReplica(row);
          this.set(replica.directory, replica);
        } catch (error) {
          if (!(error instanceof DecodeError)) throw error;
          damage = `the row of a replica cannot be read: ${error.message}`;
        }
    return damage;
  }

  get size(): number {
    return this.#rows.size;
  }

  get(directory: number): ReplicaRow | undefined {
    return this.#rows.get(directory);
  }

  all(): ReplicaRow[] {
    return [...this.#rows.values()];
  }

  /** Records a committed row; undefined removes it. */
  set(directory: number, row: ReplicaRow | undefined): void {
    if (row === undefined) this.#rows.delete(directory);
    else this.#rows.set(directory, row);
    if (isChanging(row)) this.changing = row;
    else if (this.changing?.directory === directory) this.changing = undefined;
  }

  isSpool(ino: number): boolean {
    return this.all().some(({ receipt }) => receipt?.records === ino || receipt?.data === ino);
  }
}
