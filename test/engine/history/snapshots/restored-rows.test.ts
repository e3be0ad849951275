/**
 * Tests that snapshots hold what describes files and buckets beyond the tree, and that a restore brings it back or says
 * why not.
 */
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { systemClock } from '../../../../src/base/async/clock.js';
import { check } from '../../../../src/engine/durability/check/check.js';
import { encodeObjectParts, objectPartsKey } from '../../../../src/metadata/index/schema/object-rows.js';
import { encodeSnapshot, savedRowKey, snapshotKey } from '../../../../src/metadata/index/schema/snapshot-rows.js';
import { inodeKey } from '../../../../src/metadata/index/schema/tables.js';
import { inodeLock, toMs } from '../../../../src/engine/namespace/api/locks.js';
import { checkRows } from '../../namespace/check.js';
import { classNameOf, openRig, setClass } from '../../rewriting/classes/fixture.js';
import { codeOf, collect, openPool, pattern, ROOT, root, rowsByTable, writeFile } from '../../namespace/fixture.js';
import { ageless, BucketRig, owner } from '../../objects/fixture.js';
import { MARKER, VersionRig } from '../../objects/version-fixture.js';
import { inoAt, restore } from './restore-rig.js';

const checksum = { algorithm: 'CRC32', type: 'FULL_OBJECT', value: 'AAAAAA==' };

/** Returns all that S3 shows of each version of the bucket "photos". */
async function everything({ store }: Pick<VersionRig, 'store'>): Promise<unknown[]> {
  const bucket = must(store.buckets.get('photos'), 'the bucket');
  const found: unknown[] = [];
  for (const item of (await store.versions.list(bucket, { prefix: '', delimiter: '', after: '', limit: 1000 }))
    .versions) {
    const reader = item.isMarker ? undefined : await store.open(bucket, item.key, item.version);
    const pieces = [];
    for await (const piece of reader?.read(0, reader.info.size) ?? []) pieces.push(Buffer.from(piece).toString('hex'));
    found.push([ageless(item), ageless(reader?.info), await reader?.parts(), pieces.join('')]);
    await reader?.close();
  }
  return found;
}

/** Puts an object with a list of parts. */
async function putInParts(rig: BucketRig, key: string, count: number): Promise<void> {
  await rig.put(key, key, { etag: `e-${count}`, checksum });
  const parts = Array.from({ length: count }, (_, at) => ({ number: at + 1, size: 5 << 20, checksum: 'c'.repeat(44) }));
  const ino = await rig.existing(key);
  await rig.pool.namespace.metadataStore.change((change) => change.put(objectPartsKey(ino), encodeObjectParts(parts)));
}

void t.test('checksums, parts, metadata and SSE-C come back, also for a directory that is an object', async (test) => {
  const rig = await BucketRig.open(test);
  const metadata = new Map([['tags', 'a=b']]);
  await rig.put('plain', 'text', { checksum, metadata, encryption: { check: 'key', size: 2 } });
  await putInParts(rig, 'parts', 2);
  for (const key of ['gone/', 'stays/']) await rig.put(key, '', { checksum, metadata });
  await rig.put('stays/file');
  const before = await everything(rig);
  await rig.pool.namespace.snapshots.create('s');
  for (const key of ['plain', 'gone/', 'stays/']) await rig.store.delete(rig.bucket, key);
  await putInParts(rig, 'parts', 3);
  test.same((await restore(rig.pool, 'photos')).omissions, []);
  test.same(await everything(rig), before);
});

void t.test('the longest list of parts is saved although the change that replaces it is large too', async (test) => {
  const rig = await BucketRig.open(test);
  const { snapshots } = rig.pool.namespace;
  await putInParts(rig, 'key', 10_000);
  const before = await everything(rig);
  await snapshots.create('s');
  const ino = await rig.existing('key');
  await rig.pool.namespace.metadataStore.change(async (change) => {
    change.put(objectPartsKey(ino), Buffer.alloc(600_000));
    change.putInode(must(await change.inode(ino), 'the file'));
  });
  await rig.store.delete(rig.bucket, 'key');
  test.match(await restore(rig.pool, 'photos/key'), { files: 1 });
  test.ok(JSON.stringify(await everything(rig)) === JSON.stringify(before));
});

