/**
 * Tests that data which `sync` reported as durable survives a power cut together with the loss of m disks, after any
 * failed syncs and vanished disks (I2, I4, I7). The simulated disks choose which unsynced data survives.
 */
import t, { type Test } from 'tap';
import { must } from '../../../../src/base/assert.js';
import { OperatingError } from '../../../../src/base/errors.js';
import type { BlobId } from '../../../../src/base/data/ids.js';
import { FRAME_BYTES, MiB } from '../../../../src/base/limits.js';
import type { Location } from '../../../../src/base/data/location.js';
import { segmentPath } from '../../../../src/data/storage/format/segment-format.js';
import { RECORD_HEADER_BYTES } from '../../../../src/data/storage/limits.js';
import type { Survival } from '../../../support/simulated/file.js';
import { settle } from '../../disk/manual-clock.js';
import { byTier } from '../../../support/tier.js';
import { codeOf, simulatedRig, type Rig, type SimulatedBackend } from '../rig.js';

const shape = { disks: 6, k: 4, m: 2 };
/** More of them in a soak. */
const seeds = Number(process.env.OSTRAKA_SEEDS ?? byTier(4, 10));
t.setTimeout(280_000);
const nothing: Survival = () => () => false;
type Simulated = Rig & { readonly backend: SimulatedBackend };

/** Power fails, all disks that are there come back, a new leadership starts. */
async function powerCut(rig: Simulated, survival?: Survival): Promise<void> {
  rig.backend.powerCut(survival);
  await rig.start();
}

void t.test('unsynced records do not survive, synced ones do, names of their files too', async (t) => {
  const rig = await simulatedRig(shape);
  const first = rig.content(50_000);
  const synced = await rig.put(first);
  t.equal(await rig.storage.sync(), true);
  const second = await rig.put(rig.content(50_000));
  await powerCut(rig, nothing);
  t.ok((await rig.get(synced)).equals(first));
  t.equal(await codeOf(rig.get(second)), 'EIO');
});

for (const path of ['segments/', '']) {
  void t.test(
    `a sync that finds no space for ${path === '' ? 'names' : 'records'} while its segment grows takes no disk offline`,
    async (t) => {
      const rig = await simulatedRig({ ...shape, segmentBytesMax: 64 * MiB });
      const disk = must(rig.diskSet.disk(1), 'disk');
      const open = disk.open.bind(disk);
      const syncs: Promise<boolean>[] = [];
      let grown = 0;
      disk.open = async (name, mode) => {
        const file = await open(name, mode);
        const preallocate = file.preallocate.bind(file);
        file.preallocate = async (offset, bytes) => {
          const done = await preallocate(offset, bytes);
          grown++;
          if (grown !== 2) return done;
          if (path === '') {
            disk.syncDirectory = () => Promise.reject(new OperatingError('ENOSPC', 'no space for names'));
          } else {
            rig.backend.medium(1).failNext('sync', 'ENOSPC', 1, path);
          }
          syncs.push(rig.storage.sync());
          await settle();
          Reflect.deleteProperty(disk, 'syncDirectory');
          return done;
        };
        return file;
      };
      const contents = Array.from({ length: 3 }, () => rig.content(3 * MiB));
      const locations: Location[] = [];
      for (const content of contents) locations.push(await rig.put(content));
      t.same(await Promise.all(syncs), [false], 'shards were moved: ask again');
      await rig.syncAll();
      t.same(rig.diskSet.failures, []);
      for (const [at, location] of locations.entries()) {
        t.ok((await rig.get(rig.storage.current(location))).equals(must(contents[at], 'content')));
      }
      await rig.stop();
    },
  );
}

