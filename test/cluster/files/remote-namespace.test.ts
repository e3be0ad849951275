/** Tests the changes that mounts make through their leader, without the kernel and without etcd. */
import { once } from 'node:events';
import { connect } from 'node:net';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { MessageStream } from '../../../src/base/async/message-stream.js';
import { OperatingError } from '../../../src/base/errors.js';
import { KiB, MiB } from '../../../src/base/limits.js';
import { MountSessions, SESSION_MS } from '../../../src/cluster/files/leader/sessions.js';
import { CallChannel } from '../../../src/cluster/files/call-channel.js';
import { RETRY_HOLD_MS } from '../../../src/cluster/files/limits.js';
import { BATCH_MS } from '../../../src/cluster/files/mount/batch-writer.js';
import { connectLocally } from '../../../src/cluster/peers/wire.js';
import { codeOf, collect, contentOf, O_RDWR, pattern, root, ROOT, writeFile } from '../../engine/namespace/fixture.js';
import { O_APPEND, O_EXCL, Partition } from './partition.js';

const PLAIN = { noReplace: false, exchange: false };

void t.test('every mount writes, and the others see a file when it is closed (I11)', async (t) => {
  const partition = await Partition.create(t);
  const a = await partition.mount();
  const b = await partition.mount();
  const data = pattern(1024 * KiB, 1);
  const file = await a.create('file');
  const reader = await b.open(file[0], O_RDWR);
  const request = Buffer.from(data);
  const writing = a.namespace.write(...file, 0, request, root);
  request.fill(0);
  await writing;
  t.match(await a.namespace.lookup(ROOT, 'file'), { size: data.length }, 'the writer sees its own writes');
  await a.namespace.flush(...file);
  t.match(await b.namespace.lookup(ROOT, 'file'), { size: data.length });
  t.equal(await b.read(reader), data.toString('latin1'));

  await b.namespace.setattr(file[0], { size: 0 }, root, reader[1]);
  await b.write(reader, 0, 'new');
  t.match(await a.namespace.getattr(file[0]), { size: data.length }, 'a truncation waits for its writes (I3)');
  await partition.advance(BATCH_MS);
  t.equal(await a.read(file), 'new', 'a file that stays open is saved too');

  await Promise.all(Array.from({ length: 300 }, (_, index) => a.namespace.mkdir(ROOT, `d${index}`, 0o755, root)));
  const names: string[] = [];
  for (let offset = 0, before = -1; names.length > before;) {
    before = names.length;
    await b.namespace.readdir(
      ROOT,
      offset,
      false,
      (entry) => names.push(entry.name) > 0 && (offset = entry.nextOffset) > 0,
    );
  }
  t.equal(new Set(names).size, 303);
});

void t.test('appends never overlap, and O_EXCL has one winner', async (t) => {
  const partition = await Partition.create(t);
  const mounts = [await partition.mount(), await partition.mount(), await partition.mount()];
  const codes = await Promise.all(mounts.map((mount) => codeOf(() => mount.create('log', O_RDWR | O_EXCL))));
  t.same(codes.toSorted(), ['EEXIST', 'EEXIST', 'none']);
  const [first] = mounts;
  t.equal(await codeOf(() => first?.create('log')), 'ESTALE', 'the kernel looks the name up again');
  const { ino } = must(await first?.namespace.lookup(ROOT, 'log'), 'it was made');
  t.equal((await first?.create('log'))?.[0], ino, 'but it does so only once');

  const appenders = mounts.map(async (mount, number) => {
    const file = await mount.open(ino, O_RDWR | O_APPEND);
    for (let line = 0; line < 30; line++) {
      await mount.write(file, 'end', `${number} ${line}\n`);
      if (line % 3 === 2) await mount.namespace.fsync(...file);
    }
  });
  await Promise.all(appenders);
  const lines = (await contentOf(partition.pool.namespace, ino)).toString().trimEnd().split('\n');
  for (const number of mounts.keys()) {
    const own = lines.filter((line) => line.startsWith(`${number} `));
    t.same(
      own,
      Array.from({ length: 30 }, (_, line) => `${number} ${line}`),
    );
  }
});

