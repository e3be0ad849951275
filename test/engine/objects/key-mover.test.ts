/** Tests that a key in `.s3-keys` moves to its path once that is free. */
import t from 'tap';
import { systemClock } from '../../../src/base/async/clock.js';
import { checkRows } from '../namespace/check.js';
import { root, writeFile } from '../namespace/fixture.js';
import { restore } from '../history/snapshots/restore-rig.js';
import { BucketRig, owner } from './fixture.js';
import { VersionRig } from './version-fixture.js';

async function appears(rig: BucketRig, path: string): Promise<void> {
  while ((await rig.ino(path)) === undefined) await systemClock.sleep(20);
}

t.test('a deletion through S3 moves the keys that it no longer blocks', async (t) => {
  const rig = await BucketRig.open(t);
  const { store, bucket } = rig;
  for (const key of ['a', 'a/b', 'a/b/c', 'a//d', 'e/f/g', 'e']) {
    await rig.put(key, key, { metadata: new Map([['meta.key', key]]) });
  }
  await rig.put('a/', '');
  const describe = (): Promise<unknown[]> => Promise.all(['a/b', 'a/b/c', 'e'].map((key) => store.head(bucket, key)));
  const before = await describe();
  const folder = await store.head(bucket, 'a/');
  await store.delete(bucket, 'a');
  await store.delete(bucket, 'e/f/g');
  await appears(rig, 'a/b');
  await appears(rig, 'e');
  t.same(await describe(), before, 'the objects are unchanged');
  t.has(await store.head(bucket, 'a/'), { etag: folder?.etag, modified: folder?.modified });
  t.same(await rig.list(), ['a/', 'a//d', 'a/b', 'a/b/c', 'e']);
  t.notOk(await rig.ino('.s3-keys/a._'));
  t.equal((await rig.pool.namespace.getattr(await rig.existing('e'))).mode & 0o777, 0o644);
  t.ok(await rig.ino('.s3-keys/a._b._c'), 'a key that is still blocked stays');
  for (const key of ['a//d', 'a/b']) await store.delete(bucket, key);
  await appears(rig, 'a/b/c');
  t.equal(await rig.ino('.s3-keys'), undefined);
  await checkRows(rig.pool.index);
});

t.test('a removal through the mount moves them too, with their versions', async (t) => {
  const rig = await BucketRig.open(t);
  const { namespace } = rig.pool;
  const { store, bucket } = rig;
  await store.buckets.setVersioning(bucket, { state: 'enabled' });
  await namespace.mkdir(bucket.directory, 'd', 0o755, root);
  for (const content of ['one', 'two']) await rig.put('d', content);
  const versions = (): Promise<unknown> =>
    store.versions.list(bucket, { prefix: '', delimiter: '', after: '', limit: 9 });
  const before = await versions();
  await namespace.rmdir(bucket.directory, 'd');
  await appears(rig, 'd');
  t.same(await versions(), before);
  await checkRows(rig.pool.index);
});

t.test('a copy of .s3-keys stays until its path is freed, and a locked file keeps its name', async (t) => {
  const rig = await BucketRig.open(t);
  const { namespace } = rig.pool;
  const { store, bucket } = rig;
  await store.buckets.setVersioning(bucket, { state: 'enabled', objectLock: true });
  await rig.put('a');
  await rig.put('a/held', 'x', { lock: { retention: undefined, legalHold: true } });
  await rig.put('a/plain');
  await writeFile(namespace, await rig.existing('.s3-keys'), 'copied._early', Buffer.from('x'));
  await store.delete(bucket, 'a');
  await appears(rig, 'a/plain');
  t.same([await rig.ino('a/held'), await rig.ino('copied')], [undefined, undefined]);
  t.same(await rig.list(), ['a/held', 'a/plain', 'copied/early']);
  namespace.objects.keyMover.start(false);
  await appears(rig, 'copied/early');
  await checkRows(rig.pool.index);
});

