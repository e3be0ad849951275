/** Tests the cases of the guard that a family's year lacks, and the alert about points that have vanished. */
import t from 'tap';
import { seededRandom } from '../../../../src/base/async/clock.js';
import { KiB } from '../../../../src/base/limits.js';
import { parseKeep } from '../../../../src/copies/backup/common/retention.js';
import { choosePoint } from '../../../../src/copies/backup/restore/points/choose-point.js';
import { StoreError } from '../../../../src/data/disk/s3/failures.js';
import { ROOT, root, type Test } from '../../../engine/namespace/fixture.js';
import { check, largestOf, pointsOf, restored, withStore, writeNoise } from '../damage-support.js';
import { DAY_MS, type Machine, pair, STORE } from '../machines.js';
import { Family, type FileName } from './family.js';

const PLAIN = { noReplace: false, exchange: false };
const confirm = (machine: Machine) => machine.perform(undefined, (work) => machine.confirm('b', work));

/** Returns a backup with the folders `small` and `large`, of which the first has a quarter of the files. */
async function withFolders(test: Test) {
  const { world, nas } = await withStore(test);
  const family = new Family(nas.pool.namespace, seededRandom(1));
  const fill = async (name: string, count: number) => {
    const { ino: parent } = await nas.pool.namespace.mkdir(ROOT, name, 0o755, root);
    const files = Array.from({ length: count }, (_, at) => ({ parent, name: `f${at}` }));
    for (const file of files) await family.write(file);
    return { parent, files };
  };
  const small = await fill('small', 130);
  const large = await fill('large', 390);
  await nas.copy();
  const alert = async () => (await nas.copy().then(() => nas.report())).mass_change;
  return { world, nas, family, small, large, alert };
}

t.test('the alert names the top folder, and a file with many names counts once', async (t) => {
  const { nas, family, small, large, alert } = await withFolders(t);
  const linked = await nas.write('linked');
  for (let at = 0; at < 500; at++) await nas.pool.namespace.link(linked, large.parent, `link${at}`, root);
  t.equal(await alert(), undefined);
  for (let at = 0; at < 500; at++) await family.remove({ parent: large.parent, name: `link${at}` });
  await family.remove({ parent: ROOT, name: 'linked' });
  t.equal(await alert(), undefined);
  for (const file of small.files) await family.remove(file);
  await nas.pool.namespace.rmdir(ROOT, 'small', root);
  t.has(await alert(), { folder: '/small', files: 130, percent: 100 });
});

t.test('files that move to another folder are not lost, and outweigh those that are deleted', async (t) => {
  const { nas, family, small, large, alert } = await withFolders(t);
  for (const [at, file] of small.files.entries()) {
    if (at < 55) await family.remove(file);
    else await nas.pool.namespace.rename(small.parent, file.name, large.parent, `moved ${at}`, PLAIN, root);
  }
  t.equal(await alert(), undefined);
});

t.test('a folder that is rewritten every day raises one alert, and its files count again once they rest', async (t) => {
  const { world, nas, family, small, alert } = await withFolders(t);
  const rewrite = async (days: number) => {
    await world.clock.jump(days * DAY_MS);
    for (const file of small.files) await family.overwrite(file, false);
    return alert();
  };
  t.has(await rewrite(1), { folder: '/small' });
  await confirm(nas);
  t.same([await rewrite(1), await rewrite(30), await rewrite(30)], [undefined, undefined, undefined]);
  t.has(await rewrite(40), { folder: '/small' });
});

/** Gives files the time of an import from an old disk. */
async function dateBack({ pool: { namespace } }: Machine, files: readonly FileName[]): Promise<void> {
  for (const { parent, name } of files) {
    const entry = await namespace.metadataStore.dirent(parent, name);
    await namespace.setattr(entry?.ino ?? 0, { mtime: { seconds: 1e9, nanoseconds: 0 } }, root);
  }
}

