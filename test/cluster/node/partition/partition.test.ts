/** A partition on real etcd: failover, fencing, checkpoints and maintenance. */
import t from 'tap';
import { randomBytes } from 'node:crypto';
import { must } from '../../../../src/base/assert.js';
import { OperatingError } from '../../../../src/base/errors.js';
import { ALIVE_PREFIX, CONFIG_KEY } from '../../../../src/cluster/api/keys.js';
import { batchKey } from '../../../../src/cluster/log/layout.js';
import { encodeRegistryRecord } from '../../../../src/cluster/registry/records.js';
import { OPTIONAL_FEATURES } from '../../../../src/data/disk/identity/features.js';
import { accessKeyKey } from '../../../../src/metadata/index/schema/account-rows.js';
import { readIndexFeatures } from '../../../../src/metadata/index/schema/pool-rows.js';
import type { PoolCheckResult } from '../../../../src/pool/jobs/check-job.js';
import { abandonPartition, createPartition } from '../../../../src/cluster/node/partition/create-partition.js';
import { readPartition } from '../../../../src/cluster/node/partition/read-partition.js';
import type { Pool } from '../../../../src/pool/pool.js';
import { reportPool } from '../../../../src/admin/monitoring/status/pool-report.js';
import { lacksEtcd, TestEtcd } from '../../../support/cluster/etcd.js';
import {
  getObject,
  intercepted,
  putObject,
  runJob,
  storeAddress,
  TestPartition,
  until,
} from '../../../support/cluster/partition.js';
import { longOnly } from '../../../support/tier.js';

const skip = lacksEtcd();
const long = { skip: skip || longOnly };
const etcd = skip === false ? await TestEtcd.start(t) : (undefined as never);
const large = randomBytes(300_000);

const checkpoint = (pool: Pool): Promise<void> => must(pool.log.external, 'the log is on etcd').checkpoint();
const status = (pool: Pool): ReturnType<typeof reportPool> =>
  reportPool({ pool, name: 'p', mountpoint: undefined, readOnly: false });

async function putDurably(pool: Pool, key: string, content: Uint8Array): Promise<void> {
  await putObject(pool, key, content);
  await pool.index.durable();
}

t.test('an encrypted partition fails over to a follower, and its old leader changes nothing', { skip }, async (t) => {
  const partition = await TestPartition.create(t, etcd, { encrypted: true });
  const pause: { until?: Promise<void> } = {};
  let resume = (): void => undefined;
  const old = await partition.lead(
    'a',
    intercepted(partition.kv, () => pause.until),
  );
  const follower = await partition.follow('b');
  await putDurably(old, 'secret-name', large);
  await putDurably(old, 'small', Buffer.from('secret-content'));
  await checkpoint(old);
  await until('the follower has the log', () => follower.caughtUp && follower.position >= old.log.durablePosition);
  await follower.stop();

  pause.until = new Promise((resolve) => (resume = resolve));
  const { objects } = old.namespace;
  const deleted = objects
    .delete(must(objects.buckets.get('photos'), 'it exists'), 'secret-name')
    .then(() => old.index.durable());
  const refused = t.rejects(deleted, { code: 'EROFS' });
  partition.logged.length = 0;
  const next = await partition.lead('b');
  t.equal(next.log.epoch, old.log.epoch + 1);
  t.notMatch(partition.logged.join(), /restored/, 'the new leader uses the replica that it followed into');
  resume();
  await refused;
  await old.close().catch(String);
  t.ok((await getObject(next, 'secret-name'))?.equals(large));
  t.match(await status(next), {
    health: 'good',
    disks_may_fail: 1,
    problems: { length: 0 },
    voters: [{ state: 'online' }],
  });
  t.match(await runJob<PoolCheckResult>(next, 'check', { depth: 'frames' }), {
    total: 0,
    metadata: { damaged: 0, unverified: 0 },
  });

  const inEtcd = (await partition.kv.transact([], [{ get: 'a', end: 'z' }])).values.flat().map(({ value }) => value);
  const inStores = [...partition.stores.all.values()].flatMap(({ objects }) => [...objects.values()]);
  t.notOk([...inEtcd, ...inStores].some((value) => value.includes('secret-') || value.includes('photos')));
  t.equal((await readPartition(partition.kv, partition.name, 0)).keySlots?.slots.length, 1);
  await next.close();

  const again = await partition.lead('a');
  t.notMatch(
    partition.logged.join(),
    /restored/,
    'the deletion that was never durable has not reached the old replica',
  );
  t.ok((await getObject(again, 'secret-name'))?.equals(large));
});

