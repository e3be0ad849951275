/** Ends a transfer and an expiry at each of their requests, and lets a second writer in at each of them. */
import assert from 'node:assert/strict';
import t from 'tap';
import { asOperatingError, OperatingError } from '../../../../src/base/errors.js';
import type { Repository } from '../../../../src/copies/backup/repository/api.js';
import { recordKey } from '../../../../src/copies/backup/repository/log.js';
import { byTier } from '../../../support/tier.js';
import { MemoryBucket } from './memory-bucket.js';
import {
  CONTENT,
  digestOf,
  file,
  FILES,
  type Files,
  pump,
  restoredAll,
  save,
  SENDERS,
  type TestBackup,
  top,
  twoPoints,
} from './support.js';

/** Only these requests have an effect, so the everyday tier leaves out the others. */
const WRITE = /^(PUT|DELETE)/;
const ALL: Readonly<Record<string, Files>> = { ...FILES, other: { x: digestOf(CONTENT.d) } };

/** Adds "three", and lets "one" expire. */
async function run(store: Repository): Promise<void> {
  const points = await store.points();
  if (!points.some(({ state }) => state.name === 'three')) await pump(store, SENDERS.three);
  await store.expire(points.filter(({ state }) => state.name === 'one'));
}

/** Returns the names of the points, all of which must restore. */
async function assertRestorable(backup: TestBackup, what: string): Promise<string[]> {
  const found = await restoredAll(await backup.open());
  for (const [name, files] of Object.entries(found)) assert.deepEqual(files, ALL[name], `${what}: ${name}`);
  return Object.keys(found);
}

/** The random parts of a store change the size of its trees by a few bytes. */
const shapeOf = ({ bucket }: TestBackup): unknown => [
  bucket.keys('packs/').length,
  Math.round(bucket.bytes('packs/') / 10_000),
];

/** Returns a store that fails at a request. Half a request has its effect. */
type Fault = (backup: TestBackup, request: number) => Promise<Repository>;

const FAULTS: Readonly<Record<string, Fault>> = {
  'a crash': (backup, request) => backup.open({}, request),
  'one failure'(backup, request) {
    let count = 0;
    backup.bucket[request % 1 === 0 ? 'onRequest' : 'onAnswer'] = () => {
      const isDue = count === Math.floor(request);
      count++;
      if (isDue) throw new OperatingError('ENOTCONN', 'the connection has broken');
    };
    return backup.open();
  },
};

for (const isVersioned of byTier([false], [false, true])) {
  for (const [name, fault] of Object.entries(FAULTS).slice(0, byTier(1, 2))) {
    void t.test(
      `${name} at any request loses and strands nothing${isVersioned ? ', with versions' : ''}`,
      async (t) => {
        const { backup: start } = await twoPoints(new MemoryBucket({ isVersioned, hasLock: false }));
        const clean = start.copy();
        await run(await clean.open());
        const { requests } = clean.bucket;
        t.match(requests.join('\n'), /^PUT packs.*-00000001$/m, 'the run rewrites a pack');
        const places = requests.flatMap((request, at) =>
          WRITE.test(request) ? byTier([at + 0.5], [at, at + 0.5]) : byTier([], [at]),
        );
        for (const at of places) {
          const backup = start.copy();
          const what = `request ${at}, ${requests[Math.floor(at)] ?? ''}`;
          await fault(backup, at)
            .then(run)
            .catch((thrown: unknown) => assert.equal(asOperatingError(thrown).code, 'ENOTCONN', what));
          backup.bucket.onRequest = () => undefined;
          backup.bucket.onAnswer = () => undefined;
          assert.ok((await assertRestorable(backup, what)).includes('two'), what);
          await run(await backup.open());
          assert.deepEqual(await assertRestorable(backup, what), ['two', 'three'], what);
          assert.deepEqual((await (await backup.open()).check()).problems, [], what);
          assert.deepEqual(shapeOf(backup), shapeOf(clean), what);
          await save(await backup.open(), 'other', undefined, [top()]);
          assert.equal(backup.bucket.keys('log/').length, 2 * 3, `${what}: only the points have records`);
        }
        t.ok(places.length > 10);
      },
    );
  }
}

const RIVALS: Readonly<Record<string, (store: Repository) => Promise<unknown>>> = {
  'the same backup on a new leader': run,
  async 'another pool'(store) {
    await save(store, 'other', undefined, [top(), ...file(2, 'x', CONTENT.d)]);
    await store.expire([], { isThorough: true });
  },
};

