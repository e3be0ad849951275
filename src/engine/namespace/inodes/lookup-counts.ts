/**
 * The kernel's outstanding lookups of each inode. The kernel caches inodes as long as it has memory, which can mean
 * millions. A Map of that size blocks the event loop for 100 ms or more whenever it grows, and at two million entries
 * no longer fits in the V8 heap. Here each count takes one byte outside the heap, in pages of consecutive inode
 * numbers, since so many inodes were usually created in sequence.
 */
import { must } from '../../../base/assert.js';
import type { Ino } from '../api/namespace.js';

const PAGE_INODES = 64;
const SLAB_PAGES = 1024;
/** The value that marks a count that is too large for a byte and is kept in a map. */
const MANY = 255;

export class LookupCounts {
  /** Maps each page of inode numbers to the position of its counts, in pages across all slabs. */
  readonly #places = new Map<number, number>();
  #slabs: Uint8Array[] = [];
  #free: number[] = [];
  readonly #many = new Map<Ino, number>();

  has(ino: Ino): boolean {
    const place = this.#places.get(pageOf(ino));
    return place !== undefined && this.#slabOf(place)[indexOf(place, ino)] !== 0;
  }

  /** Adds `more`, which may be negative, to an inode's count. Returns the new count, which is never below 0. */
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
    if (count === 0) this.#releasePage(ino, place);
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
    const place = must(this.#free.at(-1), 'there is one now');
    this.#free.pop();
    this.#places.set(pageOf(ino), place);
    return place;
  }

  /** Releases a page if all its counts are zero, and all memory with the last page. */
  #releasePage(ino: Ino, place: number): void {
    const slab = this.#slabOf(place);
    const start = (place % SLAB_PAGES) * PAGE_INODES;
    for (let index = start; index < start + PAGE_INODES; index++) {
      if (slab[index] !== 0) return;
    }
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
