/**
 * Tests that space which a disk cannot free at once is freed later (I10). A search that cannot see everything must
 * report that, and must free nothing that it did not see.
 */
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { KiB, MiB } from '../../../../src/base/limits.js';
import type { Location } from '../../../../src/base/data/location.js';
import { segmentPath } from '../../../../src/data/storage/format/segment-format.js';
import { Segment } from '../../../../src/data/storage/segments/segment.js';
import type { FoundRecord } from '../../../../src/data/storage/api/storage.js';
import { codeOf, simulatedRig, type Rig, type SimulatedBackend } from '../rig.js';
import { settle } from '../../disk/manual-clock.js';

const shape = { disks: 6, k: 4, m: 2 };
type Simulated = Rig & { readonly backend: SimulatedBackend };

const usedBytes = (rig: Simulated): number[] => [1, 2, 3, 4, 5, 6].map((disk) => rig.backend.medium(disk).usedBytes());

const placeNames = ({ blob, shards }: Location): string[] =>
  shards.map(({ disk, segment, offset }, shard) => [blob, shard, disk, segment, offset].join('/'));

/** What a search sees, and the code that it ends with. */
async function search(rig: Simulated): Promise<{ found: FoundRecord[]; names: string[]; code: string }> {
  const found: FoundRecord[] = [];
  const code = await codeOf(
    (async () => {
      for await (const record of rig.storage.scan()) found.push(record);
    })(),
  );
  return {
    found,
    names: found.map(({ blob, shard, disk, segment, offset }) => [blob, shard, disk, segment, offset].join('/')),
    code,
  };
}

/** A pool with blobs of an epoch that is over. */
async function withOldBlobs(count: number): Promise<{ rig: Simulated; locations: Location[] }> {
  const rig = await simulatedRig(shape);
  const locations: Location[] = [];
  for (let n = 0; n < count; n++) locations.push(await rig.put(rig.content(100 * KiB)));
  await rig.syncAll();
  await rig.stop();
  await rig.start();
  return { rig, locations };
}

for (const code of ['ENOSPC', 'EDQUOT'] as const) {
  void t.test(
    `a disk that stays online and fails with ${code} to free space frees it at the next attempt`,
    async (t) => {
      const rig = await simulatedRig(shape);
      const kept = await rig.put(rig.content(100 * KiB));
      await rig.syncAll();
      const before = usedBytes(rig);
      const gone = await rig.put(rig.content(100 * KiB));
      await rig.syncAll();
      const full = usedBytes(rig);
      rig.backend.medium(3).failNext('punch', code);
      t.equal(await codeOf(rig.storage.free(gone)), code);
      t.same(rig.diskSet.failures, [], 'the disk is in');
      const freed = usedBytes(rig).map((bytes, index) => (full[index] ?? 0) - bytes);
      t.ok(
        freed.every((bytes, index) => (index === 2 ? bytes === 0 : bytes > 0)),
        `the others freed it: ${freed.join()}`,
      );
      t.equal(await codeOf(rig.storage.free(gone)), 'resolved');
      t.ok((usedBytes(rig)[2] ?? 0) < (full[2] ?? 0), 'now this one, too');
      t.equal(await codeOf(rig.get(kept)), 'resolved', 'what lives is not touched by a second free');
      await rig.storage.free(kept);
      await rig.storage.close();
      t.ok(usedBytes(rig).every((bytes, index) => bytes <= (before[index] ?? 0)));
      for (const { disk } of rig.diskSet.members()) t.same(await disk?.list('segments'), []);
      await rig.diskSet.close();
    },
  );
}

void t.test(
  'a disk that goes offline with EIO: nothing to wait for, the record is found when it is searched',
  async (t) => {
    const rig = await simulatedRig(shape);
    const gone = await rig.put(rig.content(100 * KiB));
    const kept = await rig.put(rig.content(100 * KiB));
    await rig.syncAll();
    rig.backend.medium(3).failNext('punch', 'EIO');
    t.equal(await codeOf(rig.storage.free(gone)), 'resolved');
    t.same(rig.diskSet.failures, ['3 EIO']);
    await rig.stop();
    await rig.start();
    const { found, code } = await search(rig);
    t.equal(code, 'resolved');
    const left = found.filter(({ blob }) => blob === gone.blob);
    t.same(
      left.map(({ disk }) => disk),
      [3],
    );
    for (const record of left) await rig.storage.freeRecord(record);
    t.same((await search(rig)).names.sort(), placeNames(kept).sort());
    await rig.stop();
  },
);