void t.test('a failed sync: its records are rewritten before the next one says yes', async (t) => {
  const rig = await simulatedRig({ ...shape, disks: 7 });
  const data = rig.content(90_000);
  const old = await rig.put(data);
  const failing = must(old.shards[1], 'shard').disk;
  rig.backend.medium(failing).failNext('sync', 'EIO', 1, 'segments/');
  t.equal(await rig.storage.sync(), false, 'shards were moved: ask again');
  t.equal(rig.moved.length, 1);
  const now = must(rig.locations.get(old.blob), 'known');
  t.not(now.shards[1]?.disk, failing);
  t.same(rig.moved[0]?.now.missing, [], 'the seventh disk took it');
  t.same(rig.storage.current(old), now, 'a holder of the old location is told');
  t.equal(await rig.storage.sync(), true);
  await powerCut(rig, nothing);
  const others = now.shards.map(({ disk }) => disk).filter((disk) => disk !== now.shards[1]?.disk);
  for (const disk of others.slice(0, 2)) rig.diskSet.takeOut(disk);
  t.ok((await rig.get(now)).equals(data), 'the moved shard counts');
});

void t.test('a failed sync: a blob whose shards are damaged in different frames is rewritten too', async (t) => {
  const rig = await simulatedRig({ disks: 5, k: 2, m: 2 });
  const data = rig.content(8 * FRAME_BYTES);
  const location = await rig.put(data);
  for (const [shard, { disk, segment, offset }] of location.shards.slice(0, 3).entries()) {
    rig.backend
      .medium(disk)
      .damageSectors(segmentPath(segment), offset + RECORD_HEADER_BYTES + shard * FRAME_BYTES, 512);
  }
  rig.backend.medium(must(location.shards[3], 'parity').disk).failNext('sync', 'EIO', 1, 'segments/');
  await rig.syncAll();
  t.equal(rig.moved.length, 1);
  t.ok((await rig.get(rig.storage.current(location))).equals(data));
});

void t.test(
  'a failed sync without another disk: the shard is missing, after the disk was declared offline',
  async (t) => {
    const rig = await simulatedRig(shape);
    const data = rig.content(90_000);
    const old = await rig.put(data);
    const events: string[] = [];
    rig.onDiskOut = async (disk) => {
      await rig.clock.yield();
      events.push(`out ${disk}`);
      t.equal(rig.moved.length, 0, 'before the move is told');
    };
    const failing = must(old.shards[0], 'shard').disk;
    rig.backend.medium(failing).failNext('sync', 'EIO', 1, 'segments/');
    t.equal(await rig.storage.sync(), false);
    t.same(events, [`out ${failing}`]);
    t.same(rig.moved[0]?.now.missing, [0]);
    t.equal(rig.locations.get(old.blob)?.shards[0]?.disk, 0);
    t.equal(await rig.storage.sync(), true);
    // Back again: healed, and the poisoned file is not used for it.
    await rig.diskSet.bringBack(failing);
    const healed = await rig.storage.rebuild(must(rig.locations.get(old.blob), 'known'), [0]);
    t.same(healed.missing, []);
    t.not(healed.location.shards[0]?.segment, old.shards[0]?.segment, 'another segment');
    t.equal(await rig.storage.sync(), true);
    await powerCut(rig, nothing);
    t.ok((await rig.get(healed.location)).equals(data));
  },
);

void t.test('a failed sync of the directory counts like one of the file', async (t) => {
  const rig = await simulatedRig(shape);
  const data = rig.content(10_000);
  const old = await rig.put(data);
  const failing = must(old.shards[5], 'shard').disk;
  rig.backend.medium(failing).failNext('syncDirectory', 'EIO');
  t.equal(await rig.storage.sync(), false);
  t.same(rig.moved[0]?.now.missing, [5]);
});