/** Makes versions of all kinds, and takes the snapshot. */
async function withVersions(rig: VersionRig): Promise<unknown[]> {
  const { store, bucket, s3 } = rig;
  await s3.put('a', pattern(100_000, 1));
  await store.buckets.setVersioning(bucket, { state: 'enabled' });
  await s3.put('a', pattern(100_000, 2), { checksum });
  await rig.write('a', 'through the mount');
  for (const key of ['dir/deleted', '\0'.repeat(1024), 'suspended']) await s3.put(key, 'old');
  for (const key of ['dir/deleted', '\0'.repeat(1024)]) await store.delete(bucket, key);
  await store.buckets.setVersioning(bucket, { state: 'suspended' });
  await store.delete(bucket, 'suspended');
  await store.buckets.setVersioning(bucket, { state: 'enabled' });
  await rig.namespace.snapshots.create('s');
  return everything(rig);
}

void t.test(
  'a deleted bucket comes back with all its versions and their ids, and the snapshot holds their space',
  async (test) => {
    const rig = await VersionRig.open(test, {});
    const { namespace, store, bucket, s3 } = rig;
    const before = await withVersions(rig);
    await namespace.snapshots.create('later');
    await rig.empty();
    await store.buckets.delete(bucket);
    await namespace.snapshots.delete('later');
    await namespace.snapshots.released();
    await collect(s3.pool);
    test.ok(namespace.snapshots.savedBytes > 200_000);
    test.ok((await namespace.snapshots.freedBytes(must(namespace.snapshots.get('s'), 's'))) > 200_000);
    test.match(await restore(s3.pool, 'photos', { to: 'copy' }), {
      versions: 0,
      omissions: ['bucket /copy', 'version /copy'],
    });
    test.match(await restore(s3.pool, '/'), { versions: 8, omitted: 0, failed: 0 });
    test.same(await everything(rig), before);
    test.match(store.buckets.get('photos'), { owner: 'main', versioning: 'enabled', madeDirectory: true });
    test.match(
      await restore(s3.pool, '/'),
      { versions: 0, omitted: 0, failed: 0 },
      'a repetition adds no older version',
    );

    const next = await rig.reopened(test);
    await next.empty();
    await next.namespace.unlink(await inoAt(next.s3.pool, 'copy'), 'a');
    await next.namespace.snapshots.delete('s');
    await next.namespace.snapshots.released();
    await collect(next.s3.pool);
    await checkRows(next.s3.pool.index);
    test.same(
      [
        s3.pool.storage.usedBytes,
        [...(await rowsByTable(next.s3.pool.index)).keys()].filter((table) => 'CST'.includes(table)),
      ],
      [0, []],
    );
  },
);

void t.test(
  'a restore of a bucket can be killed at any point, and its repetition brings back every version',
  async (test) => {
    const rig = await VersionRig.open(test, {});
    const { store, bucket, s3 } = rig;
    const { log, storage } = s3.pool;
    await withVersions(rig);
    const wanted = (await rig.list()).versions.map(({ key, version }) => `${key} ${version}`);
    await rig.empty();
    await store.buckets.delete(bucket);
    const start = log.entries.length;
    await restore(s3.pool, 'photos');
    for (let end = start; end < log.entries.length; end++) {
      const pool = await openPool(test, { storage: storage.copy(), entries: log.entries.slice(0, end), epoch: 2 });
      await checkRows(pool.index);
      const { failed, omitted } = await restore(pool, 'photos');
      const { versions, buckets } = pool.namespace.objects;
      const listed = await versions.list(must(buckets.get('photos'), 'the bucket'), {
        prefix: '',
        delimiter: '',
        after: '',
        limit: 100,
      });
      const found = new Set(listed.versions.map(({ key, version }) => `${key} ${version}`));
      test.same(
        [failed, omitted, wanted.filter((each) => !found.has(each))],
        [0, 0, []],
        `after ${end - start} commits`,
      );
    }
  },
);

void t.test('a restore of one file brings back only its versions, and what the key has now stays', async (test) => {
  const rig = await VersionRig.open(test);
  const { store, bucket, s3 } = rig;
  for (const key of ['a', 'b']) {
    for (const content of ['1', '2']) await s3.put(key, content);
  }
  await store.delete(bucket, 'b');
  await rig.namespace.snapshots.create('s');
  for (const version of await rig.ids('a')) await store.delete(bucket, 'a', { version });
  await s3.put('a', '3');
  for (const version of (await rig.ids('b')).slice(0, 2)) await store.delete(bucket, 'b', { version });
  test.match(await restore(s3.pool, 'photos/a'), { versions: 1, omitted: 0 });
  test.same([await rig.history('a'), await rig.history('b')], [['2', '3', '1'], ['1']]);
  test.match(await restore(s3.pool, 'photos'), { omitted: 2, reasons: /delete marker .* an older one is current now/ });
  await store.delete(bucket, 'b');
  await restore(s3.pool, 'photos');
  test.same(await rig.history('b'), [MARKER, MARKER, '2', '1']);
});

