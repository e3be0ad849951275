/**
 * One transaction of the namespace in the making: inodes, names, counters and references as objects, written as rows at its end. What it wrote it
 * reads back. Single use, by the body that the ledger runs.
 *
 * References to blobs are added up over the whole transaction and settled at its end, so that an overwritten blob whose pieces move around costs
 * one row: a count of none moves the location to the queue of the collector (I5), never frees by itself.
 */
import { assert, must } from '../../base/assert.js';
import { each, when, type Awaitable } from '../../base/async/awaitable.js';
import { OperatingError } from '../../base/errors.js';
import type { BlobId } from '../../base/data/ids.js';
import type { Location } from '../../base/data/location.js';
import { KiB } from '../../base/limits.js';
import type { Transaction } from '../../index/api/index-store.js';
import { encodeEndangered, encodeLocationRow, encodeReferences, referencesOf } from '../../index/schema/blob-rows.js';
import type { DirentRow } from '../../index/schema/dirent-row.js';
import { decodeDirent, encodeDirent, encodeOrder } from '../../index/schema/dirent-row.js';
import type { InodeRow } from '../../index/schema/inode-row.js';
import { decodeInode, encodeInode } from '../../index/schema/inode-row.js';
import { encodeQuota } from '../../index/schema/quota-row.js';
import {
  blobKey,
  countersKey,
  direntKey,
  endangeredKey,
  freeKey,
  inodeKey,
  orderKey,
  quotaKey,
  referencesKey,
} from '../../index/schema/tables.js';
import type { Counters } from '../../index/schema/work-rows.js';
import { encodeCounters } from '../../index/schema/work-rows.js';
import { encodeLocation } from '../../storage/format/location-codec.js';
import type { PendingBlob, Locations } from './locations.js';
import { QuotaChange, type Quotas } from './quotas.js';

/** Bytes that one pending inode and one pending blob take in the entry, at most about. */
const INODE_ENTRY_BYTES = 96;
const BLOB_ENTRY_BYTES = 256;
/** As much as a small file mostly has: a cut of so much counts as one that went from a pack. */
const CUT_BYTES = 64 * KiB;

/** A name that a change gives to an inode, or (no row) takes. */
interface NameChange {
  readonly parent: number;
  readonly name: string;
  readonly row: DirentRow | undefined;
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
  partialDrops: number;
  cachedInode(ino: number): InodeRow | undefined;
  cachedDirent(parent: number, name: string): DirentRow | typeof ABSENT | undefined;
  fix(old: Location, now: Location): void;
}

export class MetadataTransaction {
  readonly tx: Transaction;
  /** Rows written; undefined: deleted. */
  readonly inodes = new Map<number, InodeRow | undefined>();
  /** Inodes of which extents were written or dropped. */
  readonly contents: number[] = [];
  counters: Counters;
  /** Inodes that the change makes, moves, fills or removes are charged to them at its end. */
  readonly quotas: QuotaChange;
  readonly #metadataStore: CommittedState;
  /** Made with the first: a change is made for each call, and most have few parts. */
  #references: Map<BlobId, number> | undefined;
  #names: Map<string, NameChange> | undefined;
  #registered: Map<BlobId, PendingBlob> | undefined;
  readonly #effects: (() => void)[] = [];

  constructor(metadataStore: CommittedState, tx: Transaction) {
    this.#metadataStore = metadataStore;
    this.tx = tx;
    this.counters = metadataStore.counters;
    this.quotas = new QuotaChange(metadataStore.quotas);
  }

  /** What the log entry will take, about. */
  get entryBytes(): number {
    return this.tx.entryBytes + this.inodes.size * INODE_ENTRY_BYTES + (this.#references?.size ?? 0) * BLOB_ENTRY_BYTES;
  }

  inode(ino: number): Awaitable<InodeRow | undefined> {
    return this.inodes.has(ino) ? this.inodes.get(ino) : this.#committed(ino);
  }

  #committed(ino: number): Awaitable<InodeRow | undefined> {
    return this.#metadataStore.cachedInode(ino) ?? this.#readInode(ino);
  }

