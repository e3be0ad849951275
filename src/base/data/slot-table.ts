/**
 * A table of rows of three numbers, in shared memory that outlives this process. A row exists if its first number is
 * not 0. That number is written last and cleared first, so a process that dies at any moment leaves only whole rows.
 * Places are reused, so that few pages are touched.
 */
import { assert } from '../assert.js';

/** The place of a row that was not added. */
export const NO_PLACE = -1;

/**
 * The result of `add` when the table is full. The next process will not see that row. It counts as missing until it is
 * removed or `put` finds a place for it.
 */
export const MISSING = -2;

/** The numbers in a row. */
export const COLUMNS = 3;

export class SlotTable {
  readonly #words: Float64Array;
  readonly #free: number[] = [];
  /** The places from here on have never been used. */
  #used = 0;
  readonly #onMissing: (more: number) => void;

  /**
   * @param isNew true if the memory is all zeros, which saves reading it
   * @param onMissing called with 1 when a row finds no place, and with -1 when it is no longer missing
   */
  constructor(words: Float64Array, isNew: boolean, onMissing: (more: number) => void = () => undefined) {
    assert(words.length % COLUMNS === 0, 'a table of whole rows');
    this.#words = words;
    this.#onMissing = onMissing;
    if (isNew) return;
    for (let place = 0; place < words.length / COLUMNS; place++) {
      if (words[place * COLUMNS] !== 0) this.#used = place + 1;
    }
    for (let place = this.#used - 1; place >= 0; place--) {
      if (words[place * COLUMNS] === 0) this.#free.push(place);
    }
  }

  /** Adds a row, and returns its place or MISSING. `first` must not be 0. */
  add(first: number, second: number, third: number): number {
    const words = this.#words;
    const place = this.#free.pop() ?? (this.#used * COLUMNS < words.length ? this.#used++ : MISSING);
    if (place === MISSING) {
      this.#onMissing(1);
      return MISSING;
    }
    const at = place * COLUMNS;
    words[at + 1] = second;
    words[at + 2] = third;
    words[at] = first;
    return place;
  }

  /**
   * Updates the row at `place`, or adds it if it has no place. Returns its place or MISSING. `first` must be the same
   * as before.
   */
  put(place: number, first: number, second: number, third: number): number {
    if (place >= 0) {
      this.change(place, second, third);
      return place;
    }
    // In this order, the count of missing rows never falls to zero while the row is still missing.
    const next = this.add(first, second, third);
    this.remove(place);
    return next;
  }

  /** Changes the second and third number of an existing row. */
  change(place: number, second: number, third: number): void {
    const at = place * COLUMNS;
    this.#words[at + 1] = second;
    this.#words[at + 2] = third;
  }

  /** Changes the first number of an existing row. It must not be 0. */
  rename(place: number, first: number): void {
    this.#words[place * COLUMNS] = first;
  }

  /** Returns one number of an existing row. */
  get(place: number, column: 0 | 1 | 2): number {
    return this.#words[place * COLUMNS + column] as number;
  }

  /** Removes a row. `place` may be NO_PLACE or MISSING. */
  remove(place: number): void {
    if (place === MISSING) this.#onMissing(-1);
    if (place < 0) return;
    this.#words[place * COLUMNS] = 0;
    this.#free.push(place);
  }

  /** Returns the places of all rows. */
  places(): number[] {
    const places: number[] = [];
    for (let place = 0; place < this.#used; place++) {
      if (this.#words[place * COLUMNS] !== 0) places.push(place);
    }
    return places;
  }
}
