/** A steady connection spares etcd the regular reads, and still misses neither a change nor a restored etcd. */
import t from 'tap';
import { systemClock } from '../../../src/base/async/clock.js';
import { RegularRead, watchKeys } from '../../../src/cluster/api/regular-read.js';
import { connectEtcd } from '../../../src/cluster/etcd/connect.js';
import type { Endpoint } from '../../../src/cluster/etcd/endpoint.js';
import { Endpoints, ETCD_STEADY_MS } from '../../../src/cluster/etcd/endpoints.js';
import { etcdFailure } from '../../../src/cluster/etcd/etcd-errors.js';
import { STEADY_READ_MS } from '../../../src/cluster/limits.js';
import { ManualClock } from '../../data/disk/manual-clock.js';
import { lacksEtcd, TestEtcd } from '../../support/cluster/etcd.js';
import { until } from '../../support/pool.js';

t.test('when a read is due', async (t) => {
  const kv = { isSteady: true };
  const clock = new ManualClock();
  const regular = new RegularRead(kv, clock);
  const reads = async (): Promise<boolean> => {
    let hasRead = false;
    await regular.ifDue(async () => (hasRead = true));
    return hasRead;
  };
  await t.rejects(regular.ifDue(() => Promise.reject(new Error('failed'))));
  t.same([await reads(), await reads()], [true, false]);
  regular.expire();
  t.same([await reads(), await reads()], [true, false]);
  await clock.advance(STEADY_READ_MS);
  t.same([await reads(), await reads()], [true, false]);
  kv.isSteady = false;
  t.same([await reads(), await reads()], [true, true]);
});

t.test('etcd is restored under a watch', { skip: lacksEtcd() }, async (t) => {
  const etcd = await TestEtcd.start(t);
  let aheadMs = 0;
  const clock = { ...systemClock, monotonicMs: () => systemClock.monotonicMs() + aheadMs };
  const kv = await connectEtcd(etcd.settings, 'c', { clock });
  const ending = new AbortController();
  t.teardown(() => {
    ending.abort();
    kv.close();
  });
  const put = (text: string) => kv.transact([], [{ put: 'a/1', value: Buffer.from(text) }]);
  await put('old');
  const snapshot = await etcd.snapshot();
  for (let count = 0; count < 20; count++) await put('lost');
  aheadMs += ETCD_STEADY_MS;
  t.notOk(kv.isSteady, 'without a watch, nothing would notice a restart');

  let changes = 0;
  void watchKeys({ kv, clock, start: 'a/', end: 'a0', signal: ending.signal }, () => changes++);
  await until('the connection is steady', async () => kv.isSteady === true);
  await etcd.members[0]?.kill();
  await until('it is no longer', async () => kv.isSteady === false);
  await etcd.restore(snapshot);
  await until('the restore counts as a change', async () => changes === 2);
  await put('new');
  await until('the watch reports a lower revision', async () => changes === 3);
});

t.test('a watch follows the requests to another member, which is probed although it answers', async (t) => {
  const calls: string[] = [];
  const members = ['a', 'b'].map((url) => ({
    url,
    probe: async () => calls.push(`probe ${url}`),
    endWatches: () => calls.push(`end ${url}`),
  }));
  const clock = new ManualClock();
  const endpoints = new Endpoints(members as unknown as Endpoint[], clock, undefined);
  t.teardown(endpoints.monitorWatch());
  for (let second = 0; second < 15; second++) {
    await endpoints.run(true, async ({ url }) => {
      if (url === 'a') throw etcdFailure(url, 'no answer in time');
    });
    await clock.advance(1000);
  }
  t.same(new Set(calls), new Set(['end a', 'probe b']));
  t.equal(calls.filter((call) => call === 'probe b').length, 2);
});
