/**
 * A map with integer keys, for keys that come and go constantly, such as open files. V8's `Map` allocates a new table
 * whenever it becomes empty, and for a long-lived map only a major collection frees the old one. This map allocates
 * only when it changes size. It keeps insertion order, with the layout of Python's `dict`: a list of entries and a
 * linear-probing table of indexes into it.
 */
const ENTRIES_MIN = 16;
/** The table slots for each entry. Long probes cost more than the memory. */
const PLACES_PER_ENTRY = 2;

export class NumberMap<V> {
  /** The entries up to `#used`. A removed entry has no value. */
  #keys: number[] = [];
  #values: (V | undefined)[] = [];
  #used = 0;
  #size = 0;
  #capacity = ENTRIES_MIN;
  /**
   * Each slot holds an entry's index plus one, or 0. A removed entry keeps its slot until a rebuild, so that probes
   * continue past it.
   */
  #places = new Int32Array(ENTRIES_MIN * PLACES_PER_ENTRY);

  get size(): number {
    return this.#size;
  }

  /** Returns the entry's index, or -1. */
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

  /** @param value must not be undefined */
  set(key: number, value: V): void {
    const entry = this.#find(key);
    if (entry >= 0) {
      this.#values[entry] = value;
      return;
    }
    if (this.#used === this.#capacity) this.#makeRoom();
    this.#keys[this.#used] = key;
    this.#values[this.#used] = value;
    this.#used++;
    this.#place(key, this.#used);
    this.#size++;
  }

  #place(key: number, mark: number): void {
    const places = this.#places;
    const mask = places.length - 1;
    let at = key & mask;
    while (places[at] !== 0) at = (at + 1) & mask;
    places[at] = mark;
  }

  /** Returns false if the key was absent. */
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
    this.#size = 0;
    this.#used = 0;
    this.#capacity = ENTRIES_MIN;
    this.#places = new Int32Array(ENTRIES_MIN * PLACES_PER_ENTRY);
  }

  /** Rebuilds the map without removed entries, so that it is a quarter to half full. */
  #makeRoom(): void {
    let capacity = ENTRIES_MIN;
    while (capacity < this.#size * 2) capacity *= 2;
    const keys = this.#keys;
    const values = this.#values;
    if (capacity === this.#capacity) {
      this.#places.fill(0);
    } else {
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
      to++;
      this.#place(key, to);
    }
    const keptLength = Math.min(keys.length, capacity);
    values.length = keptLength;
    keys.length = keptLength;
    values.fill(undefined, to);
    this.#used = to;
  }

  /** Yields the values in insertion order. The caller may delete entries meanwhile, but must not add any. */
  *values(): Generator<V> {
    for (let entry = 0; entry < this.#used; entry++) {
      const value = this.#values[entry];
      if (value !== undefined) yield value;
    }
  }

  /** Works like `values`, with the keys. */
  *entries(): Generator<[key: number, value: V]> {
    for (let entry = 0; entry < this.#used; entry++) {
      const value = this.#values[entry];
      if (value !== undefined) yield [this.#keys[entry] as number, value];
    }
  }
}
