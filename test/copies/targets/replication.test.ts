/** Replicates between two in-memory pools through their S3 servers. */
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type RequestListener } from 'node:http';
import type { AddressInfo } from 'node:net';
import * as s3 from '@aws-sdk/client-s3';
import t, { type Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { systemClock } from '../../../src/base/async/clock.js';
import { MiB } from '../../../src/base/limits.js';
import { describeStoreRefusal } from '../../../src/data/disk/s3/failures.js';
import { passStep, START } from '../../../src/frontend/s3/lifecycle/pass.js';
import type { ObjectReader } from '../../../src/engine/namespace/api/object-store.js';
import type { ReplicationRule } from '../../../src/engine/namespace/api/outbox.js';
import { ReplicationDestination } from '../../../src/copies/targets/destination.js';
import { Replicator } from '../../../src/copies/targets/replicator.js';
import { scanStep } from '../../../src/copies/targets/scan.js';
import { FaultyProxy, s3Error } from '../../data/disk/s3/faulty-proxy.js';
import { KEY, ServerRig, until } from '../../frontend/s3/server-rig.js';
import { root, rowsByTable, writeFile } from '../../engine/namespace/fixture.js';
import { contentOfReader, md5, owner } from '../../engine/objects/fixture.js';
import { addTarget, isDrained, serviceOf } from './rig.js';

const Bucket = 'photos';
const RULE: ReplicationRule = {
  id: '',
  target: 'far',
  prefix: '',
  tags: [],
  enabled: true,
  priority: 0,
  delete_markers: true,
  existing: true,
};

async function openSite(t: Test, objectLock?: true) {
  const server = await ServerRig.open(t);
  const { objects, client } = server;
  const { store } = objects;
  const service = serviceOf(t, objects);
  await store.buckets.setVersioning(objects.bucket, { state: 'enabled', objectLock });
  const bucket = () => must(store.buckets.get(Bucket), 'it exists');
  return {
    server,
    objects,
    client,
    store,
    service,
    bucket,
    aim: (other: { server: ServerRig }, backlog?: number) => {
      const credentials = { accessKeyId: KEY.id, secretAccessKey: KEY.secret };
      return addTarget(
        service,
        'far',
        { kind: 's3', url: `s3://photos?endpoint=${other.server.server.url}`, credentials },
        backlog,
      );
    },
    rule: (rule: Partial<ReplicationRule> = {}) =>
      store.outbox.setRules(bucket(), () => ({ replication: [{ ...RULE, ...rule }] })),
    drain: async () => {
      await service.start();
      await until(async () => objects.pool.namespace.outbox.delayed === 0 && (await isDrained(service)));
    },
    queues: objects.pool.namespace.outbox.delivery,
    /** Applies a rule under which every noncurrent version is due, and returns the keys of those that it removes. */
    expire: async () => {
      const Rules = [
        { ID: 'all', Status: 'Enabled' as const, Filter: {}, NoncurrentVersionExpiration: { NoncurrentDays: 1 } },
      ];
      const pass = {
        store,
        bucket: bucket(),
        configuration: { Rules },
        uploadExpiryDays: 0,
        nowMs: Date.UTC(3000, 0),
        dryRun: false,
      };
      return (await passStep(pass, START)).actions.map(({ key }) => key);
    },
    status: async (Key: string, VersionId?: string) =>
      (await client.send(new s3.HeadObjectCommand({ Bucket, Key, VersionId }))).ReplicationStatus,
    /** Describes each version by its key and its content, the oldest first. */
    history: async () => {
      const lines: string[] = [];
      for (const { key, version } of (
        await store.versions.list(bucket(), { prefix: '', delimiter: '', after: '', limit: 1000 })
      ).versions) {
        const reader = await store.open(bucket(), key, version);
        const content = reader && (await contentOfReader(reader));
        let shown = 'deleted';
        if (content !== undefined) shown = content.length > 20 ? md5(content) : content.toString();
        lines.unshift(`${key} ${shown}`);
        await reader?.close();
      }
      return lines;
    },
  };
}

t.test('versions from both front ends arrive in order, with metadata, parts, tags and locks', async (t) => {
  const near = await openSite(t, true);
  const far = await openSite(t, true);
  const { objects, store, client } = near;
  await objects.put('old', 'before');
  await near.aim(far);
  const rule = { Status: 'Enabled', Filter: {}, Destination: { Bucket: 'arn:aws:s3:::photos' } } as const;
  const switches = {
    DeleteMarkerReplication: { Status: 'Enabled' },
    ExistingObjectReplication: { Status: 'Enabled' },
  } as const;
  await client.send(
    new s3.PutBucketReplicationCommand({
      Bucket,
      ReplicationConfiguration: { Role: 'r', Rules: [{ ...rule, ...switches }] },
    }),
  );
  const metadata = new Map([
    ['meta.name', Buffer.from('é €').toString('latin1')],
    ['content-type', 'text/x-odd'],
    ['website-redirect-location', '/moved'],
    ['tags', 'a=b%20c'],
  ]);
  const retention = { mode: 'governance', untilMs: 1000 * Math.ceil(Date.now() / 1000) + 86_400_000 } as const;
  await objects.put('../odd//key ?', 'one', { metadata, lock: { retention, legalHold: true } });
  for (const text of ['1', '2', '3']) await objects.put('a', text);
  await store.delete(near.bucket(), 'a');
  await objects.put('large', randomBytes(2 * MiB));
  await objects.put('folder/', '');
  await writeFile(objects.pool.namespace, objects.bucket.directory, '.tmp', Buffer.from('mounted'));
  await objects.pool.namespace.rename(objects.bucket.directory, '.tmp', objects.bucket.directory, 'file', {
    noReplace: false,
    exchange: false,
  });
  const upload = await objects.createUpload('parts');
  const parts = [
    await objects.putPart(upload, 1, Buffer.alloc(5 * MiB, 1)),
    await objects.putPart(upload, 4, Buffer.from('end')),
  ];
  const etag = `${md5(Buffer.from(parts.map((part) => part.etag).join(''), 'hex'))}-2`;
  await store.uploads.complete(objects.bucket, upload, parts, { owner, etag });
  t.equal(await near.status('large'), 'PENDING');
  await near.drain();
  t.same(await far.history(), await near.history());
  t.same(
    [await near.status('old'), await near.status('file'), await far.status('parts')],
    ['COMPLETED', 'COMPLETED', 'REPLICA'],
  );
  t.equal((await far.store.head(far.bucket(), 'parts'))?.etag, etag);
  t.match(await far.store.head(far.bucket(), '../odd//key ?'), { metadata, lock: { retention, legalHold: true } });

  const [, second] = (await store.versions.of(near.bucket(), 'a', 9)).reverse();
  const later = { mode: 'compliance', untilMs: retention.untilMs + 1000 } as const;
  await store.updateMetadata(near.bucket(), 'a', new Map([['tags', 'n=2']]), second?.version);
  await store.versions.lock(near.bucket(), '../odd//key ?', {
    legalHold: false,
    retention: later,
    bypassGovernance: true,
  });
  await store.delete(near.bucket(), 'large', { version: (await store.head(near.bucket(), 'large'))?.version });
  await near.drain();
  const [, copy] = (await far.store.versions.of(far.bucket(), 'a', 9)).reverse();
  t.equal((await far.store.head(far.bucket(), 'a', copy?.version))?.metadata.get('tags'), 'n=2');
  t.same((await far.store.head(far.bucket(), '../odd//key ?'))?.lock, { retention: later, legalHold: false });
  const large = await far.store.versions.of(far.bucket(), 'large', 9);
  t.same(
    large.map(({ isMarker }) => isMarker),
    [true, false],
    'a permanent deletion hides the copy, and keeps it',
  );
  t.equal(
    (await rowsByTable(objects.pool.index)).get('Z')?.length,
    (await near.history()).length,
    'each version has one row',
  );
});

t.test('headers that are not ASCII arrive unchanged, with a small and a large body', async (t) => {
  const near = await openSite(t);
  const far = await openSite(t);
  await near.aim(far);
  await near.rule();
  const bytes = Buffer.from('à  voilà').toString('latin1');
  const metadata = new Map([
    ['content-disposition', bytes],
    ['meta.note', bytes],
  ]);
  await near.objects.put('small', 'a', { metadata });
  await near.objects.put('large', 'a'.repeat(MiB), { metadata });
  await near.drain();
  for (const key of ['small', 'large']) {
    const copy = await far.store.head(far.bucket(), key);
    for (const [name, value] of metadata) t.equal(copy?.metadata.get(name), value, `${name} of ${key}`);
  }
});

t.test('a target that lacks the call for versioning passes its test as one without versions', async (t) => {
  const server = await ServerRig.open(t);
  const proxy = await FaultyProxy.start(t, server.server.url);
  const credentials = { accessKeyId: KEY.id, secretAccessKey: KEY.secret };
  const destination = new ReplicationDestination(
    `s3://photos?endpoint=${proxy.endpoint}`,
    undefined,
    credentials,
    systemClock,
  );
  t.teardown(() => destination.close());
  proxy.next(
    () => s3Error(501, 'NotImplemented'),
    () => s3Error(403, 'AccessDenied'),
  );
  t.equal(await destination.isVersioned(), false);
  await t.rejects(destination.isVersioned(), { code: 'EACCES' });
});

t.test('two pools that replicate to each other pass nothing back, and agree after both wrote a key', async (t) => {
  const one = await openSite(t);
  const two = await openSite(t);
  for (const [site, other] of [[one, two] as const, [two, one] as const]) {
    await site.aim(other);
    await site.rule();
  }
  await one.objects.put('both', 'one');
  await two.objects.put('both', 'two');
  await one.objects.put('a', 'a');
  await one.store.delete(one.bucket(), 'a');
  await two.objects.put('b', 'b');
  for (const site of [one, two, one, two]) await site.drain();
  t.same(await two.history(), ['both two', 'both one', 'b b', 'a a', 'a deleted']);
  t.same(await one.history(), ['both one', 'both two', 'both one', 'b b', 'a a', 'a deleted']);
  await t.rejects(one.store.buckets.setVersioning(one.bucket(), { state: 'suspended' }), /must stay enabled/);
  const other = await one.store.buckets.create({
    name: 'other',
    owner: 'main',
    creator: owner,
    versioning: { state: 'enabled' },
  });
  await t.rejects(
    one.store.outbox.setRules(other, () => ({ replication: [RULE] })),
    /another bucket replicates/,
  );
});

t.test('a scan copies what a full queue has missed, and leaves the newest version current', async (t) => {
  const near = await openSite(t);
  const far = await openSite(t);
  await near.objects.put('key', 'unwanted');
  await near.aim(far, 2);
  await near.rule({ existing: false });
  for (const key of 'abcde') {
    for (const text of ['1', '2']) await near.objects.put(key, text);
  }
  await near.objects.put('key', 'new');
  t.equal((await near.service.reports())[0]?.dropped, 9);
  await near.drain();
  const wanted = (await near.history()).filter((line) => line !== 'key unwanted');
  t.same(await far.history(), wanted);
  t.equal((await near.service.reports())[0]?.dropped, 0);
  await near.rule({ existing: true });
  await near.drain();
  t.same(await far.history(), ['key new', 'key unwanted', ...wanted]);
});

t.test('a target without locks gets the content, the status says what it lacks, and a resync adds that', async (t) => {
  const near = await openSite(t, true);
  const far = await openSite(t);
  await near.aim(far);
  await near.rule({ delete_markers: false });
  await near.objects.put('held', 'held', { lock: { retention: undefined, legalHold: true } });
  await near.objects.put('plain', 'plain');
  await near.store.delete(near.bucket(), 'plain');
  await near.drain();
  t.same(await far.history(), ['plain plain', 'held held']);
  t.match((await near.service.reports())[0], { failed: 0, lacks: ['locks'] });
  await far.store.buckets.setVersioning(far.bucket(), { objectLock: true });
  await near.service.resync('far', false);
  await near.drain();
  t.same([await far.history(), (await near.service.reports())[0]?.lacks], [['plain plain', 'held held'], []]);
  t.equal((await far.store.head(far.bucket(), 'held'))?.lock.legalHold, true);
  await near.service.resync('far', true);
  t.equal(await near.status('held'), 'PENDING');
  await near.drain();
  t.equal((await far.history()).length, 4);
});

t.test('a target that is full holds the backlog, and fails no version', async (t) => {
  const near = await openSite(t);
  const far = await openSite(t);
  const { quotas } = far.objects.pool.namespace;
  await quotas.set(far.bucket().directory, { bytesMax: 1000, inodesMax: null });
  await near.aim(far);
  await near.rule();
  await near.objects.put('large', randomBytes(2 * MiB));
  await near.service.start();
  await until(async () => (await near.service.reports())[0]?.failure !== null);
  t.match((await near.service.reports())[0], { failed: 0, failure: { message: /is full/ } });
  await quotas.set(far.bucket().directory, { bytesMax: null, inodesMax: null });
  await near.drain();
  t.same(await far.history(), await near.history());
});

t.test('a full resync refills a rebuilt peer with its own versions too, once and in order', async (t) => {
  const one = await openSite(t);
  const two = await openSite(t);
  for (const [site, other] of [[one, two] as const, [two, one] as const]) {
    await site.aim(other);
    await site.rule({ existing: false });
  }
  for (const [at, site] of [two, one, two].entries()) {
    await site.objects.put('both', String(at));
    await site.drain();
  }
  await two.objects.put('gone', 'x');
  await two.store.delete(two.bucket(), 'gone');
  await two.drain();
  const before = await one.history();
  await two.rule({ enabled: false });
  for (const key of ['both', 'gone']) {
    for (const { version } of await two.store.versions.of(two.bucket(), key, 9)) {
      await two.store.delete(two.bucket(), key, { version });
    }
  }
  await two.rule({ existing: false });
  await one.service.resync('far', true);
  await two.objects.put('later', 'x');
  for (const site of [one, two, one, two]) {
    await site.drain();
    await site.service.resync('far', false);
    await site.drain();
  }
  for (const site of [one, two]) t.same(await site.history(), ['later x', ...before]);
});

t.test('lifecycle rules spare a version that a scan has yet to copy, and one that has failed', async (t) => {
  const near = await openSite(t);
  const far = await openSite(t);
  for (const key of ['a', 'a', 'other', 'other']) await near.objects.put(key, 'x');
  await near.aim(far);
  await near.rule({ prefix: 'a', storage_class: 'UNKNOWN' });
  t.same(await near.expire(), ['other'], 'before the scan');
  await scanStep(near.store, near.queues, 'far');
  t.same(await near.expire(), [], 'after the scan');
  await near.drain();
  await near.service.clear('far');
  t.equal((await near.service.reports())[0]?.failed, 2, 'clearing hides no failed version');
  t.same(await near.expire(), [], 'after the refusal');
  await near.rule({ prefix: 'a' });
  await near.drain();
  t.same([await near.expire(), await far.history()], [['a'], ['a x', 'a x']]);
});

for (const way of ['the rule is removed and added again', 'the backlog is cleared']) {
  t.test(`no pending version is forgotten when ${way}`, async (t) => {
    const near = await openSite(t);
    const far = await openSite(t);
    const clears = way.endsWith('cleared');
    await near.aim(far, clears ? 9 : 2);
    await near.rule({ existing: false });
    await scanStep(near.store, near.queues, 'far');
    for (const key of 'abcde') await near.objects.put(key, key);
    if (clears) {
      await near.service.clear('far');
    } else {
      await near.store.outbox.setRules(near.bucket(), () => ({ replication: [] }));
      await near.drain();
      await near.rule({ existing: false });
    }
    await near.drain();
    t.same(await far.history(), await near.history());
  });
}

t.test('a denied version fails only if the target accepts other requests', async (t) => {
  const near = await openSite(t);
  const { store, queues } = near;
  await near.aim(near);
  await near.rule();
  for (const key of 'abc') await near.objects.put(key, key);
  let allowed = '';
  const answer = async (request: string): Promise<string> => {
    if (request !== allowed) throw describeStoreRefusal(403, 'AccessDenied', '', 'far');
    return 'id';
  };
  const destination = {
    put: ({ info }: ObjectReader) => answer(info.key),
    markDeleted: answer,
    update: async () => [],
    close: () => undefined,
    isVersioned: () => answer('versioning').then(() => true),
  };
  const replicator = new Replicator({
    target: must(queues.get('far'), 'it exists').target,
    store,
    queues,
    destination,
    log: () => undefined,
  });
  const events = (await queues.read('far', 0, 9)).flatMap(({ event }) => event ?? []);
  const send = (key: string) => replicator.send(events.filter((event) => event.key === key));
  for (const key of 'aba') await t.rejects(send(key), { code: 'EACCES' });
  allowed = 'b';
  for (const key of 'ba') await send(key);
  await t.rejects(send('c'), { code: 'EACCES' }, 'an earlier success proves nothing');
  allowed = 'versioning';
  await send('c');
  t.same([await near.status('a'), await near.status('b'), await near.status('c')], ['FAILED', 'COMPLETED', 'FAILED']);
});

const VERSIONED = '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>';

async function aimAtMock(t: Test, near: Awaited<ReturnType<typeof openSite>>, answer: RequestListener): Promise<void> {
  const server = createServer((request, response) => request.resume().on('end', () => answer(request, response)));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => server.close().closeAllConnections());
  await near.aim({
    server: { server: { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}` } } as ServerRig,
  });
  await near.rule();
}

for (const [what, headers, body] of [
  ['a web page', { 'content-type': 'text/html', etag: '"5f3a-1c"' }, '<html>Back soon</html>'],
  ['an empty answer', { 'content-length': 0 }, ''],
  ['the ETag of something else', { 'content-length': 0, etag: '"5f3a-0"' }, ''],
] as const) {
  t.test(`${what} is no proof of a copy or a deletion`, async (t) => {
    const near = await openSite(t);
    const methods: unknown[] = [];
    await aimAtMock(t, near, ({ method, url }, response) => {
      methods.push(method);
      if (!url?.includes('?versioning')) return response.writeHead(200, headers).end(body);
      return response.end(VERSIONED);
    });
    await near.objects.put('a');
    const { marker = 0 } = await near.store.delete(near.bucket(), 'b');
    await near.service.start();
    await until(async () => ['PUT', 'DELETE'].every((method) => methods.indexOf(method) < methods.lastIndexOf(method)));
    t.same(
      [await near.status('a'), await near.store.outbox.replicationStatus(near.bucket(), 'b', marker)],
      ['PENDING', 'PENDING'],
    );
    t.match((await near.service.reports())[0]?.failure?.message, 'does not confirm');
  });
}

t.test(
  'a target that ignores tags and locks is found out, and a version that it refuses holds up no other',
  async (t) => {
    const near = await openSite(t, true);
    await aimAtMock(t, near, ({ url = '' }, response) => {
      let status = 200;
      if (/tagging|legal-hold/.test(url)) status = 501;
      else if (url.includes('refused')) status = 400;
      response.writeHead(status, { 'content-length': 0, etag: `"${md5(Buffer.from('a'))}"` }).end();
    });
    await near.objects.put('refused');
    await near.objects.put('a', 'a', {
      metadata: new Map([['tags', 'a=b']]),
      lock: { retention: undefined, legalHold: true },
    });
    await near.drain();
    t.same([await near.status('a'), await near.status('refused')], ['COMPLETED', 'FAILED']);
    t.match((await near.service.reports())[0], { failed: 1, last_refusal: /refused/, lacks: ['locks', 'tags'] });
  },
);

t.test("a file that the bucket's owner may not read is not copied, and counts as failed", async (t) => {
  const near = await openSite(t);
  const far = await openSite(t);
  await near.store.buckets.configure(near.bucket(), 'file-permissions', 'on');
  await near.aim(far);
  await near.rule();
  for (const key of ['closed', 'open']) await near.objects.put(key);
  await near.objects.pool.namespace.setattr(await near.objects.existing('closed'), { uid: 7, mode: 0o600 }, root);
  await near.drain();
  t.same([await far.history(), (await near.service.reports())[0]?.failed], [['open open'], 1]);
});

t.test('a deletion never takes the only copy from a target without versioning', async (t) => {
  const near = await openSite(t);
  const server = await ServerRig.open(t);
  await near.aim({ server });
  await near.rule();
  await near.objects.put('a');
  await near.objects.put('b');
  await near.drain();
  await near.store.delete(near.bucket(), 'a', { version: (await near.store.head(near.bucket(), 'a'))?.version });
  await near.store.delete(near.bucket(), 'b');
  await near.drain();
  t.same([await server.objects.list(), (await near.service.reports())[0]?.lacks], [['a', 'b'], ['deletions']]);
});

t.test(
  'a target that treats keys as paths gets none that would replace another, and a lock counts only with Object Lock',
  async (t) => {
    const near = await openSite(t, true);
    const changed: string[] = [];
    await aimAtMock(t, near, ({ url = '', method = '' }, response) => {
      const key = url.replace(/^\/photos\/|\?.*/g, '');
      if (url.includes('?versioning')) return void response.end(VERSIONED);
      if (url.includes('uploads')) {
        return void response.end(`<Result><Key>${key.replace(/\/+/g, '/')}</Key><UploadId>1</UploadId></Result>`);
      }
      if (/PUT|DELETE/.test(method) && !url.includes('uploadId')) changed.push(key);
      const headers = { 'content-length': 0, etag: `"${md5(Buffer.from('a'))}"`, 'x-amz-object-lock-legal-hold': 'ON' };
      response.writeHead(url.includes('object-lock') ? 404 : 200, headers).end();
    });
    for (const key of ['d//e', '../other', 'dir/']) await near.objects.put(key, 'a');
    await near.store.delete(near.bucket(), 'd//e');
    await near.objects.put('a', 'a', { lock: { retention: undefined, legalHold: true } });
    await near.drain();
    t.same(changed, ['a']);
    t.match((await near.service.reports())[0], { failed: 4, lacks: ['locks'] });
  },
);
