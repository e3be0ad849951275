/** Tests a rollback where it meets locks, quotas, other writers and mirrors, and tests what it costs. */
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import {
  codeOf,
  contentOf,
  countScanned,
  O_WRONLY,
  openPool,
  pattern,
  ROOT,
  root,
  writeFile,
  type Pool,
} from '../../namespace/fixture.js';
import { VersionRig } from '../../objects/version-fixture.js';
import { setMirror } from '../../namespace/mirror-rows.js';
import { outgoing, receiveStream, streamOf } from '../mirrors/support.js';
import { inoAt } from '../snapshots/restore-rig.js';
import { rollBack, stateOf } from './rig.js';

const plainly = { noReplace: false, exchange: false };
const mkdir = async ({ namespace }: Pool, parent: number, name: string): Promise<number> =>
  (await namespace.mkdir(parent, name, 0o755, root)).ino;
const write = ({ namespace }: Pool, parent: number, name: string, text = name): Promise<number> =>
  writeFile(namespace, parent, name, Buffer.from(text));
const read = async (pool: Pool, path: string): Promise<string> =>
  (await contentOf(pool.namespace, await inoAt(pool, path))).toString();

void t.test('renamed entries move back with their inodes, and unchanged directories are not read', async (test) => {
  const pool = await openPool(test);
  const { namespace } = pool;
  const a = await mkdir(pool, ROOT, 'a');
  const b = await mkdir(pool, ROOT, 'b');
  const x = await write(pool, a, 'x');
  const y = await write(pool, a, 'y');
  for (let i = 0; i < 600; i++) await namespace.symlink(a, `link${i}`, Buffer.from('x'), root);
  await namespace.snapshots.create('s');
  const before = await stateOf(pool);
  await namespace.rename(a, 'x', a, 'y', { ...plainly, exchange: true }, root);
  await namespace.setattr(x, { mode: 0o600 }, root);
  await namespace.rename(ROOT, 'a', b, 'inner', plainly, root);
  await namespace.rename(ROOT, 'b', ROOT, 'a', plainly, root);
  const scanned = countScanned(pool.working);
  const { moved, restored, removed } = await namespace.rollbacks.run(must(namespace.snapshots.get('s'), 's'), [], {
    presentName: 'p',
  });
  test.ok(scanned.rows < 400, `${scanned.rows} rows were scanned`);
  test.same([moved, restored, removed], [4, 0, 0]);
  test.same(await Promise.all(['a', 'b', 'a/x', 'a/y'].map((path) => inoAt(pool, path))), [a, b, x, y]);
  test.same(await stateOf(pool), before);
});

void t.test('locked files stay and are listed, and a lifted lock comes back', async (test) => {
  const pool = await openPool(test);
  const { namespace } = pool;
  const held = await write(pool, ROOT, 'held');
  await write(pool, ROOT, 'replaced', 'old');
  await namespace.locker.set(held, undefined, { legalHold: true });
  await namespace.snapshots.create('s');
  await namespace.locker.set(held, undefined, { legalHold: false });
  for (const name of ['held', 'replaced']) await namespace.unlink(ROOT, name, root);
  const folder = await mkdir(pool, ROOT, 'new');
  await write(pool, folder, 'plain');
  for (const ino of [await write(pool, folder, 'locked'), await write(pool, ROOT, 'replaced', 'newer')]) {
    await namespace.locker.set(ino, undefined, { immutable: true });
  }
  const failures = ['/new/locked: the file is immutable', '/replaced: the file is immutable'];
  test.same((await rollBack(pool, 's')).failures, failures);
  test.same(
    [await read(pool, 'replaced'), await read(pool, 'held'), await namespace.lookup(folder, 'plain')],
    ['newer', 'held', undefined],
  );
  test.equal(await codeOf(() => namespace.unlink(ROOT, 'held', root)), 'EPERM');
  test.has(
    await rollBack(pool, 's'),
    { failures, failed: 2, restored: 0, removed: 0 },
    'a second run recognises the locked copy',
  );
});

void t.test(
  'a locked version becomes current again, and a newer locked version stays behind the old content',
  async (test) => {
    const rig = await VersionRig.open(test, { state: 'enabled', objectLock: true });
    const { s3, store, bucket } = rig;
    const lock = { retention: { mode: 'compliance', untilMs: 4e12 }, legalHold: false } as const;
    for (const key of ['deleted', 'overwritten', 'stuck', 'last']) await s3.put(key, 'old', { lock });
    await rig.write('mounted', 'good');
    await rig.namespace.snapshots.create('s');
    const ids = await rig.ids('overwritten');
    await store.delete(bucket, 'deleted');
    await s3.put('overwritten', 'new');
    await s3.put('stuck', 'locked', { lock });
    await s3.put('stuck', 'newest');
    await store.buckets.setVersioning(bucket, { defaultRetention: { mode: 'governance', count: 1, unit: 'days' } });
    await rig.write('retained', 'by default');
    await rig.write('mounted', 'bad');
    await s3.put('last', 'bad', { lock });
    for (const round of ['first', 'repeated']) {
      test.match(await rollBack(s3.pool, 's'), { failed: 0, omissions: { length: 4 } }, round);
      const histories = await Promise.all(
        ['deleted', 'overwritten', 'stuck', 'mounted', 'last'].map((key) => rig.history(key)),
      );
      test.same(histories, [
        ['old'],
        ['old'],
        ['old', 'newest', 'locked', 'old'],
        ['good', 'bad', 'good'],
        ['old', 'bad', 'old'],
      ]);
      test.same(
        [await store.open(bucket, 'retained'), (await rig.history('retained')).slice(1)],
        [undefined, ['by default']],
      );
    }
    test.same([await rig.ids('overwritten'), store.buckets.get('photos')?.defaultRetention], [ids, undefined]);
  },
);

