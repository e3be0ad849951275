/**
 * A partition whose log is in a further etcd: where its keys go, its fence, rollbacks of either etcd, and the check of
 * the accounts.
 */
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { systemClock, systemRandom } from '../../../../src/base/async/clock.js';
import type { KeyValueStore } from '../../../../src/cluster/api/key-value.js';
import { leaderKey, stampKey } from '../../../../src/cluster/api/keys.js';
import { findHead, headKey } from '../../../../src/cluster/log/layout.js';
import { readCheckedLog } from '../../../../src/cluster/log/rollback-check.js';
import { AccountNotices, ACCOUNTS_TRUST_MS } from '../../../../src/cluster/registry/account-notices.js';
import { createConfig } from '../../../../src/cluster/registry/changes.js';
import { partitionsSharing } from '../../../../src/cluster/registry/log-etcds.js';
import { encodeRegistryRecord } from '../../../../src/cluster/registry/records.js';
import { readRegistry } from '../../../../src/cluster/registry/registry.js';
import { readClusterReport } from '../../../../src/cluster/registry/report.js';
import { openLeadership, takeFence } from '../../../../src/cluster/registry/split-leadership.js';
import { addPartition } from '../../../../src/cluster/node/growth/add-partition.js';
import { removeLogEtcd, setLogEtcd } from '../../../../src/cluster/node/growth/log-etcds.js';
import { planClusterRecovery, recoverCluster } from '../../../../src/cluster/node/partition/recover-cluster.js';
import { lacksEtcd, TestEtcd } from '../../../support/cluster/etcd.js';
import { intercepted, storeAddress, TestPartition } from '../../../support/cluster/partition.js';
import type { Teardown } from '../../../support/pool.js';

const skip = lacksEtcd();
const [first, second] =
  skip === false ? await Promise.all([TestEtcd.start(t), TestEtcd.start(t)]) : ([] as never as [TestEtcd, TestEtcd]);
const value = Buffer.from('1');
const EVERYTHING = { delete: 'a', end: 'z' };

async function clusterOfTwo(t: Teardown) {
  const zero = await TestPartition.create(t, first);
  const { kv, name, stores, log } = zero;
  await createConfig(kv, { name, partitions: 1, leaseSeconds: 60, encrypted: false }, systemRandom);
  const set = (more = {}) =>
    setLogEtcd(kv, { name: 'second', endpoints: second.settings.endpoints, lost: false, ...more });
  const add = (partition: number, logEtcd?: string) =>
    addPartition({ kv, partition, logEtcd, clusterKeys: undefined, connect: stores.connect });
  await set();
  await add(1, 'second');
  const open = async (revision: number, through = kv) => {
    const leadership = await openLeadership({
      kv: through,
      partition: 1,
      revision,
      clock: { ...systemClock, after: () => () => undefined },
    });
    return Object.assign(leadership, { revision });
  };
  const lead = async (through = kv) => {
    await kv.transact([], [{ delete: leaderKey(1) }]);
    return open(
      (await kv.transact([], [{ put: leaderKey(1), value: encodeRegistryRecord({ node: 'a', pid: null }) }])).revision,
      through,
    );
  };
  const recovery = { name, log, connect: stores.connect, progress: () => undefined, unlock: async () => undefined };
  const plan = async () =>
    planClusterRecovery({
      ...recovery,
      kv: await first.connect(name),
      folders: zero.folders('new'),
      disks: [storeAddress('disk-1')],
    });
  return { kv, own: await second.connect(name), set, add, open, lead, plan };
}

t.test('only the log goes there', { skip }, async (t) => {
  const { kv, own, set, add } = await clusterOfTwo(t);
  await t.rejects(add(2, 'third'), /no etcd named "third"/);
  await add(2);
  const [keys = []] = (await own.transact([], [{ get: 'a', end: 'z' }])).values;
  t.same([...new Set(keys.map(({ key }) => key.split('/', 2).join('/')))], ['fences/1', 'partitions/1']);
  const registry = await readRegistry(kv);
  t.equal(registry.config.version, 2, 'release 0.2.0 refuses this version');
  t.same(
    [0, 1, 2].map((each) => partitionsSharing(registry, each)),
    [2, 1, 2],
  );
  t.match(await readClusterReport(kv), {
    etcd: [{}, { label: 'second', online: true }],
    partitions: [{}, { log_etcd: 'second' }, {}],
  });
  await t.rejects(kv.transact([], [{ get: 'buckets/a' }, { get: headKey(1) }]), /not in the same etcd/);
  await t.rejects(set({ endpoints: first.settings.endpoints }), /belong to the first etcd/);
  await t.rejects(removeLogEtcd(kv, 'second'), /holds the log of partition 1/);
  await set({ name: 'spare' });
  await removeLogEtcd(kv, 'spare');
  t.same((await readRegistry(kv)).logEtcds, registry.logEtcds);
});

