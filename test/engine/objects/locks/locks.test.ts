/**
 * Tests locks in memory (I12): what they refuse, what they still allow, and that the table of locked entries stays
 * right.
 */
import t from 'tap';
import { seededRandom, systemClock, type Clock } from '../../../../src/base/async/clock.js';
import { check } from '../../../../src/engine/durability/check/check.js';
import { changedInode, type InodeRow } from '../../../../src/metadata/index/schema/inode-row.js';
import { NO_DIRECTORY, NO_END } from '../../../../src/metadata/index/schema/lock-rows.js';
import { toMs, type LockChange } from '../../../../src/engine/namespace/api/locks.js';
import type { FileCaller, Ino } from '../../../../src/engine/namespace/api/namespace.js';
import { clearRange } from '../../../../src/engine/namespace/content/content.js';
import { lockedBelowUntilMs } from '../../../../src/engine/namespace/transactions/locked-entries.js';
import type { MetadataTransaction } from '../../../../src/engine/namespace/transactions/metadata-transaction.js';
import {
  codeOf,
  collect,
  contentOf,
  countScanned,
  O_RDONLY,
  O_RDWR,
  O_TRUNC,
  O_WRONLY,
  openPool,
  pattern,
  ROOT,
  root,
  rowsByTable,
  writeFile,
  type Pool,
  type Test,
} from '../../namespace/fixture.js';
import { BucketRig } from '../fixture.js';

const O_APPEND = 0o2000;
const DAY_MS = 86_400_000;
const PLAIN = { noReplace: false, exchange: false };
const mapping: FileCaller = { ...root, writesMapping: true };
const data = pattern(5000, 1);

const inDays = (days: number, mode: 'governance' | 'compliance' = 'governance'): LockChange => ({
  retention: { mode, untilMs: toMs(systemClock.now()) + days * DAY_MS },
});

async function lockTree(
  { namespace }: Pool,
  ino: Ino,
  lock: LockChange,
): Promise<{ changed: number; refused: number }> {
  let step = await namespace.locker.set(ino, undefined, lock);
  let { changed, refused } = step;
  while (step.cursor.length > 0) {
    step = await namespace.locker.continueTree(step.cursor, lock);
    changed += step.changed;
    refused += step.refused;
  }
  return { changed, refused };
}

const findings = async ({ index }: Pool): Promise<string[]> =>
  (await check({ index, clock: systemClock })).findings.map(({ code }) => code);

/** Makes /a/b/file, /a/b/other and a clock that a test can advance. */
async function tree(
  test: Test,
): Promise<Pool & { a: Ino; b: Ino; file: Ino; other: Ino; advance: (days: number) => void }> {
  let aheadSeconds = 0;
  const clock: Clock = {
    ...systemClock,
    now: () => ({ ...systemClock.now(), seconds: systemClock.now().seconds + aheadSeconds }),
  };
  const pool = await openPool(test, { clock });
  const { namespace } = pool;
  const a = (await namespace.mkdir(ROOT, 'a', 0o755, root)).ino;
  const b = (await namespace.mkdir(a, 'b', 0o755, root)).ino;
  const file = await writeFile(namespace, b, 'file', data);
  const other = await writeFile(namespace, b, 'other', data);
  await namespace.setxattr(file, 'user.old', Buffer.from('1'), 0, root);
  return { ...pool, a, b, file, other, advance: (days) => (aheadSeconds += days * 86_400) };
}

const LOCKS = {
  governance: inDays(1),
  compliance: inDays(1, 'compliance'),
  hold: { legalHold: true },
  immutable: { immutable: true },
  append: { appendOnly: true },
};

