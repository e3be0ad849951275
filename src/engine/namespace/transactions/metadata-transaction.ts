/**
 * One transaction of the namespace, used once by the body that `MetadataStore` runs. Inodes, counters, quotas and blob
 * references are collected as objects and written as rows by `hooks.ts`. Reads see the transaction's own writes.
 *
 * Every row that the transaction writes passes through `put` or `delete`. The index's transaction is private, so there
 * is no other way. Those two methods save the old row if a snapshot shows it.
 *
 * Blob references are summed over the whole transaction, so a blob whose extents are split or moved costs at most one
 * row. When the count reaches zero, the location goes to the collector's queue; the transaction itself frees nothing
 * (I5).
 */
import { assert, must } from '../../../base/assert.js';
import { each, when, type Awaitable } from '../../../base/async/awaitable.js';
import { OperatingError } from '../../../base/errors.js';
import { looksLikeNumber, type BlobId } from '../../../base/data/ids.js';
import type { Location } from '../../../base/data/location.js';
import type { Transaction, IndexRange, Row, IndexStore } from '../../../metadata/index/api/index-store.js';
import {
  encodeEndangered,
  encodeLocationRow,
  encodeReferences,
  referenceCount,
  unusedKey,
  usedKey,
} from '../../../metadata/index/schema/blob-rows.js';
import { type DirentRow, decodeDirent, encodeDirent, encodeOrder } from '../../../metadata/index/schema/dirent-row.js';
import { GIVEN_UP } from '../../../metadata/index/schema/extent-row.js';
import {
  INODE_HAS_XATTRS,
  type InodeRow,
  hasName,
  decodeInode,
  draftInode,
  encodeInode,
} from '../../../metadata/index/schema/inode-row.js';
import { objectKey, objectPartsKey } from '../../../metadata/index/schema/object-rows.js';
import { encodeQuota } from '../../../metadata/index/schema/quota-row.js';
import {
  encodeSnapshotTotals,
  snapshotTotalsKey,
  type SnapshotTotals,
} from '../../../metadata/index/schema/snapshot-rows.js';
import {
  xattrKey,
  blobKey,
  countersKey,
  direntKey,
  endangeredKey,
  freeKey,
  inodeKey,
  orderKey,
  quotaKey,
  referencesKey,
  TABLES,
} from '../../../metadata/index/schema/tables.js';
import { findTableTraits } from '../../../metadata/index/schema/traits.js';
import { type Counters, encodeCounters } from '../../../metadata/index/schema/work-rows.js';
import { encodeLocation } from '../../../data/storage/format/location-codec.js';
import { hasLock } from '../api/locks.js';
import type { ClassSet } from './class-set.js';
import { ClassWatch } from './class-watch.js';
import type { ClockWatch } from './clock-watch.js';
import { KeyReports } from './key-reports.js';
import type { PendingBlob, Locations } from './locations.js';
import { OwnerQuotaChange, type OwnerQuotas } from './owner-quotas.js';
import { QuotaChange, type Quotas } from './quotas.js';
import type { MirrorSet } from './mirror-set.js';
import { RowSaver } from './row-saver.js';
import type { SnapshotSet } from './snapshot-set.js';
import { CONTENT_METADATA, METADATA_PREFIX } from '../api/content-metadata.js';
import { type BlobSizes, changesUsage, UsageChange } from './usage-change.js';

/**
 * Estimates of the bytes that one collected inode and one collected blob add to the log entry. The row of a full
 * compressed blob with the widest code takes almost three times its estimate, for which the margin between
 * CHANGE_STEP_BYTES and LOG_ENTRY_BYTES_MAX has room.
 */
const INODE_ENTRY_BYTES = 96;
const BLOB_ENTRY_BYTES = 384;

/** A name that the transaction creates or, if it has no row, removes. */
interface NameChange {
  readonly parent: number;
  readonly name: string;
  readonly row: DirentRow | undefined;
}

/** A row that the transaction puts or deletes. */
export interface WrittenKey {
  readonly key: Uint8Array;
  readonly isDeleted: boolean;
}

const NO_NAMES: ReadonlyMap<string, NameChange> = new Map();

/** Stands in the cache of names for a name that does not exist. */
export const ABSENT = 'absent';

/** Returns the key of a name in the cache of names. */
export function direntName(parent: number, name: string): string {
  return `${parent}/${name}`;
}

