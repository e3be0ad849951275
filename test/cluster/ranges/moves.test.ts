/** Tests that a move keeps all that S3 and the mount show, and that a split bucket behaves as one. */
import t, { type Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { OperatingError } from '../../../src/base/errors.js';
import { textPrefixEnd } from '../../../src/cluster/api/key-value.js';
import { BUCKETS_PREFIX } from '../../../src/cluster/api/keys.js';
import { finishRestore } from '../../../src/engine/durability/recover/restore.js';
import { isDirectory } from '../../../src/engine/namespace/api/modes.js';
import type { Snapshot } from '../../../src/engine/namespace/api/snapshots.js';
import { codeOf } from '../../frontend/s3/operations/fixture.js';
import { until } from '../../frontend/s3/server-rig.js';
import { ARCHIVE } from '../../engine/rewriting/classes/fixture.js';
import {
  codeOf as errnoOf,
  contentOf,
  O_WRONLY,
  pattern,
  root,
  ROOT,
  writeFile,
  type Pool,
} from '../../engine/namespace/fixture.js';
import { md5 } from '../../engine/objects/fixture.js';
import { lacksEtcd, TestEtcd } from '../../support/cluster/etcd.js';
import { Bucket, RangeRig } from './rig.js';

const skip = lacksEtcd();
const etcd = skip === false ? await TestEtcd.start(t) : undefined;
const KEYS = [
  '/x',
  'a',
  'a.b',
  'a/',
  'a//b',
  'a/b',
  'd/',
  'd/e/1',
  'd/e/2',
  'd/f',
  'd0',
  'm/1',
  'm/2',
  'n'.repeat(600),
  'é/1',
  '\uff21',
  '😀',
];
const LARGE = pattern(2_200_000, 1);

function test(
  name: string,
  body: (t: Test, rig: RangeRig) => Promise<void>,
  options?: Parameters<typeof RangeRig.open>[2],
): void {
  void t.test(name, { skip }, async (t) => {
    const rig = await RangeRig.open(t, etcd as TestEtcd, options);
    await body(t, rig);
    await rig.checked();
  });
}

/** Returns every page of the three kinds of listing, for several requests. */
async function listings(rig: RangeRig, partition: number): Promise<string[]> {
  const { store, bucket } = rig.at(partition, 'all');
  const pages: unknown[] = [];
  for (const [prefix, delimiter, limit] of [
    ['', '', 1000],
    ['', '', 3],
    ['', '/', 1],
    ['', '/', 4],
    ['d/', '/', 2],
    ['d', 'e', 2],
  ] as const) {
    const options = { prefix, delimiter, limit };
    for (let page; page === undefined || page.next !== undefined; pages.push(page)) {
      page = await store.list(bucket, { ...options, after: page?.next ?? '' });
    }
    for (let page; page === undefined || page.next !== undefined; pages.push(page)) {
      page = await store.versions.list(bucket, {
        ...options,
        after: page?.next?.key ?? '',
        afterVersion: page?.next?.version,
      });
    }
    for (
      let page;
      page === undefined || page.next !== undefined;
      pages.push([page.uploads.map(({ key, id }) => key + id), page.prefixes])
    ) {
      page = await store.uploads.list(bucket, { ...options, after: page?.next?.key ?? '', afterId: page?.next?.id });
    }
  }
  return pages.map((page) => JSON.stringify(page));
}

async function contents({ s3 }: RangeRig): Promise<unknown[]> {
  const { Versions = [] } = await s3.listObjectVersions({ Bucket });
  return Promise.all(
    Versions.map(async ({ Key, VersionId }) => {
      const { Body, ...headers } = await s3.getObject({ Bucket, Key, VersionId });
      return { ...headers, $metadata: undefined, md5: md5(await must(Body, 'a body').transformToByteArray()) };
    }),
  );
}

test(
  'objects, versions, locks and listings stay the same through splits and moves',
  async (t, rig) => {
    const { s3 } = rig;
    for (const [at, Key] of [...KEYS, 'a', 'd/f', 'd/f', 'm/1'].entries()) {
      await s3.putObject({
        Bucket,
        Key,
        Body: Key.endsWith('/') ? '' : LARGE.subarray(at, Key === 'm/1' ? undefined : 50),
        Metadata: { at: `${at}` },
        Tagging: 'k=v',
      });
    }
    for (const Key of ['d/f', 'm/2', 'never']) await s3.deleteObject({ Bucket, Key });
    for (const key of ['d/e/1', 'd/e/2', 'd/e/2', 'z']) await rig.at(0).createUpload(key);
    const lock = { ObjectLockMode: 'COMPLIANCE', ObjectLockRetainUntilDate: new Date(Date.now() + 1e8) } as const;
    const { VersionId } = await s3.putObject({ Bucket, Key: 'm/locked', Body: 'x', ...lock });
    const listed = await listings(rig, 0);
    const stored = await contents(rig);
    const blobs = await rig.checked();
    const same = async (partition: number): Promise<void> => {
      t.same(await rig.checked(), blobs, 'no data was copied or freed');
      t.same(await listings(rig, partition), listed);
      t.same(await contents(rig), stored);
      t.same(
        (await s3.listBuckets()).Buckets?.map(({ Name }) => Name),
        [Bucket],
      );
    };
    await rig.split('d/e/2', 1);
    t.same(await rig.split('a/', 2), [':0', 'a/:2', 'd/e/2:1']);
    t.same(await rig.at(0).list(), ['/x', 'a', 'a.b']);
    await same(2);
    t.same(await rig.move(1), [':1']);
    await same(1);
    t.same(
      [0, 2].map((each) => rig.pool(each).namespace.status().inodes),
      [1, 1],
    );
    t.equal(await codeOf(s3.deleteObject({ Bucket, Key: 'm/locked', VersionId })), 'AccessDenied');
    const newer = await s3.putObject({ Bucket, Key: 'm/locked', Body: 'y' });
    await s3.deleteObject({ Bucket, Key: 'm/locked' });
    const { Versions } = await s3.listObjectVersions({ Bucket, Prefix: 'm/locked' });
    t.same(
      Versions?.map((each) => each.VersionId),
      [newer.VersionId, VersionId],
    );
  },
  { versioning: { state: 'enabled', objectLock: true } },
);

async function tree({ namespace }: Pool, ino: number): Promise<unknown> {
  const { mode, links, uid, size, mtime, ctime, rdev } = await namespace.getattr(ino);
  const found: Record<string, unknown> = { '.': { mode, links, uid, size, mtime, ctime, rdev } };
  for (const name of await namespace.listxattr(ino)) found[name] = md5(must(await namespace.getxattr(ino, name), name));
  const entries: { name: string; ino: number }[] = [];
  if (isDirectory(mode)) {
    await namespace.readdir(ino, 0, false, (entry) => entries.push(entry) > 0);
  } else if (size > 0) {
    found.content = md5(await (mode >> 12 === 0o12 ? namespace.readlink(ino) : contentOf(namespace, ino)));
  }
  for (const entry of entries) {
    if (!/^\.\.?$/.test(entry.name)) found[entry.name] = await tree({ namespace } as Pool, entry.ino);
  }
  return found;
}

test('what a mount has made moves too, and is read-only while the bucket is split', async (t, rig) => {
  const { namespace } = rig.pool(0);
  const top = rig.at(0).bucket.directory;
  const { ino: folder } = await namespace.mkdir(top, 'm', 0o700, { ...root, uid: 7 });
  await namespace.mkdir(folder, 'empty', 0o750, root);
  await namespace.symlink(folder, 'link', Buffer.from('../a'), root);
  await namespace.mknod(folder, 'fifo', 0o010600, 0, root);
  await namespace.setQuota(folder, { bytesMax: 1e9 });
  const file = await writeFile(namespace, top, 'a', LARGE);
  await namespace.link(file, top, 'z', root);
  for (let at = 0; at < 9; at++) {
    await writeFile(namespace, folder, `\xff${at}`, pattern(at, at));
    for (const ino of [file, folder]) await namespace.setxattr(ino, `user.${at}`, pattern(60_000, at), 0, root);
  }
  const handle = await namespace.open(file, O_WRONLY, root);
  await t.rejects(rig.move(1), /open for writing/);
  await namespace.release(file, handle);
  const before = await tree(rig.pool(0), top);
  const listed = await listings(rig, 0);
  await rig.move(1);
  t.same(await tree(rig.pool(1), rig.at(1).bucket.directory), before);
  t.same(await listings(rig, 1), listed);
  t.equal(await namespace.lookup(ROOT, Bucket), undefined);
  const mount = rig.pool(1).namespace;
  t.match(mount.metadataStore.quotas.get(await rig.at(1).existing('m')), { bytesMax: 1e9, usedInodes: 13 });
  await rig.split('n', 2);
  const write = () => writeFile(mount, rig.at(1).bucket.directory, 'zz', Buffer.from('x'));
  t.equal(await errnoOf(write), 'EROFS');
  t.equal(await errnoOf(async () => mount.open(await rig.at(1).existing('a'), O_WRONLY, root)), 'EROFS');
  t.equal(await errnoOf(() => mount.unlink(rig.at(1).bucket.directory, 'a')), 'EROFS');
  await rig.move(1);
  t.equal(await errnoOf(write), 'none');
});

test('uploads continue after a move, although the target has one with the same id', async (t, rig) => {
  await rig.split('m', 1);
  const first = await rig.at(0).createUpload('a');
  const second = await rig.at(1).createUpload('z');
  t.equal(first.id, second.id);
  await rig.at(0).putPart(first, 1, LARGE);
  await rig.at(1).putPart(second, 1, Buffer.from('other'));
  await rig.at(0, 'all').putPart(first, 2, LARGE, async () => {
    await rig.ranges(0).move(Bucket, 1);
    await until(() => !rig.pool(0).namespace.metadataStore.splitBuckets.owns(rig.at(0).bucket.directory, 'a'));
  });
  await rig.moved();
  await rig.checked();
  const { store, bucket } = rig.at(1);
  for (const upload of [first, second]) {
    await store.uploads.complete(bucket, upload, await store.uploads.parts(bucket, upload, 0, 10), {
      owner: root,
      etag: 'e-2',
    });
  }
  t.ok((await rig.at(1).get('a'))?.equals(Buffer.concat([LARGE, LARGE])));
  t.equal(String(await rig.at(1).get('z')), 'other');
});

test('requests that cross a boundary', async (t, rig) => {
  const { s3 } = rig;
  await rig.split('a.', 1);
  await rig.at(0, 'all').put('a/b', LARGE);
  await s3.copyObject({ Bucket, Key: 'a', CopySource: `${Bucket}/a/b` });
  await rig.move(0);
  t.same(await rig.at(0).list(), ['a', 'a/b'], 'a file and a directory of one name meet');
  t.same(await rig.split(undefined, 2), [':0', 'a/b:2']);
  for (const key of ['a', 'a/b']) t.ok((await rig.at(2, 'all').get(key))?.equals(LARGE));
  const refused = await s3.deleteObjects({
    Bucket,
    Delete: { Objects: [{ Key: 'a' }, { Key: 'a/b', ETag: '"other"' }] },
  });
  t.match(refused, { Deleted: [{ Key: 'a' }], Errors: [{ Key: 'a/b', Code: 'PreconditionFailed' }] });
  t.equal(await codeOf(s3.deleteBucket({ Bucket })), 'BucketNotEmpty');
  await s3.deleteObjects({ Bucket, Delete: { Objects: [{ Key: 'a/b' }] } });
  await s3.createMultipartUpload({ Bucket, Key: 'z' });
  await s3.deleteBucket({ Bucket });
  t.same((await s3.listBuckets()).Buckets, []);
  t.same(await rig.checked(), [0, 0, 0]);
  await s3.createBucket({ Bucket });
  await s3.putObject({ Bucket, Key: 'z', Body: '' });
});

test(
  'settings, ACLs, classes and the quota hold in all partitions',
  async (t, rig) => {
    const { s3, cluster } = rig;
    await rig.pool(0).namespace.classes.define(ARCHIVE);
    await t.rejects(rig.split('secret', 1), /no storage class "ARCHIVE"/);
    for (const name of ['OTHER', 'ARCHIVE']) await rig.pool(1).namespace.classes.define({ ...ARCHIVE, name });
    await s3.putObject({ Bucket, Key: 'y', Body: pattern(600, 1), StorageClass: 'ARCHIVE' as never });
    await rig.pool(0).namespace.setQuota(rig.at(0).bucket.directory, { bytesMax: 1000 });
    await rig.split('secret', 1);
    const { values } = await cluster.kv.transact([], [{ get: BUCKETS_PREFIX, end: textPrefixEnd(BUCKETS_PREFIX) }]);
    t.notMatch(String(values[0]?.[0]?.value), /secret|photos/);
    t.match((await s3.listObjectsV2({ Bucket })).Contents, [{ StorageClass: 'ARCHIVE' }]);
    await s3.putBucketVersioning({ Bucket, VersioningConfiguration: { Status: 'Enabled' } });
    t.equal(await codeOf(s3.putObject({ Bucket, Key: 'a', Body: pattern(600, 1) })), 'QuotaExceeded');
    await s3.putBucketOwnershipControls({
      Bucket,
      OwnershipControls: { Rules: [{ ObjectOwnership: 'ObjectWriter' }] },
    });
    await s3.deletePublicAccessBlock({ Bucket });
    await rig.at(0).store.buckets.configure(rig.at(0).bucket, 'acls', 'on');
    t.ok((await s3.putObject({ Bucket, Key: 'z', Body: 'x', ACL: 'public-read' })).VersionId);
    const status = async (): Promise<number> =>
      (await fetch(`${cluster.node(1).router.url}/${Bucket}/z`, { method: 'HEAD' })).status;
    await rig.pool(0).namespace.classes.define({ ...ARCHIVE, name: 'OTHER' });
    await rig.move(1);
    await rig.move(0);
    t.equal(await status(), 200);
    await rig.split('secret', 1);
    await s3.putPublicAccessBlock({ Bucket, PublicAccessBlockConfiguration: { IgnorePublicAcls: true } });
    t.equal(await status(), 403);
  },
  { masterKey: Buffer.alloc(32, 1) },
);

test('clients notice no move', async (t, rig) => {
  const keys = Array.from({ length: 12 }, (_, at) => `${at % 3}/${at}`).sort();
  for (const Key of keys) await rig.s3.putObject({ Bucket, Key, Body: '0' });
  const state = { isMoving: true, wrong: [] as unknown[] };
  const client = async (own: string[], node: number): Promise<void> => {
    const { s3 } = rig.cluster.node(node);
    for (let round = 0; state.isMoving && round < 1000; round++) {
      for (const Key of own) {
        await s3.putObject({ Bucket, Key, Body: `${round + 1}`, IfMatch: md5(Buffer.from(`${round}`)) });
      }
      const listed = (await s3.listObjectsV2({ Bucket })).Contents?.map(({ Key }) => Key);
      if (listed?.join() !== keys.join()) state.wrong.push(listed);
    }
  };
  const moves = async (): Promise<unknown> => [await rig.split(undefined, 1), await rig.move(2), await rig.move(0)];
  await Promise.all([
    moves().finally(() => (state.isMoving = false)),
    ...[0, 1, 2].map((number) =>
      client(
        keys.filter((_, at) => at % 3 === number),
        number % 2,
      ),
    ),
  ]);
  t.same(state.wrong, []);
});

test('the permissions of files bind a request in every partition', async (t, rig) => {
  const first = rig.at(0);
  await first.store.buckets.configure(first.bucket, 'file-permissions', 'on');
  for (const key of ['a', 'x', 'y']) await first.put(key);
  await rig.pool(0).namespace.setattr(await first.existing('x'), { uid: 7, mode: 0o600 }, root);
  await rig.split('m', 1);
  const { s3 } = rig;
  t.same(
    (await s3.listObjectsV2({ Bucket })).Contents?.map(({ Key }) => Key),
    ['a', 'y'],
  );
  t.equal(await codeOf(s3.copyObject({ Bucket, Key: 'b', CopySource: `${Bucket}/x` })), 'AccessDenied');
  t.match(await s3.deleteObjects({ Bucket, Delete: { Objects: [{ Key: 'x' }] } }), { Errors: [{ Key: 'x' }] });
  await rig.cluster.partition(2).store.buckets.create({ name: 'other', owner: first.bucket.owner, creator: root });
  t.equal(await codeOf(s3.copyObject({ Bucket: 'other', Key: 'b', CopySource: `${Bucket}/x` })), 'AccessDenied');
  await first.store.buckets.closeDirectory(first.bucket, { group: 2000 });
  t.match(await rig.pool(0).namespace.getattr(first.bucket.directory), { gid: 2000 });
});

test('a listener hears all partitions, and learns when it may have missed an event', async (t, rig) => {
  await rig.split('m', 1);
  const { store, bucket } = rig.at(0, 'all');
  const heard = new Set<string | undefined>();
  const stop = await store.outbox.listen(bucket, (event) => heard.add(event?.key));
  for (const Key of ['a', 'z']) await rig.s3.putObject({ Bucket, Key, Body: '' });
  await until(() => heard.has('z'));
  await rig.split('x', 2);
  await until(() => heard.has(undefined));
  stop();
  t.same([...heard], ['a', 'z', undefined]);
});

test('a rollback spares the keys that were in another partition', async (t, rig) => {
  const { snapshots, rollbacks } = rig.pool(0).namespace;
  const rollBack = (snapshot: Snapshot, path: string[]) =>
    rollbacks.run(snapshot, path, { presentName: `before-${snapshot.name}` });
  await rig.at(0).put('z');
  await rig.split('m', 1);
  const [whileSplit] = await Promise.all([0, 1].map((each) => rig.pool(each).namespace.snapshots.create('split')));
  await rig.move(0);
  const joined = await snapshots.create('joined');
  await rig.at(0).put('newer');
  await rollBack(must(whileSplit, 'it was taken'), []);
  await t.rejects(rollBack(must(whileSplit, 'it was taken'), [Bucket]), /gained keys/);
  t.same(await rig.at(0).list(), ['newer', 'z']);
  await rollBack(joined, [Bucket]);
  t.same(await rig.at(0).list(), ['z']);
});

test('a move waits for a writer that came through a hard link, and every copy follows the settings meanwhile', async (t, rig) => {
  const { namespace } = rig.pool(0);
  const file = await writeFile(namespace, ROOT, 'staged', Buffer.from('old'));
  await namespace.link(file, rig.at(0).bucket.directory, 'z', root);
  await namespace.unlink(ROOT, 'staged');
  const handle = await namespace.open(file, O_WRONLY, root);
  for (const to of [1, 2]) await t.rejects(rig.move(to), /open for writing/);
  await rig.s3.putBucketVersioning({ Bucket, VersioningConfiguration: { Status: 'Enabled' } });
  t.equal(rig.at(1).bucket.versioning, 'enabled');
  await namespace.release(file, handle);
  await until(() => rig.ranges(0).failure === undefined);
  t.same(await rig.moved(), [':2']);
});

test('the settings of a primary that has gone back do not spread (I14)', async (t, rig) => {
  await rig.split('m', 1);
  const old = rig.at(0).bucket;
  const { objects } = rig.pool(0).namespace;
  await objects.buckets.setVersioning(old, { state: 'enabled' });
  await objects.buckets.configure(old, 'tags', 'new');
  await finishRestore(rig.pool(0).index, 1, false);
  objects.buckets.remember(old);
  const { elsewhere } = rig.pool(1).namespace.metadataStore.quotas;
  for (let polls = 0; polls < 2; polls++) {
    elsewhere.clear();
    await until(() => elsewhere.size > 0);
  }
  t.equal(rig.at(1).bucket.settings.get('tags'), 'new');
  await t.rejects(rig.move(0), /undecided/);
  await objects.buckets.configure(old, 'tags', 'chosen');
  t.same([rig.at(1).bucket.settings.get('tags'), rig.at(1).bucket.versioning], ['chosen', 'enabled']);
});

for (const full of [0, 1]) {
  void t.test(
    `a move does not fill the logs while partition ${full} cannot write a checkpoint`,
    { skip },
    async (t) => {
      const rig = await RangeRig.open(t, etcd as TestEtcd, { partitions: 2 });
      await rig.at(0).put('z', pattern(300_000, 1));
      const partition = rig.cluster.partition(full);
      const counters: number[] = [];
      partition.checkpoint = async () => {
        counters.push(rig.pool(1).namespace.metadataStore.counters.nextIno);
        throw new OperatingError('ENOSPC', 'the store is full');
      };
      await t.rejects(rig.move(1), { code: 'ENOSPC' });
      await until(() => counters.length > 1);
      t.equal(counters[1], counters[0], 'the rows were not written again');
      await rig.s3.putObject({ Bucket, Key: 'y', Body: 'meanwhile' });
      partition.checkpoint = undefined;
      await until(() => rig.ranges(0).failure === undefined);
      await rig.moved();
      t.same(await rig.at(1).list(), ['y', 'z']);
      await rig.checked();
    },
  );
}