void t.test('a repeated restore adds no version, unless the file has changed since', async (test) => {
  const rig = await VersionRig.open(test, {});
  const { namespace, store, bucket, s3 } = rig;
  await s3.put('null', 'old');
  await store.buckets.setVersioning(bucket, { state: 'enabled' });
  for (const key of ['put', 'put-gone']) await s3.put(key, 'old', { metadata: new Map([['tags', 'a=b']]) });
  for (const key of ['written', 'written-gone']) await rig.write(key, 'old');
  await namespace.snapshots.create('s');
  for (const key of ['put', 'written']) await s3.put(key, 'new');
  for (const key of ['null', 'put-gone', 'written-gone']) {
    await store.delete(bucket, key, { version: (await rig.ids(key))[0] });
  }
  test.match(await restore(s3.pool, 'photos'), { files: 5, failed: 0 });
  const before = await everything(rig);
  test.match(await restore(s3.pool, 'photos'), { files: 0, unchanged: 5, failed: 0 });
  test.same(await everything(rig), before);

  const { mtime } = await namespace.getattr(await s3.existing('written'));
  await rig.write('written', 'odd');
  await namespace.setattr(await s3.existing('written'), { mtime }, root);
  await namespace.setxattr(await s3.existing('put'), 'user.later', Buffer.from('x'), 0, root);
  await namespace.setattr(await s3.existing('null'), { mode: 0o666 }, root);
  test.match(await restore(s3.pool, 'photos'), { files: 2, unchanged: 3 });
  test.same(
    [await rig.read('written'), (await namespace.getattr(await s3.existing('null'))).mode & 0o777],
    ['old', 0o644],
  );
});

void t.test('check finds an older version whose inode was not saved', async (test) => {
  const rig = await VersionRig.open(test);
  const { index } = rig.s3.pool;
  await rig.s3.put('a', '');
  const ino = await rig.s3.existing('a');
  await rig.s3.put('a', '');
  const { id } = await rig.namespace.snapshots.create('s');
  await rig.empty();
  await index.transact((tx) => tx.delete(savedRowKey(inodeKey(ino), id)));
  test.same((await check({ index, clock: systemClock })).counts, { 'snapshot-entry': 1, 'snapshot-change': 1 });
});

void t.test(
  'a snapshot of an earlier release saves only the tree, and does not show live rows as its own',
  async (test) => {
    const first = await VersionRig.open(test);
    for (const content of ['1', '2']) await first.s3.put('a', pattern(100_000, Number(content)), { checksum });
    const taken = await first.namespace.snapshots.create('s');
    await first.s3.pool.index.transact((tx) =>
      tx.put(snapshotKey(taken.id), encodeSnapshot({ ...taken, full: false })),
    );
    const rig = await first.reopened(test);
    const { namespace, store, bucket, s3 } = rig;
    await s3.put('b', 'later');
    await s3.put('b', 'later');
    test.match(await restore(s3.pool, 'photos', { to: 'copy' }), {
      files: 2,
      omissions: ['not-in-snapshot /copy'],
      omitted: 1,
    });
    await namespace.snapshots.create('full');
    await rig.empty();
    await namespace.snapshots.delete('full');
    await namespace.snapshots.released();
    test.equal(namespace.snapshots.savedBytes, 100_000);
    const saved = new Set(
      (await rowsByTable(s3.pool.index)).get('S')?.map(({ key }) => String.fromCharCode(key[1] ?? 0)),
    );
    test.same([...saved].sort(), ['d', 'i', 'o']);
    test.match(await restore(s3.pool, 'photos'), { files: 1, versions: 0, omitted: 1 });
    test.same(
      [await rig.history('a'), (await store.head(bucket, 'a'))?.checksum],
      [[pattern(100_000, 2).toString('latin1')], undefined],
    );
  },
);