/** What a transaction needs of the `MetadataStore` that runs it. */
export interface CommittedState {
  readonly counters: Counters;
  readonly locations: Locations;
  readonly quotas: Quotas;
  readonly ownerQuotas: OwnerQuotas;
  readonly recordsWriters: boolean;
  readonly snapshots: SnapshotSet;
  readonly classes: ClassSet;
  readonly index: Pick<IndexStore, 'get' | 'scan'>;
  readonly clockWatch: ClockWatch;
  readonly mirrors: MirrorSet;
  readonly hasReadOnlyTrees: boolean;
  readonly countsChanges: boolean;
  readonly changesMin: number;
  readonly hasLocks: boolean;
  readonly hasOutbox: boolean;
  readonly blobSizes: BlobSizes;
  cachedInode(ino: number): InodeRow | undefined;
  cachedDirent(parent: number, name: string): DirentRow | typeof ABSENT | undefined;
  fix(old: Location, now: Location): void;
}

export class MetadataTransaction implements Transaction {
  /** The inode rows written; undefined marks a deleted one. */
  readonly inodes = new Map<number, InodeRow | undefined>();
  /** The inodes whose extents were written or dropped. */
  readonly contents: number[] = [];
  counters: Counters;
  /** What it adds to `MetadataStore.unpackedBytes`. */
  unpackedBytes = 0;
  readonly snapshots: SnapshotSet;
  snapshotTotals: SnapshotTotals;
  /** True if the transaction creates or deletes a snapshot. */
  changesSnapshots = false;
  readonly classes: ClassSet;
  /**
   * The input of `lock-guard.ts`. It is undefined, and the guard does not run, unless the pool has locks or gets its
   * first one now.
   */
  writtenKeys: WrittenKey[] | undefined;
  readonly clockWatch: ClockWatch;
  readonly mirrors: MirrorSet;
  /** The written keys for `mirror-guard.ts`, which runs only if the pool has a mirror or a split bucket. */
  readonly mirrorKeys: WrittenKey[] | undefined;
  /**
   * The files that have lost their last link, and that `keepVersions` keeps or removes. It is undefined if that hook
   * does not run.
   */
  unlinked: Set<number> | undefined;
  readonly classWatch: ClassWatch | undefined;
  /** The input of the outbox. It is undefined in a pool that has never had a target or a listener. */
  readonly reports: KeyReports | undefined;
  readonly effects: (() => void)[] = [];
  readonly #tx: Transaction;
  readonly #metadataStore: CommittedState;
  /** The helpers below are created on first use, because most transactions need few of them. */
  #quotas: QuotaChange | undefined;
  #ownerQuotas: OwnerQuotaChange | undefined;
  #references: Map<BlobId, number> | undefined;
  #names: Map<string, NameChange> | undefined;
  #registered: Map<BlobId, PendingBlob> | undefined;
  #saver: RowSaver | undefined;
  #usage: UsageChange | undefined;

  constructor(metadataStore: CommittedState, tx: Transaction) {
    this.#metadataStore = metadataStore;
    this.#tx = tx;
    this.counters = metadataStore.counters;
    this.snapshots = metadataStore.snapshots;
    this.snapshotTotals = this.snapshots.totals;
    this.classes = metadataStore.classes;
    this.classWatch = this.classes.areUsed ? new ClassWatch(this, metadataStore.locations) : undefined;
    this.writtenKeys = metadataStore.hasLocks ? [] : undefined;
    this.clockWatch = metadataStore.clockWatch;
    this.mirrors = metadataStore.mirrors;
    this.reports = metadataStore.hasOutbox ? new KeyReports() : undefined;
    this.mirrorKeys = metadataStore.hasReadOnlyTrees ? [] : undefined;
  }

  /** Inodes that the transaction creates, moves, grows or removes are charged to these quotas at its end. */
  get quotas(): QuotaChange {
    this.#quotas ??= new QuotaChange(this.#metadataStore.quotas);
    return this.#quotas;
  }

  get ownerQuotas(): OwnerQuotaChange {
    this.#ownerQuotas ??= new OwnerQuotaChange(this.#metadataStore.ownerQuotas, this.#metadataStore.recordsWriters);
    return this.#ownerQuotas;
  }

  /** Keeps the rows that tell how much of each blob is in use. */
  get usage(): UsageChange {
    this.#usage ??= new UsageChange(this, this.#metadataStore.locations, this.#metadataStore.blobSizes);
    return this.#usage;
  }

  /** Undefined unless the transaction has used `usage`. */
  get usageIfUsed(): UsageChange | undefined {
    return this.#usage;
  }

  /** False if neither the pool nor this transaction has a quota. */
  get usesQuotas(): boolean {
    return this.#quotas !== undefined || this.#metadataStore.quotas.size > 0;
  }

