/**
 * A set of inode numbers with one bit for each. The files of a tree have numbers that lie close together, so 100
 * million take 20 MiB.
 */

const BLOCK_IDS = 4096;

export class IdSet {
  readonly #blocks = new Map<number, Uint8Array>();

  get isEmpty(): boolean {
    return this.#blocks.size === 0;
  }

  has(id: number): boolean {
    const bit = id % BLOCK_IDS;
    return ((this.#blocks.get(id - bit)?.[bit >> 3] ?? 0) & (1 << (bit & 7))) !== 0;
  }

  add(id: number): void {
    const bit = id % BLOCK_IDS;
    const block = this.#blocks.getOrInsertComputed(id - bit, () => new Uint8Array(BLOCK_IDS / 8));
    block[bit >> 3] = (block[bit >> 3] ?? 0) | (1 << (bit & 7));
  }

  *[Symbol.iterator](): Generator<number> {
    for (const first of this.#blocks.keys()) {
      for (let id = first; id < first + BLOCK_IDS; id++) {
        if (this.has(id)) yield id;
      }
    }
  }
}
