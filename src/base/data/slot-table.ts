/**
 * Rows of a few numbers in memory that outlives this process: whoever maps it next finds those that were there. A row counts once its first number, which is never 0, is
 * there: it is written last and goes first, so a process that ends at any moment leaves whole rows. Places are given out again, so that few pages are touched.
 */
import { assert } from '../assert.js';

/** The place of a row that was not added. */
export const NO_PLACE = -1;

/** What `add` gives when all places are taken: who reads the table later does not see that row. It is missing until it is removed, or `put` finds a place for it. */
export const MISSING = -2;

/** Numbers in a row. */
export const COLUMNS = 3;

export class SlotTable {
  readonly #words: Float64Array;
  readonly #free: number[] = [];
  /** Places from here on were never given out. */
  #used = 0;
  readonly #onMissing: (more: number) => void;

  /**
   * @param isNew there is nothing in this memory but zeros: it is not looked at
   * @param onMissing told of a row that found no place (1), and that it is missing no more (-1)
   */
  constructor(words: Float64Array, isNew: boolean, onMissing: (more: number) => void = () => undefined) {
    assert(words.length % COLUMNS === 0, 'a table of whole rows');
    this.#words = words;
    this.#onMissing = onMissing;
    if (isNew) return;
    for (let place = 0; place < words.length / COLUMNS; place++) if (words[place * COLUMNS] !== 0) this.#used = place + 1;
    for (let place = this.#used - 1; place >= 0; place--) if (words[place * COLUMNS] === 0) this.#free.push(place);
  }

  /** Adds a row and gives its place, or MISSING. @param first not 0 */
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

  /** Changes the row at `place`, or adds it if it has none. Gives its place, or MISSING. @param first not 0; as it was, where the row is there */
  put(place: number, first: number, second: number, third: number): number {
    if (place >= 0) {
      this.change(place, second, third);
      return place;
    }
    // In this order, so that who reads the table never believes that nothing is missing.
    const next = this.add(first, second, third);
    this.remove(place);
    return next;
  }

  /** Other numbers for a row that is there. */
  change(place: number, second: number, third: number): void {
    const at = place * COLUMNS;
    this.#words[at + 1] = second;
    this.#words[at + 2] = third;
  }

  /** Another first number for a row that is there. @param first not 0 */
  rename(place: number, first: number): void {
    this.#words[place * COLUMNS] = first;
  }

  /** A number of a row that is there. */
  get(place: number, column: 0 | 1 | 2): number {
    return this.#words[place * COLUMNS + column] as number;
  }

  /** @param place as `add` gave it; NO_PLACE: there is nothing to remove */
  remove(place: number): void {
    if (place === MISSING) this.#onMissing(-1);
    if (place < 0) return;
    this.#words[place * COLUMNS] = 0;
    this.#free.push(place);
  }

  /** Places of all rows. */
  places(): number[] {
    const places: number[] = [];
    for (let place = 0; place < this.#used; place++) if (this.#words[place * COLUMNS] !== 0) places.push(place);
    return places;
  }
}
