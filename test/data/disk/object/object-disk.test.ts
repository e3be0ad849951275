/** Tests a store as a disk: its files under late and failing requests, its identity, its owner and its capacity. */
import { Buffer } from 'node:buffer';
import t, { type Test } from 'tap';
import { must } from '../../../../src/base/assert.js';
import { seededRandom } from '../../../../src/base/async/clock.js';
import { newUuid } from '../../../../src/base/data/ids.js';
import { KiB, MiB } from '../../../../src/base/limits.js';
import type { Disk } from '../../../../src/data/disk/device/disk.js';
import { takesWrites } from '../../../../src/data/disk/disk-set.js';
import { readWhole } from '../../../../src/data/disk/device/media.js';
import { tryWriting } from '../../../../src/data/disk/device/trial.js';
import { STORE_PROBE_INTERVAL_MS } from '../../../../src/data/disk/disk-watch.js';
import { withDirectory } from '../../../../src/data/disk/identity/disk-opener.js';
import { initialiseDisks } from '../../../../src/data/disk/identity/initialise-disks.js';
import type { Membership } from '../../../../src/data/disk/identity/membership.js';
import { addFeatures, inspectSuperblock, readSuperblock } from '../../../../src/data/disk/identity/superblock-file.js';
import { clearMarks } from '../../../../src/data/disk/identity/unfinished.js';
import { STORE_PART_BYTES } from '../../../../src/data/disk/object/catalog-file.js';
import { objectOpener, openObjectDirectory } from '../../../../src/data/disk/object/object-opener.js';
import { STORE_SPACE_AGE_MS } from '../../../../src/data/disk/object/store.js';
import { openWatchedDiskSet } from '../../../../src/data/disk/watched-disk-set.js';
import {
  IndexBackupWriter,
  backupName,
  expireBackups,
  readBackup,
} from '../../../../src/engine/durability/recover/index-backups.js';
import { ManualClock } from '../manual-clock.js';
import { MemoryStore, type StoreFault } from './memory-store.js';
import { ignoreFailure } from '../../../support/ignore-failure.js';

const id = newUuid(seededRandom(1));
const openerOf = (store: MemoryStore, clock?: ManualClock): ReturnType<typeof objectOpener> =>
  objectOpener(async () => store.connect(), clock);

async function openDisk(t: Test, store: MemoryStore): Promise<Disk> {
  const disk = await openerOf(store).openDisk(store.address, (directory) => directory.list('').then(() => id), false);
  t.teardown(() => disk.close());
  return disk;
}

async function writeFile(disk: Disk, path: string, content: Uint8Array): Promise<void> {
  const file = await disk.open(path, { create: true, write: true });
  await file.write(0, [content]).finally(() => file.close());
}

async function initialise(store: MemoryStore): Promise<Membership> {
  const members = [
    { number: 1, id, role: 'data', state: 'active', voter: true, zone: undefined, directory: store.address },
  ] as const;
  const membership = { epoch: 0, version: 1, poolId: id, poolName: 'photos', k: 1, m: 0, lastNumber: 1, members };
  await initialiseDisks({ opener: openerOf(store), membership, settings: {}, created: '2026-01-01T00:00:00Z' });
  await clearMarks(openerOf(store), membership);
  return membership;
}

void t.test('no late request undoes a change that succeeded, whichever process sent it', async (t) => {
  const faults: StoreFault[] = ['late', 'late', 'repeated', 'unanswered', 'EIO'];
  for (let seed = 1; seed <= 40; seed++) {
    const random = seededRandom(seed);
    const store = Object.assign(new MemoryStore(), { conditional: false, pageEntries: 2 });
    const wrong: string[] = [];
    for (let round = 0; round < 8; round++) {
      // This process fails in the middle of its changes.
      const failing = await openDisk(t, store);
      store.fault = ({ kind }) => (kind === 'create' || kind === 'delete' ? faults[random.below(8)] : undefined);
      for (let step = random.below(5); step > 0; step--) {
        await writeFile(failing, `stray${step}`, Buffer.alloc(100 * KiB, round)).catch(ignoreFailure);
        await failing.rename(`stray${step}`, 'file').catch(ignoreFailure);
      }
      store.fault = () => (random.below(2) === 0 ? 'repeated' : undefined);
      const next = random.below(3) === 0 ? failing : await openDisk(t, store);
      // After a single change, everything that is still under way must lose.
      const content = Buffer.alloc(100 * KiB, 100 + round);
      const whole = random.below(2) === 0;
      if (whole) await writeFile(next, 'new', content).then(() => next.rename('new', 'file'));
      else await next.makeDirectory(`directory${round}`);
      const names = (await next.list('')).sort().join();
      store.deliverLate();
      const reader = await openDisk(t, store);
      if ((await reader.list('')).sort().join() !== names) wrong.push(`names in round ${round}`);
      if (whole && !(await readWhole(reader, 'file', MiB)).equals(content)) wrong.push(`content in round ${round}`);
    }
    t.same([...wrong, ...store.rewritten], [], `seed ${seed}`);
  }
});

