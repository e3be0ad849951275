/** Tests what a backup reports and repairs when its store, its source or its link fails. */
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { KiB } from '../../../src/base/limits.js';
import { StoreError } from '../../../src/data/disk/s3/failures.js';
import { encodeEndangered } from '../../../src/metadata/index/schema/blob-rows.js';
import { endangeredKey } from '../../../src/metadata/index/schema/tables.js';
import { reconnecting } from '../../../src/copies/backup/destinations/open-destination.js';
import { parseKeep } from '../../../src/copies/backup/common/retention.js';
import { ROOT, root } from '../../engine/namespace/fixture.js';
import { digestOf } from './repository/support.js';
import { check, largestOf, restored, unreadably, withStore, writeNoise } from './damage-support.js';
import { DAY_MS, type Faults, HOUR_MS, MINUTE_MS, pair, STORE } from './machines.js';

t.test('a run sends a missing pack again, for the older points too', async (t) => {
  const { world, nas, bucket } = await withStore(t, { verifySeconds: 0 });
  const digest = await writeNoise(nas, 'photo', 300 * KiB);
  await nas.copy();
  await writeNoise(nas, 'other', 200 * KiB);
  await nas.copy();
  bucket.set(largestOf(bucket), undefined);
  const { sent_bytes: sent, ...result } = await nas.copy();
  t.match(result, { is_full: false, repaired_objects: 1, incomplete: undefined });
  t.ok(sent > 300 * KiB && sent < 340 * KiB, `${sent} bytes`);
  t.equal(await (await restored(world, { point: '2' })).digest('/photo'), digest);
});

t.test('a failed check withdraws the good copy, and the schedule repairs it at once', async (t) => {
  const { world, nas, bucket } = await withStore(t, { everySeconds: 86_400 });
  const { at } = await nas.copy();
  await writeNoise(nas, 'photo', 300 * KiB);
  await nas.copy();
  bucket.alter(largestOf(bucket), (all) => all.fill(0, 70_000, 120_000));
  t.match(await check(nas), { damaged_points: [{ point: '4', incomplete: { paths: ['/photo'] } }] });
  for (const how of [{ quick: true }, { latest: true }]) await check(nas, how);
  t.match(await nas.report(), { last_good: { at }, damage: { newest: true, files: 1, points: ['4'] } });
  nas.start();
  await world.pass(5000);
  t.has(await nas.report(), { damage: null, last_failure: null });
  t.same((await check(nas)).problems, []);
  bucket.objects.delete(largestOf(bucket));
  await nas.copy();
  t.equal((await nas.report()).damage, null, 'the older point is repaired a second time');
  bucket.objects.clear();
  await t.rejects(check(nas), { code: 'ENOENT' });
  t.has(await nas.report(), { last_good: null, damage: { newest: true } }, 'a store that has gone');
});

t.test('damage that a restore meets goes on record, and the next run repairs it', async (t) => {
  for (const bytes of [10, 50_000]) {
    const { world, nas, bucket } = await withStore(t);
    await writeNoise(nas, 'photo', 300 * KiB);
    await nas.copy();
    bucket.alter(largestOf(bucket), (all) => all.fill(0, 70_000, 70_000 + bytes));
    await restored(world, { into: ['drill'] }, STORE, nas);
    t.equal((await nas.report()).last_good === null, bytes > 10);
    t.match(await nas.copy(), { repaired_objects: 1 });
  }
});

t.test("an incomplete copy expires neither another pool's points nor the one before a whole copy", async (t) => {
  const { world, nas } = await withStore(t);
  await nas.copy();
  const other = await world.start('other');
  await other.define({ keep: parseKeep('hourly=1'), expiresOthers: true }, STORE);
  const putBack = await unreadably(other, () => writeNoise(other, 'lost', 300 * KiB));
  const expired = async (): Promise<number> => (await world.pass(HOUR_MS).then(() => other.copy())).expired_points;
  t.same([await expired(), await expired(), await expired()], [0, 0, 1]);
  t.equal(other.snapshots.length, 2, 'the oldest base whose point is damaged stays');
  for (const name of other.snapshots) await other.pool.namespace.snapshots.delete(name);
  t.same([await expired(), await expired()], [0, 0]);
  putBack();
  t.equal(await expired(), 4, "the other pool's last copy stays");
});

