/**
 * Hashes of every name that has existed in each directory created since the daemon started. A name whose hash is
 * missing does not exist, which saves an index lookup. That helps programs that fill new directories (tar, rsync, git),
 * because the kernel looks up each name before it creates it.
 *
 * Hashes are never removed, so a deleted name or a collision merely costs the usual lookup. Memory is bounded: the
 * directories that have not gained a name for the longest time are dropped first.
 */
import type { Ino } from '../api/namespace.js';

/** The hash slots (4 bytes each, at least two for each name) and the directories that `KnownNames` keeps. */
const KNOWN_NAMES_SLOTS_MAX = 1_048_576;
const KNOWN_DIRECTORIES_MAX = 8_192;
const SLOTS_MIN = 16;

/** FNV-1a over the bytes of a name; never 0, which marks a free slot. */
function hashOf(name: string): number {
  let hash = 0x811c9dc5 | 0;
  for (let at = 0; at < name.length; at++) hash = Math.imul(hash ^ name.charCodeAt(at), 0x01000193);
  return hash === 0 ? 1 : hash;
}

/** All empty sets share this single free slot. */
const NO_SLOTS = new Int32Array(1);

/** A set of hashes: open addressing, at most half full. */
class Hashes {
  slots = NO_SLOTS;
  #count = 0;

  /** Returns the slot that holds the hash, or the free slot where it belongs. */
  #find(hash: number): number {
    const mask = this.slots.length - 1;
    // The low bits of FNV alone are weak.
    let at = (hash ^ (hash >>> 15)) & mask;
    while (this.slots[at] !== 0 && this.slots[at] !== hash) at = (at + 1) & mask;
    return at;
  }

  has(hash: number): boolean {
    return this.slots[this.#find(hash)] === hash;
  }

  add(hash: number): void {
    if (this.has(hash)) return;
    this.#count++;
    if (2 * this.#count > this.slots.length) {
      const before = this.slots;
      this.slots = new Int32Array(Math.max(SLOTS_MIN, before.length * 2));
      for (const known of before) {
        if (known !== 0) this.slots[this.#find(known)] = known;
      }
    }
    this.slots[this.#find(hash)] = hash;
  }
}

export class KnownNames {
  /** Two generations of directories, by when they last gained a name. This is cheaper than an exact LRU order. */
  #young = new Map<Ino, Hashes>();
  #old = new Map<Ino, Hashes>();
  #youngSlots = 0;
  readonly #slotsMax: number;
  readonly #directoriesMax: number;

  /**
   * @param slotsMax the 4-byte slots of all directories together; a directory that needs more than a quarter of them is
   * dropped
   */
  constructor(slotsMax = KNOWN_NAMES_SLOTS_MAX, directoriesMax = KNOWN_DIRECTORIES_MAX) {
    this.#slotsMax = slotsMax;
    this.#directoriesMax = directoriesMax;
  }

  /** Records a new, empty directory. */
  made(directory: Ino): void {
    const names = new Hashes();
    this.#keep(directory, names, names.slots.length);
  }

  add(directory: Ino, name: string): void {
    const names = this.#of(directory);
    if (names === undefined) return;
    const before = this.#young.has(directory) ? names.slots.length : 0;
    names.add(hashOf(name));
    if (names.slots.length <= this.#slotsMax / 4) {
      this.#keep(directory, names, names.slots.length - before);
    } else {
      this.#young.delete(directory);
      this.#old.delete(directory);
      this.#youngSlots -= before;
    }
  }

  /** Returns true if the name certainly does not exist, and false if it may. */
  lacks(directory: Ino, name: string): boolean {
    const names = this.#of(directory);
    return names !== undefined && !names.has(hashOf(name));
  }

  #of(directory: Ino): Hashes | undefined {
    return this.#young.get(directory) ?? this.#old.get(directory);
  }

  #keep(directory: Ino, names: Hashes, moreSlots: number): void {
    this.#young.set(directory, names);
    this.#youngSlots += moreSlots;
    if (this.#young.size <= this.#directoriesMax / 2 && this.#youngSlots <= this.#slotsMax / 2) return;
    this.#old = this.#young;
    this.#young = new Map();
    this.#youngSlots = 0;
  }
}