void t.test('a change that was not answered happens exactly once', async (t) => {
  const partition = await Partition.create(t);
  const mount = await partition.mount();
  const { namespace } = mount;
  const log = await mount.create('log', O_RDWR | O_APPEND);
  const cut = await mount.create('cut');
  const copy = await mount.create('copy');
  for (const name of ['unlinked', 'renamed', 'linked']) {
    await writeFile(partition.pool.namespace, ROOT, name, pattern(9, 1));
  }
  const linked = await mount.open(must(await namespace.lookup(ROOT, 'linked'), 'it was made').ino);
  await namespace.lookup(ROOT, 'renamed');
  await namespace.mkdir(ROOT, 'removed', 0o755, root);
  await namespace.setxattr(log[0], 'user.old', Buffer.from('1'), 0, root);
  const flagged = await namespace.mkdir(ROOT, 'flagged', 0o755, root);
  await namespace.lookup(ROOT, 'renamed');
  await mount.write(log, 'end', 'line\n');

  partition.hang();
  const changes = Promise.all([
    namespace.rename(ROOT, 'renamed', ROOT, 'new name', PLAIN, root),
    namespace.fsync(...log),
    mount.create('exclusive', O_RDWR | O_EXCL),
    namespace.mkdir(ROOT, 'directory', 0o755, root),
    namespace.mkdir(ROOT, 'removed later', 0o755, root),
    namespace.symlink(ROOT, 'symlink', Buffer.from('target'), root),
    namespace.link(linked[0], ROOT, 'second', root),
    namespace.unlink(ROOT, 'unlinked', root),
    namespace.rmdir(ROOT, 'removed', root),
    namespace.setxattr(cut[0], 'user.new', Buffer.from('1'), 1, root),
    namespace.removexattr(log[0], 'user.old', root),
    namespace.setattr(cut[0], { size: 5 }, root),
    namespace.setattr(linked[0], { mode: 0o600 }, root),
    namespace.setattr(flagged.ino, { chattr: { immutable: true, appendOnly: false } }, root),
    namespace.copyRange(
      { ino: linked[0], handle: linked[1], offset: 0 },
      { ino: copy[0], handle: copy[1], offset: 0 },
      9,
      root,
    ),
  ]);
  await partition.advance(500);
  const old = partition.pool.namespace;
  t.ok(await old.lookup(ROOT, 'new name'), 'the first leader has made the changes');
  await old.rmdir(ROOT, 'removed later');
  await old.setattr(cut[0], { size: 7 }, root);
  await old.setattr(linked[0], { mode: 0o640 }, root);
  await old.setattr(copy[0], { size: 1 }, root);
  t.not((await old.getattr(flagged.ino)).chattrFlags, 0);
  await old.setattr(flagged.ino, { chattr: { immutable: false, appendOnly: false } }, root);
  for (const ino of [cut[0], copy[0]]) await old.remoteFiles.commit(ino);
  await partition.replaceLeader();

  const results = await partition.pass(changes);
  t.equal(results.at(-1), 9);
  t.equal(await mount.read(log), 'line\n');
  t.notOk(await namespace.lookup(ROOT, 'removed later'));
  t.match(await namespace.getattr(cut[0]), { size: 7 });
  t.match(await namespace.getattr(copy[0]), { size: 1 });
  t.equal((await namespace.getattr(flagged.ino)).chattrFlags, 0);
  t.match(await namespace.getattr(linked[0]), { mode: 0o100640, links: 2 });
  await mount.write(results[2], 0, 'open');
  t.equal(await mount.read(results[2]), 'open');
});

void t.test('open files and unsaved writes survive a change of leader', async (t) => {
  const partition = await Partition.create(t);
  const a = await partition.mount();
  const b = await partition.mount();
  const unlinked = await a.create('unlinked');
  const replaced = await a.create('replaced');
  for (const file of [unlinked, replaced]) await a.write(file, 0, 'kept');
  await a.namespace.syncAll();
  await b.namespace.unlink(ROOT, 'unlinked', root);
  const unsaved = await a.create('unsaved');
  await a.write(unsaved, 0, 'unsaved');

  a.cut();
  await partition.replaceLeader();
  await partition.pass(b.namespace.unlink(ROOT, 'replaced', root));
  a.heal();
  await partition.pass(Promise.resolve(a.namespace.fsync(...unsaved)));
  t.equal(await b.read(await b.open(unsaved[0])), 'unsaved');
  for (const file of [unlinked, replaced]) t.equal(await a.read(file), 'kept');
  for (const file of [unlinked, replaced]) await a.namespace.release(...file);
  await partition.advance(100);
  await partition.pool.namespace.idle();
  t.equal(partition.pool.namespace.status().inodes, 2, 'the unlinked files go when they are closed');
});

