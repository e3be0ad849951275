/** A restore keeps what it replaces in an undo snapshot, and replaces nothing that it cannot keep (I23). */
import t, { type Test } from 'tap';
import { must } from '../../../../src/base/assert.js';
import type { Undo } from '../../../../src/engine/namespace/api/undo.js';
import { SNAPSHOTS_MAX } from '../../../../src/engine/namespace/limits.js';
import { contentOf, O_TRUNC, O_WRONLY, openPool, type Pool, ROOT, root, writeFile } from '../../namespace/fixture.js';
import { VersionRig } from '../../objects/version-fixture.js';
import { inoAt, restore } from './restore-rig.js';

const undoSnapshots = ({ namespace }: Pool) =>
  namespace.snapshots.all().filter(({ name }) => name.startsWith('before-'));

async function read(pool: Pool, path: string): Promise<string> {
  const content = await contentOf(pool.namespace, await inoAt(pool, path));
  return content.toString();
}

async function rewrite(pool: Pool, path: string, text: string): Promise<void> {
  const { namespace } = pool;
  const ino = await inoAt(pool, path);
  const handle = await namespace.open(ino, O_WRONLY | O_TRUNC, root);
  await namespace.write(ino, handle, 0, Buffer.from(text), root);
  await namespace.flush(ino, handle);
  await namespace.release(ino, handle);
}

/** Returns a pool in which dir/a and dir/z were rewritten after the snapshot "s", and dir/gone was deleted. */
async function changedPool(test: Test): Promise<Pool> {
  const pool = await openPool(test);
  const { namespace } = pool;
  const { ino } = await namespace.mkdir(ROOT, 'dir', 0o755, root);
  for (const name of ['a', 'gone', 'same', 'z']) await writeFile(namespace, ino, name, Buffer.from('old'));
  await namespace.snapshots.create('s');
  for (const name of ['a', 'z']) await rewrite(pool, `dir/${name}`, 'newer');
  await namespace.unlink(ino, 'gone', root);
  return pool;
}

void t.test('the replaced files come back from the undo snapshot', async (test) => {
  const pool = await changedPool(test);
  let undos: readonly Undo[] = [];
  test.match(await restore(pool, '/', { onUndo: (all) => (undos = all) }), { files: 3, replaced: 2, unchanged: 1 });
  test.match(undos, [{ snapshot: /^before-restore-/, path: { length: 1, 0: 'dir' }, by: 'restore' }]);
  test.match(await restore(pool, '/'), { replaced: 0 }, 'a repetition finds its own copies');
  const [undo, other] = undoSnapshots(pool);
  test.equal(other, undefined);
  await pool.namespace.snapshots.restore(must(undo, 'the undo snapshot'), ['dir'], ['dir']);
  test.same([await read(pool, 'dir/a'), await read(pool, 'dir/z')], ['newer', 'newer']);
});

void t.test('an undo puts back what the restore has replaced, and leaves later work', async (test) => {
  const pool = await changedPool(test);
  const { namespace } = pool;
  const directory = await inoAt(pool, 'dir');
  const modeOf = async (path: string) => (await namespace.getattr(await inoAt(pool, path))).mode & 0o777;
  await namespace.setattr(directory, { mode: 0o700 }, root);
  await writeFile(namespace, directory, 'deleted later', Buffer.from('text'));
  const foreseen = await restore(pool, '/', { oldPermissions: true, dryRun: true });
  test.same([foreseen.replaced, (await restore(pool, '/', { oldPermissions: true })).replaced], [3, 3]);
  await rewrite(pool, 'dir/same', 'later work');
  await namespace.unlink(directory, 'deleted later', root);

  const undo = must(undoSnapshots(pool)[0], 'the undo snapshot');
  for (const dryRun of [true, false]) {
    const totals = await namespace.snapshots.restore(undo, [], [], { undo: true, oldPermissions: true, dryRun });
    test.match(totals, { files: 2, replaced: 3 });
  }
  test.same(
    [await read(pool, 'dir/a'), await read(pool, 'dir/same'), await modeOf('dir')],
    ['newer', 'later work', 0o700],
  );
  test.equal(await namespace.lookup(directory, 'deleted later'), undefined);
  await test.rejects(restore(pool, '/', { undo: true }), { code: 'EINVAL' }, 'no other snapshot undoes');
});

void t.test('an undo follows a renamed directory, and names the files of a removed one', async (test) => {
  const pool = await changedPool(test);
  const { namespace } = pool;
  await restore(pool, '/');
  const directory = await inoAt(pool, 'dir');
  const undo = () => namespace.snapshots.restore(must(undoSnapshots(pool)[0], 'one'), ['dir'], ['dir'], { undo: true });
  await namespace.rename(ROOT, 'dir', ROOT, 'moved', { noReplace: false, exchange: false }, root);
  await undo();
  test.same([await read(pool, 'moved/a'), await namespace.lookup(ROOT, 'dir')], ['newer', undefined]);
  for (const name of ['a', 'gone', 'same', 'z']) await namespace.unlink(directory, name, root);
  await namespace.rmdir(ROOT, 'moved', root);
  test.match(await undo(), { files: 0, failed: 2 });
});

void t.test('a permission that was given since is kept, and an open file is named', async (test) => {
  const pool = await changedPool(test);
  const ino = await inoAt(pool, 'dir/same');
  await pool.namespace.setattr(ino, { mode: 0o666 }, root);
  const handle = await pool.namespace.open(ino, O_WRONLY, root);
  const omissions: string[] = [];
  const snapshot = must(pool.namespace.snapshots.get('s'), 'the snapshot');
  const path = ['dir', 'same'];
  const totals = await pool.namespace.snapshots.restore(snapshot, path, path, {
    onOmission: ({ kind }) => omissions.push(kind),
  });
  test.same([totals.replaced, omissions], [1, ['open']]);
  await pool.namespace.release(ino, handle);
});

