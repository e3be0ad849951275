/** Tests the versions that changes through the mount's interface keep. */
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { lateIndex } from '../../metadata/index/late-index.js';
import { checkRows } from '../namespace/check.js';
import {
  codeOf,
  contentOf,
  O_RDWR,
  O_WRONLY,
  pattern,
  readAll,
  ROOT,
  root,
  until,
  writeFile,
} from '../namespace/fixture.js';
import { ageless } from './fixture.js';
import { MARKER, VersionRig } from './version-fixture.js';

const NO_FLAGS = { exchange: false, noReplace: false };

t.test('each kind of change keeps the old version, once for each open', async (t) => {
  const rig = await VersionRig.open(t);
  const { namespace } = rig;
  const punch = { keepSize: true, punch: true, zero: false };
  const changes: Record<string, [(file: { ino: number; handle: number }) => unknown, string]> = {
    write: [({ ino, handle }) => namespace.write(ino, handle, 0, Buffer.from('X'), root), 'Xbcd'],
    truncate: [({ ino, handle }) => namespace.setattr(ino, { size: 2 }, root, handle), 'ab'],
    punch: [({ ino, handle }) => namespace.allocate(ino, handle, 0, 1, punch, root), '\0bcd'],
    copy: [(file) => namespace.copyRange({ ...file, offset: 3 }, { ...file, offset: 0 }, 1, root), 'dbcd'],
  };
  for (const [key, [change, result]] of Object.entries(changes)) {
    await rig.s3.put(key, 'abcd', {
      checksum: { algorithm: 'CRC32', type: 'FULL_OBJECT', value: 'A' },
      metadata: new Map([['a', 'b']]),
    });
    const before = must(await rig.store.head(rig.bucket, key), 'it exists');
    const file = await rig.openFile(key, O_RDWR);
    for (let round = 0; round < 2; round++) {
      await change(file);
      await namespace.fsync(file.ino, file.handle, false);
    }
    await rig.close(file);
    await namespace.setattr(file.ino, { mode: 0o600, mtime: 'now' }, root);
    t.same(await rig.history(key), [result, 'abcd'], key);
    t.same(ageless(await rig.store.head(rig.bucket, key, before.version)), ageless(before));
  }
  await checkRows(rig.s3.pool.index);
});

t.test('the mode that a writer sets before its data is committed belongs to the new version', async (t) => {
  const rig = await VersionRig.open(t);
  await rig.write('f', 'one');
  const file = await rig.openFile('f');
  await rig.namespace.setattr(file.ino, { mode: 0o777, uid: 5 }, root, file.handle);
  await rig.close(file);
  await rig.store.versions.restore(rig.bucket, 'f', must((await rig.ids('f'))[1], 'it has two'));
  t.match(await rig.namespace.getattr(await rig.s3.existing('f')), { mode: 0o100644, uid: 0, size: 3 });
});

t.test('another open or a truncation by name begins a new version while a reader keeps the file open', async (t) => {
  const rig = await VersionRig.open(t);
  await rig.write('f', 'one');
  const reader = await rig.openFile('f', 0);
  await rig.write('f', 'two');
  for (const size of [2, 1]) await rig.namespace.setattr(reader.ino, { size }, root);
  await rig.write('f', 'three');
  await rig.close(reader);
  t.same(await rig.history('f'), ['three', 't', 'tw', 'two', 'one']);
});

t.test('a version that S3 has shown stays, even if its file is still open', async (t) => {
  const rig = await VersionRig.open(t);
  const file = await rig.openFile('log');
  await rig.namespace.write(file.ino, file.handle, 0, Buffer.from('one'), root);
  await rig.namespace.flush(file.ino, file.handle);
  const shown = must(await rig.store.head(rig.bucket, 'log'), 'it exists');
  t.equal(rig.s3.pool.index.durablePosition, rig.s3.pool.log.head.position, 'a crash cannot reuse the id');
  await rig.namespace.write(file.ino, file.handle, 3, Buffer.from('two'), root);
  await rig.close(file);
  t.same(await rig.history('log'), ['onetwo', 'one']);
  t.same(ageless(await rig.store.head(rig.bucket, 'log', shown.version)), ageless(shown));
});

