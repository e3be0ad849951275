/**
 * Provides content that repeats, so that deduplication finds equal files, equal ranges and ranges that are nearly
 * equal.
 */
import { seededRandom } from '../../../src/base/async/clock.js';
import { DEDUP_CHUNKS_PER_BLOB } from '../../../src/engine/namespace/limits.js';
import type { Pool } from '../../../src/pool/pool.js';
import { makeCompressible } from './encoding.js';
import { SHARD_BYTES_MAX, type Shape } from './shape.js';

/** Whole files have few sizes, so that their last chunks repeat too. The first three are packed. */
export const COMMON_SIZES = [600, 1500, 9000, 40_000, 70_000, 140_000];
/**
 * The common chunks that a file can consist of, in order. Some recur within a file, and some at another offset of the
 * other.
 */
const LAYOUTS = ['0123456789a1b0a', '52cd3e0f1771'].map((layout) => Array.from(layout, (digit) => parseInt(digit, 16)));
const CHUNKS = 16;

export class Duplicates {
  readonly #chunkBytes: number;
  readonly #chunks: Buffer;

  constructor({ code, encoded }: Shape, seed: number) {
    this.#chunkBytes = (code.k * SHARD_BYTES_MAX) / DEDUP_CHUNKS_PER_BLOB;
    this.#chunks = Buffer.from(seededRandom(seed ^ 0x64757073).bytes(CHUNKS * this.#chunkBytes));
    if (encoded === true) makeCompressible(this.#chunks);
  }

  /**
   * Replaces three of four random contents with common chunks, in place. A third of those then differ from them in one
   * bit.
   * @param offset the place of the data in its file; without it, the data is a whole object and may be cut to a common
   * size
   */
  repeat(random: Buffer, offset: number | undefined): Buffer {
    const dice = seededRandom(random.subarray(0, 16).reduce((sum, byte) => Math.imul(sum, 31) + byte, random.length));
    if (random.length === 0 || dice.below(4) === 0) return random;
    const data = random.subarray(
      0,
      offset === undefined ? COMMON_SIZES.findLast((size) => size <= random.length) : undefined,
    );
    const layout = LAYOUTS[dice.below(LAYOUTS.length)] ?? [];
    for (let at = 0; at < data.length;) {
      const place = (offset ?? 0) + at;
      const start = (layout[Math.floor(place / this.#chunkBytes) % layout.length] ?? 0) * this.#chunkBytes;
      at += this.#chunks.copy(data, at, start + (place % this.#chunkBytes), start + this.#chunkBytes);
    }
    const flipped = dice.below(3 * data.length);
    if (flipped < data.length) data.writeUInt8(data.readUInt8(flipped) ^ 1, flipped);
    return data;
  }
}

/**
 * Counts the bytes that each kind of run reports as freed. It does so at every step, because a crash may end the run.
 */
export function observeDedup({ namespace: { dedup }, jobs }: Pool, count: (what: string, times: number) => void): void {
  const pass = dedup.pass.bind(dedup);
  dedup.pass = (run) => {
    const starter = jobs.optionsOf('dedup')?.automatic === true ? 'the setting' : 'the operator';
    let counted = run.totals.freedBytes;
    const note = (): void => {
      count(
        `dedup: bytes ${run.dryRun ? 'found by dry runs' : `freed by ${starter}`}`,
        run.totals.freedBytes - counted,
      );
      counted = Math.max(counted, run.totals.freedBytes);
    };
    const pause = (bytes?: number): Promise<void> => {
      note();
      return run.pause(bytes);
    };
    return pass({ ...run, pause }).finally(note);
  };
}