void t.test('a large file is written in parts, and what an interrupted or deleted one leaves is removed', async (t) => {
  const store = new MemoryStore();
  const dying = await openDisk(t, store);
  await dying.makeDirectory('snapshots');
  await (
    await dying.open('snapshots/half.new', { create: true, write: true })
  ).write(0, [Buffer.alloc(STORE_PART_BYTES, 1)]);
  await dying.close();
  t.equal(store.keys('ostraka.parts/').length, 1);

  const disk = await openDisk(t, store);
  const piece = Buffer.from(seededRandom(1).bytes(300_001));
  const pieces = Array.from({ length: 30 }, () => piece);
  const name = backupName(1000, 1);
  const partsSeen: number[] = [];
  async function* source(): AsyncGenerator<Buffer> {
    yield* pieces;
    partsSeen.push(store.keys('ostraka.parts/').length);
  }
  await new IndexBackupWriter().write({
    disks: [disk],
    copies: 1,
    name,
    pieces: source(),
    onFailure: (_, error) => t.fail(error.message),
  });
  t.same(partsSeen, [2], 'full parts leave the memory at once');
  const read: Buffer[] = [];
  for await (const each of readBackup(await openDisk(t, store), name)) read.push(each);
  t.ok(Buffer.concat(read).equals(Buffer.concat(pieces)));

  store.objects.delete(must(store.keys('ostraka.parts/')[1], 'a part'));
  await t.rejects(
    readWhole(disk, `snapshots/${name}`, 9 * MiB),
    { code: 'ENODATA' },
    'a lost part does not read as zeros',
  );
  await expireBackups(disk, 0, 2000);
  await tryWriting(disk);
  await disk.probe();
  t.equal(store.keys().length, 1, 'only the catalog is left');
});

void t.test('a store becomes a disk only if it is empty, and is empty again when it has been erased', async (t) => {
  const store = new MemoryStore();
  store.objects.set('holiday/1.jpg', Buffer.of(1));
  await t.rejects(initialise(store), { code: 'ENOTEMPTY', message: /holiday/ });
  t.same(store.keys(), ['holiday/1.jpg']);
  store.objects.clear();
  await initialise(store);
  await t.rejects(initialise(store), { code: 'EEXIST' });
  t.match(
    [...store.objects.values()].map(({ length }) => length < 4 * KiB),
    [true],
    'a witness is one small object',
  );
  const directory = await openObjectDirectory(store.connect());
  await directory.erase();
  t.equal(store.keys().length, 1, 'a disk is not erased');
  await directory.unlink('ostraka.superblock');
  await directory.erase();
  await directory.close();
  t.same([store.keys(), store.openClients], [[], 0]);
});

void t.test('a damaged catalog is refused, and its owner repairs it', async (t) => {
  const store = new MemoryStore();
  await initialise(store);
  const disk = await openDisk(t, store);
  must(store.objects.get(store.keys()[0] ?? ''), 'the catalog').fill(0x41, 100, 101);
  const read = (): Promise<unknown> => withDirectory(openerOf(store), store.address, readSuperblock);
  await t.rejects(read(), { code: 'EBADMSG' });
  await inspectSuperblock(disk);
  t.equal(disk.health.checksumErrors, 1);
  t.match(await read(), { diskId: id });
});

void t.test('the owner writes a catalog again that the store has lost', async (t) => {
  const store = new MemoryStore();
  await initialise(store);
  const disk = await openDisk(t, store);
  const [lost] = store.keys();
  store.fault = ({ kind, key }) => (kind === 'read' && key === lost ? 'EBADMSG' : undefined);
  await inspectSuperblock(disk);
  t.equal(disk.health.checksumErrors, 1);
  t.match(await withDirectory(openerOf(store), store.address, readSuperblock), { diskId: id });
});

