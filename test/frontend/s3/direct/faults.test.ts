/** Direct transfers keep the invariants while stores, workers and leaders fail. */
import { randomBytes } from 'node:crypto';
import { buffer } from 'node:stream/consumers';
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { OperatingError } from '../../../../src/base/errors.js';
import { MiB } from '../../../../src/base/limits.js';
import { DIRECT_AVOID_MS } from '../../../../src/data/storage/direct/direct-stores.js';
import { tableRange, TABLES } from '../../../../src/metadata/index/schema/tables.js';
import { MemoryStores } from '../../../data/disk/object/memory-store.js';
import { root } from '../../../engine/namespace/fixture.js';
import { lacksEtcd, TestEtcd } from '../../../support/cluster/etcd.js';
import { getObject, until } from '../../../support/cluster/partition.js';
import { Bucket, DirectRig } from './rig.js';

const skip = lacksEtcd();
const etcd = skip === false ? await TestEtcd.start(t) : (undefined as never);
/** It is more than the worker and the sockets can hold for a client that does not read. */
const huge = randomBytes(32 * MiB);
const data = huge.subarray(0, 4 * MiB);

const unreachable = (): Promise<void> => Promise.reject(new OperatingError('ENOTCONN', 'there is no route'));
const endangered = async ({ pool }: DirectRig): Promise<number> =>
  (await pool.index.scan(tableRange(TABLES.endangered, 10))).length;
const unavailable = { name: 'ServiceUnavailable' };

t.test('the leader does what the node cannot do, and blames no store', { skip }, async (t) => {
  const rig = await DirectRig.open(t, etcd);
  const { address } = rig.partition.store(1);
  const content = huge.subarray(0, 10 * MiB);
  let writes = 0;
  rig.before = (call, to) => {
    if (to !== address || call !== 'create') return undefined;
    writes++;
    return writes > 1 ? unreachable() : undefined;
  };
  t.equal(await rig.put('a', content), 8 * MiB, 'a store is lost in the middle of an upload');
  await until('the first attempt is freed', () => rig.records.length === 6);
  t.equal(await rig.get('a', content), content.length, 'a read needs only k stores');
  rig.before = unreachable;
  t.equal(await rig.get('a', content), 0);
  t.equal(await endangered(rig), 0);
  t.ok(rig.pool.storage.storesInFull);
  rig.before = () => undefined;
  rig.workerClock.jumpedMs += DIRECT_AVOID_MS;
  t.equal(await rig.put('b', data), data.length, 'the node tries again later');
  rig.workerSocket += '.absent';
  t.same([await rig.put('c', data), await rig.get('c', data)], [0, 0], 'a worker that does not start');
});

t.test('nothing is written where an address leads to another store', { skip }, async (t) => {
  const rig = await DirectRig.open(t, etcd);
  rig.workerStores = new MemoryStores();
  t.same([await rig.put('a', data), await rig.get('a', data)], [0, 0]);
});

t.test('damage reaches heal, a lost object is an error, and a missing shard is recorded (I2)', { skip }, async (t) => {
  const rig = await DirectRig.open(t, etcd);
  const objects = (): Buffer[] =>
    [...rig.partition.stores.all.values()].flatMap((store) =>
      [...store.objects].flatMap(([key, object]) => (rig.records.includes(key) ? [object] : [])),
    );
  const first = (): Buffer[] => objects().filter((object) => object.includes(data.subarray(0, 64)));
  await rig.put('a', data);
  must(first()[0], 'a shard begins the object').fill(0, 4096, 5000);
  await rig.get('a', data);
  await until('the shard is healed', async () => first().length === 1 && (await endangered(rig)) === 0);
  t.equal(await rig.get('a', data), data.length);
  for (const store of rig.partition.stores.all.values()) {
    for (const key of store.keys('segments/')) store.objects.delete(key);
  }
  await t.rejects(rig.get('a', data), { name: 'InternalError' });
  t.notMatch(rig.partition.logged.join(), 'avoid a store');
  await rig.s3.deleteObject({ Bucket, Key: 'a' });
  await until('it is gone', async () => (await endangered(rig)) === 0);

  // If the store failed earlier, the leader's background work could take it offline before the blob is placed.
  rig.before = (call) => {
    if (call === 'create') rig.partition.store(2).fault = () => 'ENOTCONN';
    return undefined;
  };
  t.equal(await rig.put('b', data), 0, 'the leader finds the fault for itself');
  t.same([await rig.put('c', data), await rig.get('c', data)], [data.length, data.length]);
  t.equal(await endangered(rig), 2);
});