t.test('files that were just imported are no rotation, whatever names take their place', async (t) => {
  const { nas, family, small, alert } = await withFolders(t);
  await dateBack(nas, small.files);
  t.equal(await alert(), undefined);
  for (const file of small.files) await family.replace(file, family.newName());
  t.has(await alert(), { folder: '/small' });
});

/** Adds the folder `name` with 60 files to the large one. */
async function withHome({ nas, family, large }: Awaited<ReturnType<typeof withFolders>>, name: string) {
  const { ino: parent } = await nas.pool.namespace.mkdir(large.parent, name, 0o755, root);
  const files = Array.from({ length: 60 }, (_, at) => ({ parent, name: `f${at}` }));
  for (const file of files) await family.write(file);
  return files;
}

t.test('a folder at any depth is watched, also over several runs, and is reported once', async (t) => {
  const scene = await withFolders(t);
  const { nas, family, alert } = scene;
  const anna = await withHome(scene, 'anna');
  const ben = await withHome(scene, 'ben');
  await dateBack(nas, ben);
  t.equal(await alert(), undefined);
  for (const file of anna.slice(0, 30)) await family.replace(file, `${file.name}.locked`);
  t.equal(await alert(), undefined);
  for (const file of anna.slice(30)) await family.replace(file, `${file.name}.locked`);
  t.has(await alert(), { folder: '/large/anna', files: 60, percent: 100 });
  await confirm(nas);
  for (const file of ben) await family.replace(file, family.newName());
  t.has(await alert(), { folder: '/large/ben', further: undefined });
});

t.test('a second attack on old files is reported too, also across a new exclusion', async (t) => {
  const scene = await withFolders(t);
  const { nas, family, alert } = scene;
  const anna = await withHome(scene, 'anna');
  for (const attack of [1, 2]) {
    await dateBack(nas, anna);
    t.equal(await alert(), undefined);
    for (const file of anna.slice(0, 30)) await family.overwrite(file, false);
    t.equal(await alert(), undefined);
    await nas.define({ exclude: [`*.${attack}`] }, STORE);
    for (const file of anna.slice(30)) await family.overwrite(file, false);
    t.has(await alert(), { folder: '/large/anna' });
    await confirm(nas);
  }
});

t.test('below the top, a build and a folder that goes as a whole are ordinary work', async (t) => {
  const scene = await withFolders(t);
  const { nas, family, large, alert } = scene;
  const build = await withHome(scene, 'build');
  const generation = await withHome(scene, 'generation');
  await dateBack(nas, generation);
  t.equal(await alert(), undefined);
  for (const file of build) await family.overwrite(file, false);
  for (const file of generation) await family.remove(file);
  await nas.pool.namespace.rmdir(large.parent, 'generation', root);
  await withHome(scene, 'next');
  t.equal(await alert(), undefined);
});

t.test('an exclusion hides nothing that the last point had', async (t) => {
  const { nas, family, small, alert } = await withFolders(t);
  await nas.define({ exclude: ['/large'] }, STORE);
  t.equal(await alert(), undefined);
  for (const file of small.files) await family.overwrite(file, false);
  await nas.define({ exclude: ['/small'] }, STORE);
  t.has(await alert(), { files: 130, percent: 100 });
});

t.test('files that get an excluded name are lost, and a tag without the signature hides nothing', async (t) => {
  const { nas, family, small, large, alert } = await withFolders(t);
  await nas.define({ exclude: ['*.tmp'], excludesCaches: true }, STORE);
  await family.write({ parent: large.parent, name: 'CACHEDIR.TAG' }, 100);
  t.equal(await alert(), undefined);
  for (const { parent, name } of small.files) {
    await nas.pool.namespace.rename(parent, name, parent, `${name}.tmp`, PLAIN, root);
  }
  t.has(await alert(), { folder: '/small' });
  await confirm(nas);
  for (const file of large.files) await family.overwrite(file, false);
  t.has(await alert(), { percent: 100 });
});