t.test("a user's file does not move into a directory that the user cannot write", async (t) => {
  const rig = await BucketRig.open(t);
  const { namespace } = rig.pool;
  const owned = async (name: string, uid: number): Promise<number> => {
    await namespace.mkdir(rig.bucket.directory, name, 0o755, root);
    const ino = await rig.existing(name);
    await namespace.setattr(ino, { uid, gid: uid }, root);
    return ino;
  };
  await owned('alice', 1000);
  await owned('mallory', 2000);
  const escaped = await owned('.s3-keys', 2000);
  for (const name of ['alice._.-profile', 'mallory._own']) await writeFile(namespace, escaped, name, Buffer.from('x'));
  namespace.objects.keyMover.start(false);
  await appears(rig, 'mallory/own');
  t.equal(await rig.ino('alice/.profile'), undefined);
});

t.test('a restore gives no second file to a key that has moved since the snapshot', async (t) => {
  const rig = await BucketRig.open(t);
  for (const key of ['a', 'a/b']) await rig.put(key, key);
  await rig.pool.namespace.snapshots.create('s');
  await rig.store.delete(rig.bucket, 'a');
  await appears(rig, 'a/b');
  await rig.put('a/b', 'another file');
  t.match((await restore(rig.pool, '/')).reasons, /its key has moved/);
  t.equal(await rig.ino('.s3-keys/a._b'), undefined);
});

for (const isVersioned of [false, true]) {
  t.test(
    `a ${isVersioned ? 'versioned ' : ''}file is restored although a moved key has made a directory in its place`,
    async (t) => {
      const rig = await VersionRig.open(t, isVersioned ? { state: 'enabled' } : {});
      const { namespace, store, bucket, s3 } = rig;
      await namespace.setattr((await namespace.mkdir(bucket.directory, 'private', 0o700, root)).ino, owner, root);
      const keys = ['a', 'a/b', 'private/c', 'private/c/d'];
      for (const key of keys) await s3.put(key, key);
      await namespace.snapshots.create('s');
      for (const key of ['a', 'private/c']) await store.delete(bucket, key);
      for (const key of ['a/b', 'private/c/d']) await appears(s3, key);
      for (let round = 0; round < 2; round++) {
        t.match(await restore(s3.pool, '/'), { failed: 0, reasons: /the file goes into .s3-keys/ });
        t.same(await Promise.all(keys.map((key) => rig.read(key))), keys);
      }
      const modeOf = async (name: string): Promise<number> =>
        (await namespace.getattr(await s3.existing(`.s3-keys/${name}`))).mode & 0o777;
      t.same([await modeOf('a'), await modeOf('private._c')], [0o644, 0o600]);
      await store.delete(bucket, 'a/b');
      await appears(s3, 'a');
      await store.delete(bucket, 'a');
      await namespace.mkdir(bucket.directory, 'a', 0o755, root);
      await t.rejects(restore(s3.pool, 'photos/a'), { code: 'EISDIR' }, 'a directory of the mount is still in the way');
    },
  );
}

t.test('a directory is restored although a moved key has put its file in that place', async (t) => {
  const rig = await VersionRig.open(t, { state: 'enabled' });
  const { namespace, store, bucket, s3 } = rig;
  const keys = ['a/b', 'a'];
  for (const key of keys) await s3.put(key, key);
  await namespace.snapshots.create('s');
  await store.delete(bucket, 'a/b');
  await appears(s3, 'a');
  for (let round = 0; round < 2; round++) {
    t.match(await restore(s3.pool, '/'), { failed: 0 });
    t.same([await rig.read('a/b'), await rig.history('a')], ['a/b', ['a']]);
  }
  await checkRows(s3.pool.index);
  await store.delete(bucket, 'a/b');
  await s3.put('a', 'another file');
  await t.rejects(restore(s3.pool, 'photos/a'), { code: 'ENOTDIR' }, 'any other file stays where it is');
});
