/** Damages a store in each way. A check must find it, a restore must never give wrong bytes, and backups must go on. */
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { recordKey } from '../../../src/replication/store/log.js';
import { MemoryBucket } from './memory-bucket.js';
import { CONTENT, file, FILES, pump, restored, restoredAll, save, SENDERS, TestBackup, top, twoPoints } from './support.js';

const { backup: start, one, two, shared } = await twoPoints();
/** The packs of each run, smallest first: its tree, and its data. */
const [treeOne = '', , treeTwo = '', dataTwo = ''] = ['packs/00000001', 'packs/00000003'].flatMap((run) =>
  start.bucket.keys(run).sort((a, b) => start.bucket.bytes(a) - start.bucket.bytes(b)),
);
const foreign = await twoPoints();
const [first, both, second] = [[one.number], [one.number, two.number], [two.number]];
const [HEADER, COPY] = ['ostraka-backup.1', 'ostraka-backup.2'];

type Case = [what: string, harm: (bucket: MemoryBucket) => void, problem: RegExp, damaged: readonly number[], isQuick: boolean];
const CASES: readonly Case[] = [
  ['a rotten frame that one point needs', (bucket) => bucket.rot(shared, 5000), /was altered/, first, false],
  ['a rotten frame that both need', (bucket) => bucket.rot(shared), /was altered/, both, false],
  ['a rotten index', (bucket) => bucket.rot(dataTwo, 30), /was altered/, second, true],
  ['a rotten tree', (bucket) => bucket.rot(treeTwo), /was altered/, second, true],
  ['a pack that is cut short', (bucket) => bucket.set(dataTwo, bucket.get(dataTwo)?.subarray(0, -1)), /cut short/, second, true],
  ['an empty pack', (bucket) => bucket.set(dataTwo, Buffer.alloc(0)), /was altered/, second, true],
  ['a missing pack', (bucket) => bucket.set(shared, undefined), /is missing/, both, true],
  ['a missing tree', (bucket) => bucket.set(treeOne, undefined), /is missing/, first, true],
  ['a pack in the place of another', (bucket) => bucket.set(dataTwo, bucket.get(shared)), /was altered/, second, true],
  ['a rotten manifest', (bucket) => bucket.rot(recordKey(one.number)), /point in time, was altered/, first, true],
  ['a rotten newest manifest', (bucket) => bucket.rot(recordKey(two.number)), /point in time, was altered/, second, true],
  ['a missing manifest', (bucket) => bucket.set(recordKey(one.number), undefined), /point in time, is missing/, first, true],
  [
    'an old manifest in the place of a new one',
    (bucket) => bucket.set(recordKey(two.number), bucket.get(recordKey(one.number))),
    /was altered/,
    second,
    true,
  ],
  [
    "another store's manifest",
    (bucket) => bucket.set(recordKey(two.number), foreign.backup.bucket.get(recordKey(two.number))),
    /was altered/,
    second,
    true,
  ],
  ['a rotten header', (bucket) => bucket.rot(HEADER, 50), /header, is damaged/, [], true],
  ['a missing header', (bucket) => bucket.set(HEADER, undefined), /header, is missing/, [], true],
  ["another store's header", (bucket) => bucket.set(COPY, foreign.backup.bucket.get(COPY)), /header, is damaged/, [], true],
];

for (const [what, harm, problem, damaged, isQuick] of CASES)
  void t.test(`a check finds ${what}`, async (t) => {
    const backup = start.copy();
    harm(backup.bucket);
    const store = await backup.open();
    for (const options of isQuick ? [{}, { readsData: false }] : [{}]) {
      const { problems, damagedPoints } = await store.check(options);
      t.match(problems.join('\n'), problem);
      t.strictSame(damagedPoints, damaged);
    }
    t.equal((await store.check({ onlyNewest: true })).damagedPoints.includes(two.number), damaged.includes(two.number));
    for (const [point, files] of [
      [one, FILES.one],
      [two, FILES.two],
    ] as const)
      if (damaged.includes(point.number)) await t.rejects(restored(store, point), { code: /EBADMSG|ENOENT/ });
      else t.strictSame(await restored(store, point), files);
  });

