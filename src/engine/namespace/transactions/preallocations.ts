/**
 * The space that fallocate(2) has promised to files. No disk space is set aside: each row is a claim, which shrinks as
 * the holes in its range are written. All rows stay in memory. Snapshots, backups and copies of a file do not have
 * them.
 */
import type { ByteRange } from '../../../data/storage/api/storage.js';
import type { IndexStore } from '../../../metadata/index/api/index-store.js';
import { INODE_HIDDEN, type InodeRow } from '../../../metadata/index/schema/inode-row.js';
import {
  encodePreallocation,
  preallocationKey,
  type Preallocation,
} from '../../../metadata/index/schema/preallocation-row.js';
import { loadTable } from '../../../metadata/index/schema/table-rows.js';
import { NO_ROOM, type Claims } from './claims.js';

/** What `Preallocations` needs of a transaction. */
interface Changed {
  readonly inodes: ReadonlyMap<number, InodeRow | undefined>;
  put(key: Uint8Array, value: Uint8Array): void;
  delete(key: Uint8Array): void;
  onCommit(effect: () => void): void;
}

/** Returns how many bytes from `start` to `end` lie in the range of a preallocation. */
export function preallocatedOverlap(preallocation: Preallocation | undefined, start: number, end: number): number {
  if (preallocation === undefined) return 0;
  return Math.max(0, Math.min(end, preallocation.end) - Math.max(start, preallocation.start));
}

/** Returns the range that a preallocation has once `range` is added to it. */
export function spanningRange(preallocation: Preallocation | undefined, range: ByteRange): ByteRange {
  const { start, end } = preallocation ?? range;
  return { start: Math.min(start, range.start), end: Math.max(end, range.end) };
}

/** Returns what is left of a preallocation when its file is truncated at `offset`. */
export function trimmedPreallocation(
  preallocation: Preallocation | undefined,
  offset: number,
): Preallocation | undefined {
  if (preallocation === undefined || offset >= preallocation.end) return preallocation;
  const start = Math.min(preallocation.start, offset);
  return { start, end: offset, bytes: Math.min(preallocation.bytes, offset - start) };
}

export class Preallocations {
  readonly #rows = new Map<number, Preallocation>();

  constructor(private readonly claims: Claims) {}

  get size(): number {
    return this.#rows.size;
  }

  get(ino: number): Preallocation | undefined {
    return this.#rows.get(ino);
  }

  /** A row that is damaged, or whose file is, promises nothing. `check` reports it. */
  async load(index: Pick<IndexStore, 'scan'>, inode: (ino: number) => Promise<InodeRow | undefined>): Promise<void> {
    const rows: [number, Preallocation][] = [];
    await loadTable(index, 'preallocation', (row) => rows.push(row));
    for (const [ino, preallocation] of rows) {
      const row = await inode(ino);
      if (row !== undefined) this.#keep(row, preallocation);
    }
  }

  /**
   * Writes the preallocation of a file, or deletes it if nothing is left.
   * @param row the file as the transaction leaves it
   */
  put(change: Changed, row: InodeRow, { start, end, bytes }: Preallocation): void {
    const holeBytes = Math.max(end, row.size) - row.allocatedBytes;
    const left = { start, end, bytes: Math.min(bytes, holeBytes, end - start) };
    if (left.bytes <= 0) return this.#delete(change, row.ino);
    change.put(preallocationKey(row.ino), encodePreallocation(left));
    change.onCommit(() => this.#keep(row, left));
  }

  /** Adds `bytes` in a range to the preallocation of a file. */
  add(change: Changed, row: InodeRow, range: ByteRange, bytes: number): void {
    const before = this.#rows.get(row.ino);
    this.put(change, row, { ...spanningRange(before, range), bytes: (before?.bytes ?? 0) + bytes });
  }

  /** A hook of each transaction. A claim follows its file to another quota or class, and ends with the file. */
  follow(change: Changed): void {
    if (this.#rows.size === 0) return;
    for (const [ino, row] of change.inodes) {
      if (!this.#rows.has(ino)) continue;
      if (row === undefined || (row.flags & INODE_HIDDEN) !== 0) this.#delete(change, ino);
      else change.onCommit(() => this.#keep(row, this.#rows.get(ino)));
    }
  }

  #delete(change: Changed, ino: number): void {
    change.delete(preallocationKey(ino));
    change.onCommit(() => this.#forget(ino));
  }

  #keep(row: InodeRow, preallocation: Preallocation | undefined): void {
    if (preallocation === undefined) return;
    this.#forget(row.ino);
    this.#rows.set(row.ino, preallocation);
    const { bytes } = preallocation;
    this.claims.set(preallocation, row, { ...NO_ROOM, preallocatedBytes: bytes, quotaBytes: bytes });
  }

  #forget(ino: number): void {
    const preallocation = this.#rows.get(ino);
    if (preallocation !== undefined) this.claims.release(preallocation);
    this.#rows.delete(ino);
  }
}
