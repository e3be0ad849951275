/**
 * Stores compressed and encrypted blobs and reads them back, on simulated disks without threads and on real disks with
 * them.
 */
import { randomBytes } from 'node:crypto';
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { systemRandom } from '../../../../src/base/async/clock.js';
import { blobContentBytes, type Location } from '../../../../src/base/data/location.js';
import { BLOB_BYTES_MAX, KiB, MiB } from '../../../../src/base/limits.js';
import { decodeLocation, encodeLocation } from '../../../../src/data/storage/format/location-codec.js';
import { segmentPath } from '../../../../src/data/storage/format/segment-format.js';
import { RECORD_HEADER_BYTES } from '../../../../src/data/storage/limits.js';
import { codeOf, nativeRig, simulatedRig, type Rig } from '../rig.js';
import { keys, mixed, text } from './contents.js';

const shape = { disks: 6, k: 4, m: 2 };
const level = { compressionLevel: () => 3 };
const modes = { compressed: level, encrypted: { keys }, 'compressed and encrypted': { keys, ...level } };

/** Reads the start of a blob's first shard from its disk. */
async function firstBytes(rig: Rig, { shards }: Location): Promise<Buffer> {
  const { disk, segment, offset } = must(shards[0], 'shard');
  const file = await must(rig.diskSet.disk(disk), 'disk').open(segmentPath(segment));
  return file.read(offset + RECORD_HEADER_BYTES, 4 * KiB).finally(() => file.close());
}

for (const [disks, make] of [
  ['simulated', simulatedRig],
  ['real', nativeRig],
] as const) {
  for (const [mode, options] of Object.entries(modes)) {
    void t.test(`${mode} blobs come back from ${disks} disks, also without two of them`, async (t) => {
      const rig = await make({ ...shape, options });
      t.teardown(() => rig.stop().then(() => rig.cleanUp()));
      const blobs: [Location, Buffer][] = [];
      for (const bytes of [1, 8 * KiB, 32 * KiB + 1, 96 * KiB, disks === 'real' ? 2 * MiB + 5 : 300 * KiB + 5]) {
        const data = mixed(bytes, rig.random);
        blobs.push([decodeLocation(encodeLocation(await rig.put(data))), data]);
      }
      const [largest, content] = must(blobs.at(-1), 'blob');
      t.equal(largest.codec, ('compressionLevel' in options ? 1 : 0) + ('keys' in options ? 2 : 0));
      t.equal(largest.bytes < content.length * 0.6, 'compressionLevel' in options);
      for (const offline of [0, 2]) {
        for (const { disk } of largest.shards.slice(0, offline)) rig.diskSet.takeOut(disk);
        const wrong: string[] = [];
        for (const [location, data] of blobs) {
          t.equal(blobContentBytes(location), data.length);
          for (let n = 0; n < 12; n++) {
            const offset = n === 0 ? 0 : rig.random.below(data.length);
            const bytes =
              n === 0 ? data.length : 1 + rig.random.below(Math.min(data.length - offset, n % 2 ? 4 * KiB : 200 * KiB));
            if (!(await rig.get(location, offset, bytes)).equals(data.subarray(offset, offset + bytes))) {
              wrong.push(`${offset}+${bytes}`);
            }
          }
        }
        t.same(wrong, []);
      }
      t.same(rig.damage, []);
    });
  }
}

void t.test('a full encrypted blob fits the records of a 1+1 code', async (t) => {
  const rig = await nativeRig({ disks: 3, k: 1, m: 1, options: modes['compressed and encrypted'] });
  t.teardown(() => rig.stop().then(() => rig.cleanUp()));
  const data = randomBytes(BLOB_BYTES_MAX);
  const { location } = await rig.storage.store(data, true);
  t.equal(location.codec, 2, 'random data is not compressed');
  t.ok(location.bytes > data.length && location.bytes < data.length * 1.003);
  const { disk } = must(location.shards[1], 'shard');
  const found: string[] = [];
  for await (const record of rig.storage.scanRecords(disk)) {
    if (record.kind === 'record') found.push(record.state);
  }
  t.same(found, ['good']);
  rig.diskSet.takeOut(must(location.shards[0], 'shard').disk);
  const healed = await rig.storage.rebuild(location, [0]);
  rig.diskSet.takeOut(disk);
  t.ok((await rig.get(healed.location)).equals(data));
});