void t.test('a segment that somebody deleted while it is written: nothing goes down with it', async (t) => {
  const rig = await simulatedRig({ ...shape, disks: 7 });
  const first = await rig.put(rig.content(90_000));
  t.equal(await rig.storage.sync(), true);
  const data = rig.content(90_000);
  const old = await rig.put(data);
  const { disk, segment } = must(old.shards[0], 'shard');
  const medium = rig.backend.medium(disk);
  for (const path of medium.paths()) {
    if (path.startsWith('segments/')) medium.unlink(path);
  }
  t.equal(await rig.storage.sync(), false, 'it is no place for what was written');
  t.equal(rig.filesGone, 1, 'somebody shall count what went with the file');
  const now = must(rig.locations.get(old.blob), 'known');
  t.notOk(now.shards.some((place) => place.disk === disk && place.segment === segment));
  t.equal(await rig.storage.sync(), true);
  t.same(
    await rig.storage.segmentFiles(disk),
    [now.shards[0]?.segment].filter(() => now.shards[0]?.disk === disk),
  );
  const lost = first.shards.findIndex((place) => place.disk === disk);
  t.same(
    await rig.storage.inspect(first, 'headers'),
    lost < 0 ? [] : [{ shard: lost, code: 'ENODATA' }],
    'what was durable is missed',
  );
  await powerCut(rig, nothing);
  t.ok((await rig.get(now)).equals(data));
});

void t.test('a disk that vanished, or went and came back, between write and sync is not trusted', async (t) => {
  for (const back of [false, true]) {
    const rig = await simulatedRig(shape);
    const data = rig.content(90_000);
    const durable = await rig.put(data);
    await rig.syncAll();
    const old = await rig.put(data);
    const gone = must(old.shards[2], 'shard').disk;
    const medium = rig.backend.medium(gone);
    rig.backend.machine.vanish(medium, nothing);
    if (back) {
      rig.diskSet.takeOut(gone);
      rig.backend.machine.comeBack(medium);
      await rig.diskSet.bringBack(gone);
    }
    t.equal(await rig.storage.sync(), false, 'moved');
    t.same(rig.moved.length, 1, 'only what was not synced');
    t.same(rig.moved[0]?.now.missing, back ? [] : [2]);
    t.equal(await rig.storage.sync(), true);
    if (!back) rig.backend.machine.comeBack(medium);
    await powerCut(rig, nothing);
    t.ok((await rig.get(must(rig.locations.get(old.blob), 'known'))).equals(data));
    t.ok((await rig.get(durable)).equals(data));
  }
});

void t.test('data that is lost before it was durable: sync says so, each time, until it is freed', async (t) => {
  const rig = await simulatedRig(shape);
  const lost = await rig.put(rig.content(90_000));
  for (const disk of [1, 2, 3]) rig.backend.machine.vanish(rig.backend.medium(disk), nothing);
  t.equal(await codeOf(rig.storage.sync()), 'EIO');
  t.equal(await codeOf(rig.storage.sync()), 'EIO', 'not forgotten');
  t.equal(rig.moved.length, 0);
  await rig.storage.free(lost);
  t.equal(await rig.storage.sync(), true);
});

void t.test('a sync without space, and no other disk: the same disk takes the shard in another file', async (t) => {
  const rig = await simulatedRig(shape);
  const data = rig.content(90_000);
  const old = await rig.put(data);
  const full = must(old.shards[0], 'shard').disk;
  rig.backend.medium(full).failNext('sync', 'ENOSPC', 1, 'segments/');
  t.equal(await rig.storage.sync(), false);
  t.same(rig.moved[0]?.now.missing, []);
  const now = must(rig.locations.get(old.blob), 'known');
  t.equal(now.shards[0]?.disk, full);
  t.not(now.shards[0]?.segment, old.shards[0]?.segment, 'another segment');
  t.equal(await rig.storage.sync(), true);
  await powerCut(rig, nothing);
  for (const { disk } of now.shards.slice(1, 3)) rig.diskSet.takeOut(disk);
  t.ok((await rig.get(now)).equals(data), 'the moved shard counts');
});

