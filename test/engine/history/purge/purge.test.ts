/** Tests a purge where it meets shared data, holds, locks, versions, mirrors, readers and damage. */
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { KiB } from '../../../../src/base/limits.js';
import { purgeKey } from '../../../../src/metadata/index/schema/purge-rows.js';
import { savedRowKey } from '../../../../src/metadata/index/schema/snapshot-rows.js';
import { inodeKey } from '../../../../src/metadata/index/schema/tables.js';
import { checkRows } from '../../namespace/check.js';
import {
  codeOf,
  collect,
  contentOf,
  O_RDWR,
  openPool,
  pattern,
  ROOT,
  root,
  rowsByTable,
  writeFile,
  type Pool,
} from '../../namespace/fixture.js';
import { VersionRig } from '../../objects/version-fixture.js';
import { changesOf, inoAt, outgoing, receiveStream, streamOf } from '../mirrors/support.js';
import { rollBack } from '../rollback/rig.js';
import { bytesOf, readSnapshot } from '../snapshots/trees.js';

const SIZE = 200 * KiB;
const mkdir = async ({ namespace }: Pool, name: string) => (await namespace.mkdir(ROOT, name, 0o755, root)).ino;
const named = ({ namespace }: Pool, name: string) => must(namespace.snapshots.get(name), name);
const pathsIn = async ({ namespace }: Pool, name: string) => [...(await readSnapshot(namespace, name)).keys()].slice(1);

/** Returns what the purge has announced. */
async function purge(pool: Pool, path: string, snapshots = pool.namespace.snapshots.all()) {
  const { purges } = pool.namespace;
  const survey = await purges.survey(path.split('/'), snapshots);
  await purges.ended(await purges.begin(path.split('/'), snapshots));
  await collect(pool);
  await checkRows(pool.index);
  return survey;
}

/** Returns the data that files and snapshots use in blobs. */
async function usedBytes({ namespace }: Pool): Promise<number> {
  await namespace.meter.catchUp();
  const { liveDiskBytes, historyDiskBytes } = await namespace.space.totalsOf();
  return namespace.space.userBytesOf(liveDiskBytes + historyDiskBytes);
}

async function overwrite({ namespace }: Pool, ino: number, offset: number, data: Buffer): Promise<void> {
  const handle = await namespace.open(ino, O_RDWR, root);
  await namespace.write(ino, handle, offset, data, root);
  await namespace.flush(ino, handle);
  await namespace.release(ino, handle);
}

async function clone({ namespace }: Pool, from: number, parent: number, name: string, bytes = SIZE): Promise<void> {
  const ino = await writeFile(namespace, parent, name, Buffer.alloc(0));
  const source = { ino: from, handle: await namespace.open(from, O_RDWR, root), offset: 0 };
  const target = { ino, handle: await namespace.open(ino, O_RDWR, root), offset: 0 };
  await namespace.copyRange(source, target, bytes, root);
  await namespace.flush(ino, target.handle);
  for (const each of [source, target]) await namespace.release(each.ino, each.handle);
}

void t.test('it announces and frees only what no clone or hard link outside the path keeps', async (test) => {
  const pool = await openPool(test);
  const { namespace } = pool;
  const gone = await mkdir(pool, 'gone');
  const kept = await mkdir(pool, 'kept');
  const write = (name: string, seed: number) => writeFile(namespace, gone, name, pattern(SIZE, seed));
  await write('plain', 1);
  await namespace.link(await write('linked inside', 2), gone, 'second name', root);
  await namespace.link(await write('linked outside', 3), kept, 'link', root);
  await clone(pool, await write('cloned inside', 4), gone, 'clone');
  await clone(pool, await write('cloned outside', 5), kept, 'clone');
  await namespace.snapshots.create('s');
  for (const path of await pathsIn(pool, 's')) {
    const [, directory, name] = path.split('/');
    if (name !== undefined) await namespace.unlink(directory === 'gone' ? gone : kept, name, root);
  }
  await collect(pool);
  const before = await usedBytes(pool);
  test.has(await purge(pool, 'gone'), { files: 6, freedBytes: 3 * SIZE, elsewhere: { files: 1 } });
  test.ok(before - (await usedBytes(pool)) >= 3 * SIZE);
  const left = await readSnapshot(namespace, 's');
  test.same([...left.keys()], ['', '/kept', '/kept/link', '/kept/clone']);
  const { ino, links } = must(left.get('/kept/link'), 'it stays').attributes;
  test.equal(links, 1);
  test.ok(pattern(SIZE, 3).equals(await bytesOf(namespace.snapshots.tree(named(pool, 's')), ino)));
});

