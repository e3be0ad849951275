/** Damages a store in each way. A check must find it, a restore must never give wrong bytes, and backups must go on. */
import assert from 'node:assert/strict';
import { isDeepStrictEqual } from 'node:util';
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { Secret } from '../../../../src/base/crypto/secret.js';
import { recordKey } from '../../../../src/copies/backup/repository/log.js';
import { unlockRepository } from '../../../../src/copies/backup/repository/keys.js';
import { openRepository, readRepositoryHeader } from '../../../../src/copies/backup/repository/open-repository.js';
import { MemoryBucket } from './memory-bucket.js';
import {
  CONTENT,
  digestOf,
  file,
  FILES,
  noise,
  pump,
  restored,
  restoredAll,
  save,
  SENDERS,
  TestBackup,
  top,
  twoPoints,
} from './support.js';
import { ignoreFailure } from '../../../support/ignore-failure.js';

const { backup: start, one, two, shared } = await twoPoints();
/** The first generations of each run's packs, smallest first: its tree, and its data. */
const [treeOne = '', , treeTwo = '', dataTwo = ''] = ['packs/00000001', 'packs/00000003'].flatMap((run) =>
  start.bucket
    .keys(run)
    .filter((key) => key.endsWith('0'))
    .sort((a, b) => start.bucket.bytes(a) - start.bucket.bytes(b)),
);
const foreign = await twoPoints();
const first = [one.number];
const both = [one.number, two.number];
const second = [two.number];
const HEADER = 'ostraka-backup.1';

type Harm = (bucket: MemoryBucket) => void;
/** Applies to all copies of a record or a pack. */
const each =
  (key: string, harm: (bucket: MemoryBucket, copy: string) => void): Harm =>
  (bucket) =>
    bucket.keys(key.replace(/-0+$/, '')).forEach((copy) => harm(bucket, copy));
/** Zeroes a fifth, which is more than the parity repairs. */
const wreck = (key: string, from = 0.3): Harm =>
  each(key, (bucket, copy) =>
    bucket.alter(copy, (all) => all.fill(0, Math.floor(from * all.length), Math.floor((from + 0.2) * all.length))),
  );
const replace = (key: string, content?: Buffer): Harm => each(key, (bucket, copy) => bucket.set(copy, content));

const CASES: readonly [what: string, harm: Harm, problem: RegExp, damaged: readonly number[], isQuick: boolean][] = [
  ['a rotten frame that one point needs', wreck(shared), /65,?536 bytes of it cannot be read/, first, false],
  ['a rotten frame that both need', wreck(shared, 0.7), /cannot be read/, both, false],
  ['a rotten index', wreck(dataTwo, 0), /cannot be read/, second, true],
  ['a rotten tree', wreck(treeTwo), /was altered/, second, true],
  [
    'a pack that is cut short',
    replace(dataTwo, start.bucket.get(dataTwo)?.subarray(0, 40_000)),
    /cannot be read/,
    second,
    true,
  ],
  ['an empty pack', replace(dataTwo, Buffer.alloc(0)), /cannot be read/, second, true],
  ['a missing pack', replace(shared), /is missing/, both, true],
  ['a missing tree', replace(treeOne), /is missing/, first, true],
  ['a pack in the place of another', replace(dataTwo, start.bucket.get(shared)), /cannot be read/, second, true],
  ['a rotten manifest', wreck(recordKey(one.number)), /point in time, was altered/, first, true],
  ['a rotten newest manifest', wreck(recordKey(two.number)), /point in time, was altered/, second, true],
  ['a missing manifest', replace(recordKey(one.number)), /point in time, is missing/, first, true],
  [
    'an old manifest in the place of a new one',
    replace(recordKey(two.number), start.bucket.get(recordKey(one.number))),
    /was altered/,
    second,
    true,
  ],
  [
    "another store's manifest",
    replace(recordKey(two.number), foreign.backup.bucket.get(recordKey(two.number))),
    /was altered/,
    second,
    true,
  ],
];

for (const [what, harm, problem, damaged, isQuick] of CASES) {
  void t.test(`a check finds ${what}`, async (t) => {
    const backup = start.copy();
    harm(backup.bucket);
    for (const options of [{}, { onlyFrom: two.number }, ...(isQuick ? [{ readsData: false }] : [])]) {
      const { problems, damagedPoints } = await (await backup.copy().open()).check(options);
      if (!('onlyFrom' in options)) t.match(problems.join('\n'), problem);
      t.strictSame(
        damagedPoints.map(({ number }) => number),
        damaged.filter((number) => !('onlyFrom' in options) || number === two.number),
      );
    }
    for (const [point, files] of [
      [one, FILES.one],
      [two, FILES.two],
    ] as const) {
      const found = await restored(await backup.open(), point).catch(ignoreFailure);
      t.equal(isDeepStrictEqual(found, files), !damaged.includes(point.number));
    }
  });
}

