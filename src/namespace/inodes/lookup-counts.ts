/**
 * How many lookups of each inode the kernel has not forgotten yet. It keeps inodes for as long as it has memory for them, which may be millions: a Map of so many stops the
 * event loop for a tenth of a second or more whenever it grows, and with two million no longer fits into V8's heap. Here each takes a byte outside of that heap, in pages of
 * neighbours: inodes that are known in such numbers were mostly made one after the other.
 */
import { must } from '../../base/assert.js';
import type { Ino } from '../api/namespace.js';

const PAGE_INODES = 64;
const SLAB_PAGES = 1024;
/** The count is this or more, and stands in a map. */
const MANY = 255;

export class LookupCounts {
  /** Where the counts of each page of inodes are: a number of pages, over all slabs. */
  readonly #places = new Map<number, number>();
  #slabs: Uint8Array[] = [];
  #free: number[] = [];
  readonly #many = new Map<Ino, number>();

  has(ino: Ino): boolean {
    const place = this.#places.get(pageOf(ino));
    return place !== undefined && this.#slabOf(place)[indexOf(place, ino)] !== 0;
  }

  /** Adds to an inode's count, or takes from it; never below 0. Returns what it is then. */
  add(ino: Ino, more: number): number {
    const place = this.#places.get(pageOf(ino)) ?? (more > 0 ? this.#take(ino) : undefined);
    if (place === undefined) return 0;
    const slab = this.#slabOf(place);
    const index = indexOf(place, ino);
    const kept = must(slab[index], 'in its page');
    const before = kept === MANY ? must(this.#many.get(ino), 'it is one of many') : kept;
    const count = Math.max(0, before + more);
    if (count >= MANY) this.#many.set(ino, count);
    else if (kept === MANY) this.#many.delete(ino);
    slab[index] = Math.min(count, MANY);
    if (count === 0) this.#giveBack(ino, place);
    return count;
  }

  #slabOf(place: number): Uint8Array {
    return must(this.#slabs[Math.floor(place / SLAB_PAGES)], 'places are in slabs');
  }

  #take(ino: Ino): number {
    if (this.#free.length === 0) {
      const first = this.#slabs.length * SLAB_PAGES;
      this.#slabs.push(new Uint8Array(SLAB_PAGES * PAGE_INODES));
      for (let place = first + SLAB_PAGES - 1; place >= first; place--) this.#free.push(place);
    }
    const place = must(this.#free.pop(), 'there is one now');
    this.#places.set(pageOf(ino), place);
    return place;
  }

  /** Lets go of a page with nothing in it, and of all memory with the last one. */
  #giveBack(ino: Ino, place: number): void {
    const slab = this.#slabOf(place);
    const start = (place % SLAB_PAGES) * PAGE_INODES;
    for (let index = start; index < start + PAGE_INODES; index++) if (slab[index] !== 0) return;
    this.#places.delete(pageOf(ino));
    this.#free.push(place);
    if (this.#places.size > 0) return;
    this.#slabs = [];
    this.#free = [];
  }
}

function pageOf(ino: Ino): number {
  return Math.floor(ino / PAGE_INODES);
}

function indexOf(place: number, ino: Ino): number {
  return (place % SLAB_PAGES) * PAGE_INODES + (ino % PAGE_INODES);
}