void t.test('small files in a pack that others use, or share, count by their own bytes', async (test) => {
  const pool = await openPool(test);
  const { namespace } = pool;
  const gone = await mkdir(pool, 'gone');
  const shared = await writeFile(namespace, gone, 'shared', pattern(3000, 99));
  for (let at = 0; at < 20; at++) await writeFile(namespace, at % 2 === 0 ? gone : ROOT, `f${at}`, pattern(3000, at));
  await namespace.packer.packAll();
  await clone(pool, shared, ROOT, 'clone', 3000);
  await namespace.snapshots.create('s');
  await namespace.unlink(gone, 'shared', root);
  for (let at = 0; at < 20; at += 2) await namespace.unlink(gone, `f${at}`, root);
  test.same(await purge(pool, 'gone'), { files: 11, freedBytes: 10 * 3000 });
  test.equal(namespace.snapshots.savedBytes, 0);
});

void t.test('no name, attribute or link target of a deleted tree stays in the index', async (test) => {
  const pool = await openPool(test);
  const { namespace } = pool;
  await namespace.snapshots.create('before');
  const top = await mkdir(pool, 'top');
  const file = await writeFile(namespace, top, 'secret name', Buffer.from('secret content'));
  for (let at = 0; at < 12; at++) await namespace.setxattr(file, `user.${at}`, Buffer.alloc(60_000, 'secret'), 0, root);
  await namespace.symlink(top, 'link', Buffer.from('secret target'), root);
  for (const name of ['one', 'two']) await namespace.snapshots.create(name);
  for (const name of ['secret name', 'link']) await namespace.unlink(top, name, root);
  await namespace.rmdir(ROOT, 'top', root);
  await collect(pool);
  await purge(pool, 'top');
  const rows = [...(await rowsByTable(pool.index)).values()].flat();
  const telling = rows.filter(({ key, value }) => key.includes('secret') || value.includes('secret'));
  test.same(telling, []);
  const records = namespace.snapshots.all().map((snapshot) => namespace.purges.of(snapshot).map(({ path }) => path));
  test.same(records, [[], [['top']], [['top']]]);
});

void t.test(
  'an older snapshot that is skipped keeps its bytes, and later changes save none for the others',
  async (test) => {
    const pool = await openPool(test);
    const { namespace } = pool;
    const ino = await writeFile(namespace, ROOT, 'image', pattern(SIZE, 1));
    for (const name of ['kept', 'one']) await namespace.snapshots.create(name);
    await overwrite(pool, ino, 0, pattern(SIZE / 2, 2));
    await namespace.snapshots.create('two');
    await overwrite(pool, ino, 0, pattern(SIZE / 2, 3));
    const { freedBytes } = await purge(pool, 'image', namespace.snapshots.all().slice(1));
    test.same([freedBytes, namespace.snapshots.savedBytes], [SIZE / 2, SIZE / 2]);
    await overwrite(pool, ino, 0, pattern(SIZE, 4));
    test.equal(namespace.snapshots.savedBytes, SIZE);
    test.ok(pattern(SIZE, 1).equals(await bytesOf(namespace.snapshots.tree(named(pool, 'kept')), ino)));
    test.ok(pattern(SIZE, 4).equals(await contentOf(namespace, ino)));
  },
);

void t.test('a write during a purge does not replace what an older snapshot reads from a purged one', async (test) => {
  const pool = await openPool(test);
  const { namespace } = pool;
  const top = await mkdir(pool, 'top');
  const ino = await writeFile(namespace, top, 'a', pattern(SIZE, 1));
  for (let at = 0; at < 200; at++) await namespace.symlink(top, `link${at}`, Buffer.from('x'), root);
  for (const name of ['kept', 'purged']) await namespace.snapshots.create(name);
  await overwrite(pool, ino, 0, pattern(SIZE, 2));
  const begun = await namespace.purges.begin(['top'], [named(pool, 'purged')]);
  const task = must(
    namespace.tasks.all().find(({ spec }) => spec.name === 'snapshot-purge'),
    'it exists',
  );
  const cleanUp = namespace.metadataStore.cleanUp.bind(namespace.metadataStore);
  let hasWritten = false;
  const afterWrite: typeof cleanUp = async (body) => {
    if (!hasWritten && namespace.purges.removedNames > 0) {
      hasWritten = true;
      await overwrite(pool, ino, 0, pattern(SIZE, 3));
    }
    return cleanUp(body);
  };
  Object.assign(namespace.metadataStore, { cleanUp: afterWrite });
  await namespace.purges.ended(begun);
  test.same([hasWritten, task.failure], [true, undefined]);
  test.ok(pattern(SIZE, 1).equals(await bytesOf(namespace.snapshots.tree(named(pool, 'kept')), ino)));
});

