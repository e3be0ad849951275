/**
 * Tests shards that are rewritten elsewhere after a failed sync, while the index refuses the new location or the blob
 * is committed, freed or abandoned.
 */
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { OperatingError } from '../../../../src/base/errors.js';
import type { BlobId } from '../../../../src/base/data/ids.js';
import type { Location } from '../../../../src/base/data/location.js';
import { replacedShards } from '../../../../src/data/storage/format/location-codec.js';
import { codeOf, simulatedRig } from '../rig.js';

const shape = { disks: 6, k: 4, m: 2 };

void t.test('news that the index refuses are told again, and sync does not say yes before', async (t) => {
  const rig = await simulatedRig({ ...shape, disks: 7 });
  const old = await rig.put(rig.content(20_000));
  const record = rig.locations.get(old.blob);
  rig.backend.medium(must(old.shards[0], 'shard').disk).failNext('sync', 'EIO', 1, 'segments/');
  let refuse = true;
  const { moved } = rig;
  moved.push = (...news) => {
    if (refuse) throw new OperatingError('EROFS', 'no majority');
    return Array.prototype.push.apply(moved, news);
  };
  t.equal(await codeOf(rig.storage.sync()), 'EROFS');
  t.equal(await codeOf(rig.storage.sync()), 'EROFS');
  t.equal(rig.locations.get(old.blob), record);
  refuse = false;
  t.equal(await rig.storage.sync(), false);
  t.equal(moved.length, 1);
  t.equal(await rig.storage.sync(), true);
});

void t.test('more syncs fail while the index refuses the news of an earlier one: nothing is forgotten', async (t) => {
  const rig = await simulatedRig({ ...shape, disks: 8 });
  const failSyncs = async (count: number): Promise<Location> => {
    const location = await rig.put(rig.content(20_000));
    for (const { disk } of location.shards.slice(0, count)) {
      rig.backend.medium(disk).failNext('sync', 'EIO', 1, 'segments/');
    }
    t.equal(await codeOf(rig.storage.sync()), 'EROFS');
    return location;
  };
  const { moved } = rig;
  moved.push = () => {
    throw new OperatingError('EROFS', 'no majority');
  };
  await failSyncs(1);
  const { blob } = await failSyncs(2);
  moved.push = Array.prototype.push;
  await rig.syncAll();
  const now = must(rig.locations.get(blob), 'a location');
  rig.backend.powerCut(() => () => false);
  await rig.start();
  t.same(await rig.storage.inspect(now, 'frames'), []);
});

void t.test('a blob that is being committed while it is moved', async (t) => {
  const rig = await simulatedRig({ ...shape, disks: 7 });
  const data = rig.content(20_000);
  const { location } = await rig.storage.store(data);
  rig.backend.medium(must(location.shards[3], 'shard').disk).failNext('sync', 'EIO', 1, 'segments/');
  t.equal(await rig.storage.sync(), false);
  const current = rig.storage.current(location);
  t.not(current.shards[3]?.disk, location.shards[3]?.disk);
  t.equal(
    rig.storage.current(current),
    current,
    'what says so already is not called another location, and freed twice',
  );
  t.same(
    replacedShards(location, current).shards.map(({ disk }) => disk),
    [0, 0, 0, location.shards[3]?.disk, 0, 0],
  );
  await rig.storage.free(replacedShards(location, current));
  t.ok((await rig.get(current)).equals(data), 'the rest is untouched');
});

void t.test('a blob that is freed while it is moved leaves nothing behind', async (t) => {
  const rig = await simulatedRig({ ...shape, disks: 7 });
  const other = await rig.put(rig.content(5000));
  await rig.syncAll();
  const location = await rig.put(rig.content(20_000));
  const failing = must(location.shards[0], 'shard').disk;
  rig.backend.medium(failing).failNext('sync', 'EIO', 1, 'segments/');
  let freeing: Promise<void> | undefined;
  rig.backend.machine.schedule = (operation, run) => {
    // The first write of a record after the failed sync is the move's.
    if (operation.kind === 'write' && rig.diskSet.failures.length > 0) freeing ??= rig.storage.free(location);
    queueMicrotask(run);
  };
  await rig.syncAll();
  t.ok(freeing, 'freed in between');
  await freeing;
  t.same(rig.moved, [], 'there is nothing to tell');
  await rig.stop();
  await rig.start();
  const blobs = new Set<BlobId>();
  // The disk that was offline keeps its records until a scan finds them.
  for await (const { blob, disk } of rig.storage.scan()) {
    if (disk !== failing) blobs.add(blob);
  }
  t.same([...blobs], [other.blob]);
});

void t.test('a rebuilt shard that is given up while it is moved, after its blob went, holds up no sync', async (t) => {
  const rig = await simulatedRig({ ...shape, disks: 8 });
  const location = await rig.put(rig.content(20_000));
  await rig.syncAll();
  const rebuilt = replacedShards((await rig.storage.rebuild(location, [0])).location, location);
  await rig.storage.free(location);
  rig.backend.medium(must(rebuilt.shards[0], 'shard').disk).failNext('sync', 'EIO', 1, 'segments/');
  let discarding: Promise<void> | undefined;
  rig.backend.machine.schedule = (operation, run) => {
    // The move looks for the other shards.
    if (operation.kind === 'read' && rig.diskSet.failures.length > 0) discarding ??= rig.storage.discard(rebuilt);
    queueMicrotask(run);
  };
  await rig.storage.sync();
  t.ok(discarding, 'given up in between');
  await discarding;
  t.equal(await rig.storage.sync(), true);
});