t.test('the runs of one period read each pack once, and an overwritten pack at once', async (t) => {
  const { world, nas, bucket } = await withStore(t, {
    everySeconds: 86_400,
    verifySeconds: 10 * 86_400,
    keep: parseKeep('daily=2'),
  });
  for (let file = 0; file < 8; file++) await writeNoise(nas, `f${file}`, 100 * KiB).then(() => nas.copy());
  const packs = bucket.keys('packs/').filter((key) => bucket.bytes(key) > 100 * KiB);
  const reads: string[][] = [];
  for (let day = 1; day <= 9; day++) {
    t.equal((await nas.report()).verified_at, null);
    bucket.requests.length = 0;
    await world.pass(DAY_MS).then(() => nas.copy());
    reads.push(packs.filter((key) => bucket.requests.includes(`GET ${key}`)));
  }
  t.same(reads.flat(), packs);
  t.ok(reads.every(({ length }) => length <= 2));
  t.equal((await nas.report()).verified_at, world.clock.now().seconds);
  const last = must(packs.at(-1), 'a pack');
  bucket.set(last, Buffer.alloc(bucket.bytes(last)));
  t.match(await nas.copy(), { repaired_objects: 1 });
});

t.test('a damaged pack that no point needs is not reused', async (t) => {
  const keep = parseKeep('last=1');
  const { world, nas, bucket } = await withStore(t, { keep, verifySeconds: 86_400 });
  // A backup of this size is swept only once a day.
  await nas.pool.namespace.setattr(await nas.write('image'), { size: 6 * 2 ** 30 }, root);
  await nas.copy();
  const digest = await writeNoise(nas, 'film', 300 * KiB);
  await nas.copy();
  await nas.pool.namespace.unlink(ROOT, 'film', root);
  await nas.copy();
  bucket.rot(largestOf(bucket), 70_000);
  await nas.define({ keep, verifySeconds: 1 }, STORE);
  await world.pass(2000).then(() => nas.copy());
  await nas.define({ keep, verifySeconds: 86_400 }, STORE);
  await nas.copy();
  await writeNoise(nas, 'film', 300 * KiB);
  await nas.copy();
  t.equal(await (await restored(world)).digest('/film'), digest);
});

for (const address of [STORE, 'ssh://vault/tank/copy']) {
  void t.test(`an unreadable file stops no other, and is sent once it is back: ${address}`, async (t) => {
    const settings = { everySeconds: 3600, keep: parseKeep('hourly=1') };
    const { world, nas } = await (address === STORE ? withStore(t, settings) : pair(t, settings));
    const { at } = await nas.copy();
    let digest = '';
    const putBack = await unreadably(nas, async () => (digest = await writeNoise(nas, 'lost', 300 * KiB)));
    const thesis = await writeNoise(nas, 'thesis', 400 * KiB);
    for (let run = 0; run < 2; run++) {
      t.same((await world.pass(HOUR_MS).then(() => nas.copy())).incomplete, { count: 1, paths: ['/lost'] });
    }
    t.match(await nas.report(), { last_good: { at }, last_failure: { code: 'ENODATA' }, damage: { newest: true } });
    t.same((await check(nas)).damaged_points?.at(-1)?.incomplete?.paths, ['/lost']);
    const copy = await restored(world, {}, address);
    t.same([copy.named, await copy.digest('/thesis')], [['/lost'], thesis]);
    t.same((await restored(world, { at }, address)).named, [], 'the last good copy does not expire');
    const read = (name: string, end: number) =>
      nas.perform(undefined, (work) =>
        nas.withDestination({ address }, undefined, work, async (target) =>
          target.readFile(must((await target.points()).at(-1), 'one'), { path: [name], range: { start: 0, end } }),
        ),
      );
    t.same(
      [await read('lost', 10), await read('absent', 10), digestOf(must(await read('thesis', 400 * KiB), 'it').data)],
      [undefined, undefined, thesis],
    );
    const { snapshots } = nas;
    nas.start();
    await world.pass(MINUTE_MS).then(() => nas.stop());
    t.same(nas.snapshots, snapshots, 'the schedule does not retry');
    putBack();
    nas.start();
    await world.pass(HOUR_MS);
    const { last_good: good, ...report } = await nas.report();
    t.has(report, { damage: null, last_failure: null });
    t.ok(good !== null && good.sent_bytes < 340 * KiB);
    t.equal(await (await restored(world, {}, address)).digest('/lost'), digest);
  });
}