for (const [kind, lock] of Object.entries(LOCKS)) {
  t.test(`${kind}: every change fails, also through an earlier handle, until the lock ends`, async (t) => {
    const pool = await tree(t);
    const { namespace, a, b, file, other } = pool;
    const handle = await namespace.open(file, O_RDWR, root);
    const source = await namespace.open(other, O_RDONLY, root);
    await namespace.locker.set(file, undefined, lock);
    const before = await namespace.getattr(file);
    const changes: Record<string, () => unknown> = {
      open: () => namespace.open(file, O_WRONLY, root),
      'open to truncate': () => namespace.open(file, O_WRONLY | O_APPEND | O_TRUNC, root),
      write: () => namespace.write(file, handle, 0, Buffer.from('x'), root),
      truncate: () => namespace.setattr(file, { size: 9000 }, root, handle),
      punch: () => namespace.allocate(file, handle, 0, 10, { keepSize: true, punch: true, zero: false }, root),
      copy: () =>
        namespace.copyRange({ ino: other, handle: source, offset: 1 }, { ino: file, handle, offset: 0 }, 10, root),
      chmod: () => namespace.setattr(file, { mode: 0o600 }, root),
      chown: () => namespace.setattr(file, { uid: 5 }, root),
      utimes: () => namespace.setattr(file, { mtime: { seconds: 1, nanoseconds: 0 } }, root),
      setxattr: () => namespace.setxattr(file, 'user.s3.tags', Buffer.from('1'), 0, root),
      removexattr: () => namespace.removexattr(file, 'user.old', root),
      link: () => namespace.link(file, ROOT, 'second', root),
      rename: () => namespace.rename(b, 'file', b, 'renamed', PLAIN, root),
      exchange: () => namespace.rename(b, 'other', b, 'file', { ...PLAIN, exchange: true }, root),
      unlink: () => namespace.unlink(b, 'file', root),
      replace: () => namespace.rename(b, 'other', b, 'file', PLAIN, root),
      'rename the parent': () => namespace.rename(a, 'b', a, 'c', PLAIN, root),
      'rename an ancestor': () => namespace.rename(ROOT, 'a', ROOT, 'z', PLAIN, root),
    };
    for (const [name, change] of Object.entries(changes)) t.equal(await codeOf(change), 'EPERM', name);
    await namespace.mkdir(ROOT, 'empty', 0o755, root);
    t.equal(
      await codeOf(() => namespace.rename(ROOT, 'empty', ROOT, 'a', { ...PLAIN, exchange: true }, root)),
      'EPERM',
    );
    t.same(await namespace.getattr(file), before);
    t.same(await contentOf(namespace, file), data);
    await writeFile(namespace, b, 'new', data);
    await namespace.unlink(b, 'new', root);
    t.same(await findings(pool), []);

    pool.advance(2);
    await namespace.locker.set(file, undefined, { legalHold: false, immutable: false, appendOnly: false });
    for (const [name, change] of Object.entries(changes)) {
      if (!['exchange', 'replace', 'unlink'].includes(name)) await change();
    }
    t.same(await findings(pool), []);
    await namespace.unlink(b, 'renamed', root);
    await namespace.unlink(ROOT, 'second', root);
    t.equal((await rowsByTable(pool.index)).get('W'), undefined);
  });
}

t.test('the guard refuses a transaction that no operation has checked', async (t) => {
  for (const lock of [inDays(1), { appendOnly: true }]) {
    const { namespace, file } = await tree(t);
    await namespace.locker.set(file, undefined, lock);
    const run = (body: (change: MetadataTransaction, row: InodeRow) => unknown): Promise<string> =>
      codeOf(() =>
        namespace.metadataStore.change(async (change) => body(change, (await change.inode(file)) as InodeRow)),
      );
    t.equal(await run((change, row) => clearRange(change, row, 0, 10)), 'EPERM');
    t.equal(await run((change) => change.deleteInode(file)), 'EPERM');
    for (const fields of [{ size: 1 }, { generation: 9 }, { mode: 0o100777 }, { gid: 1 }, { links: 2 }]) {
      t.equal(await run((change, row) => change.putInode(changedInode(row, fields))), 'EPERM', JSON.stringify(fields));
    }
    if ('retention' in lock) {
      t.equal(await run((change, row) => change.putInode(changedInode(row, { lockedUntilMs: 1 }))), 'EPERM');
    }
  }
});

