/** Tests versions, delete markers and Object Lock through the object store. */
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { systemClock } from '../../../src/base/async/clock.js';
import { MAPPING_QUOTA_RESERVE_BYTES } from '../../../src/engine/namespace/write/admission.js';
import { findInodePaths } from '../../../src/pool/jobs/inode-paths.js';
import { changedInode } from '../../../src/metadata/index/schema/inode-row.js';
import { versionIdText } from '../../../src/engine/namespace/api/version-ids.js';
import { checkRows } from '../namespace/check.js';
import { codeOf, countScanned, O_RDWR, O_TRUNC, pattern, ROOT, root } from '../namespace/fixture.js';
import { ageless, owner, reasonOf } from './fixture.js';
import { MARKER, VersionRig } from './version-fixture.js';

const DAY_MS = 86_400_000;
const LOCKED = { state: 'enabled', objectLock: true } as const;
const checksum = { algorithm: 'CRC32', type: 'FULL_OBJECT', value: 'AAAAAA==' };

t.test('a delete marker hides a key, and removing it brings the key back', async (t) => {
  const rig = await VersionRig.open(t);
  const { store, bucket } = rig;
  await rig.s3.put('d/k', 'one', { checksum, metadata: new Map([['content-type', 'a/b']]) });
  const before = await store.head(bucket, 'd/k');
  const { marker } = await store.delete(bucket, 'd/k');
  t.same(
    [await store.head(bucket, 'd/k'), await store.head(bucket, 'd/k', marker), await rig.s3.ino('d')],
    [undefined, undefined, undefined],
  );
  t.equal((await store.versions.marker(bucket, 'd/k'))?.version, marker);
  t.equal(await store.versions.marker(bucket, 'd/k', before?.version), undefined);
  t.same(ageless(await store.head(bucket, 'd/k', before?.version)), ageless(before));
  t.equal(await reasonOf(store.buckets.delete(bucket)), 'BucketNotEmpty');
  t.equal(await reasonOf(store.buckets.delete(bucket, true)), 'BucketNotEmpty');
  t.same(await store.delete(bucket, 'd/k', { version: marker }), { existed: true, marker });
  t.same(await store.delete(bucket, 'd/k', { version: marker }), { existed: false, marker: undefined });
  t.same(ageless(await store.head(bucket, 'd/k')), ageless(before));
  await rig.empty();
  await store.buckets.delete(bucket);
  await checkRows(rig.s3.pool.index);
});

t.test('each version has its own tags', async (t) => {
  const rig = await VersionRig.open(t);
  for (const content of ['one', 'two']) await rig.s3.put('k', content);
  const ids = await rig.ids('k');
  await rig.store.updateMetadata(rig.bucket, 'k', new Map([['tags', 'a=b']]), ids[1]);
  const tags = await Promise.all(
    ids.map(async (id) => (await rig.store.head(rig.bucket, 'k', id))?.metadata.get('tags')),
  );
  t.same(tags, [undefined, 'a=b']);
});

t.test('a listing groups deleted keys too, and a page costs the same wherever it starts', async (t) => {
  const rig = await VersionRig.open(t);
  for (const key of ['gone/k', 'p/k', 'z']) await rig.s3.put(key);
  await rig.store.delete(rig.bucket, 'gone/k');
  await Promise.all(Array.from({ length: 300 }, (_, at) => rig.s3.put('many', `${at}`)));
  const { versions, prefixes } = await rig.list({ delimiter: '/', limit: 100 });
  t.same([versions.length, prefixes], [301, ['gone/', 'p/']]);
  t.same(
    (await rig.list({ prefix: 'gone' })).versions.map(({ isMarker }) => isMarker),
    [true, false],
  );
  const scanned = countScanned(rig.s3.pool.working);
  const page = await rig.store.versions.list(rig.bucket, {
    prefix: '',
    delimiter: '',
    limit: 2,
    after: 'many',
    afterVersion: versions[250]?.version,
  });
  t.same(page.versions, versions.slice(251, 253));
  t.ok(scanned.rows < 80, `${scanned.rows} rows were read`);
});

t.test('a restored version has the old attributes and shares its blobs', async (t) => {
  const rig = await VersionRig.open(t);
  const { namespace, store, bucket } = rig;
  const content = pattern(300_000, 1).toString('latin1');
  await rig.write('d/f', content);
  const ino = await rig.s3.existing('d/f');
  const attributes = { mode: 0o100640, uid: 7, gid: 8, mtime: { seconds: 1000, nanoseconds: 5 } };
  await namespace.setattr(ino, attributes, root);
  // Together they exceed one log entry.
  for (let at = 0; at < 20; at++) await namespace.setxattr(ino, `user.${at}`, pattern(60_000, at), 0, root);
  await rig.write('d/f', 'new');
  await rig.unlink('d/f');
  const blobs = rig.s3.pool.storage.blobs.size;
  await store.versions.restore(bucket, 'd/f', must((await rig.ids('d/f'))[2], 'it has three'));
  t.same(await rig.history('d/f'), [content, MARKER, 'new', content]);
  const restored = await rig.s3.existing('d/f');
  t.match(await namespace.getattr(restored), { ...attributes, links: 1 });
  t.same(
    [(await namespace.listxattr(restored)).length, await namespace.getxattr(restored, 'user.9')],
    [20, pattern(60_000, 9)],
  );
  t.equal(rig.s3.pool.storage.blobs.size, blobs);
  await checkRows(rig.s3.pool.index);
});

