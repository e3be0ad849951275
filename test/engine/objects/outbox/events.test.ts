/** Checks which events the changes through the mount and the object store leave in a queue. */
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { SWEEP_MS } from '../../../../src/engine/objects/outbox/pool-outbox.js';
import { QUIET_MS } from '../../../../src/engine/objects/outbox/written-files.js';
import { buildEventRecord } from '../../../../src/frontend/s3/events/message.js';
import { direntKey, inodeKey } from '../../../../src/metadata/index/schema/tables.js';
import { O_WRONLY, root } from '../../namespace/fixture.js';
import { owner } from '../fixture.js';
import { everything, OutboxRig } from './rig.js';

t.test('a file has one event, at its close, however often it is committed', async (t) => {
  const rig = await OutboxRig.open(t);
  const { namespace } = rig;
  const { attributes, handle } = await namespace.create(rig.bucket.directory, 'log', 0o644, O_WRONLY, root);
  const append = async (at: number): Promise<void> => {
    await namespace.write(attributes.ino, handle, at, Buffer.from('ab'), root);
    await namespace.fsync(attributes.ino, handle);
  };
  await namespace.flush(attributes.ino, handle);
  for (const at of [0, 2, 4]) await append(at);
  t.same(await rig.lines(1), []);
  await rig.clock.jump(QUIET_MS + 1);
  t.same(await rig.lines(), ['Put log 6'], 'a file that stays open is announced once it is quiet');
  await append(6);
  await namespace.release(attributes.ino, handle);
  t.same(await rig.lines(), ['Put log 8']);
  await rig.write('outside');
  await namespace.setattr(attributes.ino, { mode: 0o600 }, root);
  t.same(await rig.lines(), [], 'other files and a new mode raise nothing');
});

t.test('the changes of a key keep their order, also before the sweep has run', async (t) => {
  const rig = await OutboxRig.open(t);
  await rig.write('photos/a', '1');
  await rig.write('photos/a', '2');
  await rig.rename('photos/a', 'photos/b');
  await rig.write('photos/b', '3');
  await rig.objects.put('b', 'from S3');
  await rig.write('photos/empty', '');
  await rig.unlink('photos/empty');
  await rig.rename('photos/b', 'b');
  const events = [
    'Put a 1',
    'Put a 2',
    'Delete a',
    'Put b 2',
    'Put b 3',
    'Put b 7',
    'Put empty 0',
    'Delete empty',
    'Delete b',
  ];
  t.same(await rig.lines(), events);
});

t.test('a file that was open at a crash gets its event after the next start', async (t) => {
  const rig = await OutboxRig.open(t);
  const { attributes, handle } = await rig.namespace.create(rig.bucket.directory, 'open', 0o644, O_WRONLY, root);
  await rig.namespace.write(attributes.ino, handle, 0, Buffer.from('synced'), root);
  await rig.namespace.fsync(attributes.ino, handle);
  await rig.objects.put('queued');
  const { log, storage } = rig.objects.pool;
  const next = await OutboxRig.open(t, { entries: log.entries, storage, epoch: 2 });
  t.same(await next.lines(), ['Put queued 6', 'Put open 6']);
});

t.test('each name of a file with hard links gets the event of a write', async (t) => {
  const rig = await OutboxRig.open(t);
  await rig.write('source', '1');
  for (const name of ['one', 'two']) {
    await rig.namespace.link(must(await rig.ino('source'), 'it exists'), rig.bucket.directory, name);
  }
  await rig.write('photos/other', '1');
  await rig.take();
  await rig.write('source', '2');
  t.same(await rig.lines(), ['Put one 2', 'Put two 2']);
});

t.test('versions, delete markers, tags and locks have their events and ids', async (t) => {
  const rig = await OutboxRig.open(t);
  const { store } = rig;
  const bucket = await store.buckets.setVersioning(rig.bucket, { state: 'enabled', objectLock: true });
  await rig.write('photos/a', '1');
  await rig.write('photos/a', '2');
  await rig.unlink('photos/a');
  const ids = (await store.versions.of(bucket, 'a', 10)).map(({ version }) => version).reverse();
  const named = async () => (await rig.take()).map(({ name, version }) => [name, version]);
  t.same(await named(), [
    ['ObjectCreated:Put', ids[0]],
    ['ObjectCreated:Put', ids[1]],
    ['ObjectRemoved:DeleteMarkerCreated', ids[2]],
  ]);
  await store.delete(bucket, 'a', { version: ids[2] });
  await store.delete(bucket, 'a', { version: 12_345 });
  await store.updateMetadata(bucket, 'a', new Map([['tags', 'a=b']]), ids[0]);
  await rig.namespace.setxattr(must(await rig.ino('photos/a'), 'it is back'), 'user.s3.tags', Buffer.from('c=d'), 0);
  await store.versions.lock(bucket, 'a', { legalHold: true }, ids[0]);
  await store.delete(bucket, 'a', { version: ids[1], cause: { way: 'lifecycle' } });
  t.same(await named(), [
    ['ObjectRemoved:Delete', ids[2]],
    ['ObjectCreated:Put', ids[1]],
    ['ObjectTagging:Put', ids[0]],
    ['ObjectTagging:Put', ids[1]],
    ['ObjectRetention:Put', ids[0]],
    ['LifecycleExpiration:Delete', ids[1]],
    ['ObjectCreated:Put', ids[0]],
  ]);
});