void t.test('I5, I10: an open file keeps its data until its mount has been silent for too long', async (t) => {
  const partition = await Partition.create(t);
  const { pool } = partition;
  const a = await partition.mount();
  const b = await partition.mount();
  const data = pattern(300 * KiB, 2);
  const file = await b.open(await writeFile(pool.namespace, ROOT, 'file', data));
  await a.namespace.unlink(ROOT, 'file', root);
  await collect(pool);
  t.equal(await b.read(file), data.toString('latin1'));
  b.cut();
  await partition.advance(2 * SESSION_MS);
  await collect(pool);
  t.equal(pool.storage.blobs.size, 0);
  b.heal();
  t.equal(await partition.pass(codeOf(() => b.read(file))), 'ESTALE');
});

void t.test('I8: a failed batch is reported, and the file keeps its old content', async (t) => {
  const partition = await Partition.create(t);
  const mount = await partition.mount();
  const { namespace } = mount;
  const ino = await writeFile(partition.pool.namespace, ROOT, 'file', Buffer.from('old'));
  const replacer = await mount.open(ino, O_RDWR);
  partition.pool.storage.failStores = { count: 1, code: 'EIO' };
  await namespace.setattr(ino, { size: 0 }, root, replacer[1]);
  await mount.write(replacer, 0, 'x'.repeat(20 * KiB));
  t.equal(await codeOf(() => namespace.flush(...replacer)), 'EIO');
  for (const text of ['mixed', 'again']) t.equal(await codeOf(() => mount.write(replacer, 0, text)), 'EIO');
  t.equal(await mount.read(replacer), 'old');
});

void t.test('without a lease, nothing is answered before the leadership is confirmed', async (t) => {
  const partition = await Partition.create(t);
  t.capture(MountSessions.prototype, 'isDurable', () => Promise.resolve(false));
  const mount = partition.unconnectedMount({});
  const file = await mount.create('file');
  await mount.namespace.lookup(ROOT, 'file');
  await mount.write(file, 0, 'data');
  partition.confirm = () => Promise.reject(new OperatingError('ESTALE', 'another node leads'));
  const calls = [
    () => mount.namespace.fsync(...file),
    () => mount.namespace.mkdir(ROOT, 'directory', 0o755, root),
    () => mount.namespace.lookup(ROOT, 'file'),
    () => mount.namespace.rmdir(ROOT, 'missing', root),
  ];
  t.same(await partition.pass(Promise.all(calls.map(codeOf))), ['EIO', 'EIO', 'EIO', 'EIO']);
});

void t.test('a mount of another release is told to mount again', async (t) => {
  const partition = await Partition.create(t);
  const socket = await connectLocally(partition.path);
  t.teardown(() => socket.destroy());
  const channel = new CallChannel(socket, new MessageStream(socket, MiB), 'mount', () => undefined);
  const withoutId = { version: 1, node: 'a', readOnly: false, setId: false, devices: false };
  t.match(await channel.call('hello', [withoutId]), { code: 'EPROTO', message: /mount again/ });
});

void t.test('the leader closes a connection that sends no calls', async (t) => {
  const partition = await Partition.create(t);
  for (const garbage of [Buffer.from('GET / HTTP/1.1\r\n\r\n'), Buffer.from('{"call":1,"bytes":2}\nno')]) {
    const socket = connect(partition.path).on('error', () => undefined);
    socket.write(garbage);
    await once(socket.resume(), 'close');
  }
  t.ok(await (await partition.mount()).namespace.getattr(ROOT));
});

void t.test('the second attempt to open a file succeeds, however often another host replaces it', async (t) => {
  const partition = await Partition.create(t);
  const a = await partition.mount();
  const b = await partition.mount();
  const replace = async (text: string): Promise<void> => {
    const file = await a.create('new');
    await a.write(file, 0, text);
    await a.namespace.release(...file);
    await a.namespace.rename(ROOT, 'new', ROOT, 'file', PLAIN, root);
  };
  const find = async (): Promise<number> => must(await b.namespace.lookup(ROOT, 'file'), 'it exists').ino;
  await replace('first');
  const first = await find();
  await partition.pass(replace('second'));
  t.equal(await codeOf(() => b.open(first)), 'ESTALE');

  const second = await find();
  await replace('third');
  const file = await b.open(second);
  t.equal(await b.read(file), 'second');
  await b.namespace.release(...file);
  await partition.advance(2 * RETRY_HOLD_MS);
  t.equal(await codeOf(() => b.open(second)), 'ESTALE', 'the hold has ended');
});
