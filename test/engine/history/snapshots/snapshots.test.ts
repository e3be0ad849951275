/** Tests what snapshots cost and hold, their limits, and the changes that are too large to save in one transaction. */
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { systemClock } from '../../../../src/base/async/clock.js';
import { changedInode } from '../../../../src/metadata/index/schema/inode-row.js';
import type { Difference, SnapshotTree } from '../../../../src/engine/namespace/api/snapshots.js';
import { checkRows } from '../../namespace/check.js';
import {
  codeOf,
  collect,
  contentOf,
  countScanned,
  O_RDWR,
  openPool,
  pattern,
  ROOT,
  root,
  rowsByTable,
  until,
  writeFile,
  type Pool,
} from '../../namespace/fixture.js';
import { MemoryStorage } from '../../namespace/memory-storage.js';
import { BucketRig } from '../../objects/fixture.js';
import { asCopied, bytesOf, readLive, readSnapshot } from './trees.js';

const KiB = 1024;

/** Writes pieces of a file, each with a commit of its own. */
async function write({ namespace }: Pool, ino: number, pieces: [offset: number, data: Buffer][]): Promise<void> {
  const handle = await namespace.open(ino, O_RDWR, root);
  for (const [offset, data] of pieces) {
    await namespace.write(ino, handle, offset, data, root);
    await namespace.flush(ino, handle);
  }
  await namespace.release(ino, handle);
}

async function partOf(tree: SnapshotTree, ino: number, offset: number, bytes: number): Promise<Buffer> {
  const read = await tree.read(ino, offset, bytes);
  const part = Buffer.concat(read.pieces);
  read.release();
  return part;
}

async function remove(pool: Pool, name: string): Promise<void> {
  await pool.namespace.snapshots.delete(name);
  await pool.namespace.snapshots.released();
  await collect(pool);
}

async function lines(differences: AsyncIterable<Difference>): Promise<string[]> {
  const found: string[] = [];
  for await (const { change, path, from } of differences) {
    found.push(`${change} ${from ? `${from.join('/')} ` : ''}${path.join('/')}`);
  }
  return found.sort();
}

const inlineBytes = async ({ index }: Pool): Promise<number> =>
  ((await rowsByTable(index)).get('e') ?? []).reduce(
    (sum, { value }) => sum + (value.length > 100 ? value.length : 0),
    0,
  );

void t.test('taking a snapshot and a diff do not depend on what the pool holds', async (test) => {
  const { namespace, working } = await openPool(test);
  const { ino: folder } = await namespace.mkdir(ROOT, 'folder', 0o755, root);
  for (let at = 0; at < 1000; at++) await namespace.mknod(folder, `${at}`, 0o644, 0, root);
  const scanned = countScanned(working);
  const snapshot = await namespace.snapshots.create('one');
  test.equal(scanned.rows, 0);
  await namespace.unlink(folder, '1', root);
  await namespace.rename(folder, '2', ROOT, 'two', { noReplace: false, exchange: false }, root);
  await namespace.setattr(must(await namespace.lookup(folder, '999'), 'it exists').ino, { mode: 0o600 }, root);
  await writeFile(namespace, folder, 'new', pattern(10, 1));
  await namespace.rename(folder, 'new', folder, '3', { noReplace: false, exchange: false }, root);
  await namespace.rename(ROOT, 'folder', ROOT, 'moved', { noReplace: false, exchange: false }, root);
  const view = working.view.bind(working);
  working.view = () => {
    const opened = view();
    countScanned(opened, scanned);
    return opened;
  };
  scanned.rows = 0;
  const wanted = [
    'changed moved/3',
    'changed moved/999',
    'removed folder/1',
    'renamed folder moved',
    'renamed folder/2 two',
  ];
  test.same(await lines(namespace.snapshots.diff(snapshot, undefined)), wanted);
  test.ok(scanned.rows > 0 && scanned.rows < 100, `${scanned.rows} rows were scanned`);
});

