/** Tests single objects and buckets of the object store, together with changes through the mount's interface. */
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import type { Outdated } from '../../../src/engine/namespace/api/object-change-feed.js';
import { checkRows } from '../namespace/check.js';
import {
  codeOf,
  collect,
  contentOf,
  O_TRUNC,
  O_WRONLY,
  pattern,
  root,
  rowsByTable,
  until,
} from '../namespace/fixture.js';
import { BucketRig, contentOfReader, md5, owner, reasonOf } from './fixture.js';

const big = pattern(700_001, 1);
const checksum = { algorithm: 'CRC32', type: 'FULL_OBJECT', value: 'AAAAAA==' };

async function overwrite(
  { pool: { namespace } }: BucketRig,
  ino: number,
  data: Buffer,
  flags = O_WRONLY | O_TRUNC,
): Promise<void> {
  const handle = await namespace.open(ino, flags, root);
  await namespace.write(ino, handle, 0, data, root);
  await namespace.flush(ino, handle);
  await namespace.release(ino, handle);
}

t.test('an object is a file with its metadata in extended attributes', async (t) => {
  const rig = await BucketRig.open(t);
  const { namespace } = rig.pool;
  for (const content of [big, big.subarray(0, 700), big.subarray(0, 0)]) {
    await rig.put('a/b', content, { metadata: new Map([['content-type', 'image/png']]), checksum });
    const ino = await rig.existing('a/b');
    t.ok((await contentOf(namespace, ino)).equals(content));
    t.match(await namespace.getattr(ino), { ...owner, mode: 0o100644, links: 1 });
    t.equal((await namespace.getxattr(ino, 'user.s3.content-type'))?.toString(), 'image/png');
    t.match(await rig.store.head(rig.bucket, 'a/b'), { etag: md5(content), size: content.length, checksum });
  }
  await collect(rig.pool);
  t.equal(rig.pool.storage.blobs.size, 0, 'replaced content is freed');
  await checkRows(rig.pool.index);
});

t.test('a write through the mount drops the ETag and the checksum, and other changes keep them', async (t) => {
  const rig = await BucketRig.open(t);
  const { namespace } = rig.pool;
  const etags = [await rig.put('k', 'one', { checksum })];
  const ino = await rig.existing('k');
  const etag = async (): Promise<string> => must(await rig.store.head(rig.bucket, 'k'), 'it exists').etag;
  await namespace.setattr(ino, { mode: 0o600, mtime: 'now' }, root);
  await rig.store.updateMetadata(rig.bucket, 'k', new Map([['tags', 'a=b']]));
  t.equal(await etag(), etags[0]);
  const handle = await namespace.open(ino, O_WRONLY, root);
  for (const change of [
    () => overwrite(rig, ino, Buffer.from('two'), O_WRONLY),
    () => overwrite(rig, ino, Buffer.from('six')),
    () => namespace.allocate(ino, handle, 0, 1, { keepSize: true, punch: true, zero: false }, root),
    () => namespace.copyRange({ ino, handle, offset: 2 }, { ino, handle, offset: 0 }, 1, root),
    () => namespace.setattr(ino, { size: 9 }, root),
    () => namespace.setattr(ino, { size: 0 }, root),
  ]) {
    await change();
    await namespace.flush(ino, handle);
    etags.push(await etag());
  }
  await namespace.release(ino, handle);
  t.equal(new Set(etags).size, etags.length, 'each change gives a new ETag');
  t.match(etags.at(-1), /^[0-9a-f]{32}-1$/);
  t.equal((await rig.store.head(rig.bucket, 'k'))?.checksum, undefined);
  t.notOk((await rowsByTable(rig.pool.index)).has('O'));
});

