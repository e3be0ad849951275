/**
 * Tests the calls between a mount and its leader over a real socket and namespace, without the kernel and without etcd.
 */
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { systemClock } from '../../../src/base/async/clock.js';
import { OperatingError } from '../../../src/base/errors.js';
import { KiB } from '../../../src/base/limits.js';
import { serveFiles, type FileServer } from '../../../src/cluster/files/file-server.js';
import { LeaderLink } from '../../../src/cluster/files/leader-link.js';
import { RemoteNamespace } from '../../../src/cluster/files/remote-namespace.js';
import { connectLocally } from '../../../src/cluster/peers/wire.js';
import {
  codeOf,
  collect,
  contentOf,
  O_RDONLY,
  O_RDWR,
  openPool,
  pattern,
  root,
  ROOT,
  writeFile,
  type Pool,
} from '../../engine/namespace/fixture.js';

/** A partition whose leader the test replaces. */
class Partition {
  confirm: () => Promise<void> = () => Promise.resolve();
  #server: FileServer | undefined;

  private constructor(
    private readonly t: Test,
    readonly pool: Pool,
    readonly path: string,
  ) {}

  static async create(t: Test): Promise<Partition> {
    const folder = await mkdtemp(join(tmpdir(), 'ostraka-files-'));
    const partition = new Partition(t, await openPool(t), join(folder, 'files'));
    t.teardown(() => partition.stop().then(() => rm(folder, { recursive: true })));
    await partition.lead('a');
    return partition;
  }

  async lead(self: string): Promise<void> {
    await this.stop();
    const { path, pool } = this;
    const confirm = (): Promise<void> => this.confirm();
    this.#server = await serveFiles({
      path,
      self,
      namespaceFor: () => pool.namespace,
      describe: async () => undefined,
      confirm,
      log: () => undefined,
    });
  }

  async stop(): Promise<void> {
    await this.#server?.close();
    this.#server = undefined;
  }

  /** @param speed makes the mount's time go faster */
  mount(node: string, speed = 1): RemoteNamespace {
    const clock = { ...systemClock, monotonicMs: () => systemClock.monotonicMs() * speed };
    const peers = { clock, attempt: () => connectLocally(this.path) };
    const namespace = new RemoteNamespace(
      new LeaderLink({ peers, partition: 0, node, readOnly: false, setId: false, devices: false }),
    );
    this.t.teardown(() => namespace.close());
    return namespace;
  }
}

const read = async (mount: RemoteNamespace, ino: number, handle: number): Promise<Buffer> =>
  Buffer.concat((await mount.read(ino, handle, 0, 1024 * KiB)).pieces);

void t.test("only the leader's mount changes files, and the others see each change at once (I11)", async (t) => {
  const partition = await Partition.create(t);
  const a = partition.mount('a');
  const b = partition.mount('b');
  const data = pattern(1024 * KiB, 1);
  const { attributes, handle } = await a.create(ROOT, 'file', 0o644, O_RDWR, root);
  const { ino } = attributes;
  const request = Buffer.from(data);
  const writing = a.write(ino, handle, 0, request, root);
  request.fill(0);
  await writing;
  await a.flush(ino, handle);
  t.match(await b.lookup(ROOT, 'file', root), { ino, size: data.length });
  const reader = await b.open(ino, O_RDONLY, root);
  t.ok((await read(b, ino, reader)).equals(data));
  const refused = [
    () => b.open(ino, O_RDWR, root),
    () => b.write(ino, reader, 0, data, root),
    () => b.setattr(ino, { size: 0 }, root),
    () => b.unlink(ROOT, 'file', root),
    () => b.create(ROOT, 'other', 0o644, O_RDWR, root),
    () => b.setxattr(ino, 'user.a', data.subarray(0, 1), 0, root),
  ];
  for (const call of refused) t.equal(await codeOf(call), 'EROFS');
  t.equal(
    await codeOf(() => a.create(ROOT, 'file', 0o644, O_RDWR, root)),
    'ESTALE',
    'the kernel looks the name up again',
  );

  await Promise.all(Array.from({ length: 300 }, (_, index) => a.mkdir(ROOT, `directory${index}`, 0o755, root)));
  const names: string[] = [];
  for (let offset = 0, before = -1; names.length > before;) {
    before = names.length;
    await b.readdir(ROOT, offset, false, (entry) => names.push(entry.name) > 0 && (offset = entry.nextOffset) > 0);
  }
  t.equal(new Set(names).size, 303);
});