void t.test(
  'what nobody would ask for again is tried again after a sync; what is left at the end is said',
  async (t) => {
    const rig = await simulatedRig(shape);
    const first = await rig.put(rig.content(100 * KiB));
    const second = await rig.put(rig.content(100 * KiB));
    await rig.syncAll();
    rig.backend.medium(2).failNext('punch', 'ENOSPC', 2);
    await rig.storage.discard(first);
    t.equal(rig.storage.leavesRecords, true);
    // A sync does not wait for the clean-up that follows it.
    await rig.storage.sync();
    await settle();
    t.equal(rig.storage.leavesRecords, true, 'it failed once more');
    await rig.storage.sync();
    await settle();
    t.equal(rig.storage.leavesRecords, false);
    rig.backend.medium(2).failNext('punch', 'ENOSPC', 1000);
    await rig.storage.discard(second);
    await rig.storage.close();
    t.equal(rig.storage.leavesRecords, true, 'the next start has to search');
    await rig.diskSet.close();
    rig.backend.medium(2).clearFaults();
    await rig.start();
    t.same(
      (await search(rig)).found.map(({ blob, disk }) => [blob, disk]),
      [[second.blob, 2]],
    );
    await rig.stop();
  },
);

void t.test('a move that a failed free must not forget', async (t) => {
  const rig = await simulatedRig({ ...shape, disks: 7 });
  const old = await rig.put(rig.content(100 * KiB));
  const used = new Set(old.shards.map(({ disk }) => disk));
  const one = must(old.shards[0], 'a shard').disk;
  rig.backend.medium(one).failNext('sync', 'EIO');
  await rig.syncAll();
  const now = rig.storage.current(old);
  t.not(now, old, 'a shard went to the seventh disk');
  const target = must(
    now.shards.find(({ disk }) => !used.has(disk)),
    'it has a new place',
  ).disk;
  rig.backend.medium(target).failNext('punch', 'ENOSPC');
  t.equal(await codeOf(rig.storage.free(now)), 'ENOSPC');
  t.same(rig.storage.current(old), now, 'a caller that asks again still learns where it went');
  await rig.storage.free(now);
  t.same(rig.storage.current(old), old);
  await rig.stop();
});

void t.test(
  'the search: a disk that cannot be listed, opened or read ends with its error, and keeps all that it has',
  async (t) => {
    for (const [kind, path] of [
      ['list', 'segments'],
      ['open', 'segments/'],
      ['size', 'segments/'],
      ['read', 'segments/'],
    ] as const) {
      const { rig, locations } = await withOldBlobs(3);
      const before = usedBytes(rig);
      const medium = rig.backend.medium(4);
      // The header, a window, and then the window's first block.
      medium.failNext(kind, 'EIO', kind === 'read' ? 3 : 1, path);
      const { names, code } = await search(rig);
      t.equal(code, 'EIO', `${kind} is said`);
      t.same(rig.diskSet.failures, [], 'the disk is in');
      const others = locations.flatMap(placeNames).filter((name) => name.split('/')[2] !== '4');
      t.ok(
        others.every((name) => names.includes(name)),
        `${kind}: the other disks were seen`,
      );
      t.same(usedBytes(rig), before, `${kind}: nothing was freed`);
      medium.clearFaults();
      const again = await search(rig);
      t.equal(again.code, 'resolved');
      t.same(again.names.sort(), locations.flatMap(placeNames).sort(), `${kind}: later all is seen`);
      await rig.stop();
    }
  },
);

void t.test('a segment of which a part cannot be read is not unlinked, however empty the rest of it is', async (t) => {
  const { rig, locations } = await withOldBlobs(2);
  const gone = must(locations[0], 'a blob');
  const kept = must(locations[1], 'another');
  const place = must(kept.shards[0], 'its shard');
  rig.backend.medium(place.disk).damageSectors(segmentPath(place.segment), place.offset, 512);
  t.equal((await search(rig)).code, 'EIO');
  await rig.storage.free(gone);
  t.equal(rig.backend.medium(place.disk).has(segmentPath(place.segment)), true);
  const record = { blob: kept.blob, shard: 0, ...place, bytes: 4096 };
  t.equal(await codeOf(rig.storage.freeRecord(record)), 'EIO', 'and a record that cannot be read is not freed');
  rig.backend.medium(place.disk).clearFaults();
  t.equal(await codeOf(rig.get(kept)), 'resolved');
  t.equal(rig.diskSet.disk(place.disk) === undefined, false);
  await rig.stop();
});