for (const [how, replace] of Object.entries({
  'a PUT': (rig: BucketRig) => rig.put('k', 'new'),
  'a DELETE': (rig: BucketRig) => rig.store.delete(rig.bucket, 'k'),
  'an overwrite through the mount': async (rig: BucketRig) =>
    overwrite(rig, await rig.existing('k'), pattern(300_000, 2)),
})) {
  t.test(`a read keeps its version during ${how}`, async (t) => {
    const rig = await BucketRig.open(t, { settings: { readCacheBytesMax: 0 } });
    await rig.put('k', big);
    const reader = must(await rig.store.open(rig.bucket, 'k'), 'it exists');
    const pieces: Buffer[] = [];
    for await (const piece of reader.read(5, big.length)) {
      pieces.push(Buffer.from(piece));
      if (pieces.length > 1) continue;
      await replace(rig);
      await collect(rig.pool);
    }
    await reader.close();
    t.ok(pieces.length > 2 && Buffer.concat(pieces).equals(big.subarray(5)));
    await rig.store.delete(rig.bucket, 'k');
    await collect(rig.pool);
    t.equal(rig.pool.storage.blobs.size, 0, 'then the space is freed');
    t.match(rig.pool.namespace.status(), { pinnedBlobs: 0, inodes: 2 });
  });
}

t.test('a reader refuses a file that changed before its first byte, and fills holes', async (t) => {
  const rig = await BucketRig.open(t);
  await rig.put('k', 'abc');
  const reader = must(await rig.store.open(rig.bucket, 'k'), 'it exists');
  await rig.pool.namespace.setattr(await rig.existing('k'), { size: 6 }, root);
  t.equal(await reasonOf(contentOfReader(reader)), 'ObjectChanged');
  await reader.close();
  t.equal((await rig.get('k'))?.toString(), 'abc\0\0\0');
});

t.test('of racing conditional writers one wins, and the others leave nothing', async (t) => {
  const rig = await BucketRig.open(t);
  const precondition = (current: unknown): void => {
    if (current !== undefined) throw new Error('exists');
  };
  const results = await Promise.allSettled(
    Array.from({ length: 32 }, (_, n) => rig.put('d/k', pattern(150_000, n), { precondition })),
  );
  t.same(
    results.flatMap((result) => (result.status === 'fulfilled' ? result.value : [])),
    [md5(must(await rig.get('d/k'), 'it exists'))],
  );
  t.match(rig.pool.namespace.status(), { inodes: 4, usedBytes: 150_000 });
});

t.test('a change is answered only when it is durable and the mount knows of it', async (t) => {
  const rig = await BucketRig.open(t);
  const { namespace, log } = rig.pool;
  await namespace.lookup(1, 'photos');
  const told: Outdated[] = [];
  let finish = (): void => undefined;
  namespace.objects.changes.onOutdated = (outdated) =>
    new Promise((resolve) => {
      told.push(outdated);
      finish = resolve;
    });
  let done = false;
  const put = rig.put('a/b').then(() => (done = true));
  await until(() => told.length > 0);
  await new Promise(setImmediate);
  t.notOk(done);
  t.match(told, [
    {
      names: [{ parent: rig.bucket.directory, name: 'a' }],
      inodes: [{ ino: rig.bucket.directory, isDirectory: true }],
    },
  ]);
  finish();
  await put;
  t.equal(log.durablePosition, log.head.position);
});

t.test('the next daemon frees the content of an unfinished upload', async (t) => {
  const rig = await BucketRig.open(t);
  const draft = await rig.store.draft(rig.bucket, 'k', undefined);
  await draft.write(big);
  await until(() => rig.pool.namespace.status().usedBytes > big.length - rig.pool.storage.blobBytesMax);
  const next = await BucketRig.open(t, { storage: rig.pool.storage, entries: [...rig.pool.log.entries], epoch: 2 });
  await next.pool.namespace.idle();
  await collect(next.pool);
  t.same([await next.list(), next.pool.storage.blobs.size, next.pool.namespace.status().inodes], [[], 0, 2]);
  await draft.close();
});

