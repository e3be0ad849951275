/** Tests that a handle opened after a file lost data gets no error for that loss, either before or after a takeover. */
import t from 'tap';
import { codeOf, O_RDONLY, O_RDWR, openPool, pattern, root, ROOT, writeFile } from '../fixture.js';
import { newTable, next, opened } from '../files/next-process.js';

for (const saves of ['fsync', 'flush'] as const) {
  t.test(`a log that somebody follows, after a store has failed: ${saves}`, async (t) => {
    const tables = [newTable(), newTable()] as const;
    const pool = await openPool(t, { unsaved: tables[0], written: tables[1] });
    const { namespace, storage } = pool;
    const ino = await writeFile(namespace, ROOT, 'log', pattern(1000, 1));
    const follower = await namespace.open(ino, O_RDONLY, root);
    const first = await namespace.open(ino, O_RDWR, root);
    storage.failStores = { count: 1, code: 'EIO' };
    await namespace.write(ino, first, 0, pattern(30_000, 2), root);
    t.equal(await codeOf(() => namespace[saves](ino, first)), 'EIO', 'it is told');
    await namespace.release(ino, first);

    // Another program, later.
    await namespace.setattr(ino, { size: 0 }, root);
    const second = await namespace.open(ino, O_RDWR, root);
    await namespace.write(ino, second, 0, pattern(500, 3), root);
    t.equal(await codeOf(() => namespace.fsync(ino, second)), 'none');

    const { namespace: after } = await next(
      t,
      pool,
      tables[0],
      [opened(ino, follower, false), opened(ino, second)],
      tables[1],
    );
    t.equal(await codeOf(() => after.read(ino, second, 0, 10)), 'none', 'all that it wrote is there');
    t.equal(await codeOf(() => after.flush(ino, second)), 'none', 'a child of it ends');
    t.equal(await codeOf(() => after.fsync(ino, second)), 'none');
    t.equal(await codeOf(() => after.fsync(ino, second)), 'none', 'again');
  });
}

t.test('an idle writer that came after the loss', async (t) => {
  const tables = [newTable(), newTable()] as const;
  const pool = await openPool(t, { unsaved: tables[0], written: tables[1] });
  const { namespace, storage } = pool;
  const ino = await writeFile(namespace, ROOT, 'log', pattern(1000, 1));
  const first = await namespace.open(ino, O_RDWR, root);
  storage.failStores = { count: 1, code: 'EIO' };
  await namespace.write(ino, first, 0, pattern(30_000, 2), root);
  await codeOf(() => namespace.flush(ino, first));
  const second = await namespace.open(ino, O_RDWR, root);
  await namespace.release(ino, first);
  const { namespace: after } = await next(t, pool, tables[0], [opened(ino, second)], tables[1]);
  t.equal(await codeOf(() => after.read(ino, second, 0, 10)), 'none');
  t.equal(await codeOf(() => after.fsync(ino, second)), 'none');
});