t.test("retention follows S3's rules", async (t) => {
  const { namespace, file, b } = await tree(t);
  const set = (lock: LockChange): Promise<string> => codeOf(() => namespace.locker.set(file, undefined, lock));
  const done = await set(inDays(5));
  t.not(done, 'EPERM');
  for (const lock of [inDays(4), { retention: null }, inDays(6, 'compliance')]) t.equal(await set(lock), 'EPERM');
  for (const lock of [
    inDays(6),
    { ...inDays(2), bypassGovernance: true },
    { ...inDays(3, 'compliance'), bypassGovernance: true },
  ]) {
    t.equal(await set(lock), done);
  }
  for (const lock of [inDays(2, 'compliance'), inDays(9), { retention: null }]) {
    t.equal(await set({ ...lock, bypassGovernance: true }), 'EPERM');
  }
  t.equal(await set(inDays(4, 'compliance')), done);
  for (const immutable of [true, false]) {
    await namespace.setattr(file, { chattr: { immutable, appendOnly: false } }, root);
  }
  t.equal(await codeOf(() => namespace.unlink(b, 'file', root)), 'EPERM', 'chattr -i lifts no retention');
});

t.test('writes before the lock are kept; later pages of a mapping are refused', async (t) => {
  const { namespace, file, invalidated } = await tree(t);
  const writer = await namespace.open(file, O_RDWR, root);
  const reader = await namespace.open(file, O_RDONLY, root);
  await namespace.write(file, writer, 0, Buffer.from('in the daemon'), root);
  const flushKernel = async (): Promise<void> => {
    t.equal(await codeOf(() => namespace.write(file, writer, 0, Buffer.from('late'), root)), 'EPERM');
    await namespace.write(file, writer, 13, Buffer.from(', in the kernel'), mapping);
  };
  await namespace.setattr(file, { chattr: { immutable: true, appendOnly: false } }, { ...root, flushKernel });
  await namespace.flush(file, writer);
  t.equal(await codeOf(() => namespace.write(file, writer, 0, Buffer.from('mapped'), mapping)), 'EPERM');
  t.same(invalidated, [file]);
  t.equal(namespace.distrustsCache(file), true);
  await namespace.flush(file, reader);
  t.equal((await contentOf(namespace, file)).toString('latin1', 0, 28), 'in the daemon, in the kernel');
});

t.test('an append-only file takes appends, but no change to its bytes', async (t) => {
  const pool = await tree(t);
  const { namespace, file } = pool;
  await namespace.locker.set(file, undefined, { appendOnly: true });
  const handle = await namespace.open(file, O_WRONLY | O_APPEND, root);
  const more = pattern(9000, 2);
  await namespace.write(file, handle, data.length, more, root);
  t.equal(await codeOf(() => namespace.write(file, handle, 12_288, Buffer.alloc(100, 1), root)), 'EPERM');
  t.equal(await codeOf(() => namespace.write(file, handle, 16_384, Buffer.alloc(100, 1), mapping)), 'EPERM');
  await namespace.fsync(file, handle, false);
  t.same(await contentOf(namespace, file), Buffer.concat([data, more]));
  t.same(await findings(pool), []);
});

t.test(
  'directories: immutable takes no entry, append-only loses none, and a retained one takes and loses unlocked files',
  async (t) => {
    const { namespace, b } = await tree(t);
    const attempt = async (lock: LockChange, name: string): Promise<boolean[]> => {
      await namespace.locker.set(b, undefined, lock);
      const changes = [
        () => namespace.mkdir(b, name, 0o755, root),
        () => namespace.rename(b, 'other', b, 'file', PLAIN, root),
        () => namespace.setattr(b, { mtime: { seconds: 1, nanoseconds: 0 } }, root),
        () => namespace.setattr(b, { mode: 0o700 }, root),
      ];
      const refused = [];
      for (const change of changes) refused.push((await codeOf(change)) === 'EPERM');
      return refused;
    };
    t.same(await attempt({ immutable: true }, 'x'), [true, true, true, true]);
    t.same(await attempt({ immutable: false, appendOnly: true }, 'y'), [false, true, true, true]);
    t.same(await attempt({ appendOnly: false, ...inDays(1) }, 'z'), [false, false, false, true]);
  },
);

