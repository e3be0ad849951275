/** Tests that a worker answers repeated reads by itself, and never otherwise than the owner would (I11). */
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { systemClock } from '../../../../src/base/async/clock.js';
import { KiB } from '../../../../src/base/limits.js';
import type { EndedRequest } from '../../../../src/frontend/s3/api/audit.js';
import type { ReaderPurpose, ServedStore } from '../../../../src/frontend/s3/api/store.js';
import {
  AnswerCache,
  ANSWERS_BYTES_MAX,
  ANSWER_OVERHEAD_BYTES,
} from '../../../../src/frontend/s3/remote/answer-cache.js';
import type { ObjectStore } from '../../../../src/engine/namespace/api/object-store.js';
import { SMALL_CONTENT_BYTES } from '../../../../src/frontend/s3/remote/link.js';
import { rollBack } from '../../../engine/history/rollback/rig.js';
import { O_WRONLY, pattern, root, until, writeFile, type Test } from '../../../engine/namespace/fixture.js';
import { MemoryStorage } from '../../../engine/namespace/memory-storage.js';
import { BucketRig, contentOfReader, md5, reasonOf } from '../../../engine/objects/fixture.js';
import { LinkedStore } from '../../../support/simulated/linked-store.js';
import { AccessRig, allow, deny, policyOf, toEveryone } from '../access/fixture.js';
import { Bucket, codeOf } from '../operations/fixture.js';

const KEY = 'd/a';

/** Counts the lookups that reach the owner. */
function countOpens(store: ObjectStore): { opens: number } {
  const counted = { opens: 0 };
  const open = store.open.bind(store);
  store.open = (...wanted) => {
    counted.opens++;
    return open(...wanted);
  };
  return counted;
}

async function linkTo(t: Test, { store }: BucketRig): Promise<LinkedStore> {
  const link = new LinkedStore(store, systemClock);
  t.teardown(() => link.kill());
  await link.remote.refresh();
  return link;
}

async function open(t: Test): Promise<{ rig: BucketRig; link: LinkedStore; counted: { opens: number } }> {
  const rig = await BucketRig.open(t, { storage: new MemoryStorage(1 << 20) });
  return { rig, counted: countOpens(rig.store), link: await linkTo(t, rig) };
}

/** Returns all that a request learns from a store. */
async function seen(
  store: ServedStore,
  { bucket }: BucketRig,
  purpose: ReaderPurpose,
  key = KEY,
  version?: number,
): Promise<unknown> {
  const reader = await store.open(bucket, key, version, purpose);
  if (reader === undefined) return undefined;
  const content = purpose === 'read' ? md5(await contentOfReader(reader)) : undefined;
  await reader.close();
  return { ...reader.info, content };
}

t.test('every kind of change shows at once, and until then the owner is not asked', async (t) => {
  const { rig, link, counted } = await open(t);
  const { store, bucket, pool } = rig;
  const { namespace } = rig.pool;
  const other = (await linkTo(t, rig)).remote;
  const file = () => rig.existing(KEY);
  const folder = () => rig.existing('d');
  const changes: Record<string, () => Promise<unknown>> = {
    'a PUT': () => rig.put(KEY, 'first'),
    'a PUT of the same size': () => rig.put(KEY, 'again'),
    'a write through the mount': async () => {
      const ino = await file();
      const handle = await namespace.open(ino, O_WRONLY, root);
      await namespace.write(ino, handle, 0, Buffer.from('AG'), root);
      await namespace.flush(ino, handle);
      await namespace.release(ino, handle);
    },
    'a truncation': async () => namespace.setattr(await file(), { size: 3 }, root),
    'an extended attribute': async () => namespace.setxattr(await file(), 'user.s3.meta.a', Buffer.from('b'), 0, root),
    'tags through another worker': () => other.updateMetadata(bucket, KEY, new Map([['tags', 'a=b']])),
    'a rename of the directory': async () => {
      await namespace.snapshots.create('before');
      await namespace.rename(bucket.directory, 'd', bucket.directory, 'e', { noReplace: false, exchange: false }, root);
    },
    'a rollback': () => rollBack(pool, 'before'),
    'a DELETE through another worker': () => other.delete(bucket, KEY),
    'a new file': async () => {
      await rig.put('d/b');
      await writeFile(namespace, await folder(), 'a', pattern(5 * KiB, 1));
    },
    'a new version': async () => {
      await store.buckets.setVersioning(bucket, { state: 'enabled', objectLock: true });
      await rig.put(KEY, 'versioned');
    },
    'a legal hold': () => other.versions.lock(bucket, KEY, { legalHold: true }),
    'a delete marker': () => store.delete(bucket, KEY),
  };
  const both = async (from: ServedStore): Promise<unknown[]> => [
    await seen(from, rig, 'describe'),
    await seen(from, rig, 'read'),
  ];
  let last = await both(link.remote);
  for (const [name, change] of Object.entries(changes)) {
    await change();
    const found = await both(link.remote);
    const expected = await both(store);
    t.strictSame(found, expected, name);
    t.strictNotSame(expected, last, `${name} changes the answer`);
    await namespace.idle();
    last = await both(link.remote);
    const { opens } = counted;
    t.strictSame(
      [await both(link.remote), counted.opens],
      [expected, opens],
      `after ${name}, the answer is kept again`,
    );
  }
});

