/** Tests that nothing changes a mirror, and that the pool's own work goes on there. */
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { systemClock } from '../../../../src/base/async/clock.js';
import { check } from '../../../../src/engine/durability/check/check.js';
import { toMs } from '../../../../src/engine/namespace/api/locks.js';
import { clearRange } from '../../../../src/engine/namespace/content/content.js';
import {
  codeOf,
  collect,
  O_RDONLY,
  O_RDWR,
  O_TRUNC,
  openPool,
  pattern,
  readAll,
  ROOT,
  root,
  type Test,
  writeFile,
} from '../fixture.js';
import { BucketRig, owner } from '../../objects/fixture.js';
import { setMirror } from '../mirror-rows.js';
import { readLive } from '../../history/snapshots/trees.js';

const PLAIN = { noReplace: false, exchange: false };
const TIME = { seconds: 5, nanoseconds: 0 };
const data = pattern(150_000, 1);

/** Makes the mirror /above/top with inner/file, inner/empty and shared, which is also /outside/shared. */
async function withMirror(test: Test) {
  const pool = await openPool(test);
  const { namespace } = pool;
  const mkdir = async (parent: number, name: string): Promise<number> =>
    (await namespace.mkdir(parent, name, 0o755, root)).ino;
  const above = await mkdir(ROOT, 'above');
  const outside = await mkdir(ROOT, 'outside');
  const top = await mkdir(above, 'top');
  const inner = await mkdir(top, 'inner');
  await mkdir(inner, 'empty');
  const file = await writeFile(namespace, inner, 'file', data);
  const shared = await writeFile(namespace, top, 'shared', pattern(3000, 2));
  await writeFile(namespace, top, 'small', pattern(3000, 3));
  const other = await writeFile(namespace, outside, 'other', data);
  await namespace.link(shared, outside, 'shared', root);
  await namespace.setxattr(file, 'user.a', Buffer.from('1'), 0, root);
  const snapshot = await namespace.snapshots.create('one');
  const writer = await namespace.open(file, O_RDWR, root);
  await setMirror(namespace, top);
  return { ...pool, above, outside, top, inner, file, shared, other, snapshot, writer };
}

t.test('every change in a mirror fails with EROFS until it is promoted', async (t) => {
  const { namespace, above, outside, top, inner, file, shared, other, snapshot, writer } = await withMirror(t);
  const before = await readLive(namespace);
  const changes: Record<string, () => unknown> = {
    'open for writing': () => namespace.open(file, O_RDWR, root),
    'open with O_TRUNC': () => namespace.open(file, O_RDONLY | O_TRUNC, root),
    'open by a name outside': () => namespace.open(shared, O_RDWR, root),
    truncate: () => namespace.setattr(file, { size: 1 }, root),
    chmod: () => namespace.setattr(top, { mode: 0o700 }, root),
    utimes: () => namespace.setattr(file, { mtime: TIME }, root),
    chattr: () => namespace.setattr(file, { chattr: { immutable: true, appendOnly: false } }, root),
    lock: () => namespace.locker.set(inner, undefined, { legalHold: true }),
    create: () => namespace.create(inner, 'new', 0o644, O_RDWR, root),
    O_TMPFILE: () => namespace.createUnnamed(inner, 0o644, O_RDWR, root),
    mkdir: () => namespace.mkdir(top, 'new', 0o755, root),
    symlink: () => namespace.symlink(top, 'new', Buffer.from('a'), root),
    unlink: () => namespace.unlink(inner, 'file'),
    'unlink of one of two names': () => namespace.unlink(top, 'shared'),
    rmdir: () => namespace.rmdir(inner, 'empty'),
    'link out': () => namespace.link(file, outside, 'new', root),
    'link in': () => namespace.link(other, inner, 'new', root),
    'rename out': () => namespace.rename(inner, 'file', outside, 'new', PLAIN),
    'rename in': () => namespace.rename(outside, 'other', top, 'new', PLAIN),
    'rename of the mirror': () => namespace.rename(above, 'top', above, 'new', PLAIN),
    'exchange with the mirror': () => namespace.rename(ROOT, 'outside', above, 'top', { ...PLAIN, exchange: true }),
    setxattr: () => namespace.setxattr(file, 'user.a', Buffer.from('2'), 0, root),
    removexattr: () => namespace.removexattr(file, 'user.a', root),
    'extents alone': () =>
      namespace.metadataStore.change(async (change) =>
        clearRange(change, must(await change.inode(file), 'the file'), 0, 10),
      ),
    restore: () => namespace.snapshots.restore(snapshot, ['outside'], ['above', 'top', 'a', 'b']),
    'upload by path': () => namespace.paths.draft(['above', 'top', 'a', 'b'], 10, true),
    'removal by path': () => namespace.paths.remove(['above'], above, 100),
    'new bucket': () =>
      namespace.objects.buckets.create({ name: 'new', owner: 'main', creator: owner, directory: inner }),
    'a writer from before': async () => {
      await namespace.write(file, writer, 0, Buffer.from('x'), root);
      await namespace.fsync(file, writer);
    },
  };
  for (const [name, change] of Object.entries(changes)) t.equal(await codeOf(change), 'EROFS', name);
  await namespace.release(file, writer);
  t.same(await readLive(namespace), before);
  await setMirror(namespace, top, 'promoted');
  await writeFile(namespace, inner, 'new', data);
  await namespace.unlink(inner, 'file');
});