  get usesOwnerQuotas(): boolean {
    return this.#ownerQuotas !== undefined || this.#metadataStore.ownerQuotas.rows.size > 0;
  }

  /** The estimated size of the log entry. */
  get entryBytes(): number {
    const collected = this.inodes.size * INODE_ENTRY_BYTES + (this.#references?.size ?? 0) * BLOB_ENTRY_BYTES;
    return this.#tx.entryBytes + collected + (this.#saver?.entryBytes ?? 0);
  }

  get(key: Uint8Array): Awaitable<Buffer | undefined> {
    return this.#tx.get(key);
  }

  scan(range: IndexRange): Awaitable<Row[]> {
    return this.#tx.scan(range);
  }

  /**
   * Writes one row. Inodes, names, quotas and references are cached or counted, so callers change them with the methods
   * below.
   */
  put(key: Uint8Array, value: Uint8Array): void {
    this.save(key);
    this.#showGuards(key, false);
    if (key[0] === TABLES.extent) this.classWatch?.wroteExtent(key, value);
    if (changesUsage(key)) this.usage.wroteHolder(key);
    this.#tx.put(key, value);
  }

  /**
   * Deletes one row; see `put`.
   * @param valueBytes the size of a large row, which counts in `entryBytes` if a snapshot may save it
   */
  delete(key: Uint8Array, valueBytes = 0): void {
    this.save(key, valueBytes);
    this.#showGuards(key, true);
    if (changesUsage(key)) this.usage.wroteHolder(key);
    this.#tx.delete(key);
  }

  #showGuards(key: Uint8Array, isDeleted: boolean): void {
    if (this.writtenKeys === undefined && this.mirrorKeys === undefined) return;
    const guard = findTableTraits(key)?.guard ?? 'none';
    if (guard === 'locks') this.writtenKeys?.push({ key, isDeleted });
    if (guard !== 'none') this.mirrorKeys?.push({ key, isDeleted });
  }

  /** Saves a row as it is committed, if the newest snapshot holds it. */
  save(key: Uint8Array, valueBytes = 0): void {
    const { newestId } = this.snapshots;
    if (this.snapshots.holds(newestId, key)) {
      this.#saver ??= new RowSaver(this.snapshots);
      this.#saver.add(key, valueBytes);
    }
  }

  /** Returns true if a snapshot may show this inode, so that its bytes must be saved before they are dropped (I12). */
  isInSnapshot(ino: number): boolean {
    return ino < this.snapshots.newestId;
  }

  /** Returns the next slot that no snapshot has. */
  newSnapshotSlot(): number {
    const lastSlot = this.snapshots.freeSlotAfter(this.snapshotTotals.lastSlot);
    this.snapshotTotals = { ...this.snapshotTotals, lastSlot };
    return lastSlot;
  }

  /** Adjusts the bytes of saved extents. A wrong total is for `check` to repair. */
  countSaved(bytes: number): void {
    this.snapshotTotals = { ...this.snapshotTotals, savedBytes: Math.max(0, this.snapshotTotals.savedBytes + bytes) };
  }

  inode(ino: number): Awaitable<InodeRow | undefined> {
    return this.inodes.has(ino) ? this.inodes.get(ino) : this.#committed(ino);
  }

  /** Returns an inode's row from before the transaction. */
  before(ino: number): Awaitable<InodeRow | undefined> {
    return ino < this.#metadataStore.counters.nextIno ? this.#committed(ino) : undefined;
  }