void t.test('a diff finds the names of inodes of format version 1', async (test) => {
  const pool = await openPool(test);
  const { namespace } = pool;
  const { ino: folder } = await namespace.mkdir(ROOT, 'folder', 0o755, root);
  const ino = await writeFile(namespace, folder, 'file', pattern(10, 1));
  await namespace.metadataStore.change(async (change) => {
    change.putInode(changedInode(must(await change.inode(folder), 'folder'), { cookie: 0 }));
    change.putInode(changedInode(must(await change.inode(ino), 'file'), { parent: 0, cookie: 0 }));
  });
  const snapshot = await namespace.snapshots.create('one');
  const { mtime } = await namespace.getattr(ino);
  await write(pool, ino, [[0, pattern(10, 2)]]);
  await namespace.setattr(ino, { mtime }, root);
  test.same(
    await lines(namespace.snapshots.diff(snapshot, undefined)),
    ['changed folder/file'],
    'although size and time are the same',
  );
});

void t.test('megabytes of inline data and attributes are saved in steps, and packed', async (test) => {
  const storage = new MemoryStorage(8192 * KiB, 128 * KiB);
  // While disks are offline, nothing is packed.
  storage.lacking = true;
  const pool = await openPool(test, { storage, settings: { writeBackBytesMax: 32 << 20 } });
  const { namespace } = pool;
  const pieces = Array.from({ length: 16 }, (_, at): [number, Buffer] => [at * 120 * KiB, pattern(120 * KiB, at)]);
  const [removed = 0, cut = 0, overwritten = 0] = await Promise.all(
    ['removed', 'cut', 'overwritten'].map((name) => writeFile(namespace, ROOT, name, Buffer.alloc(0))),
  );
  for (const ino of [removed, cut, overwritten]) await write(pool, ino, pieces);
  for (let at = 0; at < 28; at++) await namespace.setxattr(removed, `user.${at}`, pattern(64 * KiB, at), 0, root);
  await namespace.snapshots.create('older');
  await namespace.snapshots.create('newer');
  const before = await readLive(namespace);

  await namespace.unlink(ROOT, 'removed', root);
  await namespace.setattr(cut, { size: 5 }, root);
  await write(pool, overwritten, [[0, pattern(1900 * KiB, 99)]]);
  test.equal((await namespace.getattr(cut)).size, 5);
  await checkRows(pool.index);
  test.same(await readSnapshot(namespace, 'newer'), before);
  await collect(pool);
  await remove(pool, 'newer');
  test.same(await readSnapshot(namespace, 'older'), before);

  storage.lacking = false;
  test.ok((await inlineBytes(pool)) > 5000 * KiB);
  await namespace.packer.packAll();
  test.ok((await inlineBytes(pool)) < 128 * KiB, 'the saved data has left the index');
  test.same(await readSnapshot(namespace, 'older'), before);
  await namespace.snapshots.restore(must(namespace.snapshots.get('older'), 'older'), [], []);
  test.same(asCopied(await readLive(namespace)), asCopied(before));
  await checkRows(pool.index);
});

void t.test('packing and appending save no data', async (test) => {
  const pool = await openPool(test);
  const { namespace } = pool;
  const ino = await writeFile(namespace, ROOT, 'log', pattern(1000, 0));
  await write(
    pool,
    ino,
    Array.from({ length: 20 }, (_, at) => [1000 * (at + 1), pattern(1000, at)]),
  );
  await namespace.snapshots.create('one');
  const before = await readLive(namespace);
  await write(pool, ino, [[21_000, pattern(1000, 1)]]);
  await namespace.packer.packAll();
  test.equal(await inlineBytes(pool), 0);
  test.equal(namespace.snapshots.savedBytes, 0);
  test.same(await readSnapshot(namespace, 'one'), before);
});