t.test('a purge hides no loss, and is none', async (t) => {
  const { nas, family, small, alert } = await withFolders(t);
  const { purges, snapshots } = nas.pool.namespace;
  const purge = async (name: string) => purges.ended(await purges.begin([name], snapshots.all()));
  await purge('large');
  t.equal(await alert(), undefined);
  for (const file of small.files) await family.overwrite(file, false);
  await purge('small');
  t.has(await alert(), { folder: '/small', files: 130, percent: 100 });
  t.has(await nas.definitions.get('b'), { guard: { last: { files: 520 } } });
});

t.test('the loss of old files counts in any folder once the backup shrinks by a tenth', async (t) => {
  const { nas, family, large, alert } = await withFolders(t);
  await dateBack(nas, large.files);
  t.equal(await alert(), undefined);
  for (const file of large.files.slice(0, 50)) await family.remove(file);
  t.equal(await alert(), undefined);
  for (const file of large.files.slice(50, 60)) await family.remove(file);
  t.has(await alert(), { percent: 12, is_of_bytes: true });
});

t.test('an alert hides neither a later change nor one that is under way, and marks its points', async (t) => {
  const { world, nas, family, small, large, alert } = await withFolders(t);
  const encrypt = async (from: number, to: number) => {
    for (const file of large.files.slice(from, to)) await family.overwrite(file, false);
  };
  await world.clock.jump(DAY_MS);
  await encrypt(0, 70);
  t.equal(await alert(), undefined);
  for (const file of small.files) await family.remove(file);
  await encrypt(70, 110);
  t.has(await alert(), { folder: '/small' });
  await encrypt(110, 200);
  t.match(await alert(), { folder: '/small', further: [{ percent: 51 }, { folder: '/large', percent: 51 }] });
  const [clean] = await pointsOf(nas);
  await t.rejects(restored(world), {
    code: 'EINVAL',
    hint: new RegExp(`give --point ${clean?.point} \\([^)]*\\)\\. `),
  });
});

t.test('files that become older versions are lost too', async (t) => {
  const { world, nas, family, small, alert } = await withFolders(t);
  const { buckets } = nas.pool.namespace.objects;
  const versioning = { state: 'enabled' } as const;
  await buckets.create({ name: 'small', owner: '', creator: root, directory: small.parent, versioning });
  t.equal(await alert(), undefined);
  for (const file of small.files) await family.remove(file);
  t.has(await alert(), { folder: '/small', files: 130, percent: 100 });
  await t.rejects(restored(world), { code: 'EINVAL', message: /most files/ });
});

t.test('one file that keeps its time through every write counts once', async (t) => {
  const { family, small, alert } = await withFolders(t);
  const [container] = small.files;
  let found;
  for (let run = 0; run < 70 && container !== undefined; run++) {
    await family.overwrite(container, true);
    found ??= await alert();
  }
  t.equal(found, undefined);
});

t.test('the record of an earlier release, which has a sample of files, guards from its base on', async (t) => {
  const { nas, family, small, alert } = await withFolders(t);
  const census = { snapshot: 1, at: 1, files: 520, drift: 0, sample: [[2, 100, 1.5]] };
  await nas.definitions.put({ ...(await nas.definitions.get('b')), guard: undefined, knownPoints: undefined, census });
  for (const file of small.files) await family.remove(file);
  t.has(await alert(), { folder: '/small' });
  t.has(await nas.definitions.get('b'), { guard: { last: { files: 390 } } });
});

