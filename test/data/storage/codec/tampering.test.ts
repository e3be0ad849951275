/**
 * Alters and swaps stored bytes, with checksums that match. The result must be an error or a repair, never wrong
 * content (I13).
 */
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import type { Location } from '../../../../src/base/data/location.js';
import { KiB } from '../../../../src/base/limits.js';
import { EncodedBlobLayout } from '../../../../src/data/storage/codec/layout.js';
import { stripeGeometry, shardRecord } from '../../../../src/data/storage/format/record.js';
import { segmentPath } from '../../../../src/data/storage/format/segment-format.js';
import { RECORD_HEADER_BYTES } from '../../../../src/data/storage/limits.js';
import { byTier } from '../../../support/tier.js';
import { codeOf, simulatedRig, type PoolShape, type Rig } from '../rig.js';
import { keys, mixed, text } from './contents.js';
import { forge } from './forgery.js';

const level = { compressionLevel: () => 3 };

async function stored(options: PoolShape['options'] = { keys }) {
  const rig = await simulatedRig({ disks: 8, k: 4, m: 2, options });
  const data = mixed(150 * KiB, rig.random);
  const location = await rig.put(data);
  return {
    rig,
    data,
    location,
    alter: (shard: number, at = 100): void => {
      forge(rig.backend, location, shard, at);
    },
    takeOut: (shard: number): void => {
      rig.diskSet.takeOut(must(location.shards[shard], 'shard').disk);
    },
    reported: () => rig.damage.map(({ shard }) => shard).sort(),
  };
}

function withoutDigests(location: Location): Location {
  const copy = { ...location };
  delete copy.digests;
  return copy;
}

async function storedBytesOf(rig: Rig, location: Location): Promise<Buffer> {
  const shards = location.shards.slice(0, location.k).map(async ({ disk, segment, offset }) => {
    const file = await must(rig.diskSet.disk(disk), 'disk').open(segmentPath(segment));
    return file.read(offset + RECORD_HEADER_BYTES, stripeGeometry(location).shardBytes).finally(() => file.close());
  });
  return Buffer.concat(await Promise.all(shards), location.bytes);
}

/** Writes some of a blob's records again from other stored bytes, with correct CRCs. */
async function overwrite(rig: Rig, location: Location, bytes: Uint8Array, shards = [0, 1, 2, 3, 4, 5]): Promise<void> {
  for (const shard of shards) {
    const { disk, segment } = must(location.shards[shard], 'shard');
    const file = await must(rig.diskSet.disk(disk), 'disk').open(segmentPath(segment), { write: true });
    await rig.backend.stripeIo.store(stripeGeometry(location), bytes, [
      shardRecord(rig.poolId, withoutDigests(location), shard, file),
    ]);
    await file.close();
  }
}

void t.test('the forgery passes all checksums, so an unencrypted pool returns wrong bytes', async (t) => {
  const { rig, data, location, alter } = await stored({});
  alter(0);
  t.same(await rig.storage.inspect(location, 'frames'), []);
  t.notOk((await rig.get(location)).equals(data));
});

void t.test('any one or two altered shards are bypassed, identified and replaced', async (t) => {
  const all = [0, 1, 2, 3, 4, 5].flatMap((one, _, shards) => [
    [one],
    ...shards.slice(one + 1).map((other) => [one, other]),
  ]);
  for (const options of [{ keys }, { keys, ...level }]) {
    for (const shards of byTier([[3], [0, 1], [1, 4]], all)) {
      const { rig, data, location, alter, reported } = await stored(options);
      for (const shard of shards) alter(shard);
      t.ok((await rig.get(location)).equals(data), `shards ${shards.join()}`);
      t.ok(
        shards.every((shard) => shard >= 4 || reported().includes(shard)) &&
          reported().every((shard) => shards.includes(shard)),
      );
      t.same(await rig.storage.alteredShards(location), shards);
      const healed = await rig.storage.rebuild(location, shards);
      t.same([healed.missing, await rig.storage.alteredShards(healed.location)], [[], []]);
    }
  }
});

