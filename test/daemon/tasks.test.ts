/** Every background task of a daemon shows in the health while it fails, and then recovers (I8). */
import t, { type Test } from 'tap';
import { systemClock, systemRandom } from '../../src/base/async/clock.js';
import { OperatingError } from '../../src/base/errors.js';
import { createSchedules } from '../../src/daemon/schedules.js';
import { reportPool } from '../../src/admin/monitoring/status/pool-report.js';
import { caller, PoolRig, writeFile } from '../pool/pool-rig.js';
import { writeFile as writeAt } from '../engine/namespace/fixture.js';
import { until } from '../support/pool.js';

const failing = () => Promise.reject(new OperatingError('EIO', 'it is broken'));

async function open(t: Test) {
  const pool = await (await PoolRig.create(t)).open();
  const parts = { pool, clock: systemClock, random: systemRandom, log: () => undefined };
  const schedules = createSchedules(parts, { recordLifecycle: () => undefined }, () => undefined);
  const { targets, lifecycle, backups, scheduler } = schedules;
  t.teardown(() => Promise.all([targets, lifecycle, backups, scheduler.task].map((each) => each.stop())));
  const health = async () => {
    const { health, troubles } = await reportPool({ pool, name: 'p', mountpoint: undefined, readOnly: false });
    return [health, ...troubles.map(({ service }) => service)];
  };
  await targets.add('hook', { kind: 'webhook', url: 'http://127.0.0.1:9/' }, { buckets: [], backlogMax: 100 }, false);
  return { pool, targets, health };
}

t.test('each registered task', async (t) => {
  const { pool, targets, health } = await open(t);
  await targets.start();
  const all = pool.namespace.tasks.all();
  t.ok(all.length > 25, all.map(({ spec }) => spec.name).join(' '));
  for (const task of all) {
    const { spec } = task;
    const step = spec.step.bind(spec);
    spec.step = failing;
    task.run();
    await t.rejects(task.settled());
    t.same(await health(), ['degraded', spec.what], spec.name);
    spec.step = step;
    task.retry();
    await task.settled();
    t.same(await health(), ['good']);
    t.type(task.status().succeededAt, 'number');
  }
});

t.test(
  'packing, a quota count, a release and events fail on the index, and finish without a further request',
  async (t) => {
    const { pool, health } = await open(t);
    const { namespace } = pool;
    const { metadataStore, snapshots, tasks, outbox } = namespace;
    const names = ['packing', 'quota-count', 'snapshot-release', 'file-events'];
    const chosen = tasks.all().filter(({ spec }) => names.includes(spec.name));
    for (const task of chosen) await task.stop();
    const bucket = await namespace.objects.buckets.create({ name: 'bucket', owner: 'main', creator: caller });
    await outbox.setRules(bucket, () => ({
      notification: [{ id: '', target: 'hook', events: ['s3:*'], prefix: '', suffix: '' }],
    }));
    for (let file = 0; file < 100; file++) await writeFile(pool, `f${file}`, Buffer.alloc(4000, file));
    await writeAt(namespace, bucket.directory, 'object', Buffer.alloc(10));
    await snapshots.delete((await snapshots.create('old')).name);
    await namespace.quotas.set(1, { inodesMax: 50 });

    Object.assign(metadataStore, { change: failing, cleanUp: failing });
    for (const task of chosen) task.start(0);
    await until('all have failed', async () => chosen.every(({ failure }) => failure !== undefined));
    t.same(await health(), ['degraded', ...chosen.map(({ spec }) => spec.what)]);
    for (const name of ['change', 'cleanUp']) Reflect.deleteProperty(metadataStore, name);
    await until('all have recovered', async () => tasks.failing().length === 0);
    t.same([snapshots.deleting, outbox.delayed], [0, 0]);
    await t.rejects(writeFile(pool, 'more', Buffer.alloc(1)), { code: 'EDQUOT' });
  },
);
