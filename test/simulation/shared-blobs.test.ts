/** Small objects share blobs, as they do on stores, and the power fails at any moment (I2, I3, I10). */
import t from 'tap';
import { seededRandom } from '../../src/base/async/clock.js';
import { KiB } from '../../src/base/limits.js';
import type { IndexStore } from '../../src/metadata/index/api/index-store.js';
import { tableRange, TABLES } from '../../src/metadata/index/schema/tables.js';
import { contentOfReader } from '../engine/objects/fixture.js';
import { owner, putObject } from './clients/object-writes.js';
import { World } from './world/world.js';
import { ignoreFailure } from '../support/ignore-failure.js';

const LIMIT_MS = 10 * 60_000;
const NO_LOCK = { retention: undefined, legalHold: false };
const contents = Array.from({ length: 8 }, (_, at) => Buffer.from(seededRandom(at).bytes(40 * KiB + at)));

const countBlobRows = async (index: IndexStore) => (await index.scan(tableRange(TABLES.blob, 100))).length;

/** Returns the numbers of objects and of blobs that have survived. */
async function cutAfter(ms: number, encoded: boolean): Promise<{ objects: number; blobs: number }> {
  const world = new World({ disks: 3, code: { k: 2, m: 1 }, shardKiB: 512, durability: 'interval', encoded }, ms + 1);
  const within = <T>(work: Promise<T>): Promise<T> => world.within(work, LIMIT_MS, 'a call');
  await world.create();
  const first = await world.start();
  Object.defineProperty(first.storage, 'hasStores', { value: true });
  const bucket = await within(first.namespace.objects.buckets.create({ name: 'photos', owner: 'ann', creator: owner }));
  const acknowledged = new Set<number>();
  for (const [at, content] of contents.entries()) {
    putObject(first.namespace.objects, bucket, `${at}`, content, NO_LOCK).then(
      () => acknowledged.add(at),
      ignoreFailure,
    );
  }
  await world.time.pass(ms);
  world.crash(true);

  const { namespace, index } = await world.start();
  const blobs = await within(countBlobRows(index));
  let objects = 0;
  for (const [at, content] of contents.entries()) {
    const reader = await within(namespace.objects.open(bucket, `${at}`));
    if (reader === undefined && !acknowledged.has(at)) continue;
    const found = reader && (await within(contentOfReader(reader).finally(() => reader.close())));
    t.ok(found?.equals(content), `object ${at} after ${ms} ms`);
    objects++;
    await within(namespace.objects.delete(bucket, `${at}`));
  }
  await world.time.pass(10_000);
  t.equal(await within(countBlobRows(index)), 0, 'every blob is freed');
  return { objects, blobs };
}

const counts = new Set<number>();
for (let ms = 0; ms < 200; ms += 5) counts.add((await cutAfter(ms, ms % 2 === 1)).objects);
t.ok(counts.has(0) && counts.has(contents.length), 'the cuts cover the uploads');
t.same(await cutAfter(2000, true), { objects: contents.length, blobs: 3 }, 'those that had to wait share one blob');
