/** Tests what a worker's store adds to the pool's own. The tests of the operations run over one too. */
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { systemClock } from '../../../../src/base/async/clock.js';
import { Semaphore } from '../../../../src/base/async/semaphore.js';
import { KiB } from '../../../../src/base/limits.js';
import { remoteSource, sourceMethods } from '../../../../src/cluster/partitions/remote-source.js';
import { SLAB_BYTES } from '../../../../src/frontend/s3/remote/limits.js';
import type { BucketName } from '../../../../src/frontend/s3/remote/protocol.js';
import { RECHECKS_MAX } from '../../../../src/frontend/s3/remote/remote-store.js';
import { SettingsFeed } from '../../../../src/frontend/s3/remote/settings.js';
import { type SharedMemoryRange, SLABS_MAX } from '../../../../src/frontend/s3/remote/shared-memory.js';
import { SETTINGS_ROWS_AT_A_TIME } from '../../../../src/frontend/s3/remote/store-server.js';
import { settle } from '../../../data/disk/manual-clock.js';
import { codeOf, collect, pattern, until, type Test } from '../../../engine/namespace/fixture.js';
import { BucketRig, contentOfReader, md5, owner, reasonOf } from '../../../engine/objects/fixture.js';
import { LinkedStore } from '../../../support/simulated/linked-store.js';

const USER = { name: 'main', policies: [], groups: [], disabled: false, ...owner };
const KEY = { id: 'AKIAIOSFODNN7EXAMPLE', secret: 'a secret of the test' };
const LARGE = pattern(200 * KiB, 1);
const optionsFor = (data: Buffer) => ({ owner, etag: md5(data), metadata: new Map<string, string>() });

async function open(t: Test): Promise<{ rig: BucketRig; link: LinkedStore }> {
  const rig = await BucketRig.open(t);
  const link = new LinkedStore(rig.store, systemClock);
  t.teardown(() => link.kill());
  await link.remote.refresh();
  return { rig, link };
}

t.test('a request that follows a change of the settings waits for it (I11)', async (t) => {
  const { rig, link } = await open(t);
  const { remote } = link;
  await rig.store.accounts.addKey(USER, KEY);
  await remote.refresh();
  t.match(remote.accounts.accessKey(KEY.id), KEY);
  t.equal(remote.refresh(), undefined, 'a current copy needs no waiting');
  const { revision } = remote.accounts;
  link.held = [];
  await rig.store.accounts.edit((edit) => edit.deleteKey(KEY.id));
  await rig.store.buckets.configure(rig.bucket, 'policy', 'new');
  const seen = remote
    .refresh()
    ?.then(() => [remote.accounts.accessKey(KEY.id), remote.buckets.get('photos')?.settings.get('policy')]);
  await settle();
  t.ok(remote.accounts.accessKey(KEY.id), 'the copy is outdated');
  link.release();
  t.strictSame(await seen, [undefined, 'new']);
  t.ok(remote.accounts.revision > revision, 'what was derived from the accounts is dropped');

  await remote.buckets.delete(rig.bucket);
  t.equal(remote.buckets.get('photos'), undefined, 'the settings precede the answer');
  await remote.buckets.create({ name: 'photos', owner: 'main', creator: owner });
  t.equal(
    await reasonOf(remote.head(rig.bucket, 'a')),
    'NoSuchBucket',
    'a request for the old bucket does not reach the new one',
  );
});

t.test('a new worker gets its settings in parts, and serves only when it has all', async (t) => {
  const rig = await BucketRig.open(t);
  const { accounts } = rig.store;
  const count = SETTINGS_ROWS_AT_A_TIME + 10;
  await accounts.edit((edit) =>
    Array.from({ length: count }, (_, number) => edit.putUser({ ...USER, name: `u${number}` })),
  );
  const link = new LinkedStore(rig.store, systemClock);
  t.teardown(() => link.kill());
  const held: Buffer[] = [];
  link.held = held;
  const users = link.remote.refresh()?.then(() => link.remote.accounts.users().length);
  await until(() => held.length === 2);
  link.held = held.splice(0, 1);
  link.release();
  await settle();
  t.equal(link.remote.accounts.users().length, SETTINGS_ROWS_AT_A_TIME);
  link.held = held;
  link.release();
  t.equal(await users, count);

  const feed = new SettingsFeed(rig.store);
  feed.next(0);
  await rig.store.buckets.configure(rig.bucket, 'tags', 'a=b');
  accounts.users = () => [];
  t.match(
    feed.next(1).rows,
    { length: 1, 0: ['buckets', 'photos'] },
    'a change of a bucket does not look at the accounts',
  );
});

t.test('a change is made only on the metadata that the worker has checked', async (t) => {
  const { rig, link } = await open(t);
  await rig.put('a', 'a', { metadata: new Map([['meta.n', '0']]) });
  const rivals: Promise<unknown>[] = [];
  const seen: (string | undefined)[] = [];
  /** Another request changes the object after each of the first checks. */
  const update = (value: string, interruptions: number, refused?: string): Promise<boolean> =>
    link.remote.updateMetadata(rig.bucket, 'a', new Map([['meta.mine', value]]), undefined, (metadata) => {
      seen.push(metadata.get('meta.n'));
      if (seen.at(-1) === refused) throw new Error('denied');
      interruptions--;
      if (interruptions >= 0) {
        rivals.push(rig.store.updateMetadata(rig.bucket, 'a', new Map([['meta.n', String(rivals.length + 1)]])));
      }
    });
  t.equal(await update('first', 1), true);
  t.strictSame(seen, ['0', '1']);
  seen.length = 0;
  await t.rejects(update('second', 1, '2'), { message: 'denied' });
  t.strictSame(seen, ['1', '2']);
  seen.length = 0;
  await t.rejects(update('third', RECHECKS_MAX), { code: 'EAGAIN' });
  await Promise.all(rivals);
  t.equal((await rig.store.head(rig.bucket, 'a'))?.metadata.get('meta.mine'), 'first');
});

