/** Provides content and keys for the tests of compression and encryption. */
import { seededRandom, type Random } from '../../../../src/base/async/clock.js';
import { KEY_BYTES, PoolKeys } from '../../../../src/base/crypto/pool-keys.js';

export const MASTER_KEY = Buffer.alloc(KEY_BYTES, 7);
export const keys = new PoolKeys(MASTER_KEY);

const WORDS = 'blob shard extent segment voter witness epoch scrub heal drain pack index journal replica'.split(' ');

/** Returns text that compresses to about a quarter of its size. */
export function text(bytes: number, random: Random = seededRandom(bytes)): Buffer {
  // No chunk is longer than this, so repeating it changes no ratio.
  const words = Array.from({ length: Math.min(bytes, 12_000) }, () => WORDS[random.below(WORDS.length)]);
  return Buffer.alloc(bytes, words.join(' '));
}

/** Returns text with random bytes in its middle third. */
export function mixed(bytes: number, random: Random): Buffer {
  const data = text(bytes, random);
  data.set(random.bytes(Math.floor(bytes / 3)), Math.floor(bytes / 3));
  return data;
}
