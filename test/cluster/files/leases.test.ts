/** Tests that a mount answers from its cache, and never with what an acknowledged change has replaced (I11). */
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { LEASE_MS } from '../../../src/cluster/files/limits.js';
import { KERNEL_VALIDITY_MS } from '../../../src/cluster/files/mount/kernel-caches.js';
import { finishRestore } from '../../../src/engine/durability/recover/restore.js';
import { codeOf, O_RDWR, root, ROOT } from '../../engine/namespace/fixture.js';
import { O_APPEND, Partition, type TestMount } from './partition.js';

async function look({ namespace }: TestMount, ino: number): Promise<unknown> {
  const names: string[] = [];
  await namespace.readdir(ROOT, 0, false, ({ name }) => names.push(name) > 0);
  const value = await namespace.getxattr(ino, 'user.a');
  const found = await namespace.lookup(ROOT, 'other');
  return { names: names.slice(2), size: (await namespace.getattr(ino)).size, value: value?.toString(), has: !!found };
}

/** Resolves with the time that `work` takes on the test's clock. */
async function duration(partition: Partition, work: Promise<unknown>): Promise<number> {
  const startMs = partition.clock.monotonicMs();
  await partition.pass(work);
  return partition.clock.monotonicMs() - startMs;
}

void t.test('a warm cache sends nothing, and each kind of change is recalled', async (t) => {
  const partition = await Partition.create(t);
  const a = await partition.mount();
  const b = await partition.mount();
  const file = await a.create('file');
  const [ino] = file;
  await b.read(await b.open(ino));
  t.same(await look(b, ino), { names: ['file'], size: 0, value: undefined, has: false });
  const { sentBytes } = b;
  await look(b, ino);
  t.match(await b.namespace.lookup(ROOT, 'file'), { ino, provisional: undefined });
  t.equal(b.sentBytes, sentBytes);

  b.dropped.length = 0;
  await a.write(file, 0, 'data');
  await a.namespace.flush(...file);
  t.same(b.dropped, [`pages ${ino}`, `size 4 of ${ino}`, `pages ${ino}`]);
  await a.namespace.setxattr(ino, 'user.a', Buffer.from('1'), 0, root);
  await a.namespace.mkdir(ROOT, 'other', 0o755, root);
  t.same(await look(b, ino), { names: ['file', 'other'], size: 4, value: '1', has: true });

  const { objects } = partition.pool.namespace;
  await partition.pool.namespace.rmdir(ROOT, 'other');
  await objects.changes.outdate({ names: [], inodes: [] });
  t.ok(b.dropped.includes('name other'), 'the object store waits for the recalls too');
  t.match(await look(b, ino), { has: false });
});

void t.test('a change waits for the pages, but for a name only until its validity has passed', async (t) => {
  const partition = await Partition.create(t);
  const a = await partition.mount();
  const b = await partition.mount();
  const file = await a.create('file');
  await a.namespace.mkdir(ROOT, 'directory', 0o755, root);
  const reader = await b.open(file[0]);
  await b.read(reader);
  await b.namespace.lookup(ROOT, 'directory');
  const unlocked = Promise.withResolvers<boolean>();
  b.namespace.shared.attach({
    dropInode: () => unlocked.promise,
    dropName: () => unlocked.promise,
    extend: async () => true,
  });
  const removalMs = await duration(partition, a.namespace.rmdir(ROOT, 'directory', root));
  t.ok(removalMs >= 1000 && removalMs <= KERNEL_VALIDITY_MS + 100, `${removalMs} ms`);

  await a.write(file, 0, 'data');
  const done: string[] = [];
  const closed = Promise.resolve(a.namespace.flush(...file)).then(() => done.push('close'));
  await partition.advance(500);
  const checked = b.namespace.getattr(...reader).then(() => done.push('the check before a read'));
  t.equal(await b.read(reader), 'data', 'a read, which has its pages locked, waits for no recall');
  t.equal(await a.read(file), 'data');
  t.same(done, []);
  unlocked.resolve(true);
  await Promise.all([closed, checked]);
});

void t.test('no notification makes the kernel ignore the size that a read depends on', async (t) => {
  const partition = await Partition.create(t);
  const a = await partition.mount();
  const b = await partition.mount();
  const file = await a.create('file');
  const change = async (text: string): Promise<void> => {
    await a.write(file, 0, text);
    await a.namespace.flush(...file);
  };
  await change('new');
  const reader = await b.open(file[0]);
  t.match(await b.namespace.getattr(...reader), { provisional: true });
  b.dropped.length = 0;
  await change('one');
  t.same(b.dropped, [], 'a kernel that has nothing of the file gets none');

  const answered = Promise.withResolvers<void>();
  const { direct } = b.namespace.partitions;
  const read = direct.read.bind(direct);
  direct.read = (...args) => answered.promise.then(() => read(...args));
  const reading = b.read(reader);
  const changed = change('two');
  await partition.advance(500);
  t.same(b.dropped, [], 'it waits for a read in flight');
  answered.resolve();
  await Promise.all([reading, changed]);
  t.same(b.dropped, [`pages ${file[0]}`]);
});

