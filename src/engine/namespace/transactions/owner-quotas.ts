/**
 * Owner quotas limit the inodes and bytes of a uid, a gid or an S3 user, wherever they are in the tree. What an inode
 * adds to which of them follows from its row alone, so a transaction charges the difference between the old and new
 * rows, and `check` can add the rows up.
 *
 * `OwnerQuotas` holds all committed quotas in memory, and `OwnerQuotaChange` is their state inside one transaction. A
 * pool without owner quotas pays only for one test of `size` in each transaction.
 */
import { each, when, type Awaitable } from '../../../base/async/awaitable.js';
import type { IndexStore } from '../../../metadata/index/api/index-store.js';
import { UNCHARGED, type InodeRow } from '../../../metadata/index/schema/inode-row.js';
import {
  encodeOwnerQuota,
  ownerQuotaKey,
  parseQuotaOwner,
  type OwnerId,
  type OwnerQuotaRow,
} from '../../../metadata/index/schema/quota-row.js';
import { loadTable } from '../../../metadata/index/schema/table-rows.js';
import { QuotaError } from '../api/quota-error.js';
import { exceededLimit, isPart, limitOfGrowth, NOTHING, type QuotaCount } from './quotas.js';

/** The fields of an inode that decide in which owners' quotas it counts. */
export type InodeOwnership = Pick<InodeRow, 'uid' | 'gid' | 'writer' | 'links'>;

const NO_OWNERS: readonly OwnerId[] = [];

/** Returns the owners in whose quotas an inode counts, if they have any. */
export function listQuotaOwners({ uid, gid, writer, links }: InodeOwnership): readonly OwnerId[] {
  if (writer === UNCHARGED && links === 0) return NO_OWNERS;
  return writer === '' ? [`uid:${uid}`, `gid:${gid}`] : [`user:${writer}`, `uid:${uid}`, `gid:${gid}`];
}

/**
 * Returns the totals with an inode added, or with a sign of -1 removed. The parts of an upload count only with their
 * bytes.
 */
export function charged(quota: OwnerQuotaRow, row: InodeRow, sign: 1 | -1): OwnerQuotaRow {
  // Wrong totals are for `check` to repair, and must not block users.
  const usedInodes = Math.max(0, quota.usedInodes + (isPart(row) ? 0 : sign));
  return { ...quota, usedInodes, usedBytes: Math.max(0, quota.usedBytes + sign * row.allocatedBytes) };
}

/** Returns true while the owner's existing inodes are still being counted. */
export const isCounting = ({ countFrom, countEnd }: OwnerQuotaRow): boolean => countFrom < countEnd;

/** Returns false while the count of the existing inodes has yet to reach this one. */
export const isCounted = ({ countFrom, countEnd }: OwnerQuotaRow, ino: number): boolean =>
  ino < countFrom || ino >= countEnd;

/** Names an owner in a sentence. */
export function ownerTitle(owner: OwnerId): string {
  const { kind, name } = parseQuotaOwner(owner);
  return kind === 'user' ? `user "${name}"` : `${kind} ${name}`;
}

function addTo(totals: Map<OwnerId, number>, owners: readonly OwnerId[], bytes: number): void {
  for (const owner of owners) {
    const total = (totals.get(owner) ?? 0) + bytes;
    if (total > 0) totals.set(owner, total);
    else totals.delete(owner);
  }
}

export class OwnerQuotas {
  readonly rows = new Map<OwnerId, OwnerQuotaRow>();
  /** In a cluster, the usage that each other partition has last reported. It counts against the limits too. */
  readonly elsewhere = new Map<number, ReadonlyMap<OwnerId, QuotaCount>>();
  /** Called when an owner has got a quota. */
  onAdded: () => void = () => undefined;
  /** The bytes that `Claims` has reserved. They count against the limits. */
  readonly #reservedBytes = new Map<OwnerId, number>();
  /** The parts of completed uploads until they are removed, and their bytes, which their objects count already. */
  readonly #joinedParts = new Map<number, InodeRow>();
  readonly #joinedBytes = new Map<OwnerId, number>();

  /** @returns why the quotas cannot be trusted, if so */
  async load(index: Pick<IndexStore, 'scan'>): Promise<string | undefined> {
    const damage = await loadTable(index, 'ownerQuota', ([owner, quota]) => this.rows.set(owner, quota));
    return damage && `a quota cannot be read: ${damage.message}`;
  }

  /** Returns the owners of an inode that have a quota. */
  limiting(row: InodeOwnership): readonly OwnerId[] {
    return this.rows.size === 0 ? NO_OWNERS : listQuotaOwners(row).filter((owner) => this.rows.has(owner));
  }