void t.test('an old copy whose sync has failed can be synced once the disk works again', async (t) => {
  const rig = await simulatedRig(shape);
  const old = await rig.put(rig.content(90_000));
  const place = must(old.shards[0], 'shard');
  const record = { ...place, blob: old.blob, shard: 0, bytes: 0 };
  rig.backend.medium(place.disk).failNext('sync', 'ENOSPC', 2, 'segments/');
  await rig.storage.sync();
  t.equal(await codeOf(rig.storage.syncRecord(record)), 'ENOSPC');
  t.equal(await rig.storage.syncRecord(record), true);
});

void t.test('syncs without space, and none elsewhere: that is known until there is some', async (t) => {
  const rig = await simulatedRig(shape);
  const { shards } = await rig.put(rig.content(90_000));
  for (const { disk } of shards) {
    for (const call of ['sync', 'write'] as const) rig.backend.medium(disk).failNext(call, 'ENOSPC', 1, 'segments/');
  }
  t.equal(await codeOf(rig.storage.sync()), 'EIO');
  t.match(rig.storage.syncFailure?.message, /only 0 shards of a blob could be written/);
  t.equal(rig.storage.syncBlocked, false, 'nothing is lost');
  await rig.storage.capacity(true);
  await rig.syncAll();
  t.equal(rig.storage.syncFailure, undefined);
});

void t.test('syncs that overlap: each covers what was written before it was asked', async (t) => {
  const rig = await simulatedRig(shape);
  const blobs: Location[] = [];
  const asked: Promise<boolean>[] = [];
  for (let n = 0; n < 6; n++) {
    blobs.push(await rig.put(rig.content(9000)));
    asked.push(rig.storage.sync());
  }
  await Promise.all(asked.slice(0, 4));
  const last = await asked.at(-1);
  t.equal(last, true);
  await powerCut(rig, nothing);
  for (const blob of blobs) t.equal(await codeOf(rig.get(blob)), 'resolved');
});

void t.test(
  'a caller during a round that moves shards must ask again, because the index records the move later',
  async (t) => {
    const rig = await simulatedRig({ ...shape, disks: 7 });
    const { shards } = await rig.put(rig.content(90_000));
    rig.backend.medium(must(shards[1], 'shard').disk).failNext('sync', 'EIO', 1, 'segments/');
    t.same(await Promise.all([rig.storage.sync(), rig.storage.sync()]), [false, false]);
    t.equal(await rig.storage.sync(), true);
  },
);

interface Model {
  readonly data: Map<BlobId, Uint8Array>;
  /** The index at the last successful sync. */
  durable: Map<BlobId, Location>;
}

/** One random thing that can happen to a disk. */
function trouble(rig: Simulated): void {
  const number = 1 + rig.random.below(rig.shape.disks);
  const medium = rig.backend.medium(number);
  const online = rig.diskSet.members().filter(({ disk }) => disk).length;
  switch (rig.random.below(7)) {
    case 0:
      medium.failNext('sync', 'EIO', 1, 'segments/');
      break;
    case 1:
      medium.failNext('write', 'EIO', 1, 'segments/');
      break;
    case 2:
      medium.failNext('write', 'ENOSPC', 1, 'segments/');
      break;
    case 3:
      medium.failNext('open', 'EIO', 1, 'segments/');
      break;
    case 4:
      if (!medium.gone && online > 5) rig.backend.machine.vanish(medium);
      break;
    case 5:
      if (online > 4) rig.diskSet.takeOut(number);
      break;
    default:
      medium.failNext('syncDirectory', 'EIO');
  }
}

/** Brings some disks back. */
async function repair(rig: Simulated): Promise<void> {
  const { epoch } = rig;
  for (const { member } of rig.diskSet.members()) {
    if (rig.random.below(3) > 0 || rig.epoch !== epoch) continue;
    const medium = rig.backend.medium(member.number);
    if (medium.gone) {
      rig.diskSet.takeOut(member.number);
      rig.backend.machine.comeBack(medium);
    }
    await rig.diskSet.bringBack(member.number);
  }
}

