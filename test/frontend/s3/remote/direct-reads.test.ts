/** Tests the reads of large objects that go from the disks straight into a worker's memory. */
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { seededRandom, systemClock } from '../../../../src/base/async/clock.js';
import { OperatingError } from '../../../../src/base/errors.js';
import { KiB } from '../../../../src/base/limits.js';
import { DIRECT_PIECES_AHEAD, DIRECT_PIECES_MAX } from '../../../../src/frontend/s3/remote/link.js';
import { codeOf, collect, O_WRONLY, pattern, root, until, type Test } from '../../../engine/namespace/fixture.js';
import { MemoryStorage } from '../../../engine/namespace/memory-storage.js';
import { BucketRig, contentOfReader } from '../../../engine/objects/fixture.js';
import { LinkedStore } from '../../../support/simulated/linked-store.js';

const CONTENT = pattern(600 * KiB, 1);

async function open(t: Test) {
  const rig = await BucketRig.open(t);
  await rig.put('k', CONTENT);
  const link = new LinkedStore(rig.store, systemClock);
  t.teardown(() => link.kill());
  await link.remote.refresh();
  const { namespace } = rig.pool;
  const write = async (offset: number, data: Buffer): Promise<void> => {
    const ino = await rig.existing('k');
    const handle = await namespace.open(ino, O_WRONLY, root);
    await namespace.write(ino, handle, offset, data, root);
    await namespace.flush(ino, handle);
    await namespace.release(ino, handle);
  };
  const reader = async () => must(await link.remote.open(rig.bucket, 'k', undefined, 'read'), 'it exists');
  const isReleased = () => link.host.handles + namespace.status().pinnedBlobs + link.counts.directPieces.get('') === 0;
  return { rig, link, write, reader, isReleased };
}

t.test('any range of a file with holes, inline data and overwritten blobs is right', async (t) => {
  const { link, write, reader, isReleased } = await open(t);
  const random = seededRandom(1);
  const expected = Buffer.concat([CONTENT], 1000 * KiB);
  for (let count = 0; count <= 40; count++) {
    const data = pattern(1 + random.below(count % 4 === 0 ? 30 * KiB : 500), count);
    const offset = count === 40 ? expected.length - data.length : random.below(expected.length - data.length);
    await write(offset, data);
    data.copy(expected, offset);
  }
  const object = await reader();
  const wrong: number[][] = [];
  for (let count = 0; count < 30; count++) {
    const start = count === 0 ? 0 : random.below(900 * KiB);
    const end = count === 0 ? expected.length : start + 32 * KiB + random.below(expected.length - start - 32 * KiB);
    const pieces: Buffer[] = [];
    for await (const piece of object.read(start, end)) {
      pieces.push(Buffer.from(piece));
      if (link.counts.directPieces.get('') === 0) wrong.push([start, end]);
    }
    if (!Buffer.concat(pieces).equals(expected.subarray(start, end))) wrong.push([start, end]);
  }
  t.strictSame(wrong, []);
  await object.close();
  await until(isReleased);
});

t.test('a read keeps its version while the mount overwrites the file (I5)', async (t) => {
  const { rig, write, reader, isReleased } = await open(t);
  const object = await reader();
  const pieces: Buffer[] = [];
  for await (const piece of object.read(0, CONTENT.length)) {
    pieces.push(Buffer.from(piece));
    if (pieces.length > 1) continue;
    await write(0, pattern(CONTENT.length, 2));
    await collect(rig.pool);
  }
  t.ok(Buffer.concat(pieces).equals(CONTENT));
  t.equal(await codeOf(() => contentOfReader(object)), 'ESTALE', 'a new range is refused');
  await object.close();
  await until(isReleased);
});

t.test('an unreadable blob fails the read, and leaves nothing pinned', async (t) => {
  const { rig, reader, isReleased } = await open(t);
  const { storage } = rig.pool;
  const read = storage.read.bind(storage);
  const object = await reader();
  let reads = 0;
  storage.read = (...wanted) => {
    reads++;
    return reads === 3 ? Promise.reject(new OperatingError('EIO', 'lost')) : read(...wanted);
  };
  t.equal(await codeOf(() => contentOfReader(object)), 'EIO');
  await object.close();
  await until(isReleased);
});

t.test('readers beyond the budget use the cache, and a dead worker releases all', async (t) => {
  const { rig, link, reader } = await open(t);
  const object = await reader();
  for (let count = 0; count < DIRECT_PIECES_MAX / DIRECT_PIECES_AHEAD; count++) {
    await object.read(0, CONTENT.length).next();
  }
  t.equal(link.counts.directPieces.get(''), DIRECT_PIECES_MAX);
  t.ok((await contentOfReader(object)).equals(CONTENT));
  t.equal(link.counts.directPieces.get(''), DIRECT_PIECES_MAX);
  t.ok(rig.pool.namespace.status().pinnedBlobs > 0);
  await link.kill();
  t.equal(rig.pool.namespace.status().pinnedBlobs, 0);
});

t.test('an uncached read goes to the disks, in the daemon and in a worker', async (t) => {
  const storage = new MemoryStorage(1024 * KiB);
  const rig = await BucketRig.open(t, { storage, settings: { readCacheBytesMax: 4096 * KiB } });
  await rig.put('k', CONTENT);
  const link = new LinkedStore(rig.store, systemClock);
  t.teardown(() => link.kill());
  await link.remote.refresh();
  for (const store of [rig.store, link.remote]) {
    const object = must(await store.open(rig.bucket, 'k'), 'it exists');
    const uncached = { ...object, read: (start: number, end: number) => object.read(start, end, true) };
    t.ok(CONTENT.subarray(100, 9000).equals(await contentOfReader(uncached, 100, 9000)));
    t.ok(CONTENT.equals(await contentOfReader(uncached)));

    await contentOfReader(object);
    storage.failReads = Infinity;
    t.ok(CONTENT.equals(await contentOfReader(object)), 'the cache hides the failure');
    await t.rejects(contentOfReader(uncached), { code: 'EIO' });
    storage.failReads = 0;
    await object.close();
  }
});
