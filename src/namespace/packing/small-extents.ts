/**
 * Where large files have inline extents that wait for the packer. A file of many extents (a database, the image of a machine) that gets a few small ones again
 * and again is looked through once; from then on commits say where to look. What they do not say (a hole that was punched into one) is a hint that
 * finds nothing, or an extent that stays a row until the file is looked through again, after a start.
 *
 * Of a file with very many small extents the first ones are known, and from where on it has to be looked through for the others.
 */
import { SMALL_EXTENTS_MAX, SMALL_EXTENTS_PER_FILE_MAX } from '../limits.js';

interface Known {
  offsets: Set<number>;
  /** From here on there may be others. */
  end: number;
}

export class SmallExtents {
  /** By inode. The file that was written to least recently stands first. */
  readonly #files = new Map<number, Known>();
  #count = 0;

  /** Small extents may begin there. Does nothing for files that were not looked through. */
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

  /** The file was looked through up to `end`, on from where it had been, and these were found. */
  found(ino: number, offsets: Iterable<number>, end: number): void {
    const known = this.#files.get(ino);
    if (known === undefined) this.#files.set(ino, { offsets: new Set(), end });
    else known.end = end;
    this.note(ino, offsets);
  }

  /** Undefined: the file has to be looked through. */
  count(ino: number): number | undefined {
    return this.#files.get(ino)?.offsets.size;
  }

  /** From where on the file has to be looked through: Infinity when all of it was. */
  end(ino: number): number {
    return this.#files.get(ino)?.end ?? 0;
  }

  /** The first ones in the order of the file, which are not known any more. */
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

/** As numbers, which takes a tenth of the time that it does with a function that compares. */
function inOrder(offsets: ReadonlySet<number>): Float64Array {
  return Float64Array.from(offsets).sort();
}

function keepHalf(known: Known): void {
  const offsets = inOrder(known.offsets);
  const half = offsets.length >>> 1;
  known.offsets = new Set(offsets.subarray(0, half));
  known.end = Math.min(known.end, offsets[half] ?? Infinity);
}
