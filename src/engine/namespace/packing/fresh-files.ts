/**
 * Remembers small files that were just committed, so that the packer can pack them without a search while the index
 * still has their rows in memory. `MetadataStore` reports content that has changed since. The list is bounded; the
 * packer finds the remaining files through its queue in the index.
 *
 *   waiting ──take──▶ taken ──done──▶ (forgotten)
 *      └──content changed──┴──▶ (forgotten)
 */
import { NumberMap } from '../../../base/data/number-map.js';
import { MiB } from '../../../base/limits.js';

/**
 * The content of small files that stays in memory between commit and packing, so that the packer need not read it from
 * the index.
 */
const FRESH_BYTES_MAX = 4 * MiB;

/**
 * The position of an inline extent. A second copy of its data would be promoted in the V8 heap, and double the major
 * collections.
 */
export interface FreshExtent {
  readonly offset: number;
  readonly bytes: number;
}

/** All inline extents of one content that are worth packing. */
export interface FreshFile {
  readonly ino: number;
  readonly generation: number;
  readonly extents: readonly FreshExtent[];
  readonly bytes: number;
}

export class FreshFiles {
  /** In commit order, which for new files is the order of their inode numbers. */
  readonly #waiting = new NumberMap<FreshFile>();
  readonly #taken = new NumberMap<FreshFile>();
  #bytes = 0;

  /** The bytes that wait to be packed. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Returns false if the list is full. */
  add(file: FreshFile): boolean {
    if (this.#bytes + file.bytes > FRESH_BYTES_MAX) return false;
    this.#waiting.set(file.ino, file);
    this.#bytes += file.bytes;
    return true;
  }

  /** Drops an inode whose content has changed. Returns the bytes that will no longer be packed from this list. */
  forget(ino: number): number {
    const taken = this.#taken.get(ino);
    this.#taken.delete(ino);
    const file = this.#waiting.get(ino);
    if (file === undefined) return taken?.bytes ?? 0;
    this.#waiting.delete(ino);
    this.#bytes -= file.bytes;
    return file.bytes + (taken?.bytes ?? 0);
  }

  /** Drops all waiting files, and returns their bytes. */
  clear(): number {
    const bytes = this.#bytes;
    this.#waiting.clear();
    this.#bytes = 0;
    return bytes;
  }

  /** Takes the oldest files that fit the limits, and at least one. */
  take(bytesMax: number, extentsMax: number): FreshFile[] {
    const files: FreshFile[] = [];
    let bytes = 0;
    let extents = 0;
    for (const file of this.#waiting.values()) {
      bytes += file.bytes;
      extents += file.extents.length;
      if (files.length > 0 && (bytes > bytesMax || extents > extentsMax)) break;
      files.push(file);
    }
    for (const file of files) {
      this.#waiting.delete(file.ino);
      this.#bytes -= file.bytes;
      this.#taken.set(file.ino, file);
    }
    return files;
  }

  /** Returns true if this file was taken and its content has not changed. */
  holds(file: FreshFile): boolean {
    return this.#taken.get(file.ino) === file;
  }

  /** Drops taken files, whether they were packed or not. */
  done(files: readonly FreshFile[]): void {
    for (const file of files) {
      if (this.holds(file)) this.#taken.delete(file.ino);
    }
  }
}
