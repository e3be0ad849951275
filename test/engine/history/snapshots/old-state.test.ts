/** Tests that readers see the old state of a mirror while its live rows change, and the new one afterwards. */
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { type Clock, systemClock } from '../../../../src/base/async/clock.js';
import type { Attributes } from '../../../../src/engine/namespace/api/namespace.js';
import {
  codeOf,
  O_RDONLY,
  O_RDWR,
  openPool,
  pattern,
  readAll,
  ROOT,
  root,
  type Test,
  writeFile,
} from '../../namespace/fixture.js';
import { BucketRig, reasonOf } from '../../objects/fixture.js';
import { asReceiver, receiptOf, setMirror } from '../../namespace/mirror-rows.js';
import { readLive, type Tree } from './trees.js';

const PLAIN = { noReplace: false, exchange: false };
const one = pattern(150_000, 1);
const two = pattern(900, 2);

const shown = (tree: Tree): unknown[] =>
  [...tree].map(([path, file]) => [path, { ...file, attributes: { ...file.attributes, provisional: undefined } }]);

/** Leaves the mirror /top in the middle of a change that replaces, removes, moves and adds files. */
async function changing(test: Test) {
  const pool = await openPool(test);
  const { namespace } = pool;
  const top = (await namespace.mkdir(ROOT, 'top', 0o755, root)).ino;
  const inner = (await namespace.mkdir(top, 'inner', 0o755, root)).ino;
  const replaced = await writeFile(namespace, inner, 'replaced', one);
  const opened = await writeFile(namespace, top, 'opened', one);
  const kept = await writeFile(namespace, top, 'kept', two);
  await namespace.setxattr(replaced, 'user.a', Buffer.from('1'), 0, root);
  await namespace.symlink(top, 'link', Buffer.from('kept'), root);
  const old = await readLive(namespace, top);
  const early = await namespace.open(opened, O_RDONLY, root);
  const { id: before } = await namespace.snapshots.create('before');
  await setMirror(namespace, top, receiptOf({ phase: 'applying', before }));
  let next = old;
  await asReceiver(namespace, async (live) => {
    for (const name of ['opened', 'link']) await live.unlink(top, name);
    await live.unlink(inner, 'replaced');
    await live.rmdir(top, 'inner');
    await live.rename(top, 'kept', top, 'inner', PLAIN);
    await live.setattr(kept, { mode: 0o600 }, root);
    await writeFile(live, top, 'new', two);
    next = await readLive(live, top);
  });
  return { ...pool, top, inner, replaced, opened, kept, early, before, old, next };
}

t.test('the mount shows the old state until the flip, and may not cache it', async (t) => {
  const { namespace, top, inner, kept, old, next, before } = await changing(t);
  t.same(shown(await readLive(namespace, top)), shown(old));
  const listed: (Attributes | undefined)[] = [];
  await namespace.readdir(ROOT, 2, true, ({ attributes }) => listed.push(attributes) > 0);
  const expected = { ...old.get('')?.attributes, provisional: true };
  t.same([listed, await namespace.lookup(ROOT, 'top')], [[expected], expected], 'also from the directory above');
  t.equal((await namespace.lookup(top, '..'))?.ino, ROOT);
  t.equal((await namespace.lookup(top, 'kept'))?.provisional, true);
  const outside = await writeFile(namespace, ROOT, 'outside', two);
  t.notOk((await namespace.getattr(outside)).provisional);
  const changes = [
    () => namespace.unlink(inner, 'replaced'),
    () => namespace.mkdir(top, 'new', 0o755, root),
    () => namespace.open(kept, O_RDWR, root),
  ];
  t.same(await Promise.all(changes.map(codeOf)), ['EROFS', 'EROFS', 'EROFS']);
  await setMirror(namespace, top);
  t.same(await readLive(namespace, top), next);
  const told: unknown[] = [];
  namespace.objects.changes.onOutdated = async ({ inodes }) =>
    void told.push(...inodes.filter(({ ino }) => ino === top || ino === kept));
  await namespace.oldState.outdate(before);
  t.same(told, [
    { ino: top, isDirectory: true },
    { ino: kept, isDirectory: false },
  ]);
});

t.test('a file that was opened before or during the change keeps its content, also with the next daemon', async (t) => {
  const { namespace, log, storage, top, replaced, opened, early } = await changing(t);
  const late = await namespace.open(replaced, O_RDONLY, root);
  await setMirror(namespace, top);
  const files = [
    { ino: opened, handle: early, writes: false, linkable: false },
    { ino: replaced, handle: late, writes: false, linkable: false },
  ];
  const inherited = { files, lastHandle: late, unsaved: [], ghosts: [] };
  const successor = await openPool(t, { entries: [...log.entries], storage: storage.copy(), epoch: 2, inherited });
  for (const served of [namespace, successor.namespace]) {
    for (const { ino, handle } of files) {
      t.same(await readAll(served, ino, handle, 0, one.length), one);
      t.match(await served.getattr(ino), { size: one.length, links: 0 });
      await served.flush(ino, handle);
      await served.release(ino, handle);
    }
    t.equal(served.status().openHandles, 0);
  }
});

t.test('the console shows the old state', async (t) => {
  const { namespace, top } = await changing(t);
  const names = async (...path: string[]): Promise<string[]> =>
    (await namespace.paths.list(path, { prefix: '', after: '', limit: 10 })).entries.map(({ name }) => name);
  await namespace.mkdir(ROOT, 'above', 0o755, root);
  await namespace.rename(ROOT, 'above', ROOT, 'beside', PLAIN);
  t.same(
    [await names(), await names('top'), await names('top', 'inner')],
    [['beside', 'top'], ['inner', 'kept', 'link', 'opened'], ['replaced']],
  );
  const reader = await namespace.paths.open(['top', 'inner', 'replaced']);
  const pieces = [];
  for await (const piece of reader.read(0, reader.size)) pieces.push(Buffer.from(piece));
  t.same(Buffer.concat(pieces), one);
  await setMirror(namespace, top);
  t.same(await names('top'), ['inner', 'new']);
});

t.test('S3 waits for the flip, and gives up after a while', async (t) => {
  let onSleep = (): Promise<void> => Promise.resolve();
  const clock: Clock = { ...systemClock, sleep: () => onSleep() };
  const rig = await BucketRig.open(t, { clock });
  const { store, bucket } = rig;
  const { namespace } = rig.pool;
  for (const key of ['top/key', 'beside/key']) await rig.put(key, 'old');
  const top = must(await rig.ino('top'), 'the directory');
  await setMirror(
    namespace,
    top,
    receiptOf({ phase: 'applying', before: (await namespace.snapshots.create('before')).id }),
  );
  await asReceiver(namespace, async () => void (await rig.put('top/key', 'new')));
  const listing = { prefix: 'top/', delimiter: '/', after: '', limit: 10 };
  const reads = [
    rig.get('top/key'),
    store.head(bucket, 'top/missing'),
    rig.list(),
    store.list(bucket, listing),
    store.versions.list(bucket, listing),
    store.versions.of(bucket, 'top/key', 1),
    store.versions.marker(bucket, 'top/key'),
  ];
  t.same(new Set(await Promise.all(reads.map(reasonOf))), new Set(['ReplicaChanging']));
  t.same([String(await rig.get('beside/key')), await rig.list({ prefix: 'beside/' })], ['old', ['beside/key']]);
  onSleep = () => setMirror(namespace, top);
  t.equal(String(await rig.get('top/key')), 'new');
});
