/** Holds the uncommitted writes of one transaction, and merges them into its reads. An instance is used only once. */
import { Buffer } from 'node:buffer';
import { assert } from '../../../base/assert.js';
import { encodeWrites, WRITES_HEADER_BYTES_MAX, writeBytes } from './entry.js';
import type { IndexRange, Row } from '../api/index-store.js';
import { INDEX_KEY_BYTES_MAX } from '../limits.js';
import { Overlay } from './overlay.js';
import { SortedRows } from './sorted-rows.js';

function asBuffer(bytes: Uint8Array): Buffer {
  return Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

export class WriteSet {
  /** null: deleted. */
  readonly #rows = new SortedRows<Buffer | null>();
  #bytes = 0;

  get size(): number {
    return this.#rows.size;
  }

  /** The size of the encoded payload, overestimated by a few bytes at most. */
  get payloadBytes(): number {
    return this.#rows.size === 0 ? 0 : this.#bytes + WRITES_HEADER_BYTES_MAX;
  }

  /** What this transaction wrote to `key`: a value, null (deleted) or undefined (nothing). */
  get(key: Uint8Array): Buffer | null | undefined {
    return this.#rows.size === 0 ? undefined : this.#rows.get(key);
  }

  /** Keeps key and value by reference. */
  set(key: Uint8Array, value: Uint8Array | null): void {
    assert(key.length > 0 && key.length <= INDEX_KEY_BYTES_MAX, () => `key of ${key.length} bytes`);
    const before = this.#rows.set(asBuffer(key), value === null ? null : asBuffer(value));
    if (before !== undefined) this.#bytes -= writeBytes(key.length, before?.length);
    this.#bytes += writeBytes(key.length, value?.length);
  }

  /** The payload of the log entry; valid until the next one is encoded. */
  encode(): Buffer {
    return encodeWrites(this.#rows, this.#rows.size, this.#bytes);
  }

  /** Rows of `range` as this transaction sees them. `below` scans the state before it. */
  scan(range: IndexRange, below: (range: IndexRange) => Row[]): Row[] {
    return new Overlay(this.#rows).scan(range, below);
  }
}