t.test('a tree is locked in steps, stricter locks stay, and a rename reads a few rows whatever its size', async (t) => {
  const pool = await tree(t);
  const { namespace, a, b, file } = pool;
  for (let i = 0; i < 600; i++) await namespace.symlink(i % 2 === 0 ? a : b, `link${i}`, Buffer.from('file'), root);
  await namespace.locker.set(file, undefined, inDays(9, 'compliance'));
  t.same(await lockTree(pool, a, inDays(1)), { changed: 603, refused: 0 });
  t.equal(await codeOf(() => namespace.unlink(b, 'link599', root)), 'EPERM');
  t.same(await lockTree(pool, a, { retention: null, bypassGovernance: true }), { changed: 603, refused: 1 });
  t.equal((await rowsByTable(pool.index)).get('W')?.length, 4, 'the file and the three directories above it');
  await lockTree(pool, a, inDays(1));
  pool.advance(10);
  const scanned = countScanned(pool.working);
  await namespace.rename(a, 'b', ROOT, 'b', PLAIN, root);
  t.ok(scanned.rows < 20, `${scanned.rows} rows`);
  t.same(await findings(pool), []);
});

t.test('a file that has lost the name in its hint is found by a search', async (t) => {
  const { namespace, a, b, file } = await tree(t);
  const c = (await namespace.mkdir(ROOT, 'c', 0o755, root)).ino;
  await namespace.link(file, c, 'file', root);
  await namespace.unlink(b, 'file', root);
  await namespace.setattr(file, { chattr: { immutable: true, appendOnly: false } }, root);
  t.equal(await codeOf(() => namespace.rename(ROOT, 'c', ROOT, 'd', PLAIN, root)), 'EPERM');
  await namespace.rename(a, 'b', a, 'free', PLAIN, root);
});

t.test('packing, quota counting and the collector still work on locked files', async (t) => {
  const pool = await tree(t);
  const { namespace, a, b, file, other } = pool;
  const handle = await namespace.open(other, O_RDWR, root);
  for (let i = 0; i < 300; i++) await namespace.write(other, handle, 10_000 + 2 * i, Buffer.from('x'), root);
  await namespace.fsync(other, handle, false);
  await namespace.release(other, handle);
  await namespace.setattr(other, { size: 0 }, root);
  let small = 0;
  for (let i = 0; i < 40; i++) small = await writeFile(namespace, b, `small${i}`, pattern(700, 3));
  await lockTree(pool, b, inDays(1, 'compliance'));
  t.ok((await rowsByTable(pool.index)).has('k'), 'a file waits for the packer');
  t.equal((await rowsByTable(pool.index)).get('g')?.length, 1, 'the old content is still to be dropped');
  await namespace.setQuota(a, { bytesMax: 1 << 20 });
  await namespace.packer.packAll();
  await namespace.idle();
  await collect(pool);
  const rows = await rowsByTable(pool.index);
  t.same([rows.get('g'), rows.get('k'), rows.get('b')?.length], [undefined, undefined, 2]);
  t.match(await namespace.quotasAround(file), [[a, { state: 'active', usedBytes: data.length + 40 * 700 }]]);
  t.same(await contentOf(namespace, small), pattern(700, 3));
  t.same(await findings(pool), []);
});

t.test('random locks, renames and removals keep the table right', async (t) => {
  const pool = await tree(t);
  const { namespace } = pool;
  const random = seededRandom(39);
  const directories = [ROOT, pool.a, pool.b];
  const place = (): [Ino, string] => [directories[random.below(directories.length)] ?? ROOT, `n${random.below(4)}`];
  const withInode = async (use: (ino: Ino) => unknown): Promise<unknown> =>
    use((await namespace.lookup(...place(), root))?.ino ?? pool.file);
  const steps = [
    async () => directories.push((await namespace.mkdir(...place(), 0o755, root)).ino),
    () => namespace.mknod(...place(), 0o644, 0, root),
    () => namespace.rename(...place(), ...place(), { noReplace: false, exchange: random.below(3) === 0 }, root),
    () => namespace.unlink(...place(), root),
    () => namespace.rmdir(...place(), root),
    () => withInode((ino) => namespace.link(ino, ...place(), root)),
    () =>
      withInode((ino) =>
        namespace.locker.set(ino, undefined, { ...inDays(random.below(8) - 5), bypassGovernance: true }),
      ),
  ];
  for (let round = 0; round < 10; round++) {
    for (let i = 0; i < 150; i++) await codeOf(steps[random.below(steps.length)] as () => unknown);
    t.same(await findings(pool), []);
  }
});