t.test('an empty mirror cannot be removed or replaced', async (t) => {
  const { namespace } = await openPool(t);
  await setMirror(namespace, (await namespace.mkdir(ROOT, 'top', 0o755, root)).ino);
  await namespace.mkdir(ROOT, 'other', 0o755, root);
  t.equal(await codeOf(() => namespace.rmdir(ROOT, 'top')), 'EROFS');
  t.equal(await codeOf(() => namespace.rename(ROOT, 'other', ROOT, 'top', PLAIN)), 'EROFS');
});

t.test('the rest of the pool, and the work that changes no file, go on', async (t) => {
  const pool = await withMirror(t);
  const { namespace, above, outside, top, file, shared, snapshot, writer } = pool;
  await namespace.rename(ROOT, 'above', outside, 'moved', PLAIN);
  await writeFile(namespace, above, 'new', data);
  await namespace.rename(outside, 'shared', ROOT, 'renamed', PLAIN);
  t.equal(
    await codeOf(() => namespace.open(shared, O_RDWR, root)),
    'EROFS',
    'the renamed name does not make the file writable',
  );
  await namespace.unlink(ROOT, 'renamed');
  await namespace.setQuota(top, { bytesMax: 1 << 20 });
  await namespace.quotas.settled();
  t.equal((await namespace.placement(shared, 0)).inlineBytes, 3000);
  await namespace.packer.packAll();
  t.equal((await namespace.placement(shared, 0)).inlineBytes, 0, 'small data is packed');
  await namespace.rename(outside, 'moved', ROOT, 'above', PLAIN);
  const failures: string[] = [];
  await namespace.snapshots.restore(snapshot, ['above'], ['above'], {
    onFailure: (path) => failures.push(path.join('/')),
  });
  t.same(failures, ['above/top'], 'a restore passes the mirror');
  const lock = { retention: { mode: 'governance', untilMs: toMs(systemClock.now()) + 60_000 } } as const;
  const step = await namespace.locker.continueTree((await namespace.locker.set(above, undefined, lock)).cursor, lock);
  t.same([step.changed, step.refused > 0], [1, true], 'and so does the lock of a tree');
  await namespace.snapshots.delete('one');
  await namespace.snapshots.released();
  await collect(pool);
  t.same(await readAll(namespace, file, writer, 0, data.length), data);
  await namespace.release(file, writer);
  t.same((await check({ index: pool.index, clock: systemClock })).findings, []);
});

t.test('a bucket in a mirror keeps its settings, versions and keys', async (t) => {
  const rig = await BucketRig.open(t);
  const { store, pool } = rig;
  const bucket = await store.buckets.setVersioning(rig.bucket, { state: 'enabled', objectLock: true });
  await rig.put('a/key', 'one');
  await rig.put('a/key', 'two');
  await store.delete(bucket, 'gone');
  const [, older] = await store.versions.of(bucket, 'a/key', 2);
  const [marker] = await store.versions.of(bucket, 'gone', 1);
  const upload = await rig.createUpload('large');
  await rig.putPart(upload, 1, data);
  await setMirror(pool.namespace, bucket.directory);
  const changes: Record<string, () => unknown> = {
    put: () => rig.put('new'),
    'delete marker': () => store.delete(bucket, 'missing'),
    'removal of a version': () => store.delete(bucket, 'a/key', { version: older?.version }),
    'removal of a marker': () => store.delete(bucket, 'gone', { version: marker?.version }),
    'tags of a version': () => store.updateMetadata(bucket, 'a/key', new Map([['tags', 'a=b']]), older?.version),
    'lock of a version': () => store.versions.lock(bucket, 'a/key', { legalHold: true }, older?.version),
    upload: () => rig.createUpload('other'),
    setting: () => store.buckets.configure(bucket, 'cors', 'x'),
    owner: () => store.buckets.setOwner(bucket, 'other'),
  };
  for (const [name, change] of Object.entries(changes)) t.equal(await codeOf(change), 'EROFS', name);
  await store.uploads.abort(bucket, upload);
  t.equal(String(await rig.get('a/key')), 'two');
});