  #readInode(ino: number): Awaitable<InodeRow | undefined> {
    return when(this.tx.get(inodeKey(ino)), (value) => (value === undefined ? undefined : decodeInode(ino, value)));
  }

  putInode(row: InodeRow): void {
    assert(row.size >= 0 && row.allocatedBytes >= 0 && row.links >= 0, () => `inode ${row.ino} out of range`);
    this.inodes.set(row.ino, row);
  }

  deleteInode(ino: number): void {
    this.inodes.set(ino, undefined);
  }

  /** A number that no inode of this pool ever had. */
  newIno(): number {
    const { inodes, usedBytes, nextIno } = this.counters;
    this.counters = { inodes, usedBytes, nextIno: nextIno + 1 };
    return nextIno;
  }

  /** Keeps the counters exact: call it with every change of their parts. */
  count(inodes: number, usedBytes: number): void {
    const { counters } = this;
    this.counters = { inodes: counters.inodes + inodes, usedBytes: counters.usedBytes + usedBytes, nextIno: counters.nextIno };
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
    return when(this.tx.get(direntKey(parent, name)), (value) => (value === undefined ? undefined : decodeDirent(value)));
  }

  /** By `direntName`. */
  get names(): ReadonlyMap<string, NameChange> {
    return this.#names ?? NO_NAMES;
  }

  #name(change: NameChange): void {
    this.#names ??= new Map();
    this.#names.set(direntName(change.parent, change.name), change);
  }

  putDirent(parent: number, name: string, row: DirentRow): void {
    this.#name({ parent, name, row });
    this.tx.put(direntKey(parent, name), encodeDirent(row));
    this.tx.put(orderKey(parent, row.cookie), encodeOrder({ ino: row.ino, type: row.type, name }));
  }

  deleteDirent(parent: number, name: string, row: DirentRow): void {
    this.#name({ parent, name, row: undefined });
    this.tx.delete(direntKey(parent, name));
    this.tx.delete(orderKey(parent, row.cookie));
  }

  /** A blob's row comes with this transaction, together with what endangers it (I2). It has no reference yet. */
  registerBlob(blob: BlobId): void {
    this.#registered ??= new Map();
    if (this.#registered.has(blob)) return;
    this.#registered.set(
      blob,
      must(this.#metadataStore.locations.expected(blob), () => `blob ${blob} was not expected`),
    );
    this.addReferences(blob, 0);
  }

  /** Extents of this inode are written or dropped. */
  touch(ino: number): void {
    if (this.contents.at(-1) !== ino) this.contents.push(ino);
  }

  /** So many bytes in the middle or at an end of an extent went; what is left of it keeps the blob, and all of its space. */
  cutBlob(bytes: number): void {
    this.onCommit(() => {
      this.#metadataStore.partialDrops += bytes / CUT_BYTES;
    });
  }

  addReferences(blob: BlobId, count: number): void {
    this.#references ??= new Map();
    this.#references.set(blob, (this.#references.get(blob) ?? 0) + count);
  }

  /** Runs `effect` once the transaction is committed, before anybody else has the turn. */
  onCommit(effect: () => void): void {
    this.#effects.push(effect);
  }

  /** Writes what was collected. @throws OperatingError EDQUOT */
  finish(): Awaitable<void> {
    const isCharged = this.#metadataStore.quotas.size > 0 || this.quotas.rows.size > 0;
    return when(isCharged ? this.#chargeQuotas() : undefined, () =>
      when(this.#references && each(this.#references, ([blob, count]) => this.#settle(blob, count)), () => {
        this.#putRows();
      }),
    );
  }

  #putRows(): void {
    for (const [ino, row] of this.inodes) {
      if (row === undefined) this.tx.delete(inodeKey(ino));
      else this.tx.put(inodeKey(ino), encodeInode(row));
    }
    if (this.counters !== this.#metadataStore.counters) this.tx.put(countersKey(), encodeCounters(this.counters));
  }

  #chargeQuotas(): Awaitable<void> {
    const charged = each(this.inodes, ([ino, row]) =>
      when(ino < this.#metadataStore.counters.nextIno ? this.#committed(ino) : undefined, (before) => {
        this.#charge(ino, before, row);
      }),
    );
    return when(charged, () => {
      const { quotas, tx } = this;
      quotas.finish();
      for (const [quota, row] of quotas.rows) {
        if (row === undefined) tx.delete(quotaKey(quota));
        else tx.put(quotaKey(quota), encodeQuota(row));
      }
    });
  }

  /** Every change of an inode's row counts, whoever made it. */
  #charge(ino: number, before: InodeRow | undefined, row: InodeRow | undefined): void {
    const { quotas } = this;
    if (before?.quota === row?.quota && before?.allocatedBytes === row?.allocatedBytes) return;
    if (before !== undefined) quotas.charge(before.quota, -1, -before.allocatedBytes);
    if (row !== undefined) quotas.charge(row.quota, 1, row.allocatedBytes);
    else if (before?.quota === ino) quotas.clear(ino);
  }

  #settle(blob: BlobId, delta: number): Awaitable<void> {
    const registered = this.#registered?.get(blob);
    if (registered !== undefined) {
      this.#settleRegistered(registered, delta);
      return;
    }
    if (delta === 0) return;
    return when(this.tx.get(referencesKey(blob)), (value) => this.#settleKnown(blob, referencesOf(value), delta));
  }

  #settleRegistered(registered: PendingBlob, delta: number): void {
    const { tx } = this;
    const { blob } = registered.location;
    const location = encodeLocationRow(encodeLocation(registered.location));
    assert(delta >= 0, () => `blob ${blob} is born with ${delta} references`);
    if (delta === 0) tx.put(freeKey(blob, 0), location);
    else {
      tx.put(blobKey(blob), location);
      if (delta > 1) tx.put(referencesKey(blob), encodeReferences(delta));
      if (registered.missing.length > 0) tx.put(endangeredKey(blob), encodeEndangered(registered.missing));
    }
    registered.left?.forEach((left, index) => {
      tx.put(freeKey(blob, index + 1), encodeLocationRow(encodeLocation(left)));
    });
    this.onCommit(() => {
      this.#afterRegistration(registered);
    });
  }

  #settleKnown(blob: BlobId, before: number, delta: number): Awaitable<void> {
    const { tx } = this;
    const after = before + delta;
    assert(after >= 0, () => `blob ${blob} has ${after} references`);
    if (after > 1) tx.put(referencesKey(blob), encodeReferences(after));
    else if (before > 1) tx.delete(referencesKey(blob));
    if (delta < 0 && after > 0) {
      this.onCommit(() => {
        this.#metadataStore.partialDrops -= delta;
      });
      return;
    }
    return when(tx.get(blobKey(blob)), (value) => {
      // Nothing can be given back of what is lost: whoever deletes the file is not to be kept from that.
      if (value === undefined && delta < 0) {
        tx.delete(endangeredKey(blob));
        return;
      }
      if (value === undefined)
        throw new OperatingError('EIO', `the index has no location of blob ${blob}`, { hint: 'run a check of the pool' });
      if (after > 0) return;
      tx.delete(blobKey(blob));
      tx.delete(endangeredKey(blob));
      tx.put(freeKey(blob, 0), value);
      this.onCommit(() => {
        this.#metadataStore.locations.forget(blob);
      });
    });
  }

  #afterRegistration(registered: PendingBlob): void {
    // A move that came while this transaction was already encoded: the row follows at once.
    const moved = this.#metadataStore.locations.registered(registered);
    if (moved !== undefined) this.#metadataStore.fix(registered.location, moved.location);
  }

  runEffects(): void {
    for (const effect of this.#effects) effect();
  }
}
