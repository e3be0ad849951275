/**
 * Queues the conversions that a transaction makes necessary. It runs at the end of every transaction in a pool with
 * storage classes, so no operation has to ask for one. An inode is queued if its class changes, or if it gains an
 * extent in a blob that does not match its class, as after a copy from another class or a write that raced with a
 * change of class.
 */
import { Buffer } from 'node:buffer';
import { each, when, type Awaitable } from '../../../base/async/awaitable.js';
import { tryDecode } from '../../../base/data/bytes.js';
import type { BlobId } from '../../../base/data/ids.js';
import type { Transaction } from '../../../metadata/index/api/index-store.js';
import {
  inodeStorageClass,
  conversionKey,
  decodeConversion,
  encodeConversion,
  type ConversionRow,
} from '../../../metadata/index/schema/class-rows.js';
import { decodeExtent } from '../../../metadata/index/schema/extent-row.js';
import type { InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { parseExtentKey } from '../../../metadata/index/schema/tables.js';
import { isRegular } from '../api/modes.js';
import type { ClassSet } from './class-set.js';
import type { Locations } from './locations.js';

/** What the watch needs of a `MetadataTransaction`. */
export interface WatchedTransaction extends Pick<Transaction, 'get' | 'put' | 'delete'> {
  readonly inodes: ReadonlyMap<number, InodeRow | undefined>;
  readonly classes: ClassSet;
  inode(ino: number): Awaitable<InodeRow | undefined>;
  before(ino: number): Awaitable<InodeRow | undefined>;
  isInSnapshot(ino: number): boolean;
  onCommit(effect: () => void): void;
}

export function queueConversion(change: WatchedTransaction, row: ConversionRow): void {
  change.put(conversionKey(row.ino), encodeConversion(row));
  if (row.bytes > 0) change.onCommit(() => change.classes.onQueued(row.ino));
}

/** Returns an inode's row in the queue. A damaged row counts as one that names no class. */
export function queuedConversion(from: Pick<Transaction, 'get'>, ino: number): Awaitable<ConversionRow | undefined> {
  const key = conversionKey(ino);
  const damaged = { ino, storageClass: undefined, bytes: 1 };
  return when(from.get(key), (value) => value && (tryDecode(() => decodeConversion({ key, value })) ?? damaged));
}

/** Returns the row that queues a file with links. A snapshot may hold data although the file has none left. */
export function buildConversionRow(row: InodeRow): ConversionRow {
  return { ino: row.ino, storageClass: inodeStorageClass(row), bytes: Math.max(1, row.allocatedBytes) };
}

export class ClassWatch {
  /** The blobs of the written extents, by inode. */
  readonly #blobs = new Map<number, Set<BlobId>>();

  constructor(
    private readonly change: WatchedTransaction,
    private readonly locations: Pick<Locations, 'known' | 'find'>,
  ) {}

  /** Records that the transaction writes an extent row. */
  wroteExtent(key: Uint8Array, value: Uint8Array): void {
    const extent = decodeExtent(0, Buffer.from(value.buffer, value.byteOffset, value.length));
    if (extent.kind !== 'blob') return;
    const { ino } = parseExtentKey(key);
    this.#blobs.set(ino, (this.#blobs.get(ino) ?? new Set<BlobId>()).add(extent.blob));
  }

  finish(): Awaitable<void> {
    const committed = (ino: number): Awaitable<InodeRow | undefined> => this.change.before(ino);
    const inodes = each(this.change.inodes, ([ino, row]) =>
      row !== undefined && !isRegular(row.mode)
        ? undefined
        : when(orNothing(committed, ino), (before) => before && this.#checkInode(before, row)),
    );
    return when(inodes, () => each(this.#blobs, ([ino, blobs]) => this.#checkBlobs(ino, blobs)));
  }

  #checkInode(before: InodeRow, row: InodeRow | undefined): Awaitable<void> {
    const { change } = this;
    const { ino } = before;
    const isLinked = row !== undefined && row.links > 0;
    if (
      isLinked &&
      inodeStorageClass(row) !== inodeStorageClass(before) &&
      (row.allocatedBytes > 0 || change.isInSnapshot(ino))
    ) {
      return queueConversion(change, buildConversionRow(row));
    }
    if (before.links > 0 || row?.links === 0) return;
    // An inode that was being filled gets its link, or is dropped.
    return when(queuedConversion(change, ino), (queued) => {
      if (queued !== undefined && isLinked) queueConversion(change, buildConversionRow(row));
      else if (queued?.bytes === 0) change.delete(conversionKey(ino));
    });
  }

  #checkBlobs(ino: number, blobs: ReadonlySet<BlobId>): Awaitable<void> {
    const { change, locations } = this;
    return when(
      orNothing((number) => change.inode(number), ino),
      (row) => {
        let matches = true;
        const checked = each(blobs, (blob) =>
          when(locations.known(blob) ?? orNothing((id) => locations.find(id), blob), (location) => {
            matches &&= location === undefined || change.classes.matches(location, row && inodeStorageClass(row));
          }),
        );
        return when(checked, () => (matches ? undefined : this.#queue(ino, row)));
      },
    );
  }

  #queue(ino: number, row: InodeRow | undefined): Awaitable<void> {
    const { change } = this;
    if (row !== undefined && row.links > 0) return queueConversion(change, buildConversionRow(row));
    return when(queuedConversion(change, ino), (queued) => {
      queueConversion(change, queued ?? { ino, storageClass: undefined, bytes: Number(row === undefined) });
    });
  }
}

/** Reads a row, and takes a damaged one for a missing one. The transaction may be the repair of that row. */
function orNothing<T>(read: (id: number) => Awaitable<T | undefined>, id: number): Awaitable<T | undefined> {
  return tryDecode(() => read(id));
}
