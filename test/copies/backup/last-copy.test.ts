/** Tests that no command and no rule removes the last copy of files, or what precedes a change of most of them. */
import t from 'tap';
import { KiB } from '../../../src/base/limits.js';
import { parseKeep } from '../../../src/copies/backup/common/retention.js';
import { ROOT, root, type Test } from '../../engine/namespace/fixture.js';
import { check, largestOf, pointsOf, restored, withStore, writeNoise } from './damage-support.js';
import { type Machine, pair, STORE } from './machines.js';

const PLAIN = { noReplace: false, exchange: false };

const keep = parseKeep('last=1');
const forget = (machine: Machine, points: string[] | 'damaged', takesLastCopy = false) =>
  machine.perform(undefined, (work) => machine.forget('b', points, work, takesLastCopy));
const confirm = (machine: Machine) => machine.perform(undefined, (work) => machine.confirm('b', work));
const numbersOf = async (machine: Machine): Promise<string[]> => (await pointsOf(machine)).map(({ point }) => point);
const mkdir = async ({ pool }: Machine, name: string): Promise<number> =>
  (await pool.namespace.mkdir(ROOT, name, 0o755, root)).ino;

async function fill(machine: Machine, files: number, directory = ROOT): Promise<void> {
  for (let at = 0; at < files; at++) await machine.write(`f${at}`, 10, directory);
}

async function remove({ pool }: Machine, files: number): Promise<void> {
  for (let at = 0; at < files; at++) await pool.namespace.unlink(ROOT, `f${at}`, root);
}

/** The first run finds the pool empty, so the guard must follow its growth. */
async function filled(test: Test, files: number, address = STORE) {
  const { world, nas } = await withStore(test);
  const vault = await world.start('vault');
  vault.serves = { keep };
  await nas.define({ keep }, address);
  await nas.copy();
  await fill(nas, files);
  await nas.copy();
  return { world, nas };
}

t.test('a replacement machine forgets the only copy only with the option for that', async (t) => {
  const { world, nas, bucket } = await withStore(t);
  await writeNoise(nas, 'film', 300 * KiB);
  await nas.copy();
  const deed = await writeNoise(nas, 'deed', KiB);
  await nas.copy();
  bucket.set(largestOf(bucket), undefined);
  const next = await world.start('next');
  await next.define({}, STORE);
  await t.rejects(forget(next, 'damaged'), { code: 'EBUSY', hint: /--last-copy/ });
  await next.copy();
  await t.rejects(forget(next, 'damaged'), { code: 'EBUSY' }, 'the copy of an empty pool replaces nothing');
  const { digest } = await restored(world, { source: nas.backupContext.id });
  t.equal(await digest('/deed'), deed);

  t.has(await forget(next, 'damaged', true), { expired: 2 });
  t.has(await forget(next, await numbersOf(next), true), { expired: 1 });
  t.has(await next.report(), { last_good: null, damage: null });
  await next.copy();
  t.same((await check(next)).problems, []);
});

t.test('forget frees the space of a large backup at once', async (t) => {
  const { nas, bucket } = await withStore(t);
  await nas.pool.namespace.setattr(await nas.write('image'), { size: 6 * 2 ** 30 }, root);
  await nas.copy();
  await writeNoise(nas, 'f0', 300 * KiB);
  await nas.copy();
  await remove(nas, 1);
  await nas.copy();
  for (const point of (await numbersOf(nas)).slice(0, 2)) await forget(nas, [point]);
  t.ok(bucket.bytes(largestOf(bucket)) < 100 * KiB);
});

/** The repository has room for one film, and a run with another one has failed. */
async function overfilled(test: Test & Pick<typeof t, 'rejects'>) {
  const { world, nas, bucket } = await withStore(test);
  bucket.capacityBytes = 500 * KiB;
  await writeNoise(nas, 'film', 300 * KiB);
  await nas.copy();
  await nas.pool.namespace.unlink(ROOT, 'film', root);
  await writeNoise(nas, 'other', 300 * KiB);
  await test.rejects(nas.copy(), { code: 'ENOSPC' });
  return { world, nas, bucket };
}