void t.test(
  'a reader that has cached extents follows a repack, and fails once the snapshot is deleted',
  async (test) => {
    const pool = await openPool(test);
    const { namespace } = pool;
    const content = pattern(2000, 1);
    // A smaller pack would take no more space than the file alone.
    const others = Array.from({ length: 24 }, (_, number) => `other ${number}`);
    const ino = await writeFile(namespace, ROOT, 'file', content);
    for (const name of others) await writeFile(namespace, ROOT, name, pattern(2000, 2));
    await namespace.packer.packAll();
    for (const name of others) await namespace.unlink(ROOT, name, root);
    const tree = namespace.snapshots.tree(await namespace.snapshots.create('one'));
    test.same(await partOf(tree, ino, 100, 50), content.subarray(100, 150));
    await write(pool, ino, [[0, pattern(300, 3)]]);
    test.ok((await namespace.packer.repackAll()).sparsePacks > 0);
    await collect(pool);
    test.same(await partOf(tree, ino, 200, 1000), content.subarray(200, 1200));
    await namespace.snapshots.delete('one');
    test.same(
      [await codeOf(() => tree.getattr(ino)), await codeOf(() => tree.read(ino, 200, 10))],
      ['ESTALE', 'ESTALE'],
    );
  },
);

void t.test('random reads of a fragmented file with holes return the bytes of the snapshot', async (test) => {
  const pool = await openPool(test);
  const { namespace } = pool;
  const ino = await writeFile(namespace, ROOT, 'file', Buffer.alloc(0));
  const pieces = (step: number): [number, Buffer][] =>
    Array.from({ length: 80 }, (_, at) => [step * at, pattern(20, step + at)]);
  await write(pool, ino, pieces(30));
  const content = await contentOf(namespace, ino);
  const tree = namespace.snapshots.tree(await namespace.snapshots.create('one'));
  for (const step of [70, 45]) {
    await write(pool, ino, pieces(step).slice(0, 30));
    const offsets = Array.from({ length: 40 }, (_, at) => (2000 + at * step * 13) % 2500);
    test.same(
      await Promise.all(offsets.map((at) => partOf(tree, ino, at, step))),
      offsets.map((at) => content.subarray(at, at + step)),
    );
  }
});

void t.test('what a deleted later snapshot has left is not saved again, also after a restart', async (test) => {
  const first = await openPool(test);
  const ino = await writeFile(first.namespace, ROOT, 'file', pattern(100, 1));
  await first.namespace.snapshots.create('older');
  const before = await readLive(first.namespace);
  await first.namespace.snapshots.create('newer');
  await first.namespace.setattr(ino, { mode: 0o600 }, root);
  await remove(first, 'newer');
  const { namespace, index } = await openPool(test, { entries: first.log.entries, storage: first.storage });
  await namespace.unlink(ROOT, 'file', root);
  test.same(await readSnapshot(namespace, 'older'), before);
  await checkRows(index);
});

void t.test('a snapshot taken during a long truncation leaves the older one intact', async (test) => {
  const pool = await openPool(test);
  const { namespace } = pool;
  const ino = await writeFile(namespace, ROOT, 'file', Buffer.alloc(0));
  await write(
    pool,
    ino,
    Array.from({ length: 1500 }, (_, at) => [2 * at, Buffer.of(1 + (at % 255))]),
  );
  const older = await namespace.snapshots.create('older');
  const before = await bytesOf(namespace.snapshots.tree(older), ino);
  const handle = await namespace.open(ino, O_RDWR, root);
  await namespace.setattr(ino, { size: 1 }, root, handle);
  const cutting = namespace.flush(ino, handle);
  await systemClock.yield();
  const during = await namespace.snapshots.create('during');
  test.ok((await namespace.snapshots.tree(during).getattr(ino)).blocks > 1, 'the truncation had not ended');
  await cutting;
  await namespace.release(ino, handle);
  await write(pool, ino, [[0, pattern(3000, 1)]]);
  test.same(await bytesOf(namespace.snapshots.tree(during), ino), before.subarray(0, 1));
  await remove(pool, 'during');
  test.same(await bytesOf(namespace.snapshots.tree(older), ino), before);
});

