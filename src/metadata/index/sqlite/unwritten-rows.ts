/**
 * The rows that the working replica has applied but not yet written to its file.
 *
 * Most rows are written before they are read, so the entries are kept undecoded and go to the writing thread in that
 * form. A lookup finds the last write to a key in a hash table (`LatestWrites`). Only a scan needs rows in order. It
 * sorts just the rows of its own table, and just those from entries added since that table's last scan.
 */
import { Buffer } from 'node:buffer';
import { must } from '../../../base/assert.js';
import { viewBytes } from '../../../base/data/bytes.js';
import { valueBehind, visitKeys } from '../kv/entry.js';
import type { IndexRange, Row } from '../api/index-store.js';
import { LatestWrites } from './latest-writes.js';
import { Overlay } from '../kv/overlay.js';
import { SortedRows } from '../kv/sorted-rows.js';
import { ENTRY_HEADER_BYTES, putEntry, type PackedEntries } from './worker-jobs.js';

export class UnwrittenRows {
  #positions: number[] = [];
  #payloads: Uint8Array[] = [];
  #latest = new LatestWrites();
  /** Views into the entries; null: deleted. */
  readonly #sorted = new SortedRows<Buffer | null>();
  readonly #overlay = new Overlay(this.#sorted);
  /** By the tag of a table: of so many entries its rows are sorted. */
  readonly #sortedEntries = new Map<number, number>();
  /** The number of entries at the end that `pack` leaves out. */
  #carried = 0;
  /** The total size of the entries. */
  bytes = 0;

  /** The number of distinct keys written. */
  get size(): number {
    return this.#latest.size;
  }

  /** @param payload the payload of a data entry, which must not change afterwards */
  apply(position: number, payload: Uint8Array): void {
    visitKeys(payload, this.#latest);
    this.#positions.push(position);
    this.#payloads.push(payload);
    this.bytes += payload.length;
  }

  /** A value, null (deleted) or undefined (nothing was written to this key). */
  get(key: Uint8Array): Buffer | null | undefined {
    return this.#latest.get(key);
  }

  /**
   * Returns the rows of `range`, merged over those that `below` returns. Between calls, `below` may change only in rows
   * that these hide.
   */
  scan(range: IndexRange, below: (range: IndexRange) => Row[]): Row[] {
    const { start, end } = range;
    // A range mostly ends where its table does: at the next tag.
    this.#sort(start[0] ?? 0, (end[0] ?? 0) - (end.length === 1 ? 1 : 0));
    return this.#overlay.scan(range, below);
  }

  /** All rows of the tables from `first` to `last` are in order afterwards. */
  #sort(first: number, last: number): void {
    const payloads = this.#payloads;
    let from = payloads.length;
    for (let tag = first; tag <= last; tag++) {
      from = Math.min(from, this.#sortedEntries.get(tag) ?? 0);
      this.#sortedEntries.set(tag, payloads.length);
    }
    if (from === payloads.length) return;
    const add = (payload: Uint8Array, start: number, end: number): void => {
      const tag = payload[start] as number;
      if (tag >= first && tag <= last) this.#sorted.set(viewBytes(payload, start, end), valueBehind(payload, end));
    };
    // In their order up to the last one: a row that was sorted before ends as it was, or later.
    for (let at = from; at < payloads.length; at++) visitKeys(must(payloads[at], 'in range'), { add });
  }

  /** Returns a copy that later entries do not affect. */
  held(): UnwrittenRows {
    const held = new UnwrittenRows();
    held.#positions = this.#positions.slice();
    held.#payloads = this.#payloads.slice();
    held.#latest = this.#latest.copy();
    held.bytes = this.bytes;
    return held;
  }

  /**
   * Returns a new set with the entries after `position`. This one still shows them to readers, but no longer packs
   * them.
   */
  carryOver(position: number): UnwrittenRows {
    const next = new UnwrittenRows();
    for (let at = this.#positions.findLastIndex((each) => each <= position) + 1; at < this.#positions.length; at++) {
      next.apply(must(this.#positions[at], 'in range'), must(this.#payloads[at], 'one for each'));
    }
    this.#carried = next.#positions.length;
    return next;
  }

  /** Copies the entries into shared memory for the thread. `take` must return a buffer of at least the given size. */
  pack(take: (bytes: number) => SharedArrayBuffer): PackedEntries {
    const payloads = this.#payloads.slice(0, this.#payloads.length - this.#carried);
    const bytes = payloads.reduce((sum, { length }) => sum + ENTRY_HEADER_BYTES + length, 0);
    const memory = take(bytes);
    const packed = Buffer.from(memory, 0, bytes);
    let at = 0;
    payloads.forEach((payload, index) => {
      at = putEntry(packed, at, must(this.#positions[index], 'one for each'), payload);
    });
    return { memory, bytes };
  }
}