t.test(
  'one flipped bit anywhere, or the loss of any object without file data, costs nothing and is repaired',
  async (t) => {
    let count = 0;
    for (const key of start.bucket.keys()) {
      const bytes = start.bucket.bytes(key);
      const offsets =
        key === shared
          ? [
              0,
              20,
              60,
              70_000,
              ...[30, 10, -10].map((more) => (start.bucket.get(key)?.indexOf('OSPARITY') ?? 0) + more),
              -100,
              -2,
            ]
          : [bytes >> 2];
      const harms: Harm[] = offsets.map((offset) => (bucket) => bucket.rot(key, offset));
      if (key === shared) harms.push((bucket) => bucket.alter(key, (all) => all.subarray(0, -2000)));
      else if (key !== dataTwo) harms.push((bucket) => bucket.set(key, undefined));
      for (const harm of harms) {
        const backup = start.copy();
        const what = `${key}, case ${count++}`;
        harm(backup.bucket);
        assert.deepEqual(await restoredAll(await backup.open()), { one: FILES.one, two: FILES.two }, what);
        for (const wanted of [1, 0]) {
          const { problems, damagedPoints, repaired } = await (await backup.open()).check();
          assert.deepEqual([problems, damagedPoints, repaired], [[], [], wanted], what);
        }
        assert.equal(backup.bucket.keys().length, start.bucket.keys().length, what);
      }
    }
    t.ok(count > 30);
  },
);

t.test('two headers that are damaged in different places open the store, also with a key in groups', async (t) => {
  const { bucket, options } = await TestBackup.create(new MemoryBucket(), new Secret('abcdEFGH1234'));
  const connect = async () => bucket.client();
  const intact = bucket.get(HEADER);
  for (const [at, key] of bucket.keys().entries()) {
    for (const offset of [40, 200, -20]) bucket.rot(key, offset + 10 * at);
  }
  const key = await unlockRepository(
    must(await readRepositoryHeader(options, connect), 'a header'),
    new Secret('abcd EFGH\n1234'),
  );
  t.match(await (await openRepository(options, key, connect)).check(), { repaired: 2 });
  t.same(
    bucket.keys().map((each) => bucket.get(each)),
    [intact, intact],
  );
});

t.test('parity has the size that was asked for, and repairs a run of that length', async (t) => {
  const content = noise(1, 2_000_000);
  for (const parityPercent of [0, 5, 20]) {
    const backup = await TestBackup.create();
    const point = await save(await backup.open({ parityPercent }), 'one', undefined, [top(), ...file(2, 'a', content)]);
    t.equal(Math.round((100 * backup.bucket.bytes('packs/')) / content.length), 100 + parityPercent);
    const pack = must(
      backup.bucket.keys('packs/').find((key) => backup.bucket.bytes(key) > content.length),
      'the data',
    );
    backup.bucket.alter(pack, (all) => all.fill(0, 50_000, 50_010 + 18_000 * parityPercent));
    t.equal((await restored(await backup.open(), point)).a === digestOf(content), parityPercent > 0);
  }
});

t.test('a repair that the store refuses is a problem, and the next check tries again', async (t) => {
  const backup = start.copy();
  backup.bucket.rot(shared, 5000);
  backup.bucket.capacityBytes = 0;
  const store = await backup.open();
  t.match(await store.check(), { unrepaired: 1, damagedPoints: { length: 0 }, problems: [/the store is full/] });
  backup.bucket.capacityBytes = Infinity;
  t.match(await store.check({ known: await store.findings(), share: 0 }), { repaired: 1, unrepaired: 0 });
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
  wreck(dataTwo)(backup.bucket);
  t.strictSame(await restored(await backup.open(), two, ['b']), { b: FILES.two.b });
});

t.test('no sweep runs while a manifest or a tree cannot be read, until its point is removed', async (t) => {
  for (const [key, point] of [
    [recordKey(one.number), { number: one.number }],
    [treeOne, one],
  ] as const) {
    const backup = start.copy();
    wreck(key)(backup.bucket);
    t.match(await (await backup.open()).expire([], { isThorough: true }), { obstacle: key });
    t.same(
      start.bucket.keys().filter((each) => !backup.bucket.objects.has(each)),
      [],
    );
    t.ok((await (await backup.open()).expire([point])).freedBytes > CONTENT.a.length);
    t.match(await (await backup.open()).check(), { points: 1, problems: { length: 0 } });
  }
});

t.test('an expiry reports a point that has vanished', async (t) => {
  const backup = start.copy();
  await pump(await backup.open(), SENDERS.three);
  replace(recordKey(one.number))(backup.bucket);
  t.match(await (await backup.open()).expire([two]), { removedPoints: 1, vanishedPoints: 1 });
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
  wreck(treeTwo)(backup.bucket);
  const store = await backup.open();
  await t.rejects(pump(store, SENDERS.three), { code: 'ESTALE', message: /base of the transfer is damaged/ });
  await save(store, 'three', undefined, [top(), ...file(3, 'b', CONTENT.b)]);
  await store.expire([one, two]);
  t.strictSame(await restoredAll(store), { three: { b: FILES.two.b } });
  t.same((await store.check()).problems, []);
});

t.test('a transfer starts again if its checkpoint has lost a pack', async (t) => {
  for (const lost of [0, 2]) {
    const backup = await TestBackup.create(new MemoryBucket());
    const incoming = await (await backup.open()).incoming(SENDERS.one.transfer);
    await incoming.add([top(), ...file(2, 'a', CONTENT.a)]);
    await incoming.close();
    replace(must(backup.bucket.keys('packs/')[lost], 'a pack').slice(0, -1))(backup.bucket);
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
