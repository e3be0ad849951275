/**
 * Remembers where large files have inline extents that wait for the packer. A file with many extents that keeps gaining
 * small ones, such as a database, is scanned once; after that, commits report the offsets. An unreported change, such
 * as a punched hole, leaves either a harmless stale offset or an extent that stays inline until the first scan after
 * the next start.
 *
 * For a file with very many small extents, only the first ones are remembered, with the offset at which the scan has to
 * continue.
 */

/**
 * The small extents of large files whose offsets are remembered, at about 50 bytes each: in total, and for one file.
 */
const SMALL_EXTENTS_MAX = 65_536;
export const SMALL_EXTENTS_PER_FILE_MAX = 16_384;

interface Known {
  offsets: Set<number>;
  /** Further small extents may exist from this offset on. */
  end: number;
}

export class SmallExtents {
  /** Keyed by inode, with the least recently written file first. */
  readonly #files = new Map<number, Known>();
  #count = 0;

  /** Records offsets at which small extents may begin. It does nothing for a file that was not scanned. */
  note(ino: number, offsets: Iterable<number>): void {
    const known = this.#files.get(ino);
    if (known === undefined) return;
    this.#files.delete(ino);
    this.#files.set(ino, known);
    this.#count -= known.offsets.size;
    for (const offset of offsets) known.offsets.add(offset);
    if (known.offsets.size > SMALL_EXTENTS_PER_FILE_MAX) keepHalf(known);
    this.#count += known.offsets.size;
    for (const [oldest] of this.#files) {
      if (this.#count <= SMALL_EXTENTS_MAX) break;
      this.forget(oldest);
    }
  }

  /** Records the offsets that a scan found, and that the file is now scanned up to `end`. */
  found(ino: number, offsets: Iterable<number>, end: number): void {
    const known = this.#files.get(ino);
    if (known === undefined) this.#files.set(ino, { offsets: new Set(), end });
    else known.end = end;
    this.note(ino, offsets);
  }

  /** Returns the number of known offsets, or undefined if the file has to be scanned. */
  count(ino: number): number | undefined {
    return this.#files.get(ino)?.offsets.size;
  }

  /** Returns the offset at which the scan has to continue, or Infinity if it is complete. */
  end(ino: number): number {
    return this.#files.get(ino)?.end ?? 0;
  }

  /** Removes and returns the lowest offsets. */
  take(ino: number, max: number): number[] {
    const known = this.#files.get(ino)?.offsets ?? new Set();
    const taken = [...inOrder(known).subarray(0, max)];
    for (const offset of taken) known.delete(offset);
    this.#count -= taken.length;
    return taken;
  }

  forget(ino: number): void {
    this.#count -= this.#files.get(ino)?.offsets.size ?? 0;
    this.#files.delete(ino);
  }
}

/** Sorting a typed array takes a tenth of the time of a sort with a comparison function. */
function inOrder(offsets: ReadonlySet<number>): Float64Array {
  return Float64Array.from(offsets).sort();
}

function keepHalf(known: Known): void {
  const offsets = inOrder(known.offsets);
  const half = offsets.length >>> 1;
  known.offsets = new Set(offsets.subarray(0, half));
  known.end = Math.min(known.end, offsets[half] ?? Infinity);
}