for (const [name, rival] of Object.entries(RIVALS).slice(0, byTier(1, 2))) {
  void t.test(`${name} overtakes a writer that stands still at any request`, async (t) => {
    const { backup: start } = await twoPoints();
    const clean = start.copy();
    await run(await clean.open());
    const outcomes = new Set<string>();
    for (const [at, request] of clean.bucket.requests.entries()) {
      if (!byTier(WRITE, /./).test(request)) continue;
      const backup = start.copy();
      const what = `request ${at}, ${request}`;
      let count = 0;
      backup.bucket.onRequest = async () => {
        const isDue = count === at;
        count++;
        if (isDue) {
          await rival(await backup.open()).catch((thrown: unknown) =>
            assert.equal(asOperatingError(thrown).code, 'EBUSY'),
          );
        }
      };
      outcomes.add(
        await backup
          .open()
          .then(run)
          .then(
            () => 'done',
            (thrown: unknown) => asOperatingError(thrown).code,
          ),
      );
      await assertRestorable(backup, what);
      await run(await backup.open());
      assert.deepEqual(
        (await assertRestorable(backup, what)).filter((each) => each !== 'other').sort(),
        ['three', 'two'],
        what,
      );
      assert.deepEqual((await (await backup.open()).check()).problems, [], what);
    }
    // A run takes EALREADY as a success.
    for (const success of ['done', 'EALREADY']) outcomes.delete(success);
    t.ok(outcomes.delete('EBUSY'));
    t.same([...outcomes], []);
  });
}

t.test('a manifest that arrives after its transfer was repeated is no point', async (t) => {
  const { backup } = await twoPoints();
  const first = backup.copy();
  const late = recordKey((await pump(await first.open(), SENDERS.three)).number);
  for (const key of first.bucket.keys('packs/')) backup.bucket.set(key, first.bucket.get(key));
  const store = await backup.open();
  await (await store.incoming(SENDERS.three.transfer)).close();
  const { number } = await pump(store, SENDERS.three);
  await store.expire([]);
  t.equal(backup.bucket.get(late), undefined);
  backup.bucket.set(late, first.bucket.get(late));
  t.same(await assertRestorable(backup, 'after the arrival'), ['one', 'two', 'three']);
  t.equal((await (await backup.open()).points()).at(-1)?.number, number);
  await (await backup.open()).expire([], { isThorough: true });
  t.equal(backup.bucket.get(late), undefined, 'the next sweep deletes it');
});

t.test('a store that returns to an earlier state', async (t) => {
  const { backup, two } = await twoPoints();
  for (const key of backup.bucket.keys(recordKey(two.number))) backup.bucket.set(key, undefined);
  await t.rejects(pump(await backup.open(), SENDERS.three), { code: 'ESTALE' }, 'a lost base needs a whole copy');

  backup.bucket.onAnswer = (request) => {
    if (request.startsWith('PUT packs')) backup.bucket.set(request.slice(4), undefined);
  };
  await t.rejects(
    pump(await backup.open(), SENDERS.two),
    { code: 'EIO', message: /has accepted a pack/ },
    'lost packs give no point',
  );
  backup.bucket.onAnswer = () => undefined;
  await pump(await backup.open(), SENDERS.two);
  t.same(await assertRestorable(backup, 'afterwards'), ['one', 'two']);
});

t.test('a listing that lacks a record', async (t) => {
  const { backup, one, two } = await twoPoints();
  const { bucket } = backup;
  const before = bucket.keys();
  const hide = (number: number) => bucket.hidden.add(recordKey(number)).add(`${recordKey(number)}.2`);
  hide(one.number);
  await t.rejects((await backup.open()).expire([], { isThorough: true }), {
    code: 'EIO',
    message: /its listing lacks/,
  });
  t.same(bucket.keys(), before, 'the sweep deletes nothing');
  hide(two.number + 2);
  await t.rejects(
    pump(await backup.open(), SENDERS.three),
    { code: 'EIO' },
    'a point that cannot be listed is no success',
  );
});

t.test('a full store gets room from an expiry', async (t) => {
  const { backup, one } = await twoPoints();
  const { bucket } = backup;
  const store = await backup.open();
  bucket.capacityBytes = bucket.bytes();
  await t.rejects(pump(store, SENDERS.three), { code: 'ENOSPC' });
  await t.rejects(store.expire([one]), { code: 'ENOSPC' }, 'a rewrite needs room');
  t.same(await assertRestorable(backup, 'while full'), ['two']);
  bucket.capacityBytes += 20_000;
  await store.expire([]);
  await pump(store, SENDERS.three);
  t.ok(bucket.bytes() < CONTENT.a.length);
  t.same((await store.check()).problems, []);
});
