/** Tests what snapshots, restores, rollbacks and transfers do with a directory that is excluded. */
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { contentOf, openPool, pattern, ROOT, root, writeFile, type Pool, type Test } from '../../namespace/fixture.js';
import { VersionRig } from '../../objects/version-fixture.js';
import { inoAt, outgoing, receiveStream, streamOf } from '../mirrors/support.js';
import { rollBack } from '../rollback/rig.js';
import { readLive, readSnapshot } from './trees.js';

const plainly = { noReplace: false, exchange: false };
const named = ({ namespace }: Pool, name: string) => must(namespace.snapshots.get(name), name);
const pathsIn = async ({ namespace }: Pool, name?: string) => {
  const tree = await (name === undefined ? readLive(namespace) : readSnapshot(namespace, name));
  return [...tree.keys()].slice(1).sort();
};

async function withDownloads(test: Test) {
  const pool = await openPool(test);
  const { namespace } = pool;
  const downloads = (await namespace.mkdir(ROOT, 'downloads', 0o755, root)).ino;
  const films = (await namespace.mkdir(downloads, 'films', 0o755, root)).ino;
  await writeFile(namespace, films, 'film', pattern(100_000, 1));
  await writeFile(namespace, ROOT, 'letter', pattern(1000, 2));
  await namespace.snapshots.exclusions.set(['downloads'], true);
  return { pool, namespace, downloads, films };
}

void t.test('only a complete snapshot keeps its files, and the mark follows a rename', async (test) => {
  const { pool, namespace, films } = await withDownloads(test);
  const { snapshots } = namespace;
  await namespace.rename(ROOT, 'downloads', ROOT, 'cache', plainly, root);
  const partial = await snapshots.create('partial');
  test.same(await pathsIn(pool, 'partial'), ['/cache', '/letter']);
  test.same(await snapshots.exclusions.of(partial), [['cache']]);
  await namespace.unlink(films, 'film', root);
  test.equal(snapshots.savedBytes, 0);
  await writeFile(namespace, films, 'film', pattern(100_000, 3));
  await snapshots.create('complete', { needsFull: true });
  const last = await snapshots.create('last');
  test.equal(await snapshots.isUnchangedSince(last), true);
  await snapshots.exclusions.set(['cache'], false);
  test.equal(await snapshots.isUnchangedSince(last), false, 'the next snapshot would have more');
  await namespace.unlink(films, 'film', root);
  test.equal(snapshots.savedBytes, 100_000);
  await snapshots.delete('complete');
  await snapshots.released();
  test.equal(snapshots.savedBytes, 0, 'an older snapshot that lacks the file does not inherit it');
});

void t.test('a rollback and a restore leave its files, also one that has moved out, and say so', async (test) => {
  const { pool, namespace, downloads, films } = await withDownloads(test);
  const snapshot = await namespace.snapshots.create('s');
  await namespace.rename(films, 'film', ROOT, 'moved out', plainly, root);
  await writeFile(namespace, downloads, 'new', pattern(10, 4));
  await writeFile(namespace, ROOT, 'newer letter', pattern(10, 5));
  const { omissions, failed } = await rollBack(pool, 's');
  test.same(await pathsIn(pool), ['/downloads', '/downloads/films', '/downloads/new', '/letter', '/moved out']);
  test.match(omissions.sort(), [/^\/downloads: .* excluded/, /^\/moved out: .* excluded/]);
  test.equal(failed, 0);
  await test.rejects(rollBack(pool, 's', 'downloads'), { code: 'EINVAL', message: /excluded/ });

  const left: string[] = [];
  await namespace.snapshots.restore(snapshot, [], [], { onOmission: ({ path }) => left.push(path.join('/')) });
  test.same(left, ['downloads']);
  const path = ['downloads', 'films'];
  await test.rejects(namespace.snapshots.restore(snapshot, path, path), { message: /its directory was excluded/ });
});

void t.test('a rollback leaves a directory that was made again, or was marked after the snapshot', async (test) => {
  const { pool, namespace, downloads, films } = await withDownloads(test);
  const later = (await namespace.mkdir(ROOT, 'later', 0o755, root)).ino;
  await namespace.snapshots.create('s');
  await namespace.unlink(films, 'film', root);
  await namespace.rmdir(downloads, 'films', root);
  await namespace.rmdir(ROOT, 'downloads', root);
  const again = (await namespace.mkdir(ROOT, 'downloads', 0o755, root)).ino;
  await namespace.snapshots.exclusions.set(['later'], true);
  for (const directory of [again, later]) await writeFile(namespace, directory, 'new', pattern(10, 4));
  const { omissions } = await rollBack(pool, 's');
  test.same(await pathsIn(pool), ['/downloads', '/downloads/new', '/later', '/later/new', '/letter']);
  test.equal(omissions.length, 2);
  test.same(await namespace.snapshots.exclusions.list(), [{ path: ['later'], obstacle: undefined }]);
});