t.test('an empty node joins from a checkpoint, with a store missing', long, async (t) => {
  const partition = await TestPartition.create(t, etcd, {
    logBytesMax: () => 200_000,
    zones: ['a', 'a', 'b', 'b', 'c', 'c'],
  });
  const pool = await partition.lead('a');
  for (let number = 0; number < 100; number++) await putObject(pool, `key-${number}`, randomBytes(3000));
  await pool.close();
  const { trimmed, runs } = await partition.checkpoint();
  t.ok((trimmed?.point.position ?? 0) > 1, 'the log was trimmed');
  t.same((await partition.kv.transact([], [{ get: batchKey(0, 1) }])).values, [[]]);
  t.same(
    runs.at(-1)?.stores,
    [partition.store(1).address, partition.store(3).address],
    'the copies are in different zones',
  );
  const never = new Promise(() => undefined);
  partition.store(1).fault = () => never;
  const follower = await partition.follow('b');
  await until('the follower has the log', () => follower.caughtUp);
  await follower.stop();
  const next = await partition.lead('b');
  t.equal((await getObject(next, 'key-0'))?.length, 3000);
  t.equal((await getObject(next, 'key-99'))?.length, 3000);
  await until('the checkpoint has two copies again', async () => {
    const copies = (await partition.checkpoint()).runs.map(({ stores }) => stores);
    return copies.every((stores) => stores.length === 2 && !stores.includes(partition.store(1).address));
  });
  t.match(await status(next), { health: 'degraded' });
});

t.test('a full log refuses changes while checkpoints fail, and resumes', long, async (t) => {
  const partition = await TestPartition.create(t, etcd, { logBytesMax: () => 300_000 });
  const pool = await partition.lead('a');
  for (const number of [1, 2, 3]) {
    partition.store(number).fault = ({ kind, key }) =>
      kind === 'create' && key.startsWith('checkpoints/') ? 'ENOSPC' : undefined;
  }
  const fill = async (): Promise<void> => {
    for (let number = 0; number < 1000; number++) await putObject(pool, `key-${number}`, randomBytes(3000));
  };
  await t.rejects(fill(), { code: 'ENOSPC' });
  t.ok((await partition.state()).head.logBytes < 400_000);
  const { health, problems, troubles } = await status(pool);
  t.equal(health, 'failing');
  t.ok(problems.some(({ message }) => message.includes('log in etcd is full')));
  t.ok(troubles.some(({ code, message }) => code === 'ENOSPC' && message.includes('a checkpoint needs')));
  for (const number of [1, 2, 3]) partition.store(number).fault = () => undefined;
  await until('the log is writable', () => pool.log.writable);
  await putDurably(pool, 'later', large);
  await until('the background tasks have resumed', async () => (await status(pool)).health === 'good');
});

t.test('changes are refused while etcd is away, and kept until it returns', long, async (t) => {
  const partition = await TestPartition.create(t, etcd);
  let away = false;
  const failure = (): Promise<void> => Promise.reject(new OperatingError('ENOTCONN', 'etcd has no majority'));
  const pool = await partition.lead(
    'a',
    intercepted(partition.kv, (writes) => (away && writes ? failure() : undefined)),
  );
  await putDurably(pool, 'first', large);
  away = true;
  await t.rejects(putDurably(pool, 'second', large), { code: 'EROFS', message: /no majority/ });
  t.match(await status(pool), { health: 'failing' });
  away = false;
  await until('the log is writable', () => pool.log.writable);
  await putDurably(pool, 'third', large);
  await pool.close();
  t.ok((await getObject(await partition.lead('b'), 'third'))?.equals(large));
});

t.test('check finds damage in a checkpoint and in the log, and scrub repairs it', long, async (t) => {
  const partition = await TestPartition.create(t, etcd);
  const pool = await partition.lead('a');
  await putDurably(pool, 'key', large);
  await until('there is a checkpoint', async () => (await partition.checkpoint()).runs.length > 0);
  const { name } = must((await partition.checkpoint()).runs[0], 'it exists');
  partition.store(1).objects.get(`checkpoints/${name}/000000`)?.fill(0, 100, 110);
  await partition.kv.transact([], [{ put: batchKey(0, 1), value: Buffer.from('damage') }]);
  const problems = [
    { part: 'log', disk: 4 },
    { part: 'replica', disk: 1 },
  ];
  t.match(await runJob(pool, 'check'), { metadata: { damaged: 2, problems } });
  const follower = await partition.follow('b');
  await until('a follower gets past both', () => follower.caughtUp);
  await runJob(pool, 'snapshot');
  t.match(await runJob(pool, 'scrub'), { metadata: { repaired: 2, damaged: 0 } });
  t.match(await runJob(pool, 'check'), {
    metadata: { damaged: 0, unverified: 0, verified: { replica: 2, log: 1, backup: 2 } },
  });
});