t.test('a descriptor of a deleted file works, and cannot change the kept version', async (t) => {
  const rig = await VersionRig.open(t);
  const { namespace } = rig;
  const changes: Record<string, (ino: number, handle: number) => unknown> = {
    write: (ino, handle) => namespace.write(ino, handle, 0, Buffer.from('X'), root),
    chmod: (ino) => namespace.setattr(ino, { mode: 0o400 }, root),
    times: (ino) => namespace.setattr(ino, { mtime: { seconds: 1, nanoseconds: 0 } }, root),
    xattr: (ino) => namespace.setxattr(ino, 'user.s3.a', Buffer.from('b'), 0, root),
  };
  for (const [key, change] of Object.entries(changes)) {
    await rig.s3.put(key, 'abc');
    const before = must(await rig.store.head(rig.bucket, key), 'it exists');
    const { ino, handle } = await rig.openFile(key, O_RDWR);
    await rig.unlink(key);
    t.equal((await namespace.getattr(ino)).links, 0);
    t.equal(await codeOf(() => namespace.link(ino, ROOT, 'back')), 'ENOENT');
    await change(ino, handle);
    await namespace.fsync(ino, handle, false);
    t.equal((await readAll(namespace, ino, handle, 0, 9)).toString(), key === 'write' ? 'Xbc' : 'abc');
    await rig.close({ ino, handle });
    await rig.store.delete(rig.bucket, key, { version: (await rig.ids(key))[0] });
    t.same([ageless(await rig.store.head(rig.bucket, key)), await rig.read(key)], [ageless(before), 'abc'], key);
    t.equal((await namespace.getattr(await rig.s3.existing(key))).mode, 0o100644);
  }
  await checkRows(rig.s3.pool.index);
});

t.test('temporary files leave nothing, and other renames leave a version and a marker', async (t) => {
  const rig = await VersionRig.open(t);
  await rig.write('probe', '');
  await rig.unlink('probe');
  for (const content of ['one', 'two']) {
    await rig.write('.f.tmp', content);
    await rig.rename('.f.tmp', 'f');
  }
  await rig.write('shown', 'three');
  await rig.versions('shown');
  await rig.rename('shown', 'g');
  await rig.write('edited', 'four');
  await rig.rename('edited', 'edited~');
  t.same([...new Set((await rig.list()).versions.map(({ key }) => key))], ['edited', 'edited~', 'f', 'g', 'shown']);
  const histories = await Promise.all(['f', 'shown', 'edited'].map((key) => rig.history(key)));
  t.same(histories, [
    ['two', 'one'],
    [MARKER, 'three'],
    [MARKER, 'four'],
  ]);
});

t.test('what would change keys without leaving versions is refused', async (t) => {
  const rig = await VersionRig.open(t);
  const { namespace, bucket } = rig;
  await rig.write('d/f', 'one');
  const folder = await rig.s3.existing('d');
  const file = await rig.s3.existing('d/f');
  const linked = await writeFile(namespace, ROOT, 'linked', Buffer.from('x'));
  await namespace.link(linked, ROOT, 'second');
  await writeFile(namespace, (await namespace.mkdir(ROOT, 'tree', 0o755, root)).ino, 'f', Buffer.from('x'));
  await rig.s3.put('a//b');
  await rig.write('.s3-keys/escaped', 'x');
  const refusals: [string, () => unknown][] = [
    ['EPERM', () => namespace.link(file, ROOT, 'out')],
    ['EPERM', () => namespace.link(linked, folder, 'in')],
    ['EXDEV', () => namespace.rename(ROOT, 'linked', folder, 'in', NO_FLAGS)],
    ['EXDEV', () => namespace.rename(folder, 'f', ROOT, 'out', NO_FLAGS)],
    ['EXDEV', () => namespace.rename(ROOT, 'tree', folder, 'in', NO_FLAGS)],
    ['EXDEV', () => namespace.rename(bucket.directory, 'd', ROOT, 'out', NO_FLAGS)],
    ['EXDEV', () => rig.rename('d', 'e')],
    ['EILSEQ', () => rig.write('\xff', 'x')],
    ['EILSEQ', () => rig.rename('d/f', '\xff')],
    ['ENAMETOOLONG', () => rig.write(Array(5).fill('n'.repeat(250)).join('/'), 'x')],
    ['EINVAL', () => rig.write('.s3-keys/a.b', 'x')],
    ['EEXIST', () => rig.write('escaped', 'x')],
  ];
  for (const [code, action] of refusals) t.equal(await codeOf(action), code, action.toString());
  await namespace.mkdir(folder, 'new folder', 0o755, root);
  await rig.rename('d/new folder', 'd/named');
  await namespace.rename(ROOT, 'photos', ROOT, 'moved', NO_FLAGS);
  await namespace.unlink(ROOT, 'second');
  await namespace.rename(ROOT, 'linked', folder, 'f', NO_FLAGS);
  await namespace.symlink(folder, 'link', Buffer.from('f'), root);
  await rig.rename('d/link', 'd/f');
  t.same(await rig.history('d/f'), [MARKER, 'x', 'one']);
  await checkRows(rig.s3.pool.index);
});