void t.test(
  'a bucket keeps its present settings, and a deleted one comes back without grants and without a reused owner',
  async (test) => {
    const { pool, store, bucket } = await BucketRig.open(test);
    const user = { name: 'main', ...owner, policies: [], groups: [], disabled: false };
    await store.accounts.edit((accounts) => accounts.putUser(user));
    const allow = { Effect: 'Allow' };
    const deny = { Effect: 'Deny' };
    const settings = { policy: JSON.stringify({ Statement: [allow, deny] }), acl: 'public', tags: 'a=b' };
    for (const [name, value] of Object.entries(settings)) await store.buckets.configure(bucket, name, value);
    await pool.namespace.snapshots.create('s');
    await store.buckets.configure(bucket, 'policy', undefined);
    test.match(await restore(pool, '/'), {
      omissions: ['bucket-setting /photos'],
      omitted: 1,
      reasons: /present setting "policy"/,
    });
    test.notOk(store.buckets.get('photos')?.settings.has('policy'));

    await store.buckets.delete(bucket, true);
    await writeFile(pool.namespace, bucket.directory, 'unpublished', Buffer.alloc(0));
    test.match(await restore(pool, '/'), { omissions: ['bucket /photos'], reasons: /holds other files/ });
    await pool.namespace.unlink(bucket.directory, 'unpublished');
    await store.accounts.edit((accounts) => accounts.deleteUser('main'));
    await store.accounts.edit((accounts) => accounts.putUser(user, true));
    test.match((await restore(pool, '/')).reasons, /Allow statements.*\n.*its ACL.*\n.*"main" was deleted since$/);
    const restored = () => must(store.buckets.get('photos'), 'the bucket');
    test.same(
      [restored().owner, Object.fromEntries(restored().settings)],
      ['', { policy: JSON.stringify({ Statement: [deny] }), tags: 'a=b', 'ignores-public-acls': '' }],
    );
    await restore(pool, '/', { oldPermissions: true });
    test.same(
      [restored().owner, Object.fromEntries(restored().settings)],
      ['', { ...settings, 'ignores-public-acls': '' }],
    );
  },
);

void t.test(
  'locks come back at the old path after all names and entries, and a restore can still be repeated',
  async (test) => {
    const pool = await openPool(test);
    const { namespace } = pool;
    const { ino: folder } = await namespace.mkdir(ROOT, 'vault', 0o755, root);
    const file = await writeFile(namespace, folder, 'a', pattern(100_000, 1));
    await namespace.link(file, folder, 'b');
    const retention = { mode: 'governance', untilMs: toMs(systemClock.now()) + 3_600_000 } as const;
    await namespace.locker.set(file, undefined, { retention, legalHold: true });
    await namespace.locker.set(folder, undefined, { immutable: true });
    await namespace.snapshots.create('s');
    const lockAt = async (path: string) =>
      inodeLock(must(await namespace.metadataStore.inode(await inoAt(pool, path)), path));
    const before = [await lockAt('vault'), await lockAt('vault/b')];
    const lift = { retention: null, legalHold: false, immutable: false, bypassGovernance: true };
    for (const removes of [false, true]) {
      for (const ino of [file, folder]) await namespace.locker.set(ino, undefined, lift);
      for (const name of removes ? ['a', 'b'] : []) await namespace.unlink(folder, name);
      test.match(await restore(pool, 'vault'), { files: Number(removes), failed: 0, omitted: 0 });
      test.same([await lockAt('vault'), await lockAt('vault/b')], before);
    }
    test.equal(await inoAt(pool, 'vault/a'), await inoAt(pool, 'vault/b'));
    test.match(await restore(pool, 'vault'), { unchanged: 2, failed: 0 });
    test.same((await restore(pool, 'vault', { to: 'copy' })).omissions, ['lock /copy/a', 'lock /copy']);
    test.equal(await codeOf(async () => namespace.unlink(await inoAt(pool, 'copy'), 'a')), 'none');
  },
);

void t.test(
  'a deleted directory gets its quota and its classes back, and an existing one keeps what was chosen since',
  async (test) => {
    const rig = await openRig(test);
    const { namespace } = rig;
    const { pool } = rig.s3;
    const { ino: top } = await namespace.mkdir(ROOT, 'top', 0o755, root);
    await setClass(rig, await writeFile(namespace, top, 'cold', pattern(10, 1)), 'ARCHIVE');
    await namespace.setQuota(top, { bytesMax: 5000 });
    await namespace.snapshots.create('s');
    await namespace.setQuota(top, { bytesMax: 6000 });
    await setClass(rig, top, 'ARCHIVE');
    test.same((await restore(pool, 'top')).omissions, ['storage-class /top', 'quota /top']);
    await namespace.unlink(top, 'cold');
    await namespace.rmdir(ROOT, 'top');
    test.same((await restore(pool, 'top')).omissions, []);
    await namespace.quotas.settled();
    const folder = await inoAt(pool, 'top');
    const file = await inoAt(pool, 'top/cold');
    test.match(namespace.metadataStore.quotas.get(folder), { bytesMax: 5000, usedBytes: 10 });
    test.same([await classNameOf(rig, folder), await classNameOf(rig, file)], ['STANDARD', 'ARCHIVE']);
  },
);