void t.test('data is compressed only if that saves space, and after the feature is recorded', async (t) => {
  let asked = 0;
  let allowed = true;
  const mayCompress = async (): Promise<boolean> => ++asked > 0 && allowed;
  const rig = await simulatedRig({ ...shape, options: { ...level, mayCompress } });
  for (const data of [rig.content(200 * KiB), text(16 * KiB)]) {
    const location = await rig.put(data);
    t.same([location.codec, location.bytes, location.encoding, asked], [0, data.length, undefined, 0]);
  }
  const repeated = Buffer.alloc(256 * KiB, rig.content(3001));
  t.ok(
    (await rig.put(repeated)).bytes < 32 * KiB,
    'repeated random bytes are compressed, although a sample of them looks random',
  );
  const late = Buffer.concat([rig.content(96 * KiB), text(160 * KiB)]);
  t.ok((await rig.put(late)).bytes < 150 * KiB, 'so is text that follows random bytes');
  t.equal(asked, 2);
  allowed = false;
  t.equal(
    (await rig.put(text(200 * KiB))).codec,
    0,
    'the blob is stored all the same if the feature cannot be recorded',
  );
  allowed = true;
  const profile = { storageClass: 1, k: 2, m: 1, compressionLevel: 0 };
  t.equal(
    (await rig.storage.store(text(200 * KiB), false, profile)).location.codec,
    0,
    'a profile overrides the setting',
  );
});

void t.test('two pools with the same ids, epochs and master key use different keys', async (t) => {
  const data = Buffer.alloc(64 * KiB);
  const store = async (): Promise<{ rig: Rig; location: Location; stored: Buffer }> => {
    const rig = await simulatedRig({ ...shape, options: { keys, random: systemRandom } });
    const location = await rig.put(data);
    return { rig, location, stored: await firstBytes(rig, location) };
  };
  const one = await store();
  const other = await store();
  t.same([one.rig.poolId, one.location.blob], [other.rig.poolId, other.location.blob]);
  t.notSame(one.location.encoding, other.location.encoding);
  // The content is zeros, so the stored bytes are the key stream.
  t.notOk(one.stored.includes(other.stored.subarray(0, 16)));
  t.notOk(one.stored.includes(Buffer.alloc(8)));
  const confused = { ...one.location, encoding: must(other.location.encoding, 'encoding') };
  t.equal(
    await codeOf(one.rig.get(confused)),
    'EIO',
    'a blob is read only with the parameters that it was stored with',
  );
});

void t.test('an encrypted pool reads no plain blob, and an unencrypted pool no encrypted one', async (t) => {
  for (const [first, second, reason] of [
    [{}, { keys }, /the pool is encrypted, but the blob is not/],
    [level, { keys }, /the pool is encrypted, but the blob is not/],
    [{ keys }, {}, /it is encrypted, but the pool is not/],
  ] as const) {
    const rig = await simulatedRig({ ...shape, options: first });
    const location = await rig.put(text(100 * KiB));
    await rig.stop();
    Object.assign(rig.shape, { options: second });
    await rig.start();
    await t.rejects(rig.get(location), { code: 'EIO', message: reason });
    await t.rejects(rig.storage.withEncoding(location), { code: 'EIO', message: reason });
    t.equal(await rig.storage.alteredShards(location), undefined);
  }
});

void t.test('a location without its encoding gets it from the trailer', async (t) => {
  for (const options of [{}, ...Object.values(modes)]) {
    const rig = await simulatedRig({ ...shape, options });
    for (const bytes of [1, 200 * KiB]) {
      const { blob, codec, k, m, bytes: storedBytes, shards, encoding } = await rig.put(text(bytes));
      const rebuilt = await rig.storage.withEncoding({ blob, codec, k, m, bytes: storedBytes, shards });
      t.same(rebuilt.encoding, encoding);
      t.ok((await rig.get(rebuilt)).equals(text(bytes)));
    }
  }
});

void t.test('invalid parameters give EIO', async (t) => {
  const rig = await simulatedRig({ ...shape, options: level });
  const location = await rig.put(text(100 * KiB));
  const { contentBytes, parameters } = must(location.encoding, 'encoding');
  const changed = (at: number, value: number): Uint8Array =>
    parameters.map((byte, index) => (index === at ? value : byte));
  for (const encoding of [
    { contentBytes, parameters: parameters.subarray(0, -1) },
    { contentBytes, parameters: changed(0, 30) },
    { contentBytes, parameters: changed(2, 0xff) },
    { contentBytes, parameters: changed(2, 1) },
    { contentBytes: 2 ** 40, parameters },
    { contentBytes: contentBytes - 1, parameters },
  ]) {
    t.equal(await codeOf(rig.get({ ...location, encoding }, 0, contentBytes - 1)), 'EIO');
  }
  t.equal(await codeOf(rig.get({ ...location, codec: 4 })), 'EIO');
});
