/** Tests snapshots where they meet quotas, a full pool, open files, reserved names and the bounds of a step. */
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { when } from '../../../../src/base/async/awaitable.js';
import { CHANGE_STEP_ROWS } from '../../../../src/base/limits.js';
import { findUnsavedRanges } from '../../../../src/engine/namespace/content/saved-ranges.js';
import { SavedState } from '../../../../src/engine/history/snapshots/saved-state.js';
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
  writeFile,
} from '../../namespace/fixture.js';
import { BucketRig } from '../../objects/fixture.js';
import { bytesOf, readLive, readSnapshot } from './trees.js';

const KiB = 1024;

void t.test('a restore reports the files that exceed a quota, and continues', async (test) => {
  const { namespace, index } = await openPool(test);
  const { ino: folder } = await namespace.mkdir(ROOT, 'a', 0o755, root);
  await writeFile(namespace, folder, 'large', pattern(100_000, 1));
  await writeFile(namespace, ROOT, 'z', pattern(10, 1));
  const snapshot = await namespace.snapshots.create('one');
  await namespace.unlink(folder, 'large', root);
  await namespace.unlink(ROOT, 'z', root);
  await namespace.quotas.set(folder, { bytesMax: 1000 });
  const failed: string[] = [];
  await namespace.snapshots.restore(snapshot, [], [], { onFailure: (path) => failed.push(path.join('/')) });
  test.same(failed, ['a/large']);
  test.same([...(await readLive(namespace)).keys()], ['', '/a', '/z']);
  await checkRows(index);
});

void t.test('a restore works on a pool that overwrites have filled, as long as the index can grow', async (test) => {
  const pool = await openPool(test);
  const { namespace, storage } = pool;
  const data = pattern(128 * KiB, 1);
  await writeFile(namespace, ROOT, 'file', data);
  const snapshot = await namespace.snapshots.create('one');
  await namespace.unlink(ROOT, 'file', root);
  await writeFile(namespace, ROOT, 'file', pattern(128 * KiB, 2));
  storage.capacityBytes = storage.usedBytes;
  await namespace.space.refresh(true);
  await namespace.snapshots.restore(snapshot, [], []);
  test.same(await contentOf(namespace, must(await namespace.lookup(ROOT, 'file'), 'it is restored').ino), data);
  storage.indexRoom = 0;
  await namespace.space.refresh(true);
  test.equal(await codeOf(() => namespace.snapshots.restore(snapshot, ['file'], ['copy'])), 'ENOSPC');
});

void t.test('what each snapshot frees is counted without reading the history of a file for each', async (test) => {
  const COUNT = 100;
  const { namespace, index } = await openPool(test);
  const ino = await writeFile(namespace, ROOT, 'file', pattern(100, 0));
  for (let at = 0; at < COUNT; at++) {
    await namespace.snapshots.create(`s${at}`);
    const handle = await namespace.open(ino, O_RDWR, root);
    await namespace.write(ino, handle, 0, pattern(101 + at, at), root);
    await namespace.flush(ino, handle);
    await namespace.release(ino, handle);
  }
  namespace.metadataStore.snapshots.forgetViewers();
  const scan = index.scan.bind(index);
  let rowsRead = 0;
  index.scan = (range) =>
    when(scan(range), (rows) => {
      rowsRead += rows.length;
      return rows;
    });
  const freed: number[] = [];
  for (const snapshot of namespace.snapshots.all()) freed.push(await namespace.snapshots.freedBytes(snapshot));
  test.same(
    freed,
    Array.from({ length: COUNT }, (_, at) => 100 + at),
  );
  test.ok(rowsRead >= COUNT && rowsRead < 10 * COUNT, `${rowsRead} rows`);
});

void t.test('a change under a snapshot waits for room in the index, and fails only if none comes', async (test) => {
  const { namespace, storage } = await openPool(test);
  await writeFile(namespace, ROOT, 'file', pattern(100, 1));
  await namespace.snapshots.create('one');
  storage.indexRoom = 0;
  await namespace.space.refresh(true);
  test.equal(await codeOf(() => namespace.unlink(ROOT, 'file', root)), 'ENOSPC');
  namespace.space.keptReclaimer = async () => {
    storage.indexRoom = Infinity;
    return true;
  };
  await namespace.unlink(ROOT, 'file', root);
  test.equal(await namespace.lookup(ROOT, 'file'), undefined);
});