  /** Returns the usage of this pool, or of this partition of a cluster. */
  localUsage(owner: OwnerId, row = this.rows.get(owner)): QuotaCount {
    if (row === undefined) return NOTHING;
    return { bytes: Math.max(0, row.usedBytes - (this.#joinedBytes.get(owner) ?? 0)), inodes: row.usedInodes };
  }

  /** Returns the usage that counts against the limits. */
  usage(owner: OwnerId, row = this.rows.get(owner)): QuotaCount {
    let { bytes, inodes } = this.localUsage(owner, row);
    for (const partition of this.elsewhere.values()) {
      const other = partition.get(owner) ?? NOTHING;
      bytes += other.bytes;
      inodes += other.inodes;
    }
    return { bytes, inodes };
  }

  /** Works like `usage`, and adds the reserved bytes. */
  claimedUsage(owner: OwnerId, row = this.rows.get(owner)): QuotaCount {
    const { bytes, inodes } = this.usage(owner, row);
    return { bytes: bytes + (this.#reservedBytes.get(owner) ?? 0), inodes };
  }

  /** Works like `Quotas.refusal`. */
  refusal(owners: readonly OwnerId[], bytes: number, inodes = 0, reserveBytes = 0): QuotaError | undefined {
    for (const owner of owners) {
      const row = this.rows.get(owner);
      const used = this.claimedUsage(owner);
      const limit = row && exceededLimit(row, { ...used, bytes: used.bytes - reserveBytes }, { bytes, inodes });
      if (limit !== undefined) return new QuotaError(ownerTitle(owner), limit);
    }
    return undefined;
  }

  /** Works like `Quotas.reserve`. */
  reserve(owners: readonly OwnerId[], bytes: number): void {
    addTo(this.#reservedBytes, owners, bytes);
  }

  /** Exempts the bytes of a part whose upload was completed, until `dropPart`. */
  joinPart(row: InodeRow): void {
    this.#joinedParts.set(row.ino, row);
    addTo(this.#joinedBytes, listQuotaOwners(row), row.allocatedBytes);
  }

  dropPart(ino: number): void {
    const row = this.#joinedParts.get(ino);
    if (row !== undefined) addTo(this.#joinedBytes, listQuotaOwners(row), -row.allocatedBytes);
    this.#joinedParts.delete(ino);
  }
}

/** What `OwnerQuotaChange` needs of its transaction. */
interface Changed {
  readonly inodes: ReadonlyMap<number, InodeRow | undefined>;
  readonly quotas: { readonly enforced: boolean };
  before(ino: number): Awaitable<InodeRow | undefined>;
  put(key: Uint8Array, value: Uint8Array): void;
  delete(key: Uint8Array): void;
  onCommit(effect: () => void): void;
}

function chargesAlike(a: InodeRow, b: InodeRow): boolean {
  const sameOwners =
    a.uid === b.uid && a.gid === b.gid && a.writer === b.writer && (a.writer !== UNCHARGED || a.links === b.links);
  return sameOwners && a.allocatedBytes === b.allocatedBytes && isPart(a) === isPart(b);
}

/**
 * The owner quotas inside one transaction. Usage is charged at its end, so a file that replaces another needs only the
 * difference.
 */
export class OwnerQuotaChange {
  /** The rows written; undefined marks a deleted one. The maps are created on first use. */
  #rows: Map<OwnerId, OwnerQuotaRow | undefined> | undefined;
  #joinedBytes: Map<OwnerId, number> | undefined;

  /** @param hasFeature true if the pool has the feature `owner-quotas` */
  constructor(
    private readonly committed: OwnerQuotas,
    private readonly hasFeature: boolean,
  ) {}

  /** True if the pool has an owner quota. */
  get any(): boolean {
    return this.committed.rows.size > 0;
  }

  /** Returns the value for `InodeRow.writer`. Earlier releases could not read a row that has one. */
  writerOf(name = ''): string {
    return this.hasFeature ? name : '';
  }

  get(owner: OwnerId): OwnerQuotaRow | undefined {
    return this.#rows?.has(owner) === true ? this.#rows.get(owner) : this.committed.rows.get(owner);
  }

  put(owner: OwnerId, row: OwnerQuotaRow | undefined): void {
    this.#rows ??= new Map();
    this.#rows.set(owner, row);
  }

  /** Works like `QuotaChange.join`. The caller passes the part to `OwnerQuotas.joinPart` at the commit. */
  join(part: InodeRow): void {
    this.#joinedBytes ??= new Map<OwnerId, number>();
    addTo(this.#joinedBytes, listQuotaOwners(part), part.allocatedBytes);
  }

  /** Charges the difference between each inode's old and new row, and writes the quotas. @throws QuotaError */
  finish(change: Changed): Awaitable<void> {
    if (!this.any && this.#rows === undefined) return;
    const done = each(change.inodes, ([ino, row]) =>
      when(change.before(ino), (before) => {
        if (before !== undefined && row !== undefined && chargesAlike(before, row)) return;
        if (before !== undefined) this.#charge(before, -1);
        if (row !== undefined) this.#charge(row, 1);
      }),
    );
    return when(done, () => {
      for (const [owner, row] of this.#rows ?? []) this.#write(change, owner, row);
    });
  }

  #charge(row: InodeRow, sign: 1 | -1): void {
    for (const owner of listQuotaOwners(row)) {
      const quota = this.get(owner);
      if (quota !== undefined && isCounted(quota, row.ino)) this.put(owner, charged(quota, row, sign));
    }
  }

  #write(change: Changed, owner: OwnerId, row: OwnerQuotaRow | undefined): void {
    const { committed } = this;
    if (row === undefined) {
      change.delete(ownerQuotaKey(owner));
      change.onCommit(() => committed.rows.delete(owner));
      return;
    }
    if (change.quotas.enforced) {
      const joined = this.#joinedBytes?.get(owner) ?? 0;
      const current = committed.claimedUsage(owner, row);
      const limit = limitOfGrowth(
        row,
        committed.claimedUsage(owner),
        { ...current, bytes: current.bytes - joined },
        joined,
      );
      if (limit !== undefined) throw new QuotaError(ownerTitle(owner), limit);
    }
    change.put(ownerQuotaKey(owner), encodeOwnerQuota(row));
    change.onCommit(() => {
      const isNew = !committed.rows.has(owner);
      committed.rows.set(owner, row);
      if (isNew) committed.onAdded();
    });
  }
}