void t.test('a small read bypasses an altered shard', async (t) => {
  const { rig, data, location, alter, reported } = await stored();
  alter(0, 9000);
  t.ok((await rig.get(location, 0, 4096)).equals(data.subarray(0, 4096)));
  t.same(reported(), []);
  t.ok((await rig.get(location, 8192, 4096)).equals(data.subarray(8192, 12288)));
  t.same(reported(), [0]);
});

void t.test('heal does not reconstruct a lost shard from an altered one', async (t) => {
  // Altered data, altered parity, and the zeros after the end of the last data shard, which no tag covers.
  for (const [shard, fromEnd] of [
    [1, 20_000],
    [4, 20_000],
    [3, 10],
  ] as const) {
    const { rig, location, alter, takeOut, reported } = await stored();
    alter(shard, stripeGeometry(location).shardBytes - fromEnd);
    takeOut(0);
    const healed = await rig.storage.rebuild(location, [0], { healthy: true });
    t.same(await rig.storage.alteredShards(healed.location), [shard], 'the new shard is right');
    t.same(reported(), [shard]);
  }
});

void t.test('too many altered shards give EIO, and heal does not pretend to repair them', async (t) => {
  const { rig, data, location, alter, takeOut, reported } = await stored();
  alter(0);
  takeOut(4);
  takeOut(5);
  await t.rejects(rig.get(location), { code: 'EIO', message: /fail authentication/ });
  t.same(reported(), [0]);
  t.ok((await rig.get(location, 100 * KiB)).equals(data.subarray(100 * KiB)), 'other chunks can be read');
  t.equal(await rig.storage.alteredShards(location), undefined);
  for (const shard of [0, 4]) t.equal(await codeOf(rig.storage.rebuild(location, [shard])), 'EIO');
  await rig.diskSet.bringBack(must(location.shards[5], 'shard').disk);
  t.ok((await rig.get(location)).equals(data), 'one more shard is enough');
});

void t.test(
  'swapped chunks and the chunks of another blob are refused, whatever the checksums and the parity',
  async (t) => {
    const { rig, data, location } = await stored();
    const own = await storedBytesOf(rig, location);
    const other = await storedBytesOf(rig, await rig.put(data));
    const chunkBytes = new EncodedBlobLayout(location).offsetOf(1);
    const swapped = Buffer.concat([
      own.subarray(chunkBytes, 2 * chunkBytes),
      own.subarray(0, chunkBytes),
      own.subarray(2 * chunkBytes),
    ]);
    for (const bytes of [swapped, other]) {
      for (const known of [location, withoutDigests(location)]) {
        await overwrite(rig, location, bytes);
        t.equal(await codeOf(rig.get(known, 0, 4096)), 'EIO');
        await overwrite(rig, location, own, [1, 2, 3, 4, 5]);
        t.ok((await rig.get(known)).equals(data), 'in one shard, they are bypassed');
      }
    }
    await overwrite(rig, location, other);
    t.equal(
      await codeOf(rig.storage.withEncoding(withoutDigests(location))),
      'EIO',
      "the other blob's trailer is refused too",
    );
  },
);

void t.test('an altered trailer is found, and is not believed', async (t) => {
  const { rig, location, alter } = await stored({ keys, ...level });
  const { shardBytes } = stripeGeometry(location);
  const at = location.bytes - 30;
  const shard = Math.floor(at / shardBytes);
  alter(shard, at % shardBytes);
  t.same(await rig.storage.alteredShards(location), [shard]);
  const lost = withoutDigests(location);
  t.same(
    (await rig.storage.withEncoding({ ...lost, encoding: { contentBytes: 1, parameters: new Uint8Array(0) } }))
      .encoding,
    location.encoding,
  );
});

void t.test('without encryption, a chunk that does not decompress is bypassed and replaced too', async (t) => {
  const rig = await simulatedRig({ disks: 6, k: 4, m: 2, options: level });
  const data = text(200 * KiB);
  const location = await rig.put(data);
  forge(rig.backend, location, 0, 2);
  t.ok((await rig.get(location)).equals(data));
  t.match(rig.damage, [{ shard: 0 }]);
  t.same(await rig.storage.alteredShards((await rig.storage.rebuild(location, [0])).location), []);
});