t.test('a check of an intact store reads all of it once, and changes nothing', async (t) => {
  const backup = start.copy();
  const progress: number[] = [];
  const checked = await (await backup.open()).check({ onProgress: (done, total) => progress.push(done / total) });
  t.match(checked, { points: 2, problems: { length: 0 }, damagedPoints: { length: 0 } });
  t.ok(checked.readBytes >= backup.bucket.bytes('packs/') && checked.readBytes < 1.2 * backup.bucket.bytes());
  t.equal(progress.at(-1), 1);
  t.notMatch(backup.bucket.requests.join(), /PUT|DELETE/);
});

t.test('the other files of a damaged point restore', async (t) => {
  const backup = start.copy();
  backup.bucket.rot(dataTwo);
  t.strictSame(await restored(await backup.open(), two, ['b']), { b: FILES.two.b });
});

t.test('no sweep runs while a manifest or a tree cannot be read', async (t) => {
  for (const key of [recordKey(one.number), treeOne]) {
    const backup = start.copy();
    backup.bucket.rot(key);
    await t.rejects((await backup.open()).expire([], { isThorough: true }), { code: 'EBADMSG' });
    backup.bucket.rot(key);
    t.strictSame(await restoredAll(await backup.open()), { one: FILES.one, two: FILES.two }, `${key} is put back`);
  }
});

t.test('an expiry reports a missing pack, and a point that has vanished', async (t) => {
  const backup = start.copy();
  await pump(await backup.open(), SENDERS.three);
  backup.bucket.set(recordKey(one.number), undefined);
  const other = backup.copy();
  t.match(await (await backup.open()).expire([two]), { removedPoints: 1, vanishedPoints: 1 });
  other.bucket.set(dataTwo, undefined);
  await t.rejects((await other.open()).expire([two]), { code: 'EBADMSG', message: `${dataTwo} is missing` });
  await save(await other.open(), 'whole', undefined, [top()]);
  await t.resolves((await other.open()).expire([], { isThorough: true }), 'after a whole copy, only a check reports it');
});

t.test('a pack outlives a rewritten generation that is rotten', async (t) => {
  const backup = start.copy();
  const { bucket } = backup;
  const original = bucket.get(shared);
  await (await backup.open()).expire([one]);
  bucket.set(shared, original);
  bucket.rot(shared.replace(/0$/, '1'));
  for (let sweeps = 0; sweeps < 2; sweeps++) await (await backup.open()).expire([], { isThorough: true });
  t.strictSame(await restoredAll(await backup.open()), { two: FILES.two });
  t.strictSame(bucket.keys(shared.slice(0, -1)), [shared.replace(/0$/, '2')]);
});

t.test('a damaged base asks for a whole copy, which needs nothing old', async (t) => {
  const backup = start.copy();
  backup.bucket.rot(treeTwo);
  const store = await backup.open();
  await t.rejects(pump(store, SENDERS.three), { code: 'ESTALE', message: /base of the transfer is damaged/ });
  await save(store, 'three', undefined, [top(), ...file(3, 'b', CONTENT.b)]);
  await store.expire([one, two]);
  t.strictSame(await restoredAll(store), { three: { b: FILES.two.b } });
  t.same((await store.check()).problems, []);
});

t.test('a transfer starts again if its checkpoint has lost a pack', async (t) => {
  for (const lost of [0, 1]) {
    const backup = await TestBackup.create(new MemoryBucket());
    const incoming = await (await backup.open()).incoming(SENDERS.one.transfer);
    await incoming.add([top(), ...file(2, 'a', CONTENT.a)]);
    await incoming.close();
    backup.bucket.set(must(backup.bucket.keys('packs/')[lost], 'a pack'), undefined);
    const store = await backup.open();
    t.strictSame(await restored(store, await pump(store, SENDERS.one)), FILES.one);
  }
});

t.test('a transfer writes a missing copy of the header again', async (t) => {
  const backup = start.copy();
  backup.bucket.set(HEADER, undefined);
  await pump(await backup.open(), SENDERS.three);
  t.same(backup.bucket.get(HEADER), start.bucket.get(HEADER));
});
