/** Tests the locks of fcntl(2) and flock(2) between mounts. */
import t from 'tap';
import { wholeLayout } from '../../../src/base/data/bucket-layout.js';
import { applyLockRequest } from '../../../src/cluster/files/leader/lock-table.js';
import { SESSION_MS, RECEIPTS_MS } from '../../../src/cluster/files/leader/sessions.js';
import { RENEWAL_MS } from '../../../src/cluster/files/limits.js';
import { finishRestore } from '../../../src/engine/durability/recover/restore.js';
import { BucketCopies } from '../../../src/engine/partitioning/ranges/bucket-copies.js';
import type { FileLock } from '../../../src/metadata/index/schema/mount-rows.js';
import { codeOf, O_RDWR, root, ROOT, rowsByTable, writeFile } from '../../engine/namespace/fixture.js';
import { Partition } from './partition.js';

void t.test('ranges split and join as on Linux', (t) => {
  let locks: FileLock[] = [];
  const set = (start: bigint, end: bigint, type: 'r' | 'w' | 'u'): string => {
    const lock = { owner: 1n, isFlock: false, pid: 1, handle: 1, start, end, isExclusive: type === 'w' };
    locks = applyLockRequest(locks, { ...lock, unlocks: type === 'u' });
    const sorted = locks.toSorted((a, b) => Number(a.start - b.start));
    return sorted.map((each) => `${each.isExclusive ? 'w' : 'r'}${each.start}-${each.end}`).join(' ');
  };
  t.equal(set(10n, 19n, 'r'), 'r10-19');
  t.equal(set(20n, 29n, 'r'), 'r10-29');
  t.equal(set(15n, 16n, 'w'), 'r10-14 w15-16 r17-29');
  t.equal(set(30n, 39n, 'w'), 'r10-14 w15-16 r17-29 w30-39');
  t.equal(set(12n, 31n, 'u'), 'r10-11 w32-39');
  t.equal(set(0n, 9n, 'u'), 'r10-11 w32-39');
  t.equal(set(0n, 35n, 'w'), 'w0-39');
  t.end();
});

void t.test('a lock excludes other mounts and owners, and hands over what was written under it', async (t) => {
  const partition = await Partition.create(t);
  const a = await partition.mount();
  const b = await partition.mount();
  const file = await a.create('lock');
  const other = await b.open(file[0], O_RDWR);
  await a.lock(file, { start: 2n ** 62n, end: 2n ** 62n });
  t.equal(await codeOf(() => b.lock(other, { isExclusive: false })), 'EAGAIN');
  t.equal(await codeOf(() => a.lock(file, { owner: 2n })), 'EAGAIN');
  await b.lock(other, { start: 2n ** 62n + 1n });
  await b.lock(other, { isFlock: true });
  const wanted = { owner: 1n, start: 0n, end: 2n ** 62n, pid: 1, isFlock: false, isExclusive: false };
  t.match(await b.namespace.shared.testLock(file[0], { ...wanted, handle: other[1] }), { start: 2n ** 62n, pid: 0 });

  const signal = new AbortController();
  const interrupted = codeOf(() => b.lock(other, { owner: 3n }, signal.signal));
  signal.abort();
  t.equal(await interrupted, 'EINTR');

  const data = await a.create('data');
  await a.write(data, 0, 'under the lock');
  const waiting = b.lock(other, {}, new AbortController().signal);
  await a.namespace.shared.unlockAll(...file, 1n);
  await waiting;
  t.equal(await b.read(await b.open(data[0])), 'under the lock');
  await b.namespace.release(...other);
  t.equal(await codeOf(() => a.lock(file, { isFlock: true })), 'none', 'the last close frees all locks');
  t.equal(await codeOf(() => a.lock(file)), 'none');
});

void t.test('two shared locks of flock(2) can both become exclusive', async (t) => {
  const partition = await Partition.create(t);
  const a = await partition.mount();
  const b = await partition.mount();
  const file = await a.create('lock');
  const other = await b.open(file[0]);
  await a.lock(file, { isFlock: true, isExclusive: false });
  await b.lock(other, { isFlock: true, isExclusive: false });
  t.equal(await codeOf(() => a.lock(file, { isFlock: true })), 'EAGAIN');
  t.equal(await codeOf(() => b.lock(other, { isFlock: true })), 'none');
});