void t.test(
  'the place of a record that did not land cannot be punched out: the next start has to search',
  async (t) => {
    const rig = await simulatedRig(shape);
    await rig.put(rig.content(100 * KiB));
    const medium = rig.backend.medium(4);
    medium.failNext('write', 'ENOSPC', 1, 'segments/');
    t.equal(await codeOf(rig.storage.store(rig.content(100 * KiB))), 'ENOSPC');
    await settle();
    t.equal(rig.storage.leavesRecords, false, 'all that was taken for it is freed');
    medium.failNext('write', 'ENOSPC', 1, 'segments/');
    medium.failNext('punch', 'ENOSPC', 1000);
    // It is not taken for full any more.
    await rig.storage.capacity(true);
    t.equal(await codeOf(rig.storage.store(rig.content(100 * KiB))), 'ENOSPC');
    await settle();
    t.equal(rig.storage.leavesRecords, true);
    medium.clearFaults();
    await rig.stop();
  },
);

void t.test(
  'a segment whose sync failed, or whose disk was away, keeps nothing that was allocated ahead',
  async (t) => {
    const rig = await simulatedRig(shape);
    await rig.put(rig.content(100 * KiB));
    await rig.syncAll();
    const before = usedBytes(rig);
    await rig.put(rig.content(100 * KiB));
    rig.backend.medium(1).failNext('sync', 'ENOSPC', 1, 'segments/');
    await rig.syncAll();
    rig.diskSet.takeOut(2);
    await rig.diskSet.bringBack(2);
    await rig.put(rig.content(100 * KiB));
    await rig.syncAll();
    await settle();
    // Two more records, and as much allocated ahead as before.
    const grown = usedBytes(rig).map((bytes, index) => bytes - (before[index] ?? 0));
    t.ok(
      grown.every((bytes) => bytes < 100 * KiB),
      grown.join(),
    );
    await rig.stop();
  },
);

void t.test(
  'a full disk that has no room for the header of a segment keeps no empty file, and no id is lost',
  async (t) => {
    const rig = await simulatedRig(shape);
    const medium = rig.backend.medium(4);
    const ids = new Set<number>();
    for (let tries = 0; tries < 3; tries++) {
      medium.failNext('write', 'ENOSPC', 1, 'segments/');
      t.equal(await codeOf(rig.storage.store(rig.content(100 * KiB))), 'ENOSPC');
      t.same(
        medium.paths().filter((path) => path.startsWith('segments/')),
        [],
      );
      await rig.storage.capacity(true);
    }
    for (const { segment } of (await rig.put(rig.content(100 * KiB))).shards) ids.add(segment % 2 ** 20);
    t.same([...ids].sort(), [0, 1, 2, 3, 4, 5]);
    await rig.stop();
  },
);

void t.test(
  'a segment whose tail cannot be freed, since its file is bad, does not take its disk offline again and again',
  async (t) => {
    const rig = await simulatedRig({ ...shape, segmentBytesMax: 1024 * KiB });
    const { shards } = await rig.put(rig.content(100 * KiB));
    await rig.syncAll();
    await settle();
    const medium = rig.backend.medium(2);
    const path = segmentPath(
      must(
        shards.find(({ disk }) => disk === 2),
        'one is there',
      ).segment,
    );
    medium.failNext('punch', 'EIO', Infinity, path);
    medium.failNext('sync', 'EIO', 1, path);
    for (let round = 0; round < 4; round++) {
      await rig.put(rig.content(100 * KiB));
      await rig.syncAll();
      await settle();
      await rig.diskSet.bringBack(2);
    }
    t.same(rig.diskSet.failures, ['2 EIO'], 'only when the sync failed');
    t.ok(rig.storage.leavesRecords, 'the next start looks');
    await rig.stop();
  },
);

void t.test(
  'the id of a segment that could not be made is used again while somebody goes over the files: what is in it is good',
  async (t) => {
    for (let delay = 10; delay < 40; delay++) {
      const rig = await simulatedRig(shape);
      rig.backend.medium(4).failNext('write', 'ENOSPC', 1, 'segments/');
      const refused = codeOf(rig.storage.store(rig.content(100 * KiB)));
      for (let turn = 0; turn < delay; turn++) await Promise.resolve();
      for await (const record of rig.storage.scanRecords(4)) t.ok(record);
      t.equal(await refused, 'ENOSPC');
      await rig.storage.capacity(true);
      const location = await rig.put(rig.content(100 * KiB));
      await rig.syncAll();
      t.same(await rig.storage.inspect(location, 'frames'), [], `after ${delay} ticks`);
      await rig.stop();
    }
  },
);