t.test('an answer that a commit has overtaken is not kept', async (t) => {
  const { rig, link } = await open(t);
  await rig.put(KEY, 'old');
  const held: Buffer[] = [];
  link.held = held;
  const early = seen(link.remote, rig, 'read');
  await until(() => held.length > 0);
  await rig.put(KEY, 'new');
  link.release();
  t.match(await early, { content: md5(Buffer.from('old')) });
  t.match(await seen(link.remote, rig, 'read'), { content: md5(Buffer.from('new')) });
});

t.test('keys, versions and buckets have their own answers', async (t) => {
  const { rig, link } = await open(t);
  const { store, bucket } = rig;
  await rig.put(KEY, 'null version');
  await store.buckets.setVersioning(bucket, { state: 'enabled' });
  await rig.put(KEY, 'current');
  const questions = [[KEY], [KEY, 0], [KEY, 1], ['d/b']] as const;
  for (const [key, version] of [...questions, ...questions]) {
    t.strictSame(await seen(link.remote, rig, 'read', key, version), await seen(store, rig, 'read', key, version));
  }
  for (const differing of [{ name: 'other' }, { directory: bucket.directory + 1 }, { owner: 'other' }]) {
    t.equal(await reasonOf(link.remote.open({ ...bucket, ...differing }, KEY, undefined, 'read')), 'NoSuchBucket');
  }
});

t.test('the status of replication is kept until it changes', async (t) => {
  const { rig, link } = await open(t);
  const { store, bucket } = rig;
  await store.buckets.setVersioning(bucket, { state: 'enabled' });
  await store.outbox.enable();
  await rig.put(KEY, 'copy', { cause: { user: 'main', isReplica: true } });
  const { version } = must(await store.head(bucket, KEY), 'it was put');
  const status = (): Promise<unknown> => link.remote.outbox.replicationStatus(bucket, KEY, version);
  await rig.pool.namespace.idle();
  t.equal(await status(), 'REPLICA');
  link.held = [];
  t.equal(await status(), 'REPLICA', 'the owner does not answer');
  link.release();
  await store.delete(bucket, KEY, { version });
  t.equal(await status(), undefined);
});

t.test('a response keeps its bytes when the cache reuses its memory', async (t) => {
  const { rig, link } = await open(t);
  await rig.put(KEY, 'old');
  await rig.pool.namespace.idle();
  await seen(link.remote, rig, 'read');
  const reader = must(await link.remote.open(rig.bucket, KEY, undefined, 'read'), 'it was put');
  await rig.put(KEY, 'new');
  await rig.pool.namespace.idle();
  await seen(link.remote, rig, 'read');
  t.equal(String(await contentOfReader(reader)), 'old');
  await reader.close();
});