void t.test('locks survive a change of leader and a short cut, but not a long one', async (t) => {
  const partition = await Partition.create(t);
  const a = await partition.mount();
  const b = await partition.mount();
  const file = await a.create('lock');
  const data = await a.create('data');
  const other = await b.open(file[0], O_RDWR);
  await a.lock(file);
  a.cut();
  await partition.replaceLeader();
  await partition.advance(SESSION_MS - 2 * RENEWAL_MS);
  t.equal(await codeOf(() => b.lock(other)), 'EAGAIN');
  a.heal();
  await partition.pass(a.write(file, 0, 'one').then(() => a.namespace.fsync(...file)));
  await partition.advance(2 * SESSION_MS);
  t.equal(await codeOf(() => b.lock(other)), 'EAGAIN', 'an idle mount keeps its locks');

  await partition.pass(a.write(file, 0, 'bad'));
  await partition.pass(a.write(data, 0, 'bad'));
  a.cut();
  const unlinked = codeOf(() => a.namespace.unlink(ROOT, 'data', root));
  await partition.advance(SESSION_MS + 2 * RENEWAL_MS);
  await b.lock(other);
  await b.write(other, 0, 'two');
  await b.namespace.fsync(...other);
  const written = codeOf(() => a.write(file, 0, 'bad'));
  a.heal();
  t.same(await partition.pass(Promise.all([written, unlinked])), ['EIO', 'EIO']);
  for (const each of [file, data]) t.equal(await codeOf(() => a.namespace.flush(...each)), 'EIO');
  t.equal(await codeOf(() => a.read(file)), 'EIO');
  t.equal(await b.read(other), 'two');
  t.equal(await b.read(await b.open(data[0])), '');
  t.equal(await codeOf(async () => a.write(await a.open(data[0], O_RDWR), 0, 'again')), 'none');
});

void t.test('a process without a lock of fcntl(2) closes a locked file while no leader answers', async (t) => {
  const partition = await Partition.create(t);
  const a = await partition.mount();
  const b = await partition.mount();
  const file = await a.create('lock');
  const second = await a.open(file[0]);
  const other = await b.open(file[0], O_RDWR);
  await a.lock(file, { isFlock: true, owner: 2n });
  await a.lock(file, { owner: 1n });
  const close = (closed: typeof file, owner: bigint): Promise<string> =>
    partition.pass(codeOf(() => a.namespace.shared.unlockAll(...closed, owner)));
  a.cut();
  t.equal(await close(file, 3n), 'none', 'a child has inherited the descriptor');
  a.heal();
  t.equal(await codeOf(() => b.lock(other)), 'EAGAIN');
  t.equal(await close(second, 1n), 'none');
  t.equal(await codeOf(() => b.lock(other)), 'none', 'the owner loses its lock through any descriptor');
});

void t.test('a recovery of the index ends all locks, and their owners learn of it', async (t) => {
  const partition = await Partition.create(t);
  const a = await partition.mount();
  const b = await partition.mount();
  const file = await a.create('lock');
  await a.lock(file);
  a.cut();
  b.cut();
  await finishRestore(partition.pool.index, 1);
  await partition.replaceLeader();
  a.heal();
  b.heal();
  await partition.advance(2 * RENEWAL_MS);
  const other = await partition.pass(b.open(file[0], O_RDWR));
  t.equal(await partition.pass(codeOf(() => b.lock(other))), 'none');
  t.equal(await partition.pass(codeOf(() => a.write(file, 0, 'bad'))), 'EIO');
});

void t.test('I10: a mount that has ended or stays silent leaves no row', async (t) => {
  const partition = await Partition.create(t);
  const a = await partition.mount();
  const b = await partition.mount();
  await a.lock(await a.create('one'));
  await b.lock(await b.create('two'));
  const countRows = async (): Promise<number> => (await rowsByTable(partition.pool.index)).get('+')?.length ?? 0;
  t.equal(await countRows(), 6);
  await a.namespace.close();
  t.equal(await countRows(), 3);
  b.cut();
  await partition.pass(b.namespace.close());
  await partition.clock.advance(RECEIPTS_MS + 2 * RENEWAL_MS);
  t.equal(await countRows(), 0);
});

void t.test('a bucket does not move while one of its files is locked, and then takes only shared locks', async (t) => {
  const partition = await Partition.create(t);
  const { namespace } = partition.pool;
  const bucket = await namespace.objects.buckets.create({ name: 'jobs', owner: 'main', creator: { uid: 0, gid: 0 } });
  const ino = await writeFile(namespace, bucket.directory, 'lock', Buffer.alloc(0));
  const mount = await partition.mount();
  const file = await mount.open(ino);
  const copies = new BucketCopies(namespace.rangeDependencies, 0, () => undefined);
  const move = (): Promise<string> => copies.release(bucket, wholeLayout('jobs', 0), async () => 'started');
  await mount.lock(file, { isFlock: true });
  await t.rejects(move(), { code: 'EBUSY', message: 'a mount has a lock on a file of the bucket "jobs"' });
  await mount.lock(file, { isFlock: true, unlocks: true });
  const lockInMove = async (): Promise<unknown[]> => [
    await codeOf(() => mount.lock(file, { isFlock: true })),
    await mount.lock(file, { isFlock: true, isExclusive: false }),
  ];
  t.same(await copies.release(bucket, wholeLayout('jobs', 0), lockInMove), ['ENOLCK', undefined]);
});