t.test('a run that did not fit is given up once the earlier files are back', async (t) => {
  const { world, nas } = await overfilled(t);
  await nas.pool.namespace.unlink(ROOT, 'other', root);
  const film = await writeNoise(nas, 'film', 300 * KiB);
  await nas.copy();
  const { digest } = await restored(world);
  t.equal(await digest('/film'), film);
});

t.test('a run that did not fit keeps no data of a forgotten point', async (t) => {
  const { nas, bucket } = await overfilled(t);
  await forget(nas, await numbersOf(nas), true);
  t.ok(bucket.bytes(largestOf(bucket)) < 100 * KiB);
  await nas.copy();
  t.same((await check(nas)).problems, []);
});

t.test('a full repository advises no removal after a change of most files', async (t) => {
  const { nas, bucket } = await withStore(t);
  bucket.capacityBytes = 200 * KiB;
  await fill(nas, 12);
  await nas.copy();
  await remove(nas, 12);
  await writeNoise(nas, 'locked', 300 * KiB);
  await t.rejects(nas.copy(), { code: 'ENOSPC', hint: /^About 100 %.*Restore what you miss/ });
});

t.test('an empty pool with --expire-others expires nothing, and never the last copy', async (t) => {
  const { world, nas } = await withStore(t);
  await fill(nas, 12);
  await nas.copy();
  await nas.copy();
  const [, last] = await numbersOf(nas);
  const next = await world.start('next');
  await next.define({ keep, expiresOthers: true }, STORE);
  t.match(await next.copy(), { expired_points: 0, notes: [/100 % of the 12 files/] });
  await confirm(next);
  t.match(await next.copy(), { expired_points: 2, notes: [/--last-copy/] });
  t.equal((await numbersOf(next))[0], last);
});

t.test('a mirror keeps the last state of the pool that another one has displaced', async (t) => {
  const { world, nas } = await pair(t, { keep });
  await nas.copy();
  const [last] = await numbersOf(nas);
  const next = await world.start('next');
  await next.define({ keep });
  await next.copy({ force: true });
  await next.copy();
  t.match(await numbersOf(next), { length: 2, 0: last });
});

for (const address of [STORE, 'ssh://vault/tank/copy']) {
  t.test(`the last point of an earlier path stays, at ${address}`, async (t) => {
    const { nas } = await filled(t, 2, address);
    const [whole] = await numbersOf(nas);
    await mkdir(nas, 'a');
    await mkdir(nas, 'b');
    await nas.define({ keep, included: [['a'], ['b']] }, address);
    await nas.copy();
    await nas.copy();
    t.match(await numbersOf(nas), { length: 2, 0: whole });
    await nas.define({ keep, included: undefined }, address);
    t.has(await nas.copy(), { expired_points: 2 });
  });

  t.test(`the last point before an exclusion stays, at ${address}`, async (t) => {
    const { nas } = await filled(t, 2, address);
    const [whole] = await numbersOf(nas);
    await nas.define({ keep, exclude: ['f*'] }, address);
    await nas.copy();
    t.match((await nas.copy()).notes.join(), 'leave no file');
    t.match(await numbersOf(nas), { length: 2, 0: whole });
    await nas.define({ keep, exclude: undefined }, address);
    t.has(await nas.copy(), { expired_points: 2 });
  });

  t.test(`a backup expires nothing of another that shares its destination, at ${address}`, async (t) => {
    const { nas } = await filled(t, 2, address);
    await nas.definitions.put({ ...(await nas.definitions.get('b')), name: 'other', snapshots: [] });
    t.match(await nas.copy(), { expired_points: 0, notes: [/last point of backup "other"/] });
    await nas.definitions.delete('other');
    t.has(await nas.copy(), { expired_points: 2 });
  });

  t.test(`a replacement machine keeps the point before an unconfirmed change, at ${address}`, async (t) => {
    const { world, nas } = await filled(t, 12, address);
    const [before] = await numbersOf(nas);
    await remove(nas, 12);
    await nas.copy();
    const next = await world.start('next');
    await next.define({ keep, expiresOthers: true }, address);
    await next.copy({ force: true });
    await next.copy();
    t.equal((await numbersOf(next))[0], before);
  });

  for (const losesBase of [false, true]) {
    t.test(`most files are replaced, ${losesBase ? 'without' : 'with'} the base, at ${address}`, async (t) => {
      const { nas } = await filled(t, 70, address);
      const { snapshots } = nas.pool.namespace;
      const [base = ''] = nas.snapshots;
      if (losesBase) await snapshots.delete(base);
      const before = await snapshots.create('before', { scheduled: true });
      await remove(nas, 56);
      await fill(nas, 56);
      t.has(await nas.copy(), { expired_points: 0 });
      await nas.define({ keep }, address);
      const after = await snapshots.create('after', { scheduled: true });
      t.has(await nas.copy(), { expired_points: 0 });
      t.has(await nas.report(), { mass_change: { files: 70, percent: 80 } });
      const needed = await nas.neededSnapshots();
      t.same([needed.has(before.id), needed.has(after.id), nas.snapshots.includes(base)], [true, false, !losesBase]);
      await t.rejects(forget(nas, (await numbersOf(nas)).slice(0, 1)));

      t.same([await confirm(nas), await confirm(nas)], [true, false]);
      t.has(await nas.copy(), { expired_points: 3 });
      t.same([(await nas.neededSnapshots()).size, nas.snapshots.length], [0, 3]);
    });
  }
}