void t.test('newer files make room in a quota, and a lower quota is respected', async (test) => {
  const pool = await openPool(test);
  const { namespace } = pool;
  const home = await mkdir(pool, ROOT, 'home');
  const a = await mkdir(pool, home, 'a');
  const z = await mkdir(pool, home, 'z');
  await namespace.quotas.set(home, { bytesMax: 10_000 });
  await namespace.quotas.settled();
  await writeFile(namespace, a, 'old', pattern(9000, 1));
  await namespace.snapshots.create('s');
  await namespace.unlink(a, 'old', root);
  await writeFile(namespace, z, 'new', pattern(9000, 2));
  const { failures, present } = await rollBack(pool, 's', 'home');
  test.same([failures, (await read(pool, 'home/a/old')).length > 0], [[], true]);
  await namespace.quotas.set(home, { bytesMax: 100 });
  test.match((await rollBack(pool, present)).failures, [/^\/home\/z\/new: .*quota/]);
});

void t.test('no data is lost that the snapshot of the present lacks', async (test) => {
  const pool = await openPool(test);
  const { namespace } = pool;
  await namespace.snapshots.create('s');
  const { attributes, handle } = await namespace.create(ROOT, 'open', 0o644, O_WRONLY, root);
  await namespace.write(attributes.ino, handle, 0, Buffer.from('unflushed'), root);
  const folder = await mkdir(pool, ROOT, 'new');
  for (let i = 0; i < 20; i++) await write(pool, folder, `file${i}`);
  let late: Promise<unknown> | undefined;
  const { failures, present } = await rollBack(pool, 's', '', {
    onProgress: async () => void (await (late ??= write(pool, folder, 'late'))),
  });
  test.same(failures, ['/new/late: the file was written during the rollback']);
  await namespace.release(attributes.ino, handle);
  await rollBack(pool, present);
  test.equal(await read(pool, 'open'), 'unflushed');
});

void t.test('a deleted directory comes back with its parents, and a wrong path changes nothing', async (test) => {
  const pool = await openPool(test);
  const { namespace } = pool;
  const a = await mkdir(pool, ROOT, 'a');
  await write(pool, await mkdir(pool, a, 'b'), 'file');
  await write(pool, a, 'other');
  await namespace.snapshots.create('s');
  await namespace.rename(ROOT, 'a', ROOT, 'moved', plainly, root);
  const codes = [];
  for (const path of ['moved', 'a/other', 'a/..']) codes.push(await codeOf(() => rollBack(pool, 's', path)));
  test.same([codes, namespace.snapshots.all().length], [['ENOENT', 'ENOTDIR', 'EINVAL'], 1]);
  await rollBack(pool, 's', 'a/b');
  test.same([await read(pool, 'a/b/file'), await read(pool, 'moved/b/file')], ['file', 'file']);
  test.equal(await namespace.lookup(await inoAt(pool, 'a'), 'other'), undefined);
});

void t.test('a pool that is full can be rolled back', async (test) => {
  const pool = await openPool(test);
  const { namespace, storage } = pool;
  await writeFile(namespace, ROOT, 'old', pattern(130_000, 1));
  await namespace.snapshots.create('s');
  const before = await stateOf(pool);
  await namespace.unlink(ROOT, 'old', root);
  await writeFile(namespace, ROOT, 'new', pattern(130_000, 2));
  storage.capacityBytes = storage.usedBytes;
  await namespace.space.refresh(true);
  test.equal(await codeOf(() => namespace.snapshots.create('other')), 'ENOSPC');
  await rollBack(pool, 's');
  test.same(await stateOf(pool), before);
});

void t.test('a mirror is left alone, and a path in one is refused', async (test) => {
  const source = await openPool(test);
  const pool = await openPool(test);
  await write(source, await mkdir(source, ROOT, 'folder'), 'file');
  await source.namespace.snapshots.create('sent');
  await pool.namespace.snapshots.create('s');
  const { snapshot } = await receiveStream(pool, await streamOf(await outgoing(source, 'sent')), ['copies', 'one']);
  await write(pool, await inoAt(pool, 'copies'), 'own');
  test.equal(await codeOf(() => rollBack(pool, snapshot.name, 'copies/one/folder')), 'EROFS');
  const omissions = ['/copies/one: the directory is a mirror, which only its sender changes'];
  test.has(await rollBack(pool, 's'), { omissions, omitted: 1, failed: 0, removed: 1 });
  test.equal(await read(pool, 'copies/one/folder/file'), 'file');
});

void t.test('a file that also has a name in a mirror stays, and the rest is rolled back', async (test) => {
  const pool = await openPool(test);
  const { namespace } = pool;
  const own = await mkdir(pool, ROOT, 'own');
  const adopted = await mkdir(pool, ROOT, 'adopted');
  const shared = await write(pool, adopted, 'a');
  await namespace.link(shared, own, 'a', root);
  await write(pool, own, 'b');
  await namespace.snapshots.create('s');
  await namespace.setattr(shared, { mode: 0o600 }, root);
  await namespace.unlink(own, 'b', root);
  await setMirror(namespace, adopted);
  test.same((await rollBack(pool, 's', 'own')).failures, ['/own/a: a mirror is read-only until it is promoted']);
  test.equal(await read(pool, 'own/b'), 'b');
});