void t.test("a restore into the root does not hide the mount's own directory", async (test) => {
  const { namespace } = await openPool(test);
  const { ino: folder } = await namespace.mkdir(ROOT, 'folder', 0o755, root);
  await namespace.mkdir(folder, '.ostraka', 0o755, root);
  test.match(await namespace.snapshots.restore(await namespace.snapshots.create('one'), ['folder'], []), {
    files: 0,
    failed: 1,
  });
  test.equal(await namespace.metadataStore.dirent(ROOT, '.ostraka'), undefined);
});

void t.test('a restore sees what the kernel has not written back yet', async (test) => {
  const { namespace } = await openPool(test);
  const data = pattern(100, 1);
  const ino = await writeFile(namespace, ROOT, 'file', data);
  const snapshot = await namespace.snapshots.create('one');
  const handle = await namespace.open(ino, O_RDWR, root);
  test.match(
    await namespace.snapshots.restore(snapshot, [], []),
    { unchanged: 1 },
    'an open file that is unchanged stays',
  );
  namespace.objects.changes.flushKernel = async (file) =>
    void (await namespace.write(file, handle, 0, pattern(10, 2), root));
  test.match(await namespace.snapshots.restore(snapshot, [], []), { files: 1 });
  await namespace.release(ino, handle);
  test.same(await contentOf(namespace, must(await namespace.lookup(ROOT, 'file'), 'it is restored').ino), data);
});

void t.test('S3 removes a key whose directories have large extended attributes', async (test) => {
  const rig = await BucketRig.open(test);
  const { namespace } = rig.pool;
  await rig.put(`${'d/'.repeat(20)}key`);
  for (let depth = 1; depth <= 20; depth++) {
    await namespace.setxattr(
      await rig.existing('d/'.repeat(depth).slice(0, -1)),
      'user.a',
      pattern(64 * KiB, depth),
      0,
      root,
    );
  }
  await namespace.snapshots.create('one');
  const before = await readLive(namespace);
  await rig.store.delete(rig.bucket, `${'d/'.repeat(20)}key`, {});
  test.equal(await rig.ino('d'), undefined);
  await collect(rig.pool);
  test.same(await readSnapshot(namespace, 'one'), before);
  await checkRows(rig.pool.index);
});

void t.test('a read through the saved ranges of many snapshots yields', async (test) => {
  const { namespace, index } = await openPool(test);
  const ino = await writeFile(namespace, ROOT, 'file', pattern(100, 1));
  const oldest = await namespace.snapshots.create('oldest');
  const handle = await namespace.open(ino, O_RDWR, root);
  for (let at = 0; at < 130; at++) {
    await namespace.snapshots.create(`${at}`);
    await namespace.write(ino, handle, 0, Buffer.of(at), root);
    await namespace.flush(ino, handle);
  }
  await namespace.release(ino, handle);
  let yields = 0;
  await new SavedState(index, oldest, { yield: async () => void yields++ }).extents(
    { ino, generation: 0 },
    { start: 0, end: 100 },
  );
  test.equal(yields, 2);
});

void t.test('the gaps between the ranges of snapshots that are being deleted are saved in steps', async (test) => {
  const pool = await openPool(test);
  const { namespace, index } = pool;
  const { metadataStore, snapshots } = namespace;
  const count = 4;
  const ranges = 100;
  const data = pattern(2 * count * ranges, 1);
  const ino = await writeFile(namespace, ROOT, 'file', data);
  const oldest = await snapshots.create('oldest');
  const handle = await namespace.open(ino, O_RDWR, root);
  for (let at = 0; at < count; at++) {
    await snapshots.create(`${at}`);
    for (let range = 0; range < ranges; range++) {
      await namespace.write(ino, handle, 2 * (range * count + at), Buffer.of(0), root);
    }
    await namespace.flush(ino, handle);
  }
  // This marks them without starting their release.
  for (const snapshot of snapshots.all().slice(1)) {
    metadataStore.snapshots.set(snapshot.id, { ...snapshot, deleted: true });
  }
  await namespace.release(ino, handle);
  const { spans } = await findUnsavedRanges(
    index,
    metadataStore.snapshots,
    { ino, generation: 0 },
    { start: 0, end: data.length },
  );
  test.equal(spans.length, CHANGE_STEP_ROWS);
  await namespace.unlink(ROOT, 'file', root);
  await collect(pool);
  test.same(await bytesOf(snapshots.tree(oldest), ino), data);
});