void t.test(
  'a sync looks at the segments that take records, not at all that were written since the start',
  async (t) => {
    const rig = await simulatedRig(shape);
    const locations: Location[] = [];
    for (let n = 0; n < 200; n++) {
      locations.push(await rig.put(rig.content(100 * KiB)));
      await rig.syncAll();
    }
    const segments = new Set(locations.flatMap(({ shards }) => shards.map(({ segment }) => segment)));
    t.ok(segments.size > 60, `${segments.size} segments`);
    await rig.put(rig.content(100 * KiB));
    const looks = t.capture(Segment.prototype, 'closeIfDone', () => Promise.resolve());
    await rig.syncAll();
    const { length } = looks();
    looks.restore();
    t.ok(length >= 6 && length <= 24, `${length} were looked at`);
    for (const location of locations) await rig.storage.free(location);
    await rig.syncAll();
    for (const disk of [1, 2, 3, 4, 5, 6]) {
      t.ok((await rig.storage.segmentFiles(disk)).length <= 2, 'the empty ones are gone');
    }
  },
);

void t.test(
  'disks that can free only whole files: what is freed is found by nobody, and goes with its segment, also from the one that takes records',
  async (t) => {
    const rig = await simulatedRig({ ...shape, capacityBytes: 128 * MiB, segmentBytesMax: 64 * MiB });
    for (const disk of [1, 2, 3, 4, 5, 6]) rig.backend.medium(disk).wholeFiles = true;
    const scanned = async (): Promise<string[]> => {
      const kinds: string[] = [];
      for await (const { kind } of rig.storage.scanRecords(1)) kinds.push(kind);
      return kinds;
    };
    const before = usedBytes(rig);
    const kept = await rig.put(rig.content(1 * MiB));
    const gone = [await rig.put(rig.content(8 * MiB)), await rig.put(rig.content(1 * MiB))];
    await rig.syncAll();
    const written = usedBytes(rig);
    const { rawFreeBytes } = await rig.storage.capacity(true);
    t.equal(
      rawFreeBytes,
      6 * 128 * MiB - written.reduce((sum, bytes) => sum + bytes),
      'what was not set aside for records to come is not free twice',
    );
    for (const location of gone) await rig.storage.free(location);
    t.same(usedBytes(rig), written, 'nothing is written for what is freed but marks');
    t.same(await scanned(), ['record', 'segment']);
    t.same(
      rig.storage.segments(1).map(({ liveRecords }) => liveRecords),
      [1],
      'it takes no more records, and what is left in it can be moved',
    );
    const next = await rig.put(rig.content(1 * MiB));
    await rig.syncAll();
    t.same(await scanned(), ['record', 'segment', 'record', 'segment']);
    await rig.storage.free(kept);
    t.same(await scanned(), ['record', 'segment']);
    await rig.stop();
    await rig.start();
    const { names, found } = await search(rig);
    t.same(names.sort(), placeNames(next).sort());
    for (const record of found) await rig.storage.freeRecord(record);
    t.same(usedBytes(rig), before);
    await rig.stop();
  },
);

void t.test(
  '… nor does one segment take up a small disk of that kind: what was written first, and is deleted, makes room',
  async (t) => {
    const rig = await simulatedRig({ disks: 1, k: 1, m: 0, capacityBytes: 128 * MiB, segmentBytesMax: 128 * MiB });
    rig.backend.medium(1).wholeFiles = true;
    const locations: Location[] = [];
    for (let n = 0; n < 12; n++) locations.push(await rig.put(rig.content(4 * MiB)));
    await rig.syncAll();
    const before = rig.backend.medium(1).usedBytes();
    for (const location of locations.slice(0, 4)) await rig.storage.free(location);
    t.ok(rig.backend.medium(1).usedBytes() <= before - 16 * MiB);
    for (const location of locations.slice(4)) t.equal((await rig.get(location)).length, 4 * MiB);
    await rig.stop();
  },
);

void t.test('a search counts what is left, whatever is freed while it is under way', async (t) => {
  const { rig, locations } = await withOldBlobs(8);
  let seen = 0;
  for await (const { disk } of rig.storage.scan()) {
    // One that the search has not come to, one that it has, and one in between.
    const location = disk === 3 ? locations[[7, 0, 3][seen++] ?? -1] : undefined;
    if (location !== undefined) await rig.storage.free(location);
  }
  for (let disk = 1; disk <= 6; disk++) {
    t.same(
      rig.storage.segments(disk).map(({ liveRecords }) => liveRecords),
      [5],
      `disk ${disk}`,
    );
  }
  await rig.stop();
});