t.test('points that something else removes raise an alert until it is confirmed', async (t) => {
  const { nas, bucket } = await withStore(t, { keep: parseKeep('last=3') });
  for (let run = 0; run < 5; run++) await nas.copy();
  const [oldest = '', older = ''] = (await pointsOf(nas)).map(({ point }) => point);
  await nas.perform(undefined, (work) => nas.forget('b', [oldest], work));
  await check(nas);
  t.equal((await nas.report()).vanished_points, undefined, 'neither expiry nor forget counts');

  for (const key of bucket.keys(`log/${older.padStart(10, '0')}`)) bucket.objects.delete(key);
  t.match((await check(nas)).notes, [/has lost 1 point that it has not removed/]);
  for (const key of [...bucket.keys('log/'), ...bucket.keys('packs/')]) bucket.objects.delete(key);
  t.match((await nas.copy()).notes, [/has lost 2 points/]);
  await nas.copy();
  t.has(await nas.report(), { vanished_points: { count: 2 } });
  t.ok(await confirm(nas));
  await nas.copy();
  t.equal((await nas.report()).vanished_points, undefined);
});

t.test('an older copy with as many points is noticed, also after a run that has failed', async (t) => {
  const { nas, bucket } = await withStore(t, { keep: parseKeep('last=2') });
  for (let run = 0; run < 2; run++) await nas.copy();
  const older = bucket.keys().map((key) => [key, bucket.get(key)] as const);
  for (let run = 0; run < 2; run++) await nas.copy();
  bucket.onRequest = (request) => {
    if (request.startsWith('PUT')) throw new StoreError('EACCES', 'denied', { disk: '', status: 403 });
  };
  await t.rejects(nas.copy());
  bucket.onRequest = () => undefined;
  bucket.objects.clear();
  for (const [key, content] of older) bucket.set(key, content);
  await nas.copy();
  t.has(await nas.report(), { vanished_points: { count: 2 } });
});

t.test('a mirror that is added again guards its files, and a promoted one warns a restore', async (t) => {
  const { nas, vault } = await pair(t);
  for (let at = 0; at < 12; at++) await nas.write(`f${at}`);
  await nas.copy();
  await nas.perform(undefined, (work) => nas.remove('b', false, work));
  for (let at = 0; at < 12; at++) await nas.pool.namespace.unlink(ROOT, `f${at}`, root);
  await nas.define();
  await nas.copy();
  t.has(await nas.report(), { mass_change: { files: 13 } });

  await vault.backupContext.mirrors.promote(['copy']);
  const { target } = await nas.definitions.get('b');
  const { notes } = await nas.perform(undefined, (work) =>
    nas.withDestination(target, undefined, work, (opened) => choosePoint(opened, { at: Infinity })),
  );
  t.match(notes.join(), /was promoted/);
});

t.test("a mirror's own expiry is no loss, but a snapshot that is deleted there is one", async (t) => {
  const { nas, vault } = await pair(t);
  for (let run = 0; run < 4; run++) await nas.copy();
  vault.serves = { keep: parseKeep('last=2') };
  await nas.copy();
  await nas.copy();
  t.equal((await nas.report()).vanished_points, undefined);
  await vault.pool.namespace.snapshots.delete(vault.snapshots[0] ?? '');
  await nas.copy();
  t.has(await nas.report(), { vanished_points: { count: 1 } });
});

t.test('a mirror that expires its newest point when the next arrives has lost nothing', async (t) => {
  const { nas, vault } = await pair(t);
  vault.serves = { keep: parseKeep('last=1') };
  for (let run = 0; run < 3; run++) await nas.copy();
  t.equal(vault.snapshots.length, 1);
  t.equal((await nas.report()).vanished_points, undefined);
});

t.test('no new point relies on a damaged pack that cannot be written again', async (t) => {
  const { world, nas, bucket } = await withStore(t);
  const digest = await writeNoise(nas, 'photo', 300 * KiB);
  await nas.copy();
  const damaged = largestOf(bucket);
  bucket.rot(damaged, 70_000);
  bucket.onRequest = (request) => {
    const isRepair = request.startsWith(`PUT ${damaged.slice(0, -8)}`);
    if (isRepair) throw new StoreError('EACCES', 'denied', { disk: '', status: 403 });
  };
  await check(nas);
  t.has(await nas.copy(), { is_full: true });
  t.has(await nas.copy(), { is_full: false });
  bucket.objects.delete(damaged);
  t.equal(await (await restored(world)).digest('/photo'), digest);
});