t.test('quotas count the difference that an object makes', async (t) => {
  const rig = await BucketRig.open(t);
  await rig.pool.namespace.setQuota(rig.bucket.directory, { bytesMax: big.length + 10 });
  await rig.put('k', big);
  await rig.put('k', pattern(big.length, 2));
  t.equal(await codeOf(() => rig.put('other', 'x'.repeat(11))), 'EDQUOT');
  t.same(await rig.list(), ['k']);
});

t.test('buckets do not nest, and the mount cannot remove their directories', async (t) => {
  const rig = await BucketRig.open(t);
  const { namespace } = rig.pool;
  const { buckets } = rig.store;
  const outer = await namespace.mkdir(1, 'outer', 0o755, root);
  const inner = await namespace.mkdir(outer.ino, 'inner', 0o755, root);
  const create = (name: string, directory?: number) =>
    buckets.create({ name, owner: 'main', creator: owner, directory });
  t.equal(await reasonOf(create('outer')), 'BucketExists', 'a directory is published only on request');
  for (const name of ['ab', 'Upper', 'a..b', '10.0.0.1', '../x', 'a'.repeat(64)]) {
    t.equal(await reasonOf(create(name)), 'InvalidBucketName');
  }
  const published = await create('inner', inner.ino);
  await rig.put('d/k');
  for (const directory of [outer.ino, inner.ino, await rig.existing('d')]) {
    t.equal(await codeOf(() => create('nested', directory)), 'EINVAL');
  }
  const flags = { noReplace: false, exchange: false };
  t.equal(await codeOf(() => namespace.rmdir(outer.ino, 'inner')), 'EBUSY');
  t.equal(await codeOf(() => namespace.rename(rig.bucket.directory, 'd', outer.ino, 'inner', flags)), 'EBUSY');
  t.equal(await codeOf(() => namespace.rename(1, 'outer', rig.bucket.directory, 'x', flags)), 'EBUSY');
  t.equal(await reasonOf(buckets.delete(rig.bucket)), 'BucketNotEmpty');
  await rig.store.delete(rig.bucket, 'd/k');
  await buckets.delete(rig.bucket);
  await buckets.delete(published);
  t.same(
    [await namespace.lookup(1, 'photos'), (await namespace.lookup(outer.ino, 'inner'))?.ino],
    [undefined, inner.ino],
  );
  t.equal(await reasonOf(rig.put('k')), 'NoSuchBucket');
});

t.test("a deleted bucket's directory goes unless it holds more than empty directories", async (t) => {
  for (const hasLink of [false, true]) {
    const rig = await BucketRig.open(t);
    const { namespace } = rig.pool;
    const outer = await namespace.mkdir(rig.bucket.directory, 'outer', 0o755, root);
    const inner = await namespace.mkdir(outer.ino, 'inner', 0o755, root);
    await namespace.mkdir(outer.ino, 'other', 0o755, root);
    if (hasLink) await namespace.symlink(inner.ino, 'link', Buffer.from('target'), root);
    await rig.store.buckets.delete(rig.bucket);
    t.equal((await namespace.lookup(1, 'photos')) !== undefined, hasLink);
    if (hasLink) t.ok(await namespace.lookup(outer.ino, 'other'));
  }
});

t.test('buckets, users and keys are there after a restart', async (t) => {
  const rig = await BucketRig.open(t);
  const user = { name: 'main', policies: ['admin'], groups: [], disabled: false, ...owner };
  for (const id of ['KEPT', 'DELETED']) await rig.store.accounts.addKey(user, { id, secret: 's' });
  await rig.store.accounts.edit((edit) => edit.deleteKey('DELETED'));
  await rig.store.buckets.configure(rig.bucket, 'cors', '[]');
  const { store, bucket } = await BucketRig.open(t, { entries: rig.pool.log.entries, epoch: 2 });
  t.same([store.accounts.users(), store.accounts.accessKeys().map(({ id }) => id)], [[user], ['KEPT']]);
  t.same(bucket, { ...rig.bucket, settings: new Map([['cors', '[]']]) });
});