t.test('the mount keeps the versions of folders and of escaped keys', async (t) => {
  const rig = await VersionRig.open(t);
  await rig.s3.put('d/', '', { metadata: new Map([['a', 'b']]) });
  const folder = must(await rig.store.head(rig.bucket, 'd/'), 'it exists');
  await rig.namespace.rmdir(rig.bucket.directory, 'd');
  t.same(
    [await rig.history('d/'), ageless(await rig.store.head(rig.bucket, 'd/', folder.version))],
    [[MARKER, ''], ageless(folder)],
  );
  await rig.s3.put('a//b', 'one');
  await rig.write('.s3-keys/a._._b', 'two');
  t.same(await rig.history('a//b'), ['two', 'one']);
});

t.test('a default retention protects what the mount writes, and lets the mount continue', async (t) => {
  const defaultRetention = { mode: 'compliance', count: 1, unit: 'days' } as const;
  const rig = await VersionRig.open(t, { state: 'enabled', objectLock: true, defaultRetention });
  const { namespace, store, bucket } = rig;
  await rig.write('.tmp', 'one');
  await namespace.setattr(await rig.s3.existing('.tmp'), { mode: 0o600, mtime: 'now' }, root);
  await rig.rename('.tmp', 'f');
  await rig.write('f', 'two');
  await rig.unlink('f');
  await rig.write('f', 'three');
  await store.buckets.setVersioning(bucket, { defaultRetention: null });
  t.same(await rig.history('f'), ['three', MARKER, 'two', 'one']);
  for (const { version } of (await rig.versions('f')).filter(({ isMarker }) => !isMarker)) {
    t.equal((await store.head(bucket, 'f', version))?.lock.retention?.mode, 'compliance');
    t.equal(await codeOf(() => store.delete(bucket, 'f', { version, bypassGovernance: true })), 'EPERM');
    t.equal(
      await codeOf(() => store.versions.lock(bucket, 'f', { retention: null, bypassGovernance: true }, version)),
      'EPERM',
    );
  }
  await rig.write('f', 'four');
  t.equal((await store.head(bucket, 'f'))?.lock.retention, undefined, 'the retention stays with the old content');
  await store.delete(bucket, 'f', { version: (await rig.ids('f'))[0] });
  await store.versions.lock(bucket, 'f', { retention: { mode: 'compliance', untilMs: Date.now() + 2 * 86_400_000 } });
  t.equal(await codeOf(() => rig.unlink('f')), 'EPERM', 'an explicit retention locks the file itself');
  await checkRows(rig.s3.pool.index);
});

t.test(
  'a new file that was listed as an older version keeps its id when it is current again and is renamed',
  async (t) => {
    const rig = await VersionRig.open(t);
    await rig.write('f', 'one');
    await rig.unlink('f');
    const [marker, listed] = await rig.ids('f');
    await rig.store.delete(rig.bucket, 'f', { version: marker });
    await rig.rename('f', 'g');
    t.equal(await rig.read('f', must(listed, 'it has two')), 'one');
  },
);

t.test('a rename keeps what a truncation by name has left, although a reader has the file open', async (t) => {
  const rig = await VersionRig.open(t);
  await rig.s3.put('f', 'one');
  const reader = await rig.openFile('f', 0);
  await rig.namespace.setattr(reader.ino, { size: 2 }, root);
  await rig.rename('f', 'g');
  await rig.close(reader);
  t.same(await rig.history('f'), [MARKER, 'on', 'one']);
});

