/**
 * Tests `/.ostraka` over a namespace that already has an entry of that name, as older pools may. That entry takes
 * precedence and can be renamed.
 */
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { ControlDirectory, type ControlFile } from '../../../../src/frontend/fuse/session/control-directory.js';
import { ControlNamespace } from '../../../../src/frontend/fuse/session/control-namespace.js';
import { CONTROL_INO, SnapshotDirectory } from '../../../../src/frontend/fuse/session/snapshot-directory.js';
import { CONTROL_NAME } from '../../../../src/engine/namespace/api/namespace.js';
import type { PoolNamespace } from '../../../../src/engine/filesystem/pool-namespace.js';
import { codeOf, O_WRONLY, openPool, ROOT, root, writeFile } from '../../../engine/namespace/fixture.js';

function withControl(namespace: PoolNamespace, file: ControlFile): ControlNamespace {
  const since = { seconds: 1, nanoseconds: 0 };
  const snapshots = new SnapshotDirectory({ store: namespace.snapshots, since, setId: false, devices: false });
  return new ControlNamespace(namespace, new ControlDirectory([file], since), snapshots);
}

const plain = { noReplace: false, exchange: false };

t.test('what a pool has by that name comes first', async (test) => {
  const { namespace } = await openPool(test);
  const file = { name: 'health', content: async () => 'good\n' };
  const shown = withControl(namespace, file);
  const own = await writeFile(namespace, ROOT, CONTROL_NAME, Buffer.from('mine'));
  test.equal(must(await shown.lookup(ROOT, CONTROL_NAME, root), 'the name is there').ino, own);
  test.equal(await codeOf(() => shown.create(ROOT, CONTROL_NAME, 0o644, O_WRONLY, root)), 'EEXIST');
  test.equal(await codeOf(() => shown.link(own, ROOT, CONTROL_NAME, root)), 'EEXIST');
  const other = await writeFile(namespace, ROOT, 'other', Buffer.from('other'));
  await shown.rename(ROOT, 'other', ROOT, CONTROL_NAME, plain, root);
  test.equal(must(await shown.lookup(ROOT, CONTROL_NAME, root), 'the name is there').ino, other, 'it may be replaced');

  await shown.rename(ROOT, CONTROL_NAME, ROOT, 'away', plain, root);
  const control = must(await shown.lookup(ROOT, CONTROL_NAME, root), 'the name is there');
  test.equal(control.ino, CONTROL_INO);
  const tries: Record<string, () => unknown> = {
    create: () => shown.create(ROOT, CONTROL_NAME, 0o644, O_WRONLY, root),
    mkdir: () => shown.mkdir(ROOT, CONTROL_NAME, 0o755, root),
    mknod: () => shown.mknod(ROOT, CONTROL_NAME, 0o100644, 0, root),
    symlink: () => shown.symlink(ROOT, CONTROL_NAME, Buffer.from('x'), root),
    link: () => shown.link(other, ROOT, CONTROL_NAME, root),
    'rename to': () => shown.rename(ROOT, 'away', ROOT, CONTROL_NAME, plain, root),
    'rename from': () => shown.rename(ROOT, CONTROL_NAME, ROOT, 'x', plain, root),
    exchange: () => shown.rename(ROOT, 'away', ROOT, CONTROL_NAME, { noReplace: false, exchange: true }, root),
    unlink: () => shown.unlink(ROOT, CONTROL_NAME, root),
    rmdir: () => shown.rmdir(ROOT, CONTROL_NAME, root),
    'create inside': () => shown.create(CONTROL_INO, 'x', 0o644, O_WRONLY, root),
    'O_TMPFILE inside': () => shown.createUnnamed(CONTROL_INO, 0o600, O_WRONLY, root),
    setattr: () => shown.setattr(CONTROL_INO + 1, { mode: 0o777 }, root),
    setxattr: () => shown.setxattr(CONTROL_INO, 'user.a', Buffer.from('b'), 0, root),
  };
  for (const [name, action] of Object.entries(tries)) test.equal(await codeOf(action), 'EPERM', name);
  test.equal(must(await shown.lookup(ROOT, 'away', root), 'the name is there').ino, other, 'and nothing has moved');
  const sub = await shown.mkdir(ROOT, 'sub', 0o755, root);
  test.equal((await shown.mkdir(sub.ino, CONTROL_NAME, 0o755, root)).links, 2, 'elsewhere it is a name like any other');
});

t.test('a content is made once for each handle', async (test) => {
  const { namespace } = await openPool(test);
  let made = 0;
  const file = { name: 'count', content: async () => `${++made}\n` };
  const shown = withControl(namespace, file);
  const { ino } = must(await shown.lookup(CONTROL_INO, 'count', root), 'the name is there');
  const read = async (handle: number, offset: number): Promise<string> =>
    Buffer.concat((await shown.read(ino, handle, offset, 10)).pieces).toString();
  const first = await shown.open(ino, 0, root);
  const second = await shown.open(ino, 0, root);
  test.same(
    [await read(first, 0), await read(second, 0), await read(first, 0), await read(first, 2)],
    ['1\n', '2\n', '1\n', ''],
  );
  await shown.flush(ino, first);
  await shown.release(ino, first);
  test.equal(await codeOf(() => read(first, 0)), 'EBADF');
  await shown.release(ino, second);
  test.equal(await codeOf(() => shown.open(ino, O_WRONLY, root)), 'EACCES');
});

t.test('what an earlier daemon had open is closed, and not what has been opened since', async (t) => {
  const file = { name: 'stats', content: async () => 'content' };
  const earlier = new ControlDirectory([file], { seconds: 1, nanoseconds: 0 });
  const later = new ControlDirectory([file], { seconds: 1, nanoseconds: 500_000_000 });
  const old = await earlier.open(CONTROL_INO + 1, 0);
  const handle = await later.open(CONTROL_INO + 1, 0);
  later.close(old);
  t.equal(later.content(handle).toString(), 'content');
});