t.test('what counts as most files', async (t) => {
  for (const [files, removed, added, isHeld] of [
    [3, 3, 0, false],
    [12, 12, 0, true],
    [12, 12, 12, false],
    [300, 90, 0, false],
    [300, 210, 210, true],
  ] as const) {
    const { nas } = await filled(t, files);
    await remove(nas, removed);
    await fill(nas, added);
    t.has(await nas.copy(), { expired_points: isHeld ? 0 : 1 }, `${files} - ${removed} + ${added}`);
  }
  const { nas } = await filled(t, 12);
  await nas.define({ keep, guardsChanges: false }, STORE);
  await remove(nas, 12);
  t.has(await nas.copy(), { expired_points: 1 }, 'without the guard');
});

t.test('files that are overwritten count, and renamed ones do not', async (t) => {
  const { nas } = await filled(t, 60);
  const { namespace } = nas.pool;
  for (let at = 0; at < 60; at++) await namespace.rename(ROOT, `f${at}`, ROOT, `g${at}`, PLAIN, root);
  t.has(await nas.copy(), { expired_points: 1 });
  for (let at = 0; at < 60; at++) {
    const entry = await namespace.metadataStore.dirent(ROOT, `g${at}`);
    await namespace.setattr(entry?.ino ?? 0, { size: 1 }, root);
  }
  t.has(await nas.copy(), { expired_points: 0 });
});

t.test('the base outlasts a directory that is gone or replaced, and the removal of the backup', async (t) => {
  const { nas } = await withStore(t, { path: ['photos'], keep });
  await fill(nas, 12, await mkdir(nas, 'photos'));
  const { snapshot } = await nas.copy();
  await nas.pool.namespace.rename(ROOT, 'photos', ROOT, 'pictures', PLAIN, root);
  await t.rejects(nas.copy(), { code: 'ENOENT' });
  t.same(nas.snapshots, [snapshot]);
  await mkdir(nas, 'photos');
  t.has(await nas.copy(), { expired_points: 0 });
  t.same(await nas.perform(undefined, (work) => nas.remove('b', false, work)), [snapshot]);
});

t.test('half of the files count if they had nearly all the data', async (t) => {
  const { nas } = await filled(t, 55);
  for (let at = 0; at < 60; at++) await nas.write(`sidecar${at}`, 0);
  await nas.copy();
  await remove(nas, 55);
  t.has(await nas.copy(), { expired_points: 0 });
});

t.test('a backup that is added again notices that the files were rewritten', async (t) => {
  const { world, nas } = await filled(t, 55);
  const copyAnew = async () => {
    await nas.perform(undefined, (work) => nas.remove('b', false, work));
    await nas.define({ keep }, STORE);
    return nas.copy();
  };
  t.has(await copyAnew(), { expired_points: 1 });
  await world.pass(60_000);
  await remove(nas, 55);
  await fill(nas, 55);
  t.has(await copyAnew(), { expired_points: 0 });
});