t.test('reports name an older version by its path and id', async (t) => {
  const rig = await VersionRig.open(t);
  await rig.s3.put('d/k');
  const ino = await rig.s3.existing('d/k');
  const [id = 0] = await rig.ids('d/k');
  await rig.store.delete(rig.bucket, 'd/k');
  t.same(await findInodePaths(rig.s3.pool.index, systemClock, [ino]), [`photos/d/k (version ${versionIdText(id)})`]);
});

t.test('older versions count in a quota, also in one that is set later', async (t) => {
  const rig = await VersionRig.open(t);
  const { namespace, bucket } = rig;
  for (const key of ['k', 'k', 'gone/k']) await rig.s3.put(key, pattern(1000, 1));
  await rig.store.delete(bucket, 'gone/k');
  await namespace.setQuota(bucket.directory, { bytesMax: 3500 });
  await namespace.quotas.settled();
  t.equal(namespace.metadataStore.quotas.get(bucket.directory)?.usedBytes, 3000);
  t.equal(await codeOf(() => rig.s3.put('k', pattern(1000, 2))), 'EDQUOT');
  t.equal(await codeOf(() => rig.write('k', 'x'.repeat(1000))), 'EDQUOT');
  t.same(
    await rig.history('k'),
    ['', ...Array<string>(2).fill(pattern(1000, 1).toString('latin1'))],
    'it was truncated',
  );
  await checkRows(rig.s3.pool.index);
});

t.test('a write through the mount claims the quota of the version that it leaves', async (t) => {
  const rig = await VersionRig.open(t);
  const { namespace, bucket } = rig;
  await rig.s3.put('k', pattern(1000, 1));
  await namespace.setQuota(bucket.directory, { bytesMax: 2500 });
  await namespace.quotas.settled();
  const ino = await rig.s3.existing('k');
  const change = async (flags: number, bytes: number): Promise<string> => {
    const handle = await namespace.open(ino, O_RDWR | flags, root);
    // A shell closes a copy of the descriptor first.
    await namespace.flush(ino, handle);
    const outcome = await codeOf(() => namespace.write(ino, handle, 0, pattern(bytes, 2), root));
    await namespace.flush(ino, handle);
    await namespace.release(ino, handle);
    return outcome;
  };
  t.equal(await change(0, 1), 'none');
  t.equal(await change(0, 1), 'EDQUOT', 'an overwrite of one byte keeps all');
  t.equal(await codeOf(() => namespace.setattr(ino, { size: 999 }, root)), 'EDQUOT', 'so does a truncation');
  t.equal(await change(O_TRUNC, 1000), 'EDQUOT', 'a replacement frees nothing');
  t.equal(await change(O_TRUNC, 500), 'none');
  t.equal(namespace.metadataStore.quotas.get(bucket.directory)?.usedBytes, 2500);
  t.equal(namespace.metadataStore.claims.size, 0);
});

t.test('a mapping may exceed a quota by one version, and a truncation is refused at once', async (t) => {
  const rig = await VersionRig.open(t);
  const { namespace, bucket } = rig;
  const size = 2 * MAPPING_QUOTA_RESERVE_BYTES;
  await rig.s3.put('k', pattern(size, 1));
  await namespace.setQuota(bucket.directory, { bytesMax: size + 100 });
  await namespace.quotas.settled();
  const ino = await rig.s3.existing('k');
  const handle = await namespace.open(ino, O_RDWR, root);
  t.equal(await codeOf(() => namespace.setattr(ino, { size: 1000 }, root, handle)), 'EDQUOT');
  await namespace.write(ino, handle, 0, Buffer.from('page'), { ...root, writesMapping: true });
  await namespace.fsync(ino, handle);
  await namespace.release(ino, handle);
  t.equal(namespace.metadataStore.quotas.get(bucket.directory)?.usedBytes, 2 * size);
  t.equal(await codeOf(() => namespace.open(ino, O_RDWR, root)), 'EDQUOT');
});

t.test('an overwrite that a full pool has accepted is stored, and leaves a version', async (t) => {
  const rig = await VersionRig.open(t);
  const { namespace } = rig;
  const { storage } = rig.s3.pool;
  await rig.s3.put('k', 'old');
  const ino = await rig.s3.existing('k');
  storage.overwriteReserveBytes = 100_000;
  storage.capacityBytes = 0;
  await namespace.space.refresh(true);
  const handle = await namespace.open(ino, O_RDWR, root);
  await namespace.write(ino, handle, 0, Buffer.from('new'), root);
  await namespace.flush(ino, handle);
  await namespace.release(ino, handle);
  t.same(await rig.history('k'), ['new', 'old']);
});