async function history(t: Test, rig: Simulated, model: Model, steps: number): Promise<void> {
  for (let step = 0; step < steps; step++) {
    const what = rig.random.below(12);
    if (what < 6) {
      const data = rig.content(1 + rig.random.below(20_000));
      try {
        const { blob } = await rig.put(data);
        model.data.set(blob, data);
      } catch (error) {
        if (!(error instanceof OperatingError)) throw error;
        t.ok(['EIO', 'ENOSPC'].includes(error.code), error.message);
      }
    } else if (what === 6) {
      trouble(rig);
    } else if (what === 7) {
      await repair(rig);
    } else if (what === 8) {
      const [blob] = [...rig.locations.keys()].slice(-1);
      const location = blob === undefined ? undefined : rig.locations.get(blob);
      if (blob === undefined || !location) continue;
      // The pointer goes first; the space follows when that is durable.
      rig.locations.delete(blob);
      if (!model.durable.has(blob)) await rig.storage.free(rig.storage.current(location));
    } else if (what < 11) {
      for (let round = 0; round < 20; round++) {
        const said = await rig.storage.sync().catch((error: unknown) => {
          if (!(error instanceof OperatingError)) throw error;
          return false;
        });
        if (!said) continue;
        model.durable = new Map(rig.locations);
        break;
      }
    } else {
      const known = [...rig.locations.values()];
      const one = known[rig.random.below(Math.max(1, known.length))];
      if (one) await check(t, rig, one, must(model.data.get(one.blob), 'stored'), 'in between');
    }
  }
}

/** Right, or EIO; and right if enough shards must be there. */
async function check(
  t: Test,
  rig: Simulated,
  location: Location,
  data: Uint8Array,
  when: string,
  mustRead = false,
): Promise<void> {
  try {
    const got = await rig.get(location);
    if (!got.equals(data)) t.fail(`wrong bytes of blob ${location.blob} ${when}`);
  } catch (error) {
    if (!(error instanceof OperatingError) || error.code !== 'EIO') throw error;
    if (mustRead) t.fail(`seed ${rig.shape.seed}: blob ${location.blob} is lost ${when}: ${error.message}`);
  }
}

/** Every shard that a durable location names must be present and intact, not only k of them. */
async function checkShards(t: Test, rig: Simulated, durable: Iterable<Location>): Promise<void> {
  const before = rig.damage.length;
  for (const location of durable) await rig.storage.verify(location);
  t.same(rig.damage.slice(before), [], `seed ${rig.shape.seed}: shards that were durable are damaged`);
}

void t.test('random histories, power cuts, and m disks lost with them', async (t) => {
  let durableBlobs = 0;
  for (let seed = 1; seed <= seeds; seed++) {
    const rig = await simulatedRig({ k: 4, m: 2, disks: seed % 2 === 0 ? 6 : 8, seed, capacityBytes: 64 * MiB });
    const model: Model = { data: new Map(), durable: new Map() };
    for (let life = 0; life < 3; life++) {
      await history(t, rig, model, 60);
      const { durable } = model;
      rig.locations.clear();
      for (const [blob, location] of durable) rig.locations.set(blob, location);
      rig.backend.powerCut();
      await repairMedia(rig);
      await rig.start();
      for (const location of durable.values()) {
        await check(t, rig, location, must(model.data.get(location.blob), 'stored'), 'after a cut', true);
      }
      await checkShards(t, rig, durable.values());
      const lost = [1 + rig.random.below(rig.shape.disks), 1 + rig.random.below(rig.shape.disks)];
      for (const disk of lost) rig.diskSet.takeOut(disk);
      for (const location of durable.values()) {
        const there = location.shards.filter(({ disk }) => disk !== 0 && !lost.includes(disk)).length;
        await check(
          t,
          rig,
          location,
          must(model.data.get(location.blob), 'stored'),
          `after a cut without ${lost.join(' and ')}`,
          there >= 4,
        );
        durableBlobs++;
      }
      for (const disk of lost) await rig.diskSet.bringBack(disk);
    }
  }
  t.ok(durableBlobs > 15 * seeds, `${durableBlobs} durable blobs were looked at`);
});