void t.test('the space that each snapshot holds is what its deletion frees, also on a full pool', async (test) => {
  const pool = await openPool(test);
  const { namespace, storage } = pool;
  const { snapshots } = namespace;
  const add = (name: string, blobs: number) => writeFile(namespace, ROOT, name, pattern(blobs * 64 * KiB, blobs));
  await add('both', 1);
  await add('first', 2);
  await add('restored', 3);
  const first = await snapshots.create('first');
  await namespace.unlink(ROOT, 'first', root);
  await add('second', 4);
  const second = await snapshots.create('second');
  await add('neither', 5);
  for (const name of ['both', 'second', 'neither', 'restored']) await namespace.unlink(ROOT, name, root);
  await snapshots.restore(first, ['restored'], ['restored']);
  await collect(pool);
  test.equal(storage.usedBytes, 10 * 64 * KiB, 'a file that no snapshot shows is freed, and a restore takes no space');
  test.equal(snapshots.savedBytes, 10 * 64 * KiB);
  test.same([await snapshots.freedBytes(first), await snapshots.freedBytes(second)], [2 * 64 * KiB, 4 * 64 * KiB]);

  await add('young', 1);
  storage.capacityBytes = storage.usedBytes;
  storage.indexRoom = 0;
  await namespace.space.refresh(true);
  test.equal(await codeOf(() => snapshots.create('third')), 'ENOSPC');
  await namespace.unlink(ROOT, 'young', root);
  await remove(pool, 'second');
  test.equal(storage.usedBytes, 6 * 64 * KiB);
  test.equal(await snapshots.freedBytes(first), 3 * 64 * KiB);
  await remove(pool, 'first');
  test.equal(storage.usedBytes, 3 * 64 * KiB);
});

void t.test('deleting a snapshot frees the overwritten part of a blob', async (test) => {
  const pool = await openPool(test, { storage: new MemoryStorage(512 * KiB) });
  const { snapshots } = pool.namespace;
  const ino = await writeFile(pool.namespace, ROOT, 'image', pattern(512 * KiB, 1));
  const snapshot = await snapshots.create('before');
  await write(pool, ino, [[128 * KiB, pattern(128 * KiB, 2)]]);
  await pool.namespace.repacker.measureAll(async () => undefined);
  test.equal(await snapshots.freedBytes(snapshot), 128 * KiB);
});

void t.test('names, holds and slots', async (test) => {
  let aheadSeconds = 0;
  const clock = { ...systemClock, now: () => ({ seconds: systemClock.now().seconds + aheadSeconds, nanoseconds: 0 }) };
  const pool = await openPool(test, { clock });
  const { snapshots } = pool.namespace;
  for (const name of ['', '.', '..', 'a/b', '-x', 'a\nb', ' a', 'é'.repeat(128)]) {
    test.equal(await codeOf(() => snapshots.create(name)), 'EINVAL');
  }
  const snapshot = await snapshots.create('before the upgrade');
  test.equal(await codeOf(() => snapshots.create(snapshot.name)), 'EEXIST');
  const until = clock.now().seconds + 3600;
  await snapshots.hold(snapshot.name, until);
  const next = (await openPool(test, { clock, entries: pool.log.entries, epoch: 2 })).namespace.snapshots;
  test.equal(await codeOf(() => next.hold(snapshot.name, until - 1)), 'EPERM');
  test.equal(await codeOf(() => next.delete(snapshot.name)), 'EPERM');
  aheadSeconds = 3601;
  await next.delete(snapshot.name);
  test.equal(await codeOf(() => next.tree(snapshot).getattr(ROOT)), 'ESTALE');
  test.not((await next.create(snapshot.name)).slot, snapshot.slot, 'the name is free at once, the slot is not');
});