void t.test('no transfer continues between snapshots that differ in it, nor into a tree from one', async (test) => {
  const { pool, namespace } = await withDownloads(test);
  const mirror = await openPool(test);
  await namespace.snapshots.create('complete', { needsFull: true });
  await namespace.snapshots.create('partial');
  await test.rejects(outgoing(pool, 'partial', 'complete'), { code: 'ESTALE', message: /exclude/ });

  const top = (await namespace.mkdir(ROOT, 'top', 0o755, root)).ino;
  await namespace.rename(ROOT, 'downloads', top, 'downloads', plainly, root);
  await namespace.snapshots.create('sent');
  const { snapshot } = await receiveStream(mirror, await streamOf(await outgoing(pool, 'sent', undefined, ['top'])), [
    'm',
  ]);
  await mirror.namespace.snapshots.create('back');
  const back = await streamOf(await outgoing(mirror, 'back', snapshot.name, ['m']));
  const source = (await outgoing(pool, 'sent', undefined, ['top'])).transfer.source;
  await test.rejects(receiveStream(pool, back, ['top'], { pool: source, force: true }), { code: 'ESTALE' });
  const film = await inoAt(namespace, ['top', 'downloads', 'films', 'film']);
  test.ok(pattern(100_000, 1).equals(await contentOf(namespace, film)));
});

void t.test('a mark is refused, or has no effect, where a bucket has versioning', async (test) => {
  const rig = await VersionRig.open(test, {});
  const { pool } = rig.s3;
  const { snapshots } = pool.namespace;
  await rig.s3.put('cache/key');
  await test.rejects(snapshots.exclusions.set([], true), { code: 'EINVAL' });
  await test.rejects(snapshots.exclusions.set(['absent'], true), { code: 'ENOENT' });
  await test.rejects(snapshots.exclusions.set(['photos', 'cache', 'key'], true), { code: 'ENOTDIR' });
  await snapshots.exclusions.set(['photos', 'cache'], true);
  await snapshots.create('plain');
  await rig.store.buckets.setVersioning(rig.bucket, { state: 'enabled' });
  await test.rejects(snapshots.exclusions.set(['photos'], true), { code: 'EINVAL', message: /has versioning/ });
  await snapshots.create('versioned');
  test.match(await snapshots.exclusions.list(), [{ obstacle: /has versioning/ }]);
  test.same([named(pool, 'plain').excluded?.length, named(pool, 'versioned').excluded], [1, undefined]);
});

/** Returns a bucket without versioning, and a snapshot that lacks its directory `raw`. */
async function withExcludedPrefix(test: Parameters<typeof VersionRig.open>[0]) {
  const rig = await VersionRig.open(test, {});
  const { pool } = rig.s3;
  await rig.s3.put('raw/1', 'original');
  await pool.namespace.snapshots.exclusions.set(['photos', 'raw'], true);
  await pool.namespace.snapshots.create('s');
  return { rig, pool };
}

void t.test('in a bucket, the mark outlasts the last key, and a rollback keeps all keys below it', async (test) => {
  const { rig, pool } = await withExcludedPrefix(test);
  await rig.empty();
  for (const key of ['raw/2', 'raw//odd', 'rawer//odd']) await rig.s3.put(key, 'new');
  test.match(await pool.namespace.snapshots.exclusions.list(), [{ path: ['photos', 'raw'] }]);
  test.same((await rollBack(pool, 's')).failures, []);
  test.same([await rig.read('raw//odd'), await rig.read('rawer//odd')], ['new', undefined]);
});

void t.test('a rollback gives the files that stay neither another owner nor other versioning', async (test) => {
  const { rig, pool } = await withExcludedPrefix(test);
  const { buckets } = pool.namespace.objects;
  await buckets.setVersioning(rig.bucket, { state: 'enabled' });
  await rig.s3.put('raw/1', 'bad');
  const { entries } = await pool.namespace.history.space(['photos'], 5);
  test.match(entries, [{ name: 'raw', isExcluded: false }], 'the mark has no effect');
  test.match((await rollBack(pool, 's')).failures, [/^\/photos: the bucket is not rolled back/]);
  await test.rejects(rollBack(pool, 's', 'photos'), { code: 'EINVAL' });
  test.same(await rig.history('raw/1'), ['bad', 'original']);
  await buckets.setOwner(rig.bucket, 'alice');
  await rollBack(pool, 's');
  test.equal(buckets.get('photos')?.owner, 'alice');
});