t.test('a rename cannot weaken the default retention that a new file got', async (t) => {
  const defaultRetention = { mode: 'compliance', count: 2, unit: 'days' } as const;
  const rig = await VersionRig.open(t, { state: 'enabled', objectLock: true, defaultRetention });
  const weaker = { f: { ...defaultRetention, count: 1 }, g: { ...defaultRetention, mode: 'governance' } } as const;
  for (const key of Object.keys(weaker)) await rig.write(key, 'one');
  for (const [key, next] of Object.entries(weaker)) {
    await rig.store.buckets.setVersioning(rig.bucket, { defaultRetention: next });
    await rig.rename(key, `new-${key}`);
    t.same(await rig.history(key), [MARKER, 'one']);
    const { retention } = must(await rig.store.head(rig.bucket, key, (await rig.ids(key))[1]), 'it is kept').lock;
    t.ok(retention?.mode === 'compliance' && retention.untilMs > Date.now() + 86_400_000, key);
  }
});

t.test('a restore from a snapshot brings deleted versions back, and a copy of a file is a new version', async (t) => {
  const rig = await VersionRig.open(t);
  const { snapshots } = rig.namespace;
  await rig.s3.put('d/', '');
  for (const content of ['one', 'two']) await rig.write('d/f', content);
  const snapshot = await snapshots.create('before');
  await rig.unlink('d/f');
  await rig.empty();
  await rig.write('f', 'three');
  await snapshots.restore(snapshot, ['photos'], ['photos']);
  await snapshots.restore(snapshot, ['photos', 'd', 'f'], ['photos', 'f']);
  t.same(
    [await rig.history('d/'), await rig.history('d/f'), await rig.history('f')],
    [[''], ['two', 'one'], ['two', 'three']],
  );
  t.notOk((await rig.list()).versions.some(({ version }) => version === 0));
  await checkRows(rig.s3.pool.index);
});

t.test('no id that a reader has seen changes while a file is written, renamed and replaced concurrently', async (t) => {
  const rig = await VersionRig.open(t, undefined, { wrap: lateIndex });
  await rig.write('a', '0');
  const { ino, handle } = await rig.openFile('a', O_WRONLY);
  const seen = new Map<string, [string, number, string]>();
  const repeat = async (step: (round: number) => Promise<unknown>): Promise<void> => {
    for (let round = 0; round < 30; round++) await step(round);
  };
  await Promise.all([
    repeat(async (round) => {
      await rig.namespace.write(ino, handle, round, Buffer.from('x'), root);
      await rig.namespace.fsync(ino, handle, false);
    }),
    repeat((round) => (round % 2 === 0 ? rig.rename('a', 'b') : rig.rename('b', 'a'))),
    repeat((round) => (round === 20 ? rig.s3.put('a').then(() => rig.s3.put('b')) : rig.s3.put('c'))),
    repeat(async () => {
      for (const { key, version, ...rest } of (await rig.list({ limit: 50 })).versions) {
        if (!rest.isMarker) seen.set(`${key} ${version} ${rest.etag}`, [key, version, rest.etag]);
      }
    }),
  ]);
  await rig.close({ ino, handle });
  const changed = [];
  for (const [key, version, etag] of seen.values()) {
    if ((await rig.store.head(rig.bucket, key, version))?.etag !== etag) changed.push(version);
  }
  t.same(changed, []);
  t.ok(seen.size > 10, `${seen.size} versions were seen`);
  await checkRows(rig.s3.pool.index);
});

t.test('a kill at any point of an overwrite loses no version and strands nothing', async (t) => {
  const rig = await VersionRig.open(t);
  const file = await rig.openFile('f');
  // The holes make more extents than one step copies.
  for (let at = 0; at < 600; at++) await rig.namespace.write(file.ino, file.handle, 2 * at, pattern(1, at), root);
  await rig.close(file);
  const old = (await contentOf(rig.namespace, file.ino)).toString('latin1');
  // The overwrite must end with the last entry.
  await rig.namespace.tasks.stop();
  const { entries } = rig.s3.pool.log;
  const first = entries.length;
  await rig.write('f', 'X', O_WRONLY);
  t.ok(entries.length > first + 3);
  for (let position = first; position <= entries.length; position++) {
    const next = await rig.reopened(t, {}, position);
    const wanted = position === entries.length ? [`X${old.slice(1)}`, old] : [old];
    await until(() => next.namespace.metadataStore.counters.inodes === 2 + wanted.length);
    t.same(await next.history('f'), wanted);
    await checkRows(next.s3.pool.index);
  }
});