t.test('a full store causes no degraded write', { skip }, async (t) => {
  const rig = await DirectRig.open(t, etcd);
  await rig.put('a', data);
  rig.partition.store(2).fault = ({ kind, key }) =>
    kind === 'create' && key.startsWith('segments/') ? 'ENOSPC' : undefined;
  t.equal((await rig.send('PUT', 'b', undefined, data)).resume().statusCode, 507);
  await until('the other shards are freed', () => rig.records.length === 3);
});

t.test('leases', { skip }, async (t) => {
  const rig = await DirectRig.open(t, etcd);
  const control = () => must(rig.sockets.at(-1), 'a transfer has begun').control;
  /** Lets the worker write a blob, but holds back its answer. */
  const writeUnreported = async (): Promise<void> => {
    const before = rig.records.length;
    const resume = await rig.holdWrites();
    control().pause();
    resume();
    await until('the records are written', () => rig.records.length === before + 3);
  };

  await t.test('a live lease is no stranded record, and holds up no other write', async (t) => {
    const put = rig.put('a', data);
    await writeUnreported();
    for await (const { kind } of rig.pool.storage.scanRecords(1)) {
      t.equal(kind, 'segment', 'the scan of a scrub skips it');
    }
    await rig.put('small', data.subarray(0, MiB));
    control().resume();
    t.same([await put, await rig.get('a', data)], [data.length, data.length]);
  });

  await t.test('the leader frees what a dead worker has written (I10)', async (t) => {
    const refused = t.rejects(rig.put('a', huge.subarray(-data.length)), unavailable);
    await writeUnreported();
    control().destroy();
    await refused;
    await until('it is freed', () => rig.records.length === 6 && rig.linked.host.handles === 0);
  });

  await t.test('a paused node loses its lease, and its late records go (I9)', async (t) => {
    const refused = t.rejects(rig.put('a', huge.subarray(-data.length)), unavailable);
    const resume = await rig.holdWrites();
    control().pause();
    rig.haste = 1000;
    await refused;
    rig.haste = 1;
    await until('the draft is closed', () => rig.linked.host.handles === 0);
    await rig.get('a', data);
    const { calls } = rig.partition.store(1);
    calls.length = 0;
    resume();
    await until(
      'the late records are gone',
      () => calls.some(({ kind, key }) => kind === 'delete' && key.startsWith('segments/')) && rig.records.length === 6,
    );
  });

  await t.test('the next leader frees the leases of the last, which cannot commit them', async (t) => {
    const refused = t.rejects(rig.put('a', huge.subarray(-data.length)));
    await writeUnreported();
    await rig.lead('b');
    await until('they are freed', () => rig.records.length === 6);
    control().resume();
    await refused;
    t.ok((await getObject(rig.pool, 'a'))?.equals(data));
  });
});

t.test('a transfer that waits for its client keeps showing that it is alive', { skip }, async (t) => {
  const rig = await DirectRig.open(t, etcd);
  const headers = { ...rig.sign('PUT', 'a'), 'content-length': String(data.length) };
  const refused = rig.send('PUT', 'a', headers, data.subarray(0, MiB)).catch(() => undefined);
  await until('the transfer has begun', () => rig.sockets.length > 0);
  const { control } = must(rig.sockets[0], 'it has begun');
  let reports = 0;
  control.on('data', () => reports++);
  await t.resolves(until('the worker has reported twice', () => reports >= 2));
  control.destroy();
  (await refused)?.destroy();
});

t.test('a download outlasts its leader, and the end of its content (I5)', { skip }, async (t) => {
  const rig = await DirectRig.open(t, etcd);
  await rig.put('a', huge);
  const interrupted = await rig.send('GET', 'a');
  await rig.lead('b');
  rig.sockets.at(-1)?.control.destroy();
  t.ok(huge.equals(await buffer(interrupted)));
  await until('both requests have ended', () => rig.ended.filter(({ method }) => method === 'GET').length === 2);
  const { bytesOut = 0, notes } = rig.ended.at(-1) ?? {};
  t.ok(bytesOut > 0 && bytesOut < huge.length && notes?.directBytes === bytesOut, 'only the rest is read again');

  (await rig.send('GET', 'a')).destroy();
  const slow = await rig.send('GET', 'a');
  const { namespace } = rig.pool;
  const { directory } = must(namespace.objects.buckets.get(Bucket), 'it exists');
  const { ino } = must(await namespace.metadataStore.dirent(directory, 'a'), 'it exists');
  await namespace.setattr(ino, { size: 0 }, root);
  const before = rig.records;
  await rig.put('b', data);
  await rig.s3.deleteObject({ Bucket, Key: 'b' });
  await until('the collector has run', () => rig.records.every((key) => before.includes(key)));
  t.ok(huge.equals(await buffer(slow)));
  await until('no pin is left', () => rig.records.length === 0);
});
