/**
 * Counts the room that is promised to data which the index does not hold yet (I22). A claim counts as used for all
 * other callers: on the disks, in the index and in the quotas of its file. Claims exist only in memory.
 */
import { inodeStorageClass } from '../../../metadata/index/schema/class-rows.js';
import type { InodeRow } from '../../../metadata/index/schema/inode-row.js';
import type { OwnerId } from '../../../metadata/index/schema/quota-row.js';
import type { OwnerQuotas } from './owner-quotas.js';
import type { Quotas } from './quotas.js';

/** The size of a claim. */
export interface ClaimedRoom {
  /** The accepted data that is still to be stored. */
  readonly pendingBytes: number;
  /** The data that may still be written, after fallocate(2). */
  readonly preallocatedBytes: number;
  /** What its commit may add to the log. */
  readonly indexBytes: number;
  /** What it may add to the usage of the file's quotas. */
  readonly quotaBytes: number;
}

export const NO_ROOM: ClaimedRoom = { pendingBytes: 0, preallocatedBytes: 0, indexBytes: 0, quotaBytes: 0 };

/** The sum of the claims in one storage class. */
export interface ClassClaims {
  pendingBytes: number;
  preallocatedBytes: number;
}

/** A claim, and where it was counted. Its file or the file's quota may move before it is released. */
interface Claim {
  readonly row: InodeRow;
  readonly room: ClaimedRoom;
  readonly quotas: readonly number[];
  readonly owners: readonly OwnerId[];
}

const NO_QUOTAS: readonly number[] = [];

export class Claims {
  /** By the number of the storage class. */
  readonly byClass = new Map<number, ClassClaims>();
  indexBytes = 0;
  /** By their holders. */
  readonly #claims = new Map<object, Claim>();

  constructor(
    private readonly quotas: Quotas,
    private readonly ownerQuotas: OwnerQuotas,
  ) {
    quotas.onMoved = () => this.#recount();
    ownerQuotas.onAdded = () => this.#recount();
  }

  get size(): number {
    return this.#claims.size;
  }

  /** Makes or changes the claim of a holder, for the file with this row. It checks no limit. */
  set(holder: object, row: InodeRow, room: ClaimedRoom): void {
    const before = this.#claims.get(holder);
    if (before !== undefined) this.#count(before, -1);
    const quotas = row.quota === 0 ? NO_QUOTAS : this.quotas.chain(row.quota).map(([quota]) => quota);
    const claim = { row, room, quotas, owners: this.ownerQuotas.limiting(row) };
    this.#claims.set(holder, claim);
    this.#count(claim, 1);
  }

  release(holder: object): void {
    const claim = this.#claims.get(holder);
    if (claim === undefined) return;
    this.#claims.delete(holder);
    this.#count(claim, -1);
  }

  #recount(): void {
    for (const [holder, { row, room }] of this.#claims) this.set(holder, row, room);
  }

  #count({ row, room, quotas, owners }: Claim, sign: 1 | -1): void {
    const storageClass = inodeStorageClass(row);
    const sum = this.byClass.get(storageClass) ?? { pendingBytes: 0, preallocatedBytes: 0 };
    sum.pendingBytes += sign * room.pendingBytes;
    sum.preallocatedBytes += sign * room.preallocatedBytes;
    this.byClass.set(storageClass, sum);
    this.indexBytes += sign * room.indexBytes;
    this.quotas.reserve(quotas, sign * room.quotaBytes);
    this.ownerQuotas.reserve(owners, sign * room.quotaBytes);
  }
}
