/** Draws the choices of a history. */
import { hash } from 'node:crypto';
import { assert } from '../../src/base/assert.js';
import { seededRandom, type Random } from '../../src/base/async/clock.js';

export class Dice {
  readonly #random: Random;

  /** The same label gives the same choices. */
  constructor(label: string) {
    this.#random = seededRandom(hash('sha256', label, 'buffer').readUInt32LE());
  }

  /** Both ends are included. */
  between(least: number, most: number): number {
    return least + this.#random.below(most - least + 1);
  }

  oneIn(count: number): boolean {
    return this.#random.below(count) === 0;
  }

  pick<const T>(items: readonly T[]): T {
    assert(items.length > 0, 'there is something to pick');
    return items[this.#random.below(items.length)] as T;
  }

  shuffled<T>(items: readonly T[]): T[] {
    const ranked = items.map((item) => ({ item, rank: this.#random.below(2 ** 32) }));
    return ranked.sort((a, b) => a.rank - b.rank).map(({ item }) => item);
  }

  /** Picks one item or two. */
  few<T>(items: readonly T[]): T[] {
    return this.shuffled(items).slice(0, this.between(1, 2));
  }

  bytes(count: number): Buffer {
    return Buffer.from(this.#random.bytes(count));
  }

  secret(): string {
    return this.bytes(20).toString('hex');
  }
}
