/** A clock that is in doubt starts no lock, and only the operator can accept a leap back or a wrong year. */
import t, { type Test } from 'tap';
import { systemClock } from '../../../../src/base/async/clock.js';
import { DAY_MS, DAY_SECONDS } from '../../../../src/base/limits.js';
import { choosePoint } from '../../../../src/copies/backup/restore/points/choose-point.js';
import { askHost } from '../../../admin/ask.js';
import { BucketRig } from '../../objects/fixture.js';
import type { PoolSettings } from '../fixture.js';

async function open(t: Test, wrongDays = 0, settings: PoolSettings = {}) {
  const time = { days: 0, wrongDays };
  const now = () => ({
    seconds: systemClock.now().seconds + (time.days + time.wrongDays) * DAY_SECONDS,
    nanoseconds: 0,
  });
  const rig = await BucketRig.open(t, {
    ...settings,
    clock: { ...systemClock, now, monotonicMs: () => systemClock.monotonicMs() + time.days * DAY_MS },
  });
  return { time, rig, watch: rig.pool.namespace.metadataStore.clockWatch };
}

for (const wrongDays of [-120, 365]) {
  t.test(`a leap of ${wrongDays} days`, async (t) => {
    const { time, rig, watch } = await open(t);
    await rig.store.buckets.setVersioning(rig.bucket, {
      state: 'enabled',
      objectLock: true,
      defaultRetention: { mode: 'compliance', count: 30, unit: 'days' },
    });
    await rig.pool.namespace.snapshots.create('s');
    time.wrongDays = wrongDays;
    t.ok(watch.doubt());
    time.days += 10;
    const host = { pool: rig.pool as never };
    const untilMs = Date.now() + 1000 * DAY_MS;
    const locks: (() => Promise<unknown>)[] = [
      () => rig.put('a'),
      () => askHost(host, { verb: 'snapshot-hold', name: 's', until: Math.floor(untilMs / 1000) }),
      () =>
        askHost(host, { verb: 'lock-set', path: '/photos/a', lock: { retention: { mode: 'compliance', untilMs } } }),
    ];
    for (const lock of locks) await t.rejects(lock(), /has leapt/);
    await watch.trust();
    for (const lock of locks) await t.resolves(lock());
  });
}

t.test('a pool without a recorded date doubts a clock that is older than itself', async (t) => {
  const { log, storage } = (await open(t)).rig.pool;
  t.match((await open(t, -3650, { entries: log.entries, storage, epoch: 2 })).watch.doubt()?.message, '3650 days back');
});

t.test('a point with a wrong date is not restored as an old one', async (t) => {
  const destination = {
    points: async () => [9000, 5].map((day, at) => ({ point: String(at), at: day * DAY_SECONDS, files: null })),
  } as never;
  await t.rejects(choosePoint(destination, { at: 9003 * DAY_SECONDS }), /out of order/);
  t.equal((await choosePoint(destination, {})).point.point, '1');
});
