/**
 * A map from whole numbers to values, for keys that come and go all the time, such as open files. V8's `Map` makes a new table whenever its last key goes, and that of
 * a map that has been there for a while lies where only the slow collection looks. This one makes a new one when it has outgrown the old. In the order in which the
 * keys came (a list of entries, and a table of where in it a key is, with linear probing: the layout of Python's `dict`).
 */
const ENTRIES_MIN = 16;
/** Places in the table for each entry: long searches cost more than memory. */
const PLACES_PER_ENTRY = 2;

export class NumberMap<V> {
  /** Entries up to #used; one that was removed has no value. */
  #keys: number[] = [];
  #values: (V | undefined)[] = [];
  #used = 0;
  #size = 0;
  #capacity = ENTRIES_MIN;
  /** Where an entry is, and one more; 0: none. One that was removed stays until the table is made anew, so that searches go past it. */
  #places = new Int32Array(ENTRIES_MIN * PLACES_PER_ENTRY);

  get size(): number {
    return this.#size;
  }

  /** Index of the entry, or -1. */
  #find(key: number): number {
    const places = this.#places;
    const mask = places.length - 1;
    for (let at = key & mask; ; at = (at + 1) & mask) {
      const entry = (places[at] as number) - 1;
      if (entry < 0 || (this.#keys[entry] === key && this.#values[entry] !== undefined)) return entry;
    }
  }

  get(key: number): V | undefined {
    const entry = this.#find(key);
    return entry < 0 ? undefined : this.#values[entry];
  }

  has(key: number): boolean {
    return this.#find(key) >= 0;
  }

  /** @param value not undefined */
  set(key: number, value: V): void {
    const entry = this.#find(key);
    if (entry >= 0) {
      this.#values[entry] = value;
      return;
    }
    if (this.#used === this.#capacity) this.#makeRoom();
    this.#keys[this.#used] = key;
    this.#values[this.#used] = value;
    this.#place(key, ++this.#used);
    this.#size++;
  }

  #place(key: number, mark: number): void {
    const places = this.#places;
    const mask = places.length - 1;
    let at = key & mask;
    while (places[at] !== 0) at = (at + 1) & mask;
    places[at] = mark;
  }

  /** False: it was not there. */
  delete(key: number): boolean {
    const entry = this.#find(key);
    if (entry < 0) return false;
    this.#values[entry] = undefined;
    this.#size--;
    return true;
  }

  clear(): void {
    this.#keys = [];
    this.#values = [];
    this.#used = this.#size = 0;
    this.#capacity = ENTRIES_MIN;
    this.#places = new Int32Array(ENTRIES_MIN * PLACES_PER_ENTRY);
  }

  /** Drops what was removed; the table is between a quarter and half full then, and never small. */
  #makeRoom(): void {
    let capacity = ENTRIES_MIN;
    while (capacity < this.#size * 2) capacity *= 2;
    const keys = this.#keys;
    const values = this.#values;
    if (capacity === this.#capacity) this.#places.fill(0);
    else {
      this.#capacity = capacity;
      this.#places = new Int32Array(capacity * PLACES_PER_ENTRY);
    }
    let to = 0;
    for (let from = 0; from < this.#used; from++) {
      const value = values[from];
      if (value === undefined) continue;
      const key = keys[from] as number;
      keys[to] = key;
      values[to] = value;
      this.#place(key, ++to);
    }
    keys.length = values.length = Math.min(keys.length, capacity);
    values.fill(undefined, to);
    this.#used = to;
  }

  /** Values in the order in which their keys came. What is removed meanwhile is left out; nothing may be set. */
  *values(): Generator<V> {
    for (let entry = 0; entry < this.#used; entry++) {
      const value = this.#values[entry];
      if (value !== undefined) yield value;
    }
  }

  /** The same, with their keys. */
  *entries(): Generator<[key: number, value: V]> {
    for (let entry = 0; entry < this.#used; entry++) {
      const value = this.#values[entry];
      if (value !== undefined) yield [this.#keys[entry] as number, value];
    }
  }
}