void t.test('a hold and a lock refuse it, and nothing changes', async (test) => {
  const pool = await openPool(test);
  const { namespace } = pool;
  const { snapshots, purges } = namespace;
  const top = await mkdir(pool, 'top');
  const ino = await writeFile(namespace, top, 'file', pattern(100, 1));
  await namespace.locker.set(ino, undefined, { legalHold: true });
  const held = await snapshots.create('held');
  const other = await snapshots.create('other');
  await snapshots.hold('held', Math.ceil(Date.now() / 1000) + 3600);
  await test.rejects(purges.begin(['top'], [held, other]), { code: 'EPERM', message: /"held" is held/ });
  await test.rejects(purges.begin(['top'], [other]), { code: 'EPERM', message: /top\/file" is under a legal hold/ });
  await test.rejects(purges.begin([], [other]), { code: 'EINVAL' });
  await test.rejects(purges.begin(['absent'], [other]), { code: 'ENOENT' });
  test.notOk(namespace.metadataStore.features.has('partial-snapshots'));
  await namespace.locker.set(ino, undefined, { legalHold: false });
  await purge(pool, 'top', [other]);
  test.same([await pathsIn(pool, 'held'), await pathsIn(pool, 'other')], [['/top', '/top/file'], []]);
});

void t.test('the older versions of its keys go too, and a rollback leaves the present ones', async (test) => {
  const rig = await VersionRig.open(test);
  const { pool } = rig.s3;
  const { namespace } = pool;
  for (const key of ['a/one', 'a/two', 'ab']) {
    for (const content of ['first', 'second']) await rig.s3.put(key, content);
  }
  await rig.unlink('a/two');
  await namespace.snapshots.create('s');
  const { entries } = await namespace.history.space(['photos'], 10);
  const sums = entries.map(({ name, liveBytes, versionBytes }) => [name, liveBytes, versionBytes]);
  test.same(sums, [
    ['a', 6, 16],
    ['ab', 6, 5],
  ]);
  test.match(await purge(pool, 'photos/a'), { files: 4 });
  const { omissions, failures } = await rollBack(pool, 's');
  test.same([omissions, failures], [['/photos/a: the path was purged from the snapshot, so it stays as it is'], []]);
  test.same(await rig.history('a/one'), ['second', 'first']);
  test.same(await rig.history('a/two'), ['(deleted)', 'second', 'first']);
  await rig.empty();
  await collect(pool);
  await namespace.snapshots.delete('present-1');
  await namespace.snapshots.released();
  test.equal(namespace.snapshots.savedBytes, 11, 'only the other key is saved');

  const mirror = await openPool(test);
  await receiveStream(mirror, await streamOf(await outgoing(pool, 's')), ['copy']);
  await checkRows(mirror.index);
  await purge(pool, 'photos');
  await namespace.snapshots.restore(named(pool, 's'), [], ['restored']);
  test.same([await pathsIn(pool, 's'), namespace.snapshots.savedBytes], [[], 0]);
});

void t.test('it names a snapshot that has the file under an earlier path', async (test) => {
  const pool = await openPool(test);
  const { namespace } = pool;
  await writeFile(namespace, await mkdir(pool, 'docs'), 'scan', pattern(100, 1));
  await namespace.snapshots.create('earlier');
  await namespace.rename(ROOT, 'docs', ROOT, 'papers', { noReplace: false, exchange: false }, root);
  await namespace.snapshots.create('later');
  test.has(await purge(pool, 'papers/scan'), { elsewhere: { files: 1, snapshot: { name: 'earlier' } } });
  test.same(await purge(pool, 'docs'), { files: 1, freedBytes: 0 });
});

void t.test('a key that cannot be a path goes with its prefix, and a search finds an older version', async (test) => {
  const rig = await VersionRig.open(test);
  const { pool } = rig.s3;
  const { history, snapshots } = pool.namespace;
  const keys = ['a//scan', `a//${'long'.repeat(100)}`, 'ab//other', 'a/old'];
  for (const key of keys) await rig.s3.put(key, 'content');
  await rig.unlink('a/old');
  await snapshots.create('s');
  const found = (top: string[]) => history.find(top, (name) => name === 'old', 5);
  const expected = [{ path: ['photos', 'a', 'old'], isPresent: false, snapshot: { name: 's' } }];
  test.match(await found([]), expected);
  test.match(await found(['photos', 'a']), expected);
  test.match(await purge(pool, 'photos/a'), { files: 3 });
  const left = await pathsIn(pool, 's');
  test.same(
    left.filter((path) => /scan|other|long$/.test(path)),
    ['/photos/.s3-keys/ab._._other'],
  );
  await rollBack(pool, 's');
  test.same(await rig.history('a//scan'), ['content']);
});

void t.test('transfers continue only from the trees that it has not changed', async (test) => {
  const pool = await openPool(test);
  const mirror = await openPool(test);
  const { namespace } = pool;
  for (const name of ['photos', 'downloads']) await writeFile(namespace, await mkdir(pool, name), 'f', pattern(9, 1));
  await namespace.snapshots.create('base');
  await receiveStream(mirror, await streamOf(await outgoing(pool, 'base')), ['all']);
  await receiveStream(mirror, await streamOf(await outgoing(pool, 'base', undefined, ['photos'])), ['photos']);
  const interrupted = await outgoing(pool, 'base');
  await purge(pool, 'downloads');
  test.equal(await codeOf(() => changesOf(interrupted)), 'EBUSY');
  await namespace.snapshots.create('next');
  await receiveStream(mirror, await streamOf(await outgoing(pool, 'next', 'base', ['photos'])), ['photos']);
  const increment = await streamOf(await outgoing(pool, 'next', 'base'));
  await test.rejects(receiveStream(mirror, increment, ['all']), { code: 'ESTALE' });

  const { purges, snapshots } = mirror.namespace;
  await test.rejects(purges.begin(['all', 'downloads'], snapshots.all()), { code: 'EROFS', message: /still has/ });
  await test.rejects(purges.begin(['all'], snapshots.all()), { code: 'EROFS', message: /holds a mirror/ });
  await namespace.unlink(await inoAt(namespace, ['photos']), 'f', root);
  await namespace.snapshots.create('deleted');
  await receiveStream(mirror, await streamOf(await outgoing(pool, 'deleted', 'next', ['photos'])), ['photos']);
  await purge(mirror, 'photos/f');
  await namespace.snapshots.create('last');
  await test.resolves(
    receiveStream(mirror, await streamOf(await outgoing(pool, 'last', 'deleted', ['photos'])), ['photos']),
  );
});

void t.test('a reader that has a purged file open never gets the bytes of a later state', async (test) => {
  const pool = await openPool(test);
  const { namespace } = pool;
  const ino = await writeFile(namespace, ROOT, 'file', pattern(SIZE, 1));
  const before = await namespace.snapshots.create('s');
  const tree = namespace.snapshots.tree(before);
  await tree.getattr(ino);
  await overwrite(pool, ino, 0, pattern(SIZE, 2));
  await purge(pool, 'file');
  test.equal(await codeOf(() => bytesOf(tree, ino)), 'ESTALE');
  test.not(named(pool, 's').slot, before.slot, 'the kernel gets new inode numbers');
  await test.rejects(namespace.snapshots.restore(before, ['file'], ['file']), { message: /the path was purged/ });
});

void t.test('a damaged row ends it as incomplete, and a damaged record still outdates the bases', async (test) => {
  const pool = await openPool(test);
  const { namespace, index } = pool;
  const ino = await writeFile(namespace, await mkdir(pool, 'top'), 'file', pattern(100, 1));
  await mkdir(pool, 'other');
  const snapshot = await namespace.snapshots.create('s');
  const stateOf = async (of: Pool) => (await outgoing(of, 's', undefined, ['other'])).transfer.target.id;
  const before = await stateOf(pool);
  const damage = (key: Buffer) => index.transact(async (tx) => tx.put(key, Buffer.of(1, 1, 99)));
  const onSurveyed = async () => void (await damage(savedRowKey(inodeKey(ino), snapshot.id)));
  const begun = await namespace.purges.begin(['top'], [snapshot], { onSurveyed });
  await test.rejects(namespace.purges.ended(begun), { code: 'EIO', message: /the purge is incomplete/ });
  test.match(namespace.purges.of(snapshot), [{ phase: 'incomplete' }]);
  await damage(purgeKey(begun.id));
  const reopened = await openPool(test, { storage: pool.storage.copy(), entries: [...pool.log.entries], epoch: 2 });
  await reopened.namespace.purges.ended(begun);
  test.match(reopened.namespace.purges.of(snapshot), [{ phase: 'incomplete', path: [] }]);
  test.not(await stateOf(reopened), before);
});