t.test('a run sends again what the other pool has lost', async (t) => {
  const { nas, vault } = await pair(t, { verifySeconds: 1 });
  await writeNoise(nas, 'photo', 300 * KiB);
  await unreadably(vault, () => nas.copy());
  t.match(await nas.copy(), { is_full: false, incomplete: undefined });
  t.same(await vault.tree('copy'), await nas.tree());
});

t.test('a check over ssh reads shared data once, and a damaged older point stays marked', async (t) => {
  const { world, nas, vault } = await pair(t);
  await writeNoise(nas, 'kept', 500 * KiB).then(() => nas.copy());
  await writeNoise(nas, 'photo', 300 * KiB);
  const putBack = await unreadably(vault, () => nas.copy());
  await nas.pool.namespace.rename(ROOT, 'photo', ROOT, 'moved', { noReplace: false, exchange: false }, root);
  await nas.copy();
  const points = vault.snapshots.slice(1);
  const found = async () => (await check(nas)).damaged_points?.map(({ incomplete }) => incomplete?.paths);
  t.same(await found(), [['/photo'], ['/moved']]);
  await nas.copy();
  await check(nas, { latest: true });
  t.match((await nas.report()).damage, { newest: false, points });
  t.same(await found(), [['/photo'], ['/moved']]);
  t.same((await restored(world, {}, 'ssh://vault/tank/copy')).named, []);
  putBack();
  t.ok((await check(nas)).read_bytes < 1200 * KiB);
  t.equal((await nas.report()).damage, null);
});

t.test('a run learns what the other pool knows to be lost, before a read is due', async (t) => {
  const { nas, vault } = await pair(t, { verifySeconds: 0 });
  await writeNoise(nas, 'photo', 300 * KiB);
  await unreadably(vault, () => nas.copy());
  for (const blob of vault.pool.storage.blobs.keys()) {
    await vault.pool.index.transact((tx) => tx.put(endangeredKey(blob), encodeEndangered([0, 1, 2])));
  }
  t.match(await nas.copy(), { is_full: false, incomplete: undefined, notes: [/snapshot .* stays/, /2 older points/] });
  t.same(await vault.tree('copy'), await nas.tree());
});

t.test('transfers outlast minutes of errors, but not for ever', async (t) => {
  const { world, nas, bucket } = await withStore(t);
  const digest = await writeNoise(nas, 'photo', 300 * KiB);
  const fail = (pattern: string, minutes: number): void => {
    const untilMs = world.clock.monotonicMs() + minutes * MINUTE_MS;
    bucket.onRequest = (request) => {
      if (request.includes(pattern) && world.clock.monotonicMs() < untilMs) {
        throw new StoreError('EIO', 'down', { disk: '', transience: 'failed', status: 500 });
      }
    };
  };
  fail('PUT packs', 60);
  await t.rejects(nas.copy(), { message: 'down' });
  fail('PUT packs', 5);
  await nas.copy();
  fail('GET packs', 5);
  t.equal(await (await restored(world)).digest('/photo'), digest);
  fail(`GET ${largestOf(bucket)}`, Infinity);
  t.same((await restored(world)).named, ['/photo'], 'an object that the store alone cannot serve is damage');
  await check(nas);
  await nas.copy();
  t.equal(await (await restored(world)).digest('/photo'), digest);
});

