/** Provides the keys and the content of an encrypted, compressed pool, and observes the blobs that a pool stores. */
import { seededRandom } from '../../../src/base/async/clock.js';
import type { KeySlot } from '../../../src/base/crypto/key-slot-format.js';
import { createSlot } from '../../../src/base/crypto/key-slots.js';
import { KEY_BYTES, PoolKeys } from '../../../src/base/crypto/pool-keys.js';
import { Secret } from '../../../src/base/crypto/secret.js';
import type { Uuid } from '../../../src/base/data/ids.js';
import type { CreationEnvironment } from '../../../src/pool/creation-environment.js';
import type { Storage } from '../../../src/data/storage/api/storage.js';
import { isCompressed, isEncryptedBlob } from '../../../src/data/storage/codec/layout.js';
import { expect } from '../violation.js';

/** This is no multiple of a chunk's size, so some chunks compress, some do not, and some do in part. */
const RUN_BYTES = 45_000;

export function keysOf(seed: number): PoolKeys {
  return new PoolKeys(seededRandom(seed ^ 0x6b657973).bytes(KEY_BYTES));
}

/** Returns one slot for a random key file, or none if the pool is not encrypted. */
export async function firstSlots(environment: CreationEnvironment, poolId: Uuid): Promise<KeySlot[]> {
  const { keys, random } = environment;
  if (keys === undefined) return [];
  // A key file of this length always counts as random, so it needs no Argon2id.
  const secret = new Secret(random.bytes(256));
  return [await createSlot(environment, keys, poolId, { number: 1, kind: 'key-file', secret })];
}

/**
 * Makes about two thirds of random data compressible, in place. Two bits of each byte stay random, so misplaced data is
 * still noticed.
 */
export function makeCompressible(data: Buffer): Buffer {
  for (let start = 0; start < data.length; start += RUN_BYTES) {
    if (data.readUInt8(start) % 3 === 0) continue;
    const end = Math.min(start + RUN_BYTES, data.length);
    for (let at = start; at < end; at++) data[at] = 0x41 + ((data[at] ?? 0) >> 6);
  }
  return data;
}

/** The parts of the simulated world that observe blobs. */
interface Observer {
  readonly keys: PoolKeys | undefined;
  readonly storedBlobs?: Map<number, Buffer> | undefined;
  count(what: string): void;
}

/** Counts the blobs by encoding and class, and records their content if a client has asked for it. */
export function observeBlobs(storage: Storage, world: Observer): void {
  const store = storage.store.bind(storage);
  storage.store = async (data, ...rest) => {
    const copy = world.storedBlobs && Buffer.from(data);
    const stored = await store(data, ...rest);
    const { location } = stored;
    if (copy !== undefined) world.storedBlobs?.set(location.blob, copy);
    expect(
      isEncryptedBlob(location) === (world.keys !== undefined),
      'rows',
      `blob ${location.blob} has the codec ${location.codec}`,
    );
    const traits = [
      isEncryptedBlob(location) ? 'encrypted' : 'clear',
      ...(isCompressed(location) ? ['compressed'] : []),
    ];
    world.count(`blobs: ${traits.join(' and ')}${location.storageClass === undefined ? '' : ' in another class'}`);
    return stored;
  };
}