void t.test('an append drops the pages that it has bypassed before it returns', async (t) => {
  const partition = await Partition.create(t);
  const mount = await partition.mount();
  const file = await mount.create('file');
  const appender = await mount.open(file[0], O_RDWR | O_APPEND);
  await mount.write(file, 0, 'head');
  await mount.write(appender, 'end', 'one');
  await mount.write(appender, 'end', 'two');
  t.same(mount.dropped, [`pages ${file[0]}`]);
});

void t.test('a host that is cut off delays a change for one lease, and then stops using its cache', async (t) => {
  const partition = await Partition.create(t);
  const a = await partition.mount();
  const b = await partition.mount();
  const [ino] = await a.create('file');
  await b.namespace.lookup(ROOT, 'file');
  b.cut();
  const delayMs = await duration(partition, a.namespace.setattr(ino, { size: 5 }, root));
  t.ok(delayMs > LEASE_MS / 2 && delayMs <= LEASE_MS + 100, `${delayMs} ms`);
  t.notOk(b.isLeased);
  t.equal(await duration(partition, a.namespace.setattr(ino, { size: 6 }, root)), 0);
  const found = b.namespace.lookup(ROOT, 'file');
  b.heal();
  t.match(await partition.pass(found), { size: 6 });
});

void t.test('a new leader waits for the leases of the last one', async (t) => {
  const partition = await Partition.create(t);
  const a = await partition.mount();
  const b = await partition.mount();
  await partition.replaceLeader();
  t.ok((await duration(partition, a.namespace.mkdir(ROOT, 'one', 0o755, root))) < LEASE_MS / 2, 'if mounts return');
  await partition.advance(1000);
  b.cut();
  await partition.replaceLeader();
  t.ok((await duration(partition, a.namespace.mkdir(ROOT, 'two', 0o755, root))) >= LEASE_MS);
  await partition.pass(b.namespace.close());
});

void t.test('a leader waits for the leases that a recovered index does not know', async (t) => {
  const partition = await Partition.create(t);
  const a = await partition.mount();
  const b = await partition.mount();
  b.cut();
  await finishRestore(partition.pool.index, 1);
  await partition.replaceLeader();
  t.ok((await duration(partition, a.namespace.mkdir(ROOT, 'one', 0o755, root))) >= LEASE_MS);
  t.ok((await duration(partition, a.namespace.mkdir(ROOT, 'two', 0o755, root))) < LEASE_MS / 2, 'only once');
  await partition.pass(b.namespace.close());
});

void t.test('an answer that a recall has overtaken is not cached', async (t) => {
  const partition = await Partition.create(t);
  const mount = await partition.mount();
  const { namespace, index } = partition.pool;
  const { ino } = must(await namespace.mkdir(ROOT, 'directory', 0o755, root), 'it is made');
  const durable = index.durable.bind(index);
  const released = Promise.withResolvers<void>();
  index.durable = () => released.promise;
  const early = mount.namespace.getattr(ino);
  await partition.advance(50);
  index.durable = durable;
  await namespace.setattr(ino, { mode: 0o700 }, root);
  released.resolve();
  t.match(await early, { mode: 0o40755, provisional: true });
  t.match(await mount.namespace.getattr(ino), { mode: 0o40700 });
});

void t.test('a read that the kernel would pad with zeros fails, and its repetition succeeds', async (t) => {
  const partition = await Partition.create(t);
  const a = await partition.mount();
  const b = await partition.mount();
  const file = await a.create('file');
  await a.write(file, 0, 'long content');
  await a.namespace.flush(...file);
  const reader = await b.open(file[0]);
  await b.namespace.getattr(...reader);

  const answered = Promise.withResolvers<void>();
  const { direct } = b.namespace.partitions;
  const read = direct.read.bind(direct);
  direct.read = (...args) => answered.promise.then(() => read(...args));
  const overtaken = codeOf(() => b.read(reader));
  const truncated = a.namespace.setattr(file[0], { size: 4 }, root);
  await partition.advance(500);
  answered.resolve();
  t.equal(await partition.pass(overtaken), 'EINTR');
  t.equal(await b.read(reader), 'long');
  await partition.pass(truncated);
});