void t.test('probes are rare, and notice another writer (I9), an outage and an emptied store', async (t) => {
  const store = new MemoryStore();
  const membership = await initialise(store);
  const clock = new ManualClock();
  const set = await openWatchedDiskSet({
    opener: openerOf(store, clock),
    clock,
    membership,
    searchDirectories: [],
    log: () => undefined,
  });
  t.teardown(() => set.close());
  store.calls.length = 0;
  for (let ms = 0; ms < 2 * STORE_PROBE_INTERVAL_MS; ms += 1000) await clock.advance(1000);
  t.same(
    store.calls.map(({ kind }) => kind),
    ['list', 'list'],
  );

  const former = must(set.disk(1), 'online');
  const segment = await former.open('segments/1-0.seg', { write: true });
  await withDirectory(openerOf(store), store.address, (directory) => addFeatures(directory, ['s3']));
  await set.probeNow();
  t.match(set.members()[0]?.reason, { code: 'ESTALE', message: /another process/ });
  await t.rejects(segment.punch(4096, 4096), { code: 'ESTALE' }, 'the former owner frees nothing');
  await set.probeNow();
  t.ok(set.disk(1), 'it is identified and admitted again');

  store.fault = () => 'ENOTCONN';
  await set.probeNow();
  t.equal(set.members()[0]?.reason?.code, 'ENOTCONN');
  store.fault = () => undefined;
  await set.probeNow();
  store.objects.clear();
  await set.probeNow();
  await set.probeNow();
  t.same([set.members()[0]?.reason?.code, store.keys()], ['ENOENT', []]);
});

void t.test('a store that has lost too many disks does not pass for a full one (I19)', async (t) => {
  const store = new MemoryStore();
  const membership = await initialise(store);
  const clock = new ManualClock();
  const opener = openerOf(store, clock);
  const set = await openWatchedDiskSet({ opener, clock, membership, searchDirectories: [], log: () => undefined });
  t.teardown(() => set.close());
  const takesWritesLater = async (refusesWrites: boolean): Promise<boolean> => {
    store.space = { totalBytes: 64 * MiB, freeBytes: 0, refusesWrites };
    await clock.advance(STORE_SPACE_AGE_MS);
    await set.probeNow();
    await set.probeNow();
    return set.members().some(takesWrites);
  };
  t.ok(await takesWritesLater(false), 'a full store stays in use');
  t.notOk(await takesWritesLater(true));
  t.notOk(await takesWritesLater(true), 'it does not return while it refuses');
  t.ok(await takesWritesLater(false), 'it returns with its disks');
});

void t.test('the free space of a store follows its records', async (t) => {
  const store = Object.assign(new MemoryStore(), { capacityBytes: 64 * MiB, pageEntries: 2 });
  const segment = await (await openDisk(t, store)).open('segments/1-0.seg', { create: true, write: true });
  for (let record = 0; record < 5; record++) await segment.write(record * MiB, [Buffer.alloc(8 * KiB, 1)]);
  const disk = await openDisk(t, store);
  const used = async (): Promise<number> => 64 * MiB - (await disk.capacity()).freeBytes;
  while ((await used()) < 40 * KiB) await new Promise(setImmediate);
  store.calls.length = 0;
  await (await disk.open('segments/1-0.seg', { write: true })).punch(MiB, 8 * KiB);
  t.equal(await used(), 32 * KiB);
  t.equal(store.calls.length, 1, 'it is counted only once');
  await disk.unlink('segments/1-0.seg');
  t.equal(await used(), 0);
});

void t.test('a store without a size says so, and is full until it takes as much as it has refused', async (t) => {
  const store = new MemoryStore();
  const disk = await openDisk(t, store);
  const segment = await disk.open('segments/1-0.seg', { create: true, write: true });
  t.match(await disk.capacity(), { nominal: 'unknown' });
  store.fault = ({ kind }) => (kind === 'create' ? 'ENOSPC' : undefined);
  await t.rejects(segment.write(0, [Buffer.alloc(64 * KiB, 1)]), { code: 'ENOSPC' });
  store.fault = () => undefined;
  await segment.write(MiB, [Buffer.alloc(8 * KiB, 1)]);
  t.match(await disk.capacity(), { nominal: 'full' });
  await segment.write(2 * MiB, [Buffer.alloc(64 * KiB, 1)]);
  t.match(await disk.capacity(), { nominal: 'unknown' });
});

void t.test('a record that is freed while it is being written is deleted when the write ends', async (t) => {
  const store = new MemoryStore();
  const disk = await openDisk(t, store);
  const segment = await disk.open('segments/1-0.seg', { create: true, write: true });
  let release = (): void => undefined;
  store.fault = ({ kind }) => (kind === 'create' ? new Promise<void>((resolve) => (release = resolve)) : undefined);
  const writing = segment.write(4096, [Buffer.alloc(8 * KiB, 1)]);
  await segment.punch(4096, 8 * KiB);
  release();
  await writing;
  await disk.probe();
  t.same(store.keys(), []);
});
