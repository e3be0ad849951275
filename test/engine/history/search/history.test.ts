/** Tests the space of a path, the versions of a file and the search for a name, and what they cost. */
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { countScanned, O_RDWR, openPool, pattern, ROOT, root, writeFile } from '../../namespace/fixture.js';

const plainly = { noReplace: false, exchange: false };

void t.test('history counts where the file was, a hard link once, and what has no path apart', async (test) => {
  const { namespace } = await openPool(test);
  const { history, snapshots } = namespace;
  const mkdir = async (name: string) => (await namespace.mkdir(ROOT, name, 0o755, root)).ino;
  const small = await mkdir('small');
  const old = await mkdir('old');
  const links = await mkdir('links');
  await writeFile(namespace, small, 'file', pattern(10, 1));
  await writeFile(namespace, old, 'file', pattern(5000, 2));
  for (const [name, bytes] of Object.entries({ kept: 300, deleted: 700 })) {
    await namespace.link(await writeFile(namespace, links, name, pattern(bytes, 3)), links, `${name} too`, root);
  }
  await snapshots.create('s');
  await namespace.unlink(old, 'file', root);
  await namespace.rmdir(ROOT, 'old', root);
  for (const name of ['deleted', 'deleted too']) await namespace.unlink(links, name, root);
  const open = await writeFile(namespace, ROOT, 'open', pattern(77, 4));
  const handle = await namespace.open(open, O_RDWR, root);
  await namespace.unlink(ROOT, 'open', root);

  test.match(await history.space([], 2), {
    total: { files: 2, liveBytes: 310, snapshotBytes: 5700 },
    entries: [
      { name: 'old', isPresent: false, isDirectory: true, liveBytes: 0, snapshotBytes: 5000 },
      { name: 'links', isPresent: true, files: 1, liveBytes: 300, snapshotBytes: 700 },
    ],
    rest: { entries: 1, liveBytes: 10 },
    unnamed: { liveBytes: 77, snapshotBytes: 0 },
  });
  test.match(await history.space(['old', 'file'], 2), { total: { snapshotBytes: 5000 }, entries: { length: 0 } });
  await test.rejects(history.space(['absent'], 2), { code: 'ENOENT' });
  await test.rejects(history.space(['x'.repeat(5000)], 2), { code: 'ENAMETOOLONG' });
  await namespace.release(open, handle);
});

void t.test(
  'a version is a content: neither a new mode nor a restore makes one, and a kept time hides none',
  async (test) => {
    const pool = await openPool(test);
    const { namespace } = pool;
    const { history, snapshots } = namespace;
    const ino = await writeFile(namespace, ROOT, 'notes', pattern(100, 1));
    for (let at = 0; at < 500; at++) await namespace.symlink(ROOT, `link${at}`, Buffer.from('x'), root);
    await snapshots.create('first');
    await namespace.setattr(ino, { mode: 0o600 }, root);
    await snapshots.create('private');
    const { mtime } = await namespace.getattr(ino);
    const handle = await namespace.open(ino, O_RDWR, root);
    await namespace.write(ino, handle, 0, pattern(100, 2), root);
    await namespace.flush(ino, handle);
    await namespace.release(ino, handle);
    await namespace.setattr(ino, { mtime }, root);
    await snapshots.create('overwritten');
    await namespace.rename(ROOT, 'notes', ROOT, 'renamed', plainly, root);
    await snapshots.create('absent');
    const listed = async () => {
      const versions = await history.versions(['notes']);
      return versions.map((version) => [version.isPresent, ...version.snapshots.map(({ name }) => name)]);
    };
    const scanned = countScanned(pool.working);
    test.same(await listed(), [
      [false, 'first', 'private'],
      [false, 'overwritten'],
    ]);
    test.ok(scanned.rows < 40, `${scanned.rows} rows were scanned`);
    await snapshots.restore(must(snapshots.get('first'), 'it exists'), ['notes'], ['notes']);
    test.same(await listed(), [
      [true, 'first', 'private'],
      [false, 'overwritten'],
    ]);
    await test.rejects(history.versions([]), { code: 'EISDIR' });
    test.match(await history.find([], (name) => name.includes('n') && !name.startsWith('link'), 5), [
      { path: ['notes'], isPresent: true, snapshot: { name: 'overwritten' } },
      { path: ['renamed'], isPresent: true, snapshot: { name: 'absent' } },
    ]);
  },
);