t.test('a wrong handle, place or range fails only its call', async (t) => {
  const { rig, link } = await open(t);
  const { channel } = link;
  await rig.put('a', LARGE);
  const bucket: BucketName = ['photos', rig.bucket.directory, 'main'];
  const reader = 1001;
  const range = 1002;
  const draft = 1003;
  const unknown = 1004;
  await channel.call('open', bucket, 'a', undefined, reader, 'handle');
  await channel.call('beginRange', reader, range, 0, 10);
  await channel.call('draft', draft, [bucket, 'b', LARGE.length, undefined, undefined, undefined]);
  const places: SharedMemoryRange[] = [
    [-1, 1],
    [0.5, 1],
    [0, -1],
    [0, NaN],
    [SLAB_BYTES - 1, 2],
    [SLABS_MAX * SLAB_BYTES, 1],
  ];
  const ranges = [
    [-1, 1],
    [2, 1],
    [0.5, 1],
    [0, LARGE.length + 1],
  ] as const;
  const tooLong: SharedMemoryRange = [0, rig.store.blobBytesMax + 1];
  const calls = [
    channel.call('partsOfObject', draft),
    channel.call('read', reader, [0, 1]),
    channel.call('append', unknown, [[0, 1]]),
    channel.call('append', draft, [[0, 0]]),
    channel.call('append', draft, [tooLong]),
    channel.call('put', bucket, 'b', [unknown, undefined], optionsFor(LARGE)),
    ...places.flatMap((place) => [channel.call('read', range, place), channel.call('append', draft, [place])]),
    ...ranges.flatMap(([start, end]) => [
      channel.call('beginRange', reader, unknown, start, end),
      channel.call('share', draft, reader, start, end),
    ]),
    channel.call(
      'put',
      bucket,
      'b',
      [
        [bucket, 'b', 5, undefined, undefined, undefined],
        [0, 6],
      ],
      optionsFor(LARGE),
    ),
    channel.call('put', bucket, 'b', [draft, tooLong], optionsFor(LARGE)),
  ];
  t.strictSame(
    await Promise.all(calls.map((call) => codeOf(() => call))),
    calls.map(() => 'EPROTO'),
  );
  await t.rejects(channel.call('read', range, [0, 11]), { code: 'EIO' });
  t.strictSame([await rig.list(), link.host.handles], [['a'], 2]);
});

t.test('the owner releases all that a dead worker held (I10)', async (t) => {
  const { rig, link } = await open(t);
  const { remote } = link;
  const { bucket, pool } = rig;
  await rig.put('read', LARGE);
  const reader = must(await remote.open(bucket, 'read', undefined, 'read'), 'it was put');
  t.ok((await contentOfReader(reader)).equals(LARGE));
  await reader.read(0, LARGE.length).next();
  await rig.store.delete(bucket, 'read');
  const upload = await rig.createUpload('parts');
  await (await remote.draft(bucket, 'parts', undefined, undefined, { upload: upload.id, number: 1 })).write(LARGE);
  await remote.outbox.listen(bucket, () => undefined);
  const draft = await remote.draft(bucket, 'whole', LARGE.length);
  await draft.write(LARGE);
  t.match(await rig.store.uploads.usage(upload), { activeMs: Infinity });
  t.equal(link.host.handles, 5);

  // The worker dies when the owner has started its put.
  await remote.settled();
  link.beforeMessage = () => {
    queueMicrotask(() => void link.kill());
    return true;
  };
  await t.rejects(remote.put(bucket, 'whole', draft, optionsFor(LARGE)), { code: 'ECONNRESET' });
  t.ok((await rig.get('whole'))?.equals(LARGE), 'a call that has started is completed (I3)');
  t.not((await rig.store.uploads.usage(upload)).activeMs, Infinity);
  await rig.store.delete(bucket, 'whole');
  await collect(pool);
  t.strictSame([link.host.handles, pool.namespace.status().pinnedBlobs, pool.storage.blobs.size], [0, 0, 0]);
});

t.test('a dead worker is released although its copies from another partition wait for each other', async (t) => {
  const rig = await BucketRig.open(t);
  const slots = new Semaphore(1);
  await rig.put('large', LARGE);
  const source = { bucket: rig.bucket, store: remoteSource(sourceMethods(rig.store), slots) };
  const link = new LinkedStore(rig.store, systemClock, {
    exist: async () => true,
    buckets: async () => [],
    source: async () => source,
  });
  const named: BucketName = [rig.bucket.name, rig.bucket.directory, rig.bucket.owner, undefined, true];
  await Promise.race([1, 2, 3].map((handle) => link.channel.call('open', named, 'large', undefined, handle, 'handle')));
  await link.kill();
  t.equal(await slots.run(async () => link.host.handles), 0);
});