t.test('stores are added, drained and removed, and the witness stays', long, async (t) => {
  const partition = await TestPartition.create(t, etcd);
  const pool = await partition.lead('a');
  const members = must(pool.members, 'the pool is writable');
  await putDurably(pool, 'key', large);
  await checkpoint(pool);
  await t.rejects(members.remove(4, true), /only voter/);
  await t.rejects(members.add({ directory: partition.root, zone: undefined }), /is not a store/);
  for (const number of [1, 2]) {
    await members.replace(number, { directory: storeAddress(`new-${number}`), zone: undefined }, false);
    await runJob(pool, 'drain');
    t.equal(await members.remove(number, false), true);
    partition.store(number).fault = () => 'ENXIO';
  }
  const { membership } = await readPartition(partition.kv, partition.name, 0);
  t.same(membership.members.map(({ number, voter }) => `${number}${voter ? ' votes' : ''}`).sort(), [
    '3',
    '4 votes',
    '5',
    '6',
  ]);
  await pool.close();
  const next = await partition.lead('b');
  t.ok((await getObject(next, 'key'))?.equals(large), 'a node with an outdated definition finds the new stores');
  t.match(await status(next), { health: 'good' });
});

t.test('a creation can be repeated, and never takes the stores of a cluster', { skip }, async (t) => {
  const partition = await TestPartition.create(t, etcd);
  const { kv, name, stores } = partition;
  const disks = [1, 2, 3].map((number) => ({ address: storeAddress(`disk-${number}`) }));
  const options = {
    kv,
    name,
    partition: 0,
    partitions: 1,
    leaseSeconds: 6,
    code: { k: 2, m: 1 },
    disks,
    connect: stores.connect,
  };
  const objects = (): string[] => [...stores.all.values()].flatMap((store) => store.keys());
  const before = objects();
  await t.rejects(createPartition({ ...options, kv: await etcd.connect('other'), name: 'other' }), { code: 'EEXIST' });
  t.same(objects(), before);
  t.not((await createPartition(options)).poolId, partition.definition.poolId);
  await abandonPartition(options);
  t.same(objects(), []);
  partition.store(3).fault = ({ kind }) => (kind === 'create' ? 'EACCES' : undefined);
  await t.rejects(createPartition(options), { code: 'EACCES' });
  t.same(objects(), []);
  t.same((await kv.transact([], [{ get: 'a', end: 'z' }])).values, [[]]);
});

t.test('secrets are sealed once no node runs an earlier release, and any leader opens them', long, async (t) => {
  const partition = await TestPartition.create(t, etcd);
  const put = (key: string, record: object): Promise<unknown> =>
    partition.kv.transact([], [{ put: key, value: encodeRegistryRecord(record) }]);
  const node = { pid: 1, version: '0.2.0', endpoint: null, upToDate: [] };
  await put(CONFIG_KEY, {
    version: 1,
    name: partition.name,
    partitions: 1,
    leaseSeconds: 6,
    encrypted: false,
    secret: '0'.repeat(64),
  });
  await put(`${ALIVE_PREFIX}other`, node);
  const first = await partition.lead('a');
  const { accounts } = first.namespace.objects;
  const secret = 'the-secret-of-the-cluster';
  const isPlain = async ({ index }: Pool): Promise<unknown> => (await index.get(accessKeyKey('KEY')))?.includes(secret);
  await accounts.addKey(
    { name: 'ann', uid: 1, gid: 1, policies: [], groups: [], disabled: false },
    { id: 'KEY', secret },
  );
  await t.rejects(first.secrets.seal('new'), { code: 'EBUSY' });
  await t.rejects(
    accounts.edit((edit) => edit.addKey({ id: 'NARROW', secret, user: 'ann', policy: '{}' })),
    { code: 'EBUSY' },
  );
  t.same([await readIndexFeatures(first.index), await isPlain(first)], [['s3'], true]);
  await first.close();

  await put(`${ALIVE_PREFIX}other`, { ...node, features: OPTIONAL_FEATURES });
  const second = await partition.lead('b');
  await second.sealing?.close();
  t.same([await readIndexFeatures(second.index), await isPlain(second)], [['s3', 'sealed-secrets'], false]);
  const inEtcd = (await partition.kv.transact([], [{ get: 'a', end: 'z' }])).values.flat();
  t.notOk(
    inEtcd.some(({ value }) => value.includes(secret)),
    'the log is trimmed',
  );
  await second.close();
  t.equal((await partition.lead('c')).namespace.objects.accounts.accessKey('KEY')?.secret, secret);
});