void t.test('a restore replaces what differs, keeps what is new, and reports what is in the way', async (test) => {
  const pool = await openPool(test);
  const { namespace } = pool;
  const inos: Record<string, number> = {};
  for (const name of ['same', 'changed', 'blocked']) {
    inos[name] = await writeFile(namespace, ROOT, name, pattern(5000, name.length));
  }
  await namespace.link(must(inos.same, 'same'), ROOT, 'link', root);
  const snapshot = await namespace.snapshots.create('one');
  const before = await readLive(namespace);
  await write(pool, must(inos.changed, 'changed'), [[0, pattern(10, 0)]]);
  for (const name of ['link', 'blocked']) await namespace.unlink(ROOT, name, root);
  await namespace.mkdir(ROOT, 'blocked', 0o755, root);
  await writeFile(namespace, ROOT, 'new', pattern(10, 0));

  const failed: string[] = [];
  const result = await namespace.snapshots.restore(snapshot, [], [], {
    onFailure: (path) => failed.push(path.join('/')),
  });
  test.same(result, {
    files: 1,
    bytes: 5000,
    unchanged: 1,
    replaced: 1,
    skipped: 0,
    failed: 1,
    versions: 0,
    omitted: 0,
  });
  test.same(failed, ['blocked']);
  const after = await readLive(namespace);
  test.same([...after.keys()].sort(), ['', '/blocked', '/changed', '/link', '/new', '/same']);
  test.equal(after.get('/changed')?.content, before.get('/changed')?.content);
  test.same([after.get('/same')?.attributes.ino, after.get('/link')?.attributes.ino], [inos.same, inos.same]);
  test.equal(await codeOf(() => namespace.snapshots.restore(snapshot, ['new'], ['new'])), 'ENOENT');
  await namespace.snapshots.restore(snapshot, ['blocked'], ['made', 'here']);
  test.equal((await readLive(namespace)).get('/made/here')?.content, before.get('/blocked')?.content);
  await checkRows(pool.index);
});

void t.test(
  'when the index cannot grow, a file that a snapshot shows stays until the snapshot is deleted',
  async (test) => {
    const pool = await openPool(test);
    const { namespace, storage } = pool;
    const ino = await writeFile(namespace, ROOT, 'file', pattern(100_000, 1));
    await namespace.snapshots.create('one');
    storage.indexRoom = 0;
    await namespace.space.refresh(true);
    test.equal(await codeOf(() => namespace.unlink(ROOT, 'file', root)), 'ENOSPC');
    test.equal(await codeOf(() => namespace.setattr(ino, { mode: 0o600 }, root)), 'ENOSPC');
    await remove(pool, 'one');
    await namespace.unlink(ROOT, 'file', root);
    await collect(pool);
    test.equal(storage.usedBytes, 0);
  },
);

void t.test(
  'a restore into a versioned bucket keeps the version that it replaces, and leaves locked files alone',
  async (test) => {
    const rig = await BucketRig.open(test);
    const { namespace } = rig.pool;
    const lock = { retention: undefined, legalHold: true };
    await rig.put('key', 'first');
    await rig.put('locked', 'first');
    await namespace.link(await rig.existing('key'), rig.bucket.directory, 'link', root);
    const snapshot = await namespace.snapshots.create('one');
    await namespace.unlink(rig.bucket.directory, 'link', root);
    await rig.store.buckets.setVersioning(rig.bucket, { state: 'enabled', objectLock: true });
    await rig.put('key', 'second');
    await rig.put('locked', 'second', { lock });
    test.match(await namespace.snapshots.restore(snapshot, [], []), { files: 2, failed: 1 });
    test.same((await Promise.all(['key', 'link', 'locked'].map((key) => rig.get(key)))).map(String), [
      'first',
      'first',
      'second',
    ]);
    test.equal((await rowsByTable(rig.pool.index)).get('V')?.length, 3);
    await checkRows(rig.pool.index);
  },
);

void t.test('a file with many saved ranges changes while they move to the older snapshot', async (test) => {
  const pool = await openPool(test);
  const { namespace } = pool;
  const { snapshots } = namespace;
  const content = pattern(5000, 1);
  const ino = await writeFile(namespace, ROOT, 'file', content);
  const older = await snapshots.create('older');
  await snapshots.create('newer');
  await write(
    pool,
    ino,
    Array.from({ length: 2000 }, (_, at) => [2 * at, Buffer.of(0)]),
  );
  const deleted = snapshots.delete('newer');
  await until(() => snapshots.deleting > 0);
  await write(pool, ino, [[3990, pattern(20, 2)]]);
  test.equal(snapshots.deleting, 1, 'the last ranges had not moved yet');
  await deleted;
  await snapshots.released();
  test.same(await bytesOf(snapshots.tree(older), ino), content);
  // Each step of this truncation must get past the ranges that are already saved.
  await namespace.setattr(ino, { size: 1 }, root);
  test.same(await bytesOf(snapshots.tree(older), ino), content);
});