/** Calls complete in random order, some late. */
function shuffleCalls(rig: Simulated): void {
  const waiting: (() => void)[] = [];
  const pump = (): void => {
    // Read the length each time, because a running call may submit others.
    const index = rig.random.below(waiting.length);
    const [run] = waiting.splice(index, 1);
    run?.();
    if (waiting.length > 0) setImmediate(pump);
  };
  rig.backend.machine.schedule = (_operation, run) => {
    waiting.push(run);
    if (waiting.length === 1) setImmediate(pump);
  };
}

/** Runs stores, syncs, frees and troubles at the same time, until one of them has done its steps and the power goes. */
async function concurrentLife(rig: Simulated, model: Model): Promise<void> {
  let cut = false;
  const step = async (work: () => Promise<void>): Promise<void> => {
    await rig.clock.yield();
    try {
      await work();
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
    }
  };
  const storing = async (): Promise<void> => {
    while (!cut) {
      await step(async () => {
        const data = rig.content(1 + rig.random.below(6000));
        const { location } = await rig.storage.store(data);
        if (cut) return;
        // The commit comes a few event-loop ticks later, and the blob may have moved by then.
        for (let turns = rig.random.below(4); turns > 0; turns--) await rig.clock.yield();
        model.data.set(location.blob, data);
        rig.locations.set(location.blob, rig.storage.current(location));
      });
    }
  };
  const syncing = async (): Promise<void> => {
    for (let n = 0; n < 10; n++) {
      for (let turns = rig.random.below(150); turns > 0; turns--) await rig.clock.yield();
      await step(async () => {
        const covered = [...rig.locations.keys()];
        if (!(await rig.storage.sync()) && !(await rig.storage.sync())) return;
        for (const blob of covered) {
          const location = rig.locations.get(blob);
          if (location) model.durable.set(blob, location);
        }
      });
    }
    cut = true;
  };
  const troubling = async (): Promise<void> => {
    while (!cut) {
      for (let turns = rig.random.below(700); turns > 0; turns--) await rig.clock.yield();
      if (cut) return;
      if (rig.random.below(3) > 0) trouble(rig);
      else await step(() => repair(rig));
    }
  };
  const workers = [storing(), storing(), storing(), syncing(), troubling()];
  while (!cut) await rig.clock.yield();
  rig.backend.powerCut();
  await Promise.all(workers);
}

void t.test('the same with everything at once and calls that complete in any order', async (t) => {
  let durableBlobs = 0;
  let moves = 0;
  for (let seed = 1; seed <= seeds; seed++) {
    const rig = await simulatedRig({ k: 4, m: 2, disks: seed % 2 === 0 ? 6 : 8, seed, capacityBytes: 64 * MiB });
    shuffleCalls(rig);
    const model: Model = { data: new Map(), durable: new Map() };
    await concurrentLife(rig, model);
    moves += rig.moved.length;
    await repairMedia(rig);
    await rig.start();
    await checkShards(t, rig, model.durable.values());
    for (const location of model.durable.values()) {
      await check(t, rig, location, must(model.data.get(location.blob), 'stored'), 'after a cut', true);
      durableBlobs++;
    }
  }
  t.ok(durableBlobs > 15 * seeds, `${durableBlobs} durable blobs were looked at`);
  t.ok(moves > seeds, `${moves} moves`);
});

/** After a power cut the disks that had vanished are there again. */
async function repairMedia(rig: Simulated): Promise<void> {
  for (let number = 1; number <= rig.shape.disks; number++) {
    const medium = rig.backend.medium(number);
    medium.clearFaults();
    if (medium.gone) rig.backend.machine.comeBack(medium);
  }
}