void t.test('a dry run gives the same counts, and changes nothing', async (test) => {
  const pool = await changedPool(test);
  await pool.namespace.idle();
  const entries = pool.log.entries.length;
  const listed: string[] = [];
  const foreseen = await restore(pool, '/', { dryRun: true, onReplaced: (path) => listed.push(path.join('/')) });
  test.equal(pool.log.entries.length, entries);
  test.same(listed, ['dir/a', 'dir/z']);
  test.same(await restore(pool, '/'), foreseen);
});

void t.test('the rules for overwriting', async (test) => {
  const pool = await changedPool(test);
  test.match(await restore(pool, 'dir', { overwrite: 'never' }), { files: 1, replaced: 0, skipped: 2 });
  test.same(undoSnapshots(pool), []);
  const mtime = { seconds: 1, nanoseconds: 0 };
  await pool.namespace.setattr(await inoAt(pool, 'dir/z'), { mtime }, root);
  test.match(await restore(pool, 'dir', { overwrite: 'if-newer' }), { replaced: 1 });
  test.same([await read(pool, 'dir/a'), await read(pool, 'dir/z')], ['newer', 'old']);
});

void t.test('the files of a private directory stay private in one that keeps its permissions', async (test) => {
  const pool = await openPool(test);
  const { namespace } = pool;
  for (const [name, mode] of [['secret', 0o700] as const, ['open', 0o755] as const]) {
    const { ino } = await namespace.mkdir(ROOT, name, mode, root);
    await writeFile(namespace, ino, `of-${name}`, Buffer.from('text'));
  }
  await namespace.snapshots.create('s');
  await restore(pool, 'secret', { to: 'open', overwrite: 'never' });
  const modeOf = async (path: string) => (await namespace.getattr(await inoAt(pool, path))).mode & 0o777;
  test.same([await modeOf('open'), await modeOf('open/of-secret')], [0o755, 0o600]);
});

void t.test('a file in an excluded directory stays', async (test) => {
  const pool = await changedPool(test);
  await pool.namespace.snapshots.exclusions.set(['dir'], true);
  const outcome = { files: 1, replaced: 0, failed: 2, reasons: /excluded from snapshots/ };
  test.match(await restore(pool, '/', { dryRun: true }), outcome);
  test.match(await restore(pool, '/'), outcome);
  test.equal(await read(pool, 'dir/a'), 'newer');
  test.same(undoSnapshots(pool), []);
});

void t.test('at the limit of snapshots, only the missing files come back', async (test) => {
  const pool = await changedPool(test);
  const { snapshots } = pool.namespace;
  while (snapshots.all().length < SNAPSHOTS_MAX) await snapshots.create(`n${snapshots.all().length}`);
  const reasons: string[] = [];
  const onFailure = (_: unknown, reason: string) => reasons.push(reason);
  const result = await snapshots.restore(must(snapshots.get('s'), 'it exists'), [], [], { onFailure });
  test.match(result, { files: 1, replaced: 0, failed: 2 });
  test.match(reasons, [/no snapshot can be taken.*at most/]);
  test.equal(await read(pool, 'dir/a'), 'newer');
});

void t.test('a lock that refuses the only replacement leaves no undo snapshot', async (test) => {
  const pool = await changedPool(test);
  await pool.namespace.locker.set(await inoAt(pool, 'dir/a'), undefined, { immutable: true });
  await test.rejects(restore(pool, 'dir/a'), { code: 'EPERM' });
  test.same(undoSnapshots(pool), []);
});

void t.test('a file that is written after the undo snapshot stays', async (test) => {
  const pool = await changedPool(test);
  pool.namespace.snapshots.onChange = () => rewrite(pool, 'dir/z', 'newest');
  test.match(await restore(pool, 'dir'), { replaced: 1, failed: 1, reasons: /written during the restore/ });
  test.equal(await read(pool, 'dir/z'), 'newest');
});

void t.test('after a crash at any point, the newer content is in the pool or in the undo snapshot', async (test) => {
  const pool = await changedPool(test);
  await pool.namespace.idle();
  const start = pool.log.entries.length;
  await restore(pool, '/');
  for (let end = start; end <= pool.log.entries.length; end++) {
    const next = await openPool(test, { entries: pool.log.entries.slice(0, end), storage: pool.storage, epoch: 2 });
    for (const undo of undoSnapshots(next)) await next.namespace.snapshots.restore(undo, [], []);
    test.same([await read(next, 'dir/a'), await read(next, 'dir/z')], ['newer', 'newer']);
  }
});

void t.test('with versioning suspended, an older null version is kept too', async (test) => {
  const rig = await VersionRig.open(test);
  const { namespace, store, bucket } = rig;
  await rig.write('key', 'first');
  await namespace.snapshots.create('s');
  await store.buckets.setVersioning(bucket, { state: 'suspended' });
  await rig.write('key', 'null');
  await store.buckets.setVersioning(bucket, { state: 'enabled' });
  await rig.unlink('key');
  await store.buckets.setVersioning(bucket, { state: 'suspended' });
  const before = await rig.history('key');

  let undos: readonly Undo[] = [];
  test.match(await restore(rig.s3.pool, `${bucket.name}/key`, { onUndo: (all) => (undos = all) }), { replaced: 1 });
  const { snapshot, path, by } = must(undos[0], 'the way back');
  test.equal(by, 'rollback');
  await namespace.rollbacks.run(must(namespace.snapshots.get(snapshot), snapshot), path, { presentName: 'present' });
  test.same(await rig.history('key'), before);
});