t.test('a replaced leader can neither write nor confirm a read', { skip }, async (t) => {
  const { kv, own, open, lead } = await clusterOfTwo(t);
  const reader = await lead();
  const logger = await lead();
  const mapper = await lead();
  let asked = 0;
  const last = await lead(intercepted(kv, () => void asked++));
  await t.rejects(reader.confirm(), { code: 'ESTALE' });
  await t.rejects(logger.transact([{ put: 'partitions/1/x', value }]), { code: 'ESTALE' });
  await t.rejects(mapper.transact([{ put: 'buckets/a', value }]), { code: 'ESTALE' });
  await t.rejects(open(mapper.revision), { code: 'ESTALE' });
  await open(last.revision);
  asked = 0;
  await last.confirm();
  await last.transact([{ put: 'partitions/1/x', value }]);
  t.equal(asked, 0, 'the first etcd has no part in a request');
  for (const succeeded of [true, false]) {
    t.match(await last.transact([{ put: 'buckets/a', value }], [{ key: 'buckets/a', createRevision: 0 }]), {
      succeeded,
    });
  }

  let next: typeof last | undefined;
  const pausesAfterConfirming = async (): Promise<void> => {
    await last.transact([{ get: 'buckets/a' }]);
    next = await lead();
  };
  await t.rejects(takeFence(own, 1, 'paused', pausesAfterConfirming), { code: 'ESTALE' });
  await t.resolves(must(next, 'it has begun').confirm());
});

for (const finder of ['leader', 'successor']) {
  t.test(`the ${finder} notices a first etcd that has lost only a change of the bucket map`, { skip }, async (t) => {
    const { kv, lead } = await clusterOfTwo(t);
    const leadership = await lead();
    await leadership.transact([{ put: 'buckets/a', value }]);
    await kv.transact([], [{ delete: 'buckets/a' }, { delete: stampKey(1) }]);
    const next: Promise<unknown> = finder === 'leader' ? leadership.transact([{ put: 'buckets/b', value }]) : lead();
    await t.rejects(next, /rolled back.*lacks a change/);
    t.match(await readRegistry(kv), { rollback: { partition: 1 } });
    t.equal((await readRegistry(kv)).leaders.size, 0);
  });
}

for (const fault of ['older', 'empty']) {
  t.test(`a further etcd that is ${fault} halts the cluster`, { skip }, async (t) => {
    const { kv, own, set, plan } = await clusterOfTwo(t);
    const { poolId, point } = must(await findHead(kv, 1), 'it was created');
    if (fault === 'empty') {
      await own.transact([], [EVERYTHING]);
      await t.rejects(set(), /lack the log of partition 1/);
      await set({ lost: true });
      t.match(await plan(), { length: 2 });
    }
    const seen = { point: { ...point, epoch: 1, position: 1 }, raise: () => undefined, saved: async () => undefined };
    await t.rejects(readCheckedLog({ kv, partition: 1, poolId, seen }), /rolled back/);
    t.match(await readRegistry(kv), { rollback: { partition: 1 } });
  });
}

t.test('after the loss of the first etcd, a recovery puts each log back where it was', { skip }, async (t) => {
  const { kv, own, set, lead, plan } = await clusterOfTwo(t);
  const old = await lead();
  await kv.transact([], [EVERYTHING]);
  await t.rejects(plan(), /no etcd named "second"/);
  await set();
  await recoverCluster(await plan());
  t.match(await readRegistry(kv), { config: { version: 2, partitions: 2 }, logEtcds: [{ partitions: [1] }] });
  t.ok(((await findHead(own, 1))?.epoch ?? 0) > 0);
  t.ok(await own.isCompacted(2), 'the checkpoint has compacted that etcd');
  await t.rejects(old.confirm(), { code: 'ESTALE' });
  await t.resolves(lead());
});

t.test(
  'the accounts are checked in the first etcd only after a notice, or when that could not be given',
  { skip },
  async (t) => {
    const { kv } = await clusterOfTwo(t);
    let nowMs = 0;
    let reads = 0;
    const clock = { monotonicMs: () => nowMs, sleep: async (ms: number) => void (nowMs += ms) };
    const reader = new AccountNotices(kv, 1, clock);
    const check = (): Promise<number> => reader.revision(async () => ++reads);
    t.same([await check(), await check()], [1, 1]);
    await new AccountNotices(kv, 0, clock).send();
    t.same([await check(), await check(), nowMs], [2, 2, 0]);
    const down = await second.connect('closed');
    down.close();
    const cutOff = { logEtcds: { all: async () => [{ partitions: [1], kv: down }] } } as unknown as KeyValueStore;
    await new AccountNotices(cutOff, 0, clock).send();
    t.ok(nowMs > ACCOUNTS_TRUST_MS);
    t.equal(await check(), 3);
  },
);