void t.test('I5: a file that is open on another node keeps its data until that mount has gone', async (t) => {
  const partition = await Partition.create(t);
  const { pool } = partition;
  const a = partition.mount('a');
  const b = partition.mount('b');
  const data = pattern(300 * KiB, 2);
  const ino = await writeFile(pool.namespace, ROOT, 'file', data);
  const handle = await b.open(ino, O_RDONLY, root);
  await a.unlink(ROOT, 'file', root);
  await collect(pool);
  t.ok((await read(b, ino, handle)).equals(data));
  await b.close();
  for (let round = 0; round < 1000 && pool.storage.blobs.size > 0; round++) {
    await systemClock.sleep(10).then(() => collect(pool));
  }
  t.equal(pool.storage.blobs.size, 0);
});

void t.test('nothing is answered before the leadership is confirmed', async (t) => {
  const partition = await Partition.create(t);
  const a = partition.mount('a', 10_000);
  const { attributes, handle } = await a.create(ROOT, 'file', 0o644, O_RDWR, root);
  await a.write(attributes.ino, handle, 0, pattern(100, 1), root);
  partition.confirm = () => Promise.reject(new OperatingError('ESTALE', 'another node leads'));
  const calls = [
    () => a.fsync(attributes.ino, handle),
    () => a.flush(attributes.ino, handle),
    () => a.mkdir(ROOT, 'directory', 0o755, root),
    () => a.lookup(ROOT, 'missing', root),
    () => a.rmdir(ROOT, 'missing', root),
    () => read(a, attributes.ino, handle),
  ];
  for (const call of calls) t.equal(await codeOf(call), 'EIO');
});

void t.test('open files survive a change of leader, and a writer learns of what may be lost (I8)', async (t) => {
  const partition = await Partition.create(t);
  const a = partition.mount('a');
  const b = partition.mount('b');
  const data = pattern(100, 3);
  const written = async (name: string): Promise<[number, number]> => {
    const { attributes, handle } = await a.create(ROOT, name, 0o644, O_RDWR, root);
    await a.write(attributes.ino, handle, 0, data, root);
    return [attributes.ino, handle];
  };
  const saved = await written('saved');
  const unsaved = await written('unsaved');
  await a.fsync(...saved);
  const other = await a.open(unsaved[0], O_RDONLY, root);
  const remote = await b.open(saved[0], O_RDONLY, root);
  await partition.stop();
  const waiting = read(b, saved[0], remote);
  await partition.lead('b');
  t.ok((await waiting).equals(data), 'a read waits for the next leader');
  t.ok((await read(a, ...saved)).equals(data));
  t.equal(await codeOf(() => a.write(...saved, 0, data, root)), 'EROFS');
  t.equal(await codeOf(() => a.flush(...saved)), 'none');
  for (const call of [
    () => a.flush(...unsaved),
    () => a.fsync(...unsaved),
    () => read(a, ...unsaved),
    () => a.fsync(unsaved[0], other),
  ]) {
    t.equal(await codeOf(call), 'EIO');
  }
  await b.mkdir(ROOT, 'directory', 0o755, root);

  await partition.lead('a');
  await a.getattr(ROOT);
  await a.write(...saved, data.length, data, root);
  await a.flush(...saved);
  t.equal((await contentOf(partition.pool.namespace, saved[0])).length, 2 * data.length, 'the first node writes again');
  t.equal(await codeOf(() => a.write(...unsaved, 0, data, root)), 'EIO');
  await a.release(...unsaved);
  t.ok(must(await a.lookup(ROOT, 'directory', root), 'it was made'));
});

void t.test('the leader closes a connection that sends no calls', async (t) => {
  const partition = await Partition.create(t);
  for (const garbage of [Buffer.from('GET / HTTP/1.1\r\n\r\n'), Buffer.from([0, 0, 0, 2, 0, 0, 0, 1, 9, 9])]) {
    const socket = connect(partition.path).on('error', () => undefined);
    socket.write(garbage);
    await once(socket.resume(), 'close');
  }
  t.ok(await partition.mount('a').getattr(ROOT));
});