t.test('versioning begins with the files that a bucket has', async (t) => {
  const rig = await VersionRig.open(t, {});
  const { namespace, store, bucket } = rig;
  await rig.write('d/old', 'one');
  const inos = [await rig.s3.existing('d'), await rig.s3.existing('d/old')] as const;
  await namespace.link(inos[1], ROOT, 'link');
  await t.rejects(store.buckets.setVersioning(bucket, { state: 'enabled' }), /"d\/old" has several hard links/);
  await namespace.unlink(ROOT, 'link');
  // The rows of format version 1 have no hints.
  await namespace.metadataStore.change(async (change) => {
    for (const ino of inos) {
      change.putInode(
        changedInode(must(await change.inode(ino), 'it exists'), { cookie: 0, ...(ino === inos[1] && { parent: 0 }) }),
      );
    }
  });
  await store.buckets.setVersioning(bucket, { state: 'enabled' });
  await rig.write('d/old', 'two');
  t.same([await rig.history('d/old'), (await rig.ids('d/old'))[1]], [['two', 'one'], 0]);
});

t.test('the states of a bucket follow the rules of S3', async (t) => {
  const rig = await VersionRig.open(t, {});
  const { buckets } = rig.store;
  const defaultRetention = { mode: 'governance', count: 1, unit: 'years' } as const;
  t.equal(await reasonOf(rig.s3.put('k', '', { lock: { retention: undefined, legalHold: true } })), 'NoObjectLock');
  t.equal(await reasonOf(buckets.setVersioning(rig.bucket, { objectLock: true })), 'InvalidBucketState');
  t.equal(
    await reasonOf(buckets.setVersioning(rig.bucket, { state: 'enabled', defaultRetention })),
    'InvalidBucketState',
  );
  const made = await buckets.create({
    name: 'vault',
    owner: 'main',
    creator: owner,
    versioning: { ...LOCKED, defaultRetention },
  });
  t.equal(await reasonOf(buckets.setVersioning(made, { state: 'suspended' })), 'InvalidBucketState');
  t.equal(
    await codeOf(() => buckets.setVersioning(made, { defaultRetention: { ...defaultRetention, count: 0 } })),
    'EINVAL',
  );
  t.same((await rig.reopened(t)).store.buckets.get('vault'), made);
  t.match(made, { versioning: 'enabled', objectLock: true, defaultRetention });
});

for (const key of ['k', 'folder/']) {
  t.test(`a lock on "${key}" prevents only the permanent removal`, async (t) => {
    const rig = await VersionRig.open(t, LOCKED);
    const { store, bucket } = rig;
    const retention = { mode: 'governance', untilMs: Date.now() + DAY_MS } as const;
    await rig.s3.put(key, '');
    const [version] = await rig.ids(key);
    await store.versions.lock(bucket, key, { retention, legalHold: true });
    const remove = (bypassGovernance: boolean): Promise<string> =>
      codeOf(() => store.delete(bucket, key, { version, bypassGovernance }));
    t.equal(await remove(true), 'EPERM', 'the legal hold has no bypass');
    await rig.s3.put(key, 'two');
    await store.delete(bucket, key);
    await store.versions.lock(bucket, key, { legalHold: false }, version);
    t.equal(await remove(false), 'EPERM');
    for (const id of (await rig.ids(key)).slice(0, 2)) await store.delete(bucket, key, { version: id });
    t.match(await store.head(bucket, key), { version, lock: { retention, legalHold: false } });
    t.equal(await remove(false), 'EPERM');
    t.equal(await remove(true), 'none');
    t.same(await rig.history(key), []);
    await checkRows(rig.s3.pool.index);
  });
}

t.test('a multipart upload keeps its lock, and the default applies to a PUT', async (t) => {
  const rig = await VersionRig.open(t, { ...LOCKED, defaultRetention: { mode: 'compliance', count: 2, unit: 'days' } });
  const { store, bucket } = rig;
  const lock = { retention: { mode: 'governance', untilMs: Date.now() + DAY_MS }, legalHold: true } as const;
  const upload = await store.uploads.create(bucket, {
    key: 'k',
    initiator: '',
    metadata: new Map(),
    checksumAlgorithm: '',
    checksumType: '',
    lock,
  });
  await store.uploads.complete(bucket, upload, [], { owner, etag: 'e-1' });
  t.same((await store.head(bucket, 'k'))?.lock, lock);
  await rig.s3.put('k');
  const { lock: given, modified } = must(await store.head(bucket, 'k'), 'it exists');
  t.same(
    [given.retention?.mode, Math.floor((given.retention?.untilMs ?? 0) / 1000) - modified.seconds],
    ['compliance', 2 * 86_400],
  );
  for (const change of [() => rig.unlink('k'), () => rig.write('k', 'x'), () => rig.rename('k', 'l')]) {
    t.equal(await codeOf(change), 'EPERM');
  }
  await checkRows(rig.s3.pool.index);
});
