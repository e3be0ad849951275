/**
 * The table of open files. The package stores a 31-bit number for each, which this table maps to an inode and a
 * namespace handle.
 */
import { must } from '../../base/assert.js';
import type { OpenHandle, Ino } from '../../engine/namespace/api/namespace.js';

const NUMBER_MAX = 2 ** 31 - 1;

/** An open file: its inode, and the namespace's handle. */
export interface FuseNativeFile {
  readonly ino: Ino;
  readonly handle: OpenHandle;
}

export class OpenFiles {
  readonly #files = new Map<number, FuseNativeFile>();
  readonly #uses = new Map<Ino, number>();
  /** 0 means none to the package. */
  #last = 0;

  get size(): number {
    return this.#files.size;
  }

  add(file: FuseNativeFile): number {
    do this.#last = this.#last === NUMBER_MAX ? 1 : this.#last + 1;
    while (this.#files.has(this.#last));
    this.#files.set(this.#last, file);
    this.#uses.set(file.ino, (this.#uses.get(file.ino) ?? 0) + 1);
    return this.#last;
  }

  get(number: number): FuseNativeFile {
    return must(this.#files.get(number), 'libfuse names open files');
  }

  isOpen(ino: Ino): boolean {
    return this.#uses.has(ino);
  }

  take(number: number): FuseNativeFile {
    const file = this.get(number);
    this.#files.delete(number);
    const uses = (this.#uses.get(file.ino) ?? 1) - 1;
    if (uses > 0) this.#uses.set(file.ino, uses);
    else this.#uses.delete(file.ino);
    return file;
  }

  /** Removes and returns all remaining files. */
  takeAll(): FuseNativeFile[] {
    return [...this.#files.keys()].map((number) => this.take(number));
  }
}
