/**
 * Finds the last write to a key among undecoded log entries. It is a hash table (open addressing, linear probing) of
 * positions in the entries. It allocates no object per write, because most writes are never looked up. `UnwrittenRows`
 * owns it.
 */
import { must } from '../../../base/assert.js';
import { valueBehind, type KeyVisitor } from '../kv/entry.js';

/** Words of a slot. */
const HASH = 0;
/** Counted from 1; 0: the slot is free. */
const ENTRY = 1;
const KEY_START = 2;
const KEY_END = 3;
const SLOT_WORDS = 4;
const SLOTS_MIN = 1024;

export class LatestWrites implements KeyVisitor {
  #payloads: Uint8Array[] = [];
  /** A power of two of slots, at most half of them taken. */
  #words = new Int32Array(SLOTS_MIN * SLOT_WORDS);
  #size = 0;

  /** The number of distinct keys. */
  get size(): number {
    return this.#size;
  }

  /**
   * Registers the latest write to the key between `start` and `end` in the payload. The payload must not change
   * afterwards.
   */
  add(payload: Uint8Array, start: number, end: number): void {
    if (this.#payloads.at(-1) !== payload) this.#payloads.push(payload);
    if (2 * this.#size * SLOT_WORDS >= this.#words.length) this.#grow();
    const hash = hashOf(payload, start, end);
    const slot = this.#slotOf(hash, payload, start, end);
    const words = this.#words;
    if (words[slot + ENTRY] === 0) this.#size++;
    words[slot + HASH] = hash;
    words[slot + ENTRY] = this.#payloads.length;
    words[slot + KEY_START] = start;
    words[slot + KEY_END] = end;
  }

  /** A view of the value, null (deleted) or undefined (nothing was written to this key). */
  get(key: Uint8Array): Buffer | null | undefined {
    const slot = this.#slotOf(hashOf(key, 0, key.length), key, 0, key.length);
    return this.#words[slot + ENTRY] === 0
      ? undefined
      : valueBehind(this.#payloadOf(slot), this.#words[slot + KEY_END] as number);
  }

  /** Returns an independent copy. */
  copy(): LatestWrites {
    const copied = new LatestWrites();
    copied.#payloads = this.#payloads.slice();
    copied.#words = this.#words.slice();
    copied.#size = this.#size;
    return copied;
  }

  #payloadOf(slot: number): Uint8Array {
    return must(this.#payloads[(this.#words[slot + ENTRY] as number) - 1], 'a slot that is taken has an entry');
  }

  /** First word of the slot that has this key, or would get it. */
  #slotOf(hash: number, bytes: Uint8Array, start: number, end: number): number {
    const words = this.#words;
    let slot = firstSlot(words, hash);
    while (words[slot + ENTRY] !== 0 && !(words[slot + HASH] === hash && this.#has(slot, bytes, start, end))) {
      slot = nextSlot(words, slot);
    }
    return slot;
  }

  #has(slot: number, bytes: Uint8Array, start: number, end: number): boolean {
    const shift = (this.#words[slot + KEY_START] as number) - start;
    if (this.#words[slot + KEY_END] !== end + shift) return false;
    const payload = this.#payloadOf(slot);
    for (let at = start; at < end; at++) {
      if (bytes[at] !== payload[at + shift]) return false;
    }
    return true;
  }

  #grow(): void {
    const old = this.#words;
    const words = new Int32Array(old.length * 4);
    this.#words = words;
    for (let from = 0; from < old.length; from += SLOT_WORDS) {
      if (old[from + ENTRY] === 0) continue;
      let slot = firstSlot(words, old[from + HASH] as number);
      while (words[slot + ENTRY] !== 0) slot = nextSlot(words, slot);
      for (let word = 0; word < SLOT_WORDS; word++) words[slot + word] = old[from + word] as number;
    }
  }
}

const firstSlot = (words: Int32Array, hash: number): number =>
  Math.imul(hash ^ (hash >>> 15), SLOT_WORDS) & (words.length - 1);
const nextSlot = (words: Int32Array, slot: number): number => (slot + SLOT_WORDS) & (words.length - 1);

/** FNV-1a, 32 bits. */
function hashOf(bytes: Uint8Array, start: number, end: number): number {
  let hash = 0x811c9dc5 | 0;
  for (let at = start; at < end; at++) hash = Math.imul(hash ^ (bytes[at] as number), 0x01000193);
  return hash;
}
