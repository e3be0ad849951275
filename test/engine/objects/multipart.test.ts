/** Tests multipart uploads of the object store, with a restart after every log entry. */
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import type { Part, MultipartUpload } from '../../../src/engine/namespace/api/object-store.js';
import { collect, pattern, rowsByTable } from '../namespace/fixture.js';
import { BucketRig, md5, owner, reasonOf } from './fixture.js';

const contents = [pattern(300_000, 1), pattern(200_001, 2), pattern(900, 3)];
const whole = Buffer.concat(contents);
const options = { owner, etag: `${'0'.repeat(32)}-3` };

function create({ store, bucket }: BucketRig, key = 'd/k'): Promise<MultipartUpload> {
  return store.uploads.create(bucket, {
    key,
    initiator: 'main',
    metadata: new Map([['meta.a', 'b']]),
    checksumAlgorithm: '',
    checksumType: '',
  });
}

async function putPart(
  { store, bucket }: BucketRig,
  upload: MultipartUpload,
  number: number,
  data: Buffer,
): Promise<Part> {
  const draft = await store.draft(bucket, upload.key, data.length);
  try {
    await draft.write(data);
    return await store.uploads.putPart(bucket, upload, draft, { number, etag: md5(data), checksum: '' });
  } finally {
    await draft.close();
  }
}

async function upload(rig: BucketRig): Promise<{ name: MultipartUpload; parts: Part[] }> {
  const name = await create(rig);
  await putPart(rig, name, 2, pattern(100_000, 9));
  await Promise.all([...contents.entries()].reverse().map(([at, data]) => putPart(rig, name, at + 1, data)));
  return { name, parts: await rig.store.uploads.parts(rig.bucket, name, 0, 1000) };
}

t.test('completion joins the parts without storing data, within a quota that holds them once', async (t) => {
  const rig = await BucketRig.open(t);
  const { namespace, storage } = rig.pool;
  await namespace.setQuota(rig.bucket.directory, { bytesMax: whole.length + 250_000 });
  const { name, parts } = await upload(rig);
  t.same(await rig.list(), []);
  const { stores } = storage;
  await rig.store.uploads.complete(rig.bucket, name, parts, options);
  t.equal(storage.stores, stores);
  t.ok((await rig.get('d/k'))?.equals(whole));
  const reader = must(await rig.store.open(rig.bucket, 'd/k'), 'it exists');
  t.match(
    [reader.info, await reader.parts()],
    [{ upload: name.id }, contents.map(({ length }, at) => ({ number: at + 1, size: length }))],
  );
  t.equal(reader.info.metadata.get('meta.a'), 'b');
  await reader.close();
  t.equal(namespace.metadataStore.quotas.get(rig.bucket.directory)?.usedBytes, whole.length);
  t.equal(await reasonOf(rig.store.uploads.get(rig.bucket, name)), 'NoSuchUpload');
  await rig.store.delete(rig.bucket, 'd/k');
  t.same(
    [...(await rowsByTable(rig.pool.index)).keys()].filter((table) => 'ELMOP'.includes(table)),
    [],
  );
});

t.test('after a crash at any point there is the upload or the object, and no lost space', async (t) => {
  const rig = await BucketRig.open(t);
  const { name, parts } = await upload(rig);
  const before = rig.pool.log.entries.length;
  await rig.store.uploads.complete(rig.bucket, name, parts, options);
  const outcomes = new Set<string>();
  for (let count = before; count <= rig.pool.log.entries.length; count++) {
    const next = await BucketRig.open(t, {
      storage: rig.pool.storage,
      entries: rig.pool.log.entries.slice(0, count),
      epoch: 2,
    });
    await next.pool.namespace.idle();
    const isDone = (await next.list()).length > 0;
    outcomes.add(isDone ? 'object' : 'upload');
    if (!isDone) {
      await next.store.uploads.complete(
        next.bucket,
        name,
        await next.store.uploads.parts(next.bucket, name, 0, 9),
        options,
      );
    }
    t.ok((await next.get('d/k'))?.equals(whole), `after ${count} entries`);
    t.match(next.pool.namespace.status(), { inodes: 4, usedBytes: whole.length });
  }
  t.equal(outcomes.size, 2);
});

t.test('a completion fails if a part was replaced, and leaves the upload', async (t) => {
  const rig = await BucketRig.open(t);
  const { name, parts } = await upload(rig);
  await putPart(rig, name, 3, Buffer.from('x'));
  t.equal(await reasonOf(rig.store.uploads.complete(rig.bucket, name, parts, options)), 'InvalidPart');
  t.equal((await rig.store.uploads.parts(rig.bucket, name, 1, 9)).length, 2);
});

for (const how of ['an abort', 'deleting the bucket']) {
  t.test(`${how} frees the parts`, async (t) => {
    const rig = await BucketRig.open(t);
    const { name } = await upload(rig);
    await (how === 'an abort' ? rig.store.uploads.abort(rig.bucket, name) : rig.store.buckets.delete(rig.bucket));
    await t.rejects(putPart(rig, name, 4, whole), { code: 'ENOENT' });
    await collect(rig.pool);
    t.same([rig.pool.storage.blobs.size, rig.pool.namespace.status().usedBytes], [0, 0]);
  });
}

t.test('uploads are listed by key and id, in pages', async (t) => {
  const rig = await BucketRig.open(t);
  const long = '\0'.repeat(1024);
  for (const key of ['b', 'a/1', 'b', long, 'a/2', 'a']) await create(rig, key);
  const all = async (delimiter: string): Promise<string[]> => {
    const found: string[] = [];
    for (
      let next: { key: string; id: number | undefined } | undefined = { key: '', id: undefined };
      next !== undefined;
    ) {
      const page = await rig.store.uploads.list(rig.bucket, {
        prefix: '',
        delimiter,
        after: next.key,
        afterId: next.id,
        limit: 1,
      });
      found.push(...page.uploads.map(({ key }) => key), ...page.prefixes);
      ({ next } = page);
    }
    return found;
  };
  t.same(await all(''), [long, 'a', 'a/1', 'a/2', 'b', 'b']);
  t.same(await all('/'), [long, 'a', 'a/', 'b', 'b']);
});
