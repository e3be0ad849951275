/**
 * A key in shares of which any two give the key, and one says nothing about it (Shamir's scheme). The shares are points
 * on a random line whose value at 0 is the key. A share is its value, followed by one byte for its position.
 */
import { Buffer } from 'node:buffer';
import { createHmac } from 'node:crypto';
import { combine } from 'shamir-secret-sharing';
import { assert } from '../assert.js';
import type { Random } from '../async/clock.js';
import { KEY_BYTES } from './pool-keys.js';

/** The highest position of a share. Positions begin at 1, because the value at 0 is the key. */
export const POSITION_MAX = 255;
const ID_BYTES = 8;

type Pair = readonly [Uint8Array, Uint8Array];

export const sharePosition = (share: Uint8Array): number => share[KEY_BYTES] ?? 0;
/** The library refuses a Buffer. */
const point = (value: Uint8Array, position: number): Uint8Array =>
  Uint8Array.of(...value.subarray(0, KEY_BYTES), position);

/** The library computes only the value at 0, so the line is shifted. In its field, XOR is subtraction. */
async function valueAt(pair: Pair, position: number): Promise<Uint8Array> {
  const known = pair.find((share) => sharePosition(share) === position);
  return known?.subarray(0, KEY_BYTES) ?? combine(pair.map((share) => point(share, sharePosition(share) ^ position)));
}

/**
 * A key together with two of its shares, from which further shares can be computed. The key and the shares are private
 * fields, so that logging this object reveals nothing.
 */
export class SharedKey {
  /** The id of the key. It is derived from the key, and so shows whether two shares are intact. */
  readonly id: string;
  readonly #key: Uint8Array;
  readonly #pair: Pair;

  private constructor(key: Uint8Array, pair: Pair) {
    this.id = createHmac('sha256', key).update('ostraka key id').digest().toString('hex', 0, ID_BYTES);
    this.#key = key;
    this.#pair = pair;
  }

  static async create(random: Random): Promise<SharedKey> {
    const pair = [point(random.bytes(KEY_BYTES), 1), point(random.bytes(KEY_BYTES), 2)] as const;
    return new SharedKey(await valueAt(pair, 0), pair);
  }

  /** Returns undefined unless two of the shares, with different positions, belong to the key with this id. */
  static async recover(id: string, shares: readonly Uint8Array[]): Promise<SharedKey | undefined> {
    for (const [at, second] of shares.entries()) {
      for (const first of shares.slice(0, at)) {
        if (sharePosition(first) === sharePosition(second)) continue;
        const key = new SharedKey(await valueAt([first, second], 0), [first, second]);
        if (key.id === id) return key;
      }
    }
    return undefined;
  }

  /** The result is the same at every call, so a disk that joins later gets a share that fits the others. */
  async shareAt(position: number): Promise<Buffer> {
    assert(position >= 1 && position <= POSITION_MAX, 'the value at 0 is the key itself');
    return Buffer.from(point(await valueAt(this.#pair, position), position));
  }

  reveal(): Uint8Array {
    return this.#key;
  }
}