t.test('a rule selects by event, prefix and suffix, and names only a target that the bucket may use', async (t) => {
  const rig = await OutboxRig.open(t);
  await rig.watch(rig.bucket, { ...everything, events: ['s3:ObjectCreated:*'], prefix: 'é/', suffix: '.jpg' });
  for (const key of ['é/a.jpg', 'é/a.png', 'b.jpg', 'é//odd.jpg']) await rig.objects.put(key, 'x');
  await rig.store.delete(rig.bucket, 'é/a.jpg');
  t.same(await rig.lines(), ['Put é/a.jpg 1', 'Put é//odd.jpg 1']);
  await t.rejects(rig.watch(rig.bucket, { ...everything, target: 'http://127.0.0.1:1/' }), { code: 'EINVAL' });
  await t.rejects(rig.watch(rig.bucket, { ...everything, events: ['s3:ObjectCreated:Putt'] }), { code: 'EINVAL' });
  await rig.queues.change('hook', (queues) => queues.update('hook', { buckets: ['other'] }));
  await t.rejects(rig.watch(rig.bucket), { code: 'EINVAL' });
  await rig.objects.put('é/b.jpg');
  t.same(await rig.lines(), [], 'a bucket that has lost the right sends nothing');
  await rig.watch(await rig.store.buckets.create({ name: 'other', owner: 'main', creator: owner }));
});

t.test('a full queue drops and counts events, and refuses no change', async (t) => {
  const rig = await OutboxRig.open(t, {}, 2);
  for (const key of 'abcde') await rig.objects.put(key);
  t.same(await rig.lines(), ['Put a 1', 'Put b 1']);
  t.equal(rig.queues.get('hook')?.target.dropped, 3);
  t.equal((await rig.objects.list()).length, 5);
});

t.test('damaged rows below a moved directory cost only their own events, and are counted', async (t) => {
  const first = await OutboxRig.open(t);
  for (const name of 'abcd') await first.objects.put(`old/${name}`, 'x');
  await first.take();
  const { index, log, storage } = first.objects.pool;
  const keys = [
    inodeKey(must(await first.ino('photos/old/b'), 'it exists')),
    direntKey(...(await first.place('photos/old/c'))),
  ];
  await index.transact((tx) => keys.forEach((key) => tx.put(key, Buffer.from([99]))));
  const rig = await OutboxRig.open(t, { entries: log.entries, storage, epoch: 2 });
  await rig.rename('photos/old', 'photos/new');
  await rig.write('photos/file', 'x');
  await rig.clock.advance(10 * SWEEP_MS);
  t.same((await rig.lines(Infinity)).sort(), [
    'Delete old/a',
    'Delete old/d',
    'Put file 1',
    'Put new/a 1',
    'Put new/d 1',
  ]);
  t.same([rig.namespace.outbox.delayed, rig.queues.get('hook')?.target.dropped], [0, 2]);
});

t.test('an event keeps the type and the metadata of its object, also once that is gone', async (t) => {
  const rig = await OutboxRig.open(t);
  await rig.objects.put('a', 'x', {
    metadata: new Map(Object.entries({ 'content-type': 'image/png', 'meta.job-id': '7', tags: 'a=b' })),
  });
  await rig.store.delete(rig.bucket, 'a');
  await rig.write('photos/b.txt');
  const objects = (await rig.take()).map(
    (event) => (buildEventRecord(event, '') as { s3: { object: Record<string, unknown> } }).s3.object,
  );
  t.match(
    objects.map(({ contentType }) => contentType),
    ['image/png', undefined, /^text\/plain/],
  );
  t.same(objects[0]?.userMetadata, { 'content-type': 'image/png', 'X-Amz-Meta-Job-Id': '7' });
});

t.test("a rule sends nothing about a file that the bucket's owner could not list", async (t) => {
  const rig = await OutboxRig.open(t);
  await rig.store.buckets.configure(rig.bucket, 'file-permissions', 'on');
  await rig.namespace.mkdir(rig.bucket.directory, 'mine', 0o700, root);
  for (const path of ['photos/mine/key', 'photos/open']) await rig.write(path, 'text');
  t.same(await rig.lines(), ['Put open 4']);
  await rig.rename('photos/mine', 'photos/ours');
  t.same(await rig.lines(), []);
  for (const path of ['photos/ours/key', 'photos/open']) await rig.unlink(path);
  t.same(await rig.lines(), ['Delete open']);
});