t.test('a limit on downloads is no damage, and a point whose pack is denied is not forgotten', async (t) => {
  const { world, nas, bucket } = await withStore(t);
  await writeNoise(nas, 'photo', 300 * KiB);
  await nas.copy();
  await nas.pool.namespace.unlink(ROOT, 'photo');
  await nas.copy();
  const deny = (isDenied: (request: string, bytes: number) => boolean): void => {
    bucket.onRequest = (request, bytes = 0) => {
      if (isDenied(request, bytes)) throw new StoreError('EACCES', 'denied', { disk: '', status: 403 });
    };
  };
  deny((_, bytes) => bytes > 100 * KiB);
  await t.rejects(restored(world, { point: '2' }), { code: 'EACCES' });
  await t.rejects(check(nas), { code: 'EACCES' });
  t.has(await nas.report(), { damage: null, last_failure: { code: 'EACCES' } });
  deny((request) => request === `GET ${largestOf(bucket)}`);
  t.match((await check(nas)).problems.join(), 'cannot be read: denied');
  await t.rejects(
    nas.perform(undefined, (work) => nas.forget('b', 'damaged', work)),
    { message: /it is unknown/ },
  );
});

t.test('a run over ssh connects again if its link breaks, but not if it never had one', async (t) => {
  const { nas, vault } = await pair(t);
  await writeNoise(nas, 'photo', 300 * KiB);
  const run = (faults: Faults[]) =>
    nas.perform(undefined, (work) =>
      reconnecting(work, () => {
        vault.faults = faults.shift() ?? {};
        return nas.perform(undefined, (own) => nas.run('b', false, own), work.gauge);
      }),
    );
  await t.rejects(run([{ isDown: true }]), { code: 'EHOSTUNREACH' });
  await run([{ breaksAfterBytes: 100 * KiB }, ...Array<Faults>(20).fill({ isDown: true })]);
  t.same(await vault.tree('copy'), await nas.tree());
});

t.test('a snapshot that does not fit is dropped once its large file is deleted', async (t) => {
  const { world, nas, bucket } = await withStore(t);
  await nas.copy();
  bucket.capacityBytes = 200 * KiB;
  await writeNoise(nas, 'large', 300 * KiB);
  for (let run = 0; run < 2; run++) await t.rejects(nas.copy(), { code: 'ENOSPC' });
  await nas.pool.namespace.unlink(ROOT, 'large');
  const digest = await writeNoise(nas, 'thesis', KiB);
  t.match(await nas.copy(), { is_full: false });
  t.same([await (await restored(world)).digest('/thesis'), nas.snapshots.length], [digest, 1]);
});

t.test("a restore takes neither another pool's point nor an older one unasked", async (t) => {
  const { world, nas, bucket } = await withStore(t);
  const digest = await writeNoise(nas, 'thesis', KiB);
  await nas.copy();
  const other = await world.start('other');
  await t.rejects(restored(world, { source: other.backupContext.id }), { message: /only points of other pools/ });
  await other.define({}, STORE).then(() => other.copy());
  await t.rejects(restored(world), {
    message: /several pools/,
    hint: /--source \w{8} \(2 files.* or --source \w{8} \(empty/,
  });
  t.equal(await (await restored(world, { source: nas.backupContext.id })).digest('/thesis'), digest);
  await nas.copy();
  for (const key of bucket.keys('log/').slice(-2)) bucket.rot(key);
  await t.rejects(restored(world, { source: nas.backupContext.id }), {
    message: /has lost a point/,
    hint: /--point 2/,
  });
});

t.test('files whose names are lost come back in a directory that only root can enter', async (t) => {
  const { world, nas, bucket } = await withStore(t, { parityPercent: 0 });
  for (let file = 0; file < 300; file++) await writeNoise(nas, String(file).padEnd(200, 'x'), 10);
  await nas.copy();
  const tree = must(
    bucket.keys('packs/').find((key) => key.endsWith('1')),
    'the tree',
  );
  for (const key of bucket.keys(tree.slice(0, -1))) bucket.rot(key, 200);
  const { machine, named } = await restored(world);
  const files = await machine.tree();
  const found = Object.keys(files).filter((path) => path.includes('lost+found'));
  t.ok(named.includes('/') && found.length > 50, `${found.length} files have lost their names`);
  t.equal(Object.keys(files).length, 302);
  t.match(files[found[0] ?? ''], { mode: 0o40700, uid: 0 });
  t.match(await check(nas).then(() => nas.copy()), { is_full: true, incomplete: undefined });
});