t.test('large content is always read through the owner', async (t) => {
  const { rig, link, counted } = await open(t);
  for (const bytes of [SMALL_CONTENT_BYTES, SMALL_CONTENT_BYTES + 1]) {
    const data = pattern(bytes, 2);
    await rig.put(KEY, data);
    await rig.pool.namespace.idle();
    counted.opens = 0;
    for (let round = 0; round < 3; round++) t.match(await seen(link.remote, rig, 'read'), { content: md5(data) });
    t.equal(counted.opens, bytes > SMALL_CONTENT_BYTES ? 3 : 1);
  }
});

t.test('the cache is bounded, and keeps nothing without a count of commits', async (t) => {
  const rig = await BucketRig.open(t);
  await rig.put(KEY);
  const info = must(await rig.store.head(rig.bucket, KEY), 'it was put');
  for (const bytes of [0, SMALL_CONTENT_BYTES]) {
    const cache = new AnswerCache(() => 0);
    const most = ANSWERS_BYTES_MAX / (ANSWER_OVERHEAD_BYTES + bytes);
    const contents = Array.from({ length: Math.ceil(2.5 * most) }, (_, number) => Buffer.alloc(bytes, number));
    for (const [number, content] of contents.entries()) cache.keep(String(number), 0, { info, content });
    const kept = contents.flatMap((content, number) => cache.get(String(number))?.content?.equals(content) ?? []);
    t.ok(kept.length > 0 && kept.length <= most && kept.every(Boolean), `${kept.length} answers of ${bytes} bytes`);
  }
  const cache = new AnswerCache(() => 0);
  const off = new AnswerCache(undefined);
  cache.keep('huge', 0, { info: { ...info, metadata: new Map([['a', 'b'.repeat(ANSWERS_BYTES_MAX)]]) } });
  off.keep('any', off.validate(), { info });
  t.strictSame([cache.get('huge'), off.get('any')], [undefined, undefined]);
});

t.test('a request that the cache answers is still authorised, limited and recorded', async (t) => {
  const ended: EndedRequest[] = [];
  const time: { aheadSeconds: number } = { aheadSeconds: 0 };
  const clock = {
    ...systemClock,
    now: () => ({ seconds: systemClock.now().seconds + time.aheadSeconds, nanoseconds: 0 }),
  };
  const rig = await AccessRig.open(t, {
    // The allowance of a rate is never renewed.
    clock: { ...clock, monotonicMs: () => 0 },
    limits: { anonymous_rate: 2 },
    audit: { record: (request) => void ended.push(request) },
  });
  const late = { Condition: { DateGreaterThan: { 'aws:CurrentTime': new Date(Date.now() + 600_000).toISOString() } } };
  const reader = await rig.user('reader', allow('s3:GetObject'), deny('s3:GetObject', late));
  const stranger = await rig.user('stranger');
  await rig.configure(
    'policy',
    policyOf(
      allow('s3:GetObject', toEveryone),
      deny('s3:GetObject', { ...toEveryone, Principal: { AWS: 'arn:aws:iam:::user/stranger' } }),
    ),
  );
  await rig.objects.put(KEY, 'content');
  await rig.objects.pool.namespace.idle();
  const counted = countOpens(rig.objects.store);
  const wanted = { Bucket, Key: KEY };
  const { ETag, Body } = await reader.getObject(wanted);
  t.equal(await Body?.transformToString(), 'content');
  t.equal(await (await reader.getObject({ ...wanted, Range: 'bytes=3-' })).Body?.transformToString(), 'tent');
  t.equal(await codeOf(reader.headObject({ ...wanted, IfNoneMatch: ETag })), '304');
  t.equal(await codeOf(stranger.getObject(wanted)), 'AccessDenied');
  time.aheadSeconds = 700;
  t.equal(await codeOf(reader.getObject(wanted)), 'AccessDenied', 'a condition on the time');
  const outcomes = new Set<string>();
  for (let round = 0; round < 10; round++) outcomes.add(await codeOf(rig.anonymous.headObject(wanted)));
  t.strictSame([...outcomes], ['none', '503']);
  await until(() => ended.length === 15);
  t.equal(counted.opens, 2, 'the public has an answer of its own');
});