  #committed(ino: number): Awaitable<InodeRow | undefined> {
    return this.#metadataStore.cachedInode(ino) ?? this.#readInode(ino);
  }

  #readInode(ino: number): Awaitable<InodeRow | undefined> {
    return when(this.get(inodeKey(ino)), (value) => (value === undefined ? undefined : decodeInode(ino, value)));
  }

  putInode(row: InodeRow): void {
    assert(row.size >= 0 && row.allocatedBytes >= 0 && row.links >= 0, () => `inode ${row.ino} out of range`);
    if (hasLock(row)) this.writtenKeys ??= [];
    this.inodes.set(row.ino, row);
  }

  deleteInode(ino: number): void {
    this.inodes.set(ino, undefined);
  }

  /**
   * Returns the row of a file whose content this transaction changes. The ETag, the checksums and the times that S3
   * stored no longer apply.
   */
  withChangedContent(row: InodeRow): InodeRow {
    if (!this.#metadataStore.countsChanges) return row;
    this.dropObjectRows(row);
    if (row.etag !== '' && (row.flags & INODE_HAS_XATTRS) !== 0) {
      for (const name of CONTENT_METADATA) this.delete(xattrKey(row.ino, METADATA_PREFIX + name));
    }
    const draft = draftInode(row);
    draft.changes = Math.max(row.changes + 1, this.#metadataStore.changesMin);
    draft.etag = '';
    return draft;
  }

  /** Deletes the rows that only an inode with an ETag has. */
  dropObjectRows({ ino, etag }: InodeRow): void {
    if (etag === '') return;
    this.delete(objectKey(ino));
    if (etag.includes('-')) this.delete(objectPartsKey(ino));
  }

  /** Declares that this transaction maintains versions itself, or must not change them. */
  skipVersioning(): void {
    assert((this.unlinked?.size ?? 0) === 0, 'no file waits for the version keeper');
    this.unlinked = undefined;
  }

  /** Returns an inode number that the pool has never used. */
  newIno(): number {
    const { inodes, usedBytes, nextIno } = this.counters;
    this.counters = { inodes, usedBytes, nextIno: nextIno + 1 };
    return nextIno;
  }

  /**
   * Returns an unused inode number as the id of a version or an upload. Clients see it in hexadecimal, which must not
   * look like a number.
   */
  newPublicId(): number {
    for (;;) {
      const id = this.newIno();
      if (!looksLikeNumber(`00${id.toString(16)}`)) return id;
    }
  }

  /** Adjusts the pool's counters. The caller must report every inode and byte that it adds or removes. */
  count(inodes: number, usedBytes: number): void {
    const { counters } = this;
    this.counters = {
      inodes: counters.inodes + inodes,
      usedBytes: counters.usedBytes + usedBytes,
      nextIno: counters.nextIno,
    };
    assert(this.counters.inodes >= 0 && this.counters.usedBytes >= 0, 'counters below zero');
  }

  dirent(parent: number, name: string): Awaitable<DirentRow | undefined> {
    const own = this.#names?.get(direntName(parent, name));
    if (own !== undefined) return own.row;
    const cached = this.#metadataStore.cachedDirent(parent, name);
    if (cached !== undefined) return cached === ABSENT ? undefined : cached;
    return this.#readDirent(parent, name);
  }

  #readDirent(parent: number, name: string): Awaitable<DirentRow | undefined> {
    return when(this.get(direntKey(parent, name)), (value) => (value === undefined ? undefined : decodeDirent(value)));
  }

  /** The changed names, keyed by `direntName`. */
  get names(): ReadonlyMap<string, NameChange> {
    return this.#names ?? NO_NAMES;
  }

  #name(change: NameChange): void {
    this.#names ??= new Map();
    this.#names.set(direntName(change.parent, change.name), change);
  }

  putDirent(parent: number, name: string, row: DirentRow): void {
    this.#name({ parent, name, row });
    this.put(direntKey(parent, name), encodeDirent(row));
    this.put(orderKey(parent, row.cookie), encodeOrder({ ino: row.ino, type: row.type, name }));
  }

  deleteDirent(parent: number, name: string, row: DirentRow): void {
    this.#name({ parent, name, row: undefined });
    this.delete(direntKey(parent, name));
    this.delete(orderKey(parent, row.cookie));
  }

  /**
   * Makes this transaction write the row of a pending blob, and its endangered row if shards are missing (I2). It adds
   * no reference.
   */
  registerBlob(blob: BlobId): void {
    this.#registered ??= new Map();
    if (this.#registered.has(blob)) return;
    this.#registered.set(
      blob,
      must(this.#metadataStore.locations.expected(blob), () => `blob ${blob} was not expected`),
    );
    this.addReferences(blob, 0);
  }

  /** Records that extents of this inode are written or dropped. */
  touch(ino: number): void {
    if (this.contents.at(-1) !== ino) this.contents.push(ino);
  }

  /** Counts the references of rows other than extents. For extents, see ../content/extent-rows.ts. */
  addReferences(blob: BlobId, count: number): void {
    if (blob === GIVEN_UP) return;
    this.#references ??= new Map();
    this.#references.set(blob, (this.#references.get(blob) ?? 0) + count);
  }

  /** Runs `effect` after the commit, before the lock is released. */
  onCommit(effect: () => void): void {
    this.effects.push(effect);
  }

  /** Saves the old rows that snapshots need. This method and those below it are for `hooks.ts`. */
  saveOldRows(): Awaitable<void> {
    return this.#saver?.save(this.#metadataStore.index, this.#tx, this.#mayGrowIndex());
  }

  /**
   * Under a snapshot, removing a name or changing attributes frees nothing and makes the index grow. That must leave
   * room for deleting the snapshot. Writes have asked for room earlier, and cleaning up must always go on.
   */
  #mayGrowIndex(): boolean {
    if (this.snapshots.indexHasRoom()) return true;
    const rows = [...this.inodes.values()];
    return (
      this.names.size === 0 && (this.contents.length > 0 || !rows.some((row) => row !== undefined && hasName(row)))
    );
  }

  putCollectedRows(): void {
    for (const [ino, row] of this.inodes) {
      if (row === undefined) this.delete(inodeKey(ino));
      else this.put(inodeKey(ino), encodeInode(row));
    }
    if (this.counters !== this.#metadataStore.counters) this.put(countersKey(), encodeCounters(this.counters));
    if (this.snapshotTotals !== this.snapshots.totals) {
      this.put(snapshotTotalsKey(), encodeSnapshotTotals(this.snapshotTotals));
    }
  }

  /**
   * Charges the difference between each inode's old and new row, whichever operation caused it.
   * @throws OperatingError EDQUOT
   */
  chargeQuotas(): Awaitable<void> {
    const { quotas } = this;
    if (!quotas.any && quotas.rows.size === 0) return;
    const charged = each(this.inodes, ([ino, row]) =>
      when(this.before(ino), (before) => {
        if (before?.quota === row?.quota && before?.allocatedBytes === row?.allocatedBytes) return;
        if (before !== undefined) quotas.charge(before, -1);
        if (row !== undefined) quotas.charge(row, 1);
        else if (before?.quota === ino) quotas.clear(ino);
      }),
    );
    return when(charged, () => {
      quotas.finish();
      for (const [quota, row] of quotas.rows) {
        if (row === undefined) this.delete(quotaKey(quota));
        else this.put(quotaKey(quota), encodeQuota(row));
      }
    });
  }

  settleReferences(): Awaitable<void> {
    return this.#references && each(this.#references, ([blob, count]) => this.#settle(blob, count));
  }

  #settle(blob: BlobId, delta: number): Awaitable<void> {
    const registered = this.#registered?.get(blob);
    if (registered !== undefined) return this.#settleRegistered(registered, delta);
    if (delta === 0) return;
    return when(this.get(referencesKey(blob)), (value) => this.#settleKnown(blob, referenceCount(value), delta));
  }

  #settleRegistered(registered: PendingBlob, delta: number): void {
    const { blob } = registered.location;
    const location = encodeLocationRow(encodeLocation(registered.location));
    assert(delta >= 0, () => `blob ${blob} is registered with ${delta} references`);
    if (delta === 0) this.#usage?.remove(blob);
    if (delta === 0) {
      this.put(freeKey(blob, 0), location);
    } else {
      this.put(blobKey(blob), location);
      if (delta > 1) this.put(referencesKey(blob), encodeReferences(delta));
      if (registered.missing.length > 0) this.put(endangeredKey(blob), encodeEndangered(registered.missing));
    }
    registered.left?.forEach((left, index) => {
      this.put(freeKey(blob, index + 1), encodeLocationRow(encodeLocation(left)));
    });
    this.onCommit(() => {
      // If shards moved after this transaction was encoded, a second transaction corrects the row at once.
      const moved = this.#metadataStore.locations.registered(registered);
      if (moved !== undefined) this.#metadataStore.fix(registered.location, moved.location);
    });
  }

  #settleKnown(blob: BlobId, before: number, delta: number): Awaitable<void> {
    const after = before + delta;
    assert(after >= 0, () => `blob ${blob} has ${after} references`);
    if (after > 1) this.put(referencesKey(blob), encodeReferences(after));
    else if (before > 1) this.delete(referencesKey(blob));
    if (delta < 0 && after > 0) return;
    if (after === 0) this.usage.remove(blob);
    return when(this.get(usedKey(blob)), (value) => {
      // A lost blob has no space to free, and must not keep its file from being deleted.
      if (value === undefined && delta < 0) {
        this.delete(endangeredKey(blob));
        return;
      }
      if (value === undefined) {
        throw new OperatingError('EIO', `the index has no location of blob ${blob}`, {
          hint: 'Run "ostraka check" on the pool.',
        });
      }
      if (after > 0) return;
      this.delete(usedKey(blob));
      this.delete(endangeredKey(blob));
      this.put(unusedKey(blob), value);
      this.onCommit(() => {
        this.#metadataStore.locations.forget(blob);
      });
    });
  }
}