t.test('an unversioned bucket refuses to replace or delete a locked file, but takes its tags', async (t) => {
  const rig = await BucketRig.open(t);
  const { store, bucket, pool } = rig;
  await rig.put('d/key', 'first');
  await lockTree(pool, await rig.existing('d'), inDays(1));
  t.equal(await codeOf(() => rig.put('d/key', 'second')), 'EPERM');
  t.equal(await codeOf(() => store.delete(bucket, 'd/key')), 'EPERM');
  t.equal(await codeOf(() => store.updateMetadata(bucket, 'd/key', new Map([['content-type', 'a/b']]))), 'EPERM');
  t.equal(await store.updateMetadata(bucket, 'd/key', new Map([['tags', 'a=b']])), true);
  t.equal(String(await rig.get('d/key')), 'first');
  await pool.namespace.locker.set(await rig.existing('d/key'), undefined, { retention: null, bypassGovernance: true });
  await store.delete(bucket, 'd/key');
  t.ok(await rig.ino('d'), 'a locked directory outlasts its last key');
});

/** Makes the bucket of `rig` one with Object Lock, and writes a file into it as the mount does. */
async function vault(test: Test): Promise<{ rig: BucketRig; file: Ino }> {
  const rig = await BucketRig.open(test);
  const defaultRetention = { mode: 'compliance', count: 5, unit: 'days' } as const;
  await rig.store.buckets.setVersioning(rig.bucket, { state: 'enabled', objectLock: true, defaultRetention });
  return { rig, file: await writeFile(rig.pool.namespace, rig.bucket.directory, 'key', data) };
}

t.test("a bucket's default retention counts for the pool, and locking the tree makes it bind the mount", async (t) => {
  const { rig } = await vault(t);
  const { pool, bucket } = rig;
  t.ok((await lockedBelowUntilMs(pool.index, NO_DIRECTORY)) > toMs(systemClock.now()) + 4 * DAY_MS);
  await lockTree(pool, bucket.directory, inDays(1));
  t.equal(await codeOf(() => pool.namespace.unlink(bucket.directory, 'key', root)), 'EPERM');
  await rig.put('key', 'newer');
  t.same(await findings(pool), []);
});

t.test('a legal hold through S3 first commits what the mount has written', async (t) => {
  const { rig, file } = await vault(t);
  const { namespace } = rig.pool;
  const handle = await namespace.open(file, O_WRONLY, root);
  await namespace.write(file, handle, 0, Buffer.from('pending'), root);
  await rig.store.versions.lock(rig.bucket, 'key', { legalHold: true });
  await namespace.flush(file, handle);
  t.equal((await rig.get('key'))?.toString('latin1', 0, 7), 'pending');
  t.equal(await codeOf(() => namespace.write(file, handle, 0, Buffer.from('late'), root)), 'EPERM');
  t.same(await findings(rig.pool), []);
});

t.test('the older versions of an append-only file do not inherit the attribute', async (t) => {
  const { rig, file } = await vault(t);
  const { namespace, index } = rig.pool;
  await namespace.locker.set(file, undefined, { appendOnly: true });
  const handle = await namespace.open(file, O_WRONLY | O_APPEND, root);
  await namespace.write(file, handle, data.length, Buffer.from('more'), root);
  await namespace.flush(file, handle);
  t.equal(await codeOf(() => rig.put('key', 'replaced')), 'EPERM');
  await namespace.locker.set(file, undefined, { appendOnly: false });
  t.ok((await lockedBelowUntilMs(index, NO_DIRECTORY)) < NO_END);
  t.same(await findings(rig.pool), []);
});
