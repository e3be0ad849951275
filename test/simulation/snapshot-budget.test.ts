/** Tests the budget of the snapshot schedule, and its silence in an idle pool, on a simulated pool. */
import t from 'tap';
import { reportBudget } from '../../src/admin/monitoring/status/budget-status.js';
import { must } from '../../src/base/assert.js';
import { DAY_SECONDS as DAY } from '../../src/base/limits.js';
import { encodeSetting } from '../../src/metadata/index/schema/pool-rows.js';
import { NO_BUDGET } from '../../src/pool/jobs/snapshot-budget.js';
import { budgetKey, scheduleKey } from '../../src/pool/jobs/snapshot-scheduler.js';
import { DATA_DISKS, FILE_BYTES, ScheduledPool } from './scheduled-pool.js';

const HOUR = 3600;

const stateOf = async ({ scheduler }: ScheduledPool): Promise<unknown> => (await reportBudget(scheduler))?.state;
const causesOf = ({ givenWay }: ScheduledPool): string[] => [...new Set(givenWay.map(({ cause }) => cause))];

/** Fills 30 % of the pool, and gives each of four daily snapshots another 10 % of its own. A fifth is the newest. */
async function withHistory(scene: ScheduledPool): Promise<void> {
  await scene.write(scene.files(0, 0.3));
  await scene.scheduler.change({ daily: 30 }, { max_history: 'none', min_free: '1%' });
  for (let day = 0; day < 4; day++) {
    await scene.write(scene.files(0, 0.1));
    await scene.later(DAY);
  }
}

t.test('a round thins out history to its limit, after a warning', (t) =>
  ScheduledPool.run(async (scene) => {
    await withHistory(scene);
    t.equal(await stateOf(scene), 'within');
    await scene.scheduler.change({}, { max_history: '45%' });
    t.same([await stateOf(scene), scene.givenWay], ['near', []]);
    await scene.scheduler.change({}, { max_history: '25%' });
    t.same([scene.snapshots, causesOf(scene)], [['01-03T00', '01-04T00', '01-05T00'], ['max-history']]);
  }),
);

t.test('a round keeps the floor free, unless other data is the cause', (t) =>
  ScheduledPool.run(async (scene) => {
    await withHistory(scene);
    await scene.scheduler.change({}, { min_free: '30%' });
    t.same([scene.snapshots.length, causesOf(scene)], [4, ['min-free']]);
    await scene.write(scene.files(0.3, 0.55));
    await scene.scheduler.change({}, { min_free: '90%' });
    t.same([scene.snapshots.length, await stateOf(scene)], [4, 'exceeded']);
  }),
);

t.test('snapshots give way to a write, except for the protected ones', (t) =>
  ScheduledPool.run(async (scene) => {
    await withHistory(scene);
    const { snapshots, space } = scene.namespace;
    const [held, , base] = snapshots.all();
    await snapshots.hold(must(held, 'one').name, scene.clock.now().seconds + DAY);
    scene.bases.add(must(base, 'one').id);
    await snapshots.create('mine');
    const tooMuch = { bytes: scene.filesMax * FILE_BYTES, storageClass: 0 };
    while (await space.reclaimForWrite(tooMuch));
    t.same(scene.givenWay, [], 'a request that cannot fit');

    // Without rounds, only the writes can make room.
    await scene.scheduler.task.stop();
    scene.scheduler.task.start(10 * DAY * 1000);
    await Promise.all(scene.files(0.3, 0.6).map((name) => scene.write([name])));
    t.same([scene.givenWay.length, causesOf(scene)], [1, ['write']], 'concurrent writes share what one frees');
    await t.rejects(scene.write(scene.files(0.6, 1)), { code: 'ENOSPC' });
    t.same(scene.snapshots, ['01-01T00', '01-03T00', '01-05T00', 'mine']);
  }),
);

t.test('a snapshot does not give way while it is being restored', (t) =>
  ScheduledPool.run(async (scene) => {
    await withHistory(scene);
    const { snapshots } = scene.namespace;
    const source = must(snapshots.all()[1], 'one');
    const onProgress = () => scene.scheduler.change({}, { max_history: '1%' });
    await snapshots.restore(source, [], ['copy'], { onProgress });
    t.same(scene.snapshots, ['01-02T00', '01-05T00']);
  }),
);

t.test('an excluded directory does not hide that all other files were rewritten', (t) =>
  ScheduledPool.run(async (scene) => {
    const files = scene.files(0, 0.1);
    await scene.drive.mkdir('downloads');
    await scene.write([...files, ...scene.files(0.1, 0.4).map((name) => `downloads/${name}`)]);
    await scene.namespace.snapshots.exclusions.set(['downloads'], true);
    await scene.scheduler.change({ hourly: 24 });
    await scene.write(files);
    await scene.later(HOUR);
    await scene.scheduler.change({}, { max_history: '1%' });
    t.same([scene.snapshots.length, scene.givenWay], [2, []]);
  }),
);

t.test('data that several snapshots share is freed, and a snapshot that frees nothing stays', (t) =>
  ScheduledPool.run(async (scene) => {
    const { drive } = scene;
    const kept = scene.files(0, 0.2);
    const passing = scene.files(0.2, 0.35);
    await scene.write(kept);
    await scene.namespace.snapshots.create('mine');
    await scene.scheduler.change({ daily: 30 }, { max_history: 'none', rewrite_guard: false });
    await scene.write(passing);
    await scene.later(DAY);
    await drive.mkdir('second');
    await scene.later(DAY);
    for (const name of passing) await drive.unlink(name);
    await scene.later(DAY);
    for (const name of kept) await drive.unlink(name);
    await scene.later(DAY);
    await scene.scheduler.change({}, { max_history: '15%' });
    t.same(scene.snapshots, ['mine', '01-01T00', '01-04T00', '01-05T00']);
    t.equal(await stateOf(scene), 'exceeded');
  }),
);

t.test('ransomware that rewrites everything and fills the pool leaves the last good state', (t) =>
  ScheduledPool.run(async (scene) => {
    const files = scene.files(0, 0.15);
    await scene.write(files);
    await scene.scheduler.change({ hourly: 24, daily: 30, monthly: 12 });
    await scene.later(31 * DAY - 2 * HOUR);
    const good = await scene.write(files.slice(0, 1));
    await scene.later(HOUR);
    const { name } = must(scene.namespace.snapshots.all().at(-1), 'one');
    // The new month makes a snapshot of the damage the newest of every kind.
    for (let hour = 0; hour < 3; hour++) {
      await scene.write(files);
      await scene.later(HOUR);
    }
    await t.rejects(scene.write(scene.files(0.15, 1)), { code: 'ENOSPC' });
    await scene.scheduler.stop();
    scene.startScheduler();
    await scene.round();
    t.same([await scene.drive.read('f0', name)], good);
    const budget = await reportBudget(scene.scheduler);
    t.same([budget?.state, budget?.guarded.at(-1)], ['exceeded', name]);
    await scene.scheduler.change({}, { rewrite_guard: false });
    t.equal(scene.namespace.snapshots.get(name), undefined, 'it gives way without the guard');
  }),
);

t.test('a rewrite is judged without the data that a purge has removed', (t) =>
  ScheduledPool.run(async (scene) => {
    const { snapshots, purges } = scene.namespace;
    const photos = scene.files(0, 0.06);
    const downloads = scene.files(0.06, 0.2);
    const [good] = await scene.write([...photos, ...downloads]);
    await scene.scheduler.change({ hourly: 24 });
    const { name } = must(snapshots.all().at(-1), 'one');
    for (const download of downloads) {
      await scene.drive.unlink(download);
      await purges.ended(await purges.begin([download], snapshots.all()));
    }
    await scene.write(photos);
    await scene.later(HOUR);
    await scene.scheduler.change({}, { max_history: '1%' });
    t.same(await scene.drive.read('f0', name), good);
  }),
);

t.test('nothing gives way during an undecided recovery or an outage, or to a schedule without a budget', (t) =>
  ScheduledPool.run(async (scene) => {
    await withHistory(scene);
    const { world, pool, namespace } = scene;
    const need = async (): Promise<boolean> => {
      await namespace.space.refresh(true);
      return namespace.space.historyReclaimer({ bytes: namespace.space.blobRoomOf(0) + FILE_BYTES, storageClass: 0 });
    };
    namespace.gate.undecided = true;
    await scene.scheduler.change({}, { max_history: '5%' });
    t.same([await need(), scene.givenWay], [false, []], 'undecided');

    await pool.index.transact(async (tx) => {
      tx.delete(budgetKey());
      tx.put(scheduleKey(), encodeSetting('daily=30'));
    });
    namespace.gate.undecided = false;
    await scene.scheduler.change({ hourly: 0, daily: 31, weekly: 0, monthly: 0, yearly: 0 });
    t.same([await need(), scene.givenWay, await scene.scheduler.budget()], [false, [], NO_BUDGET], 'an earlier one');

    world.machine.vanish(world.medium(must(DATA_DISKS[0], 'one')));
    while (pool.storage.storesInFullAs(0)) await scene.clock.sleep(1000);
    await scene.scheduler.change({}, { max_history: '5%' });
    t.same([await need(), scene.givenWay], [false, []], 'a disk is away');
  }),
);

t.test('an idle pool writes nothing, and its last state is kept for the periods that it stands for', (t) =>
  ScheduledPool.run(async (scene) => {
    const { pool, drive } = scene;
    await scene.scheduler.change({ hourly: 2, daily: 3 });
    await drive.mkdir('evening');
    await scene.later(20 * HOUR);
    for (let day = 0; day < 10; day++) {
      scene.world.time.shiftSeconds += DAY;
      const { position } = pool.log.head;
      await scene.round();
      t.equal(pool.log.head.position, position);
    }
    t.same(scene.snapshots, ['01-01T00', '01-01T20'], 'idle days expire nothing');

    await scene.scheduler.stop();
    await drive.mkdir('late');
    scene.startScheduler();
    await scene.round();
    t.equal(scene.snapshots.length, 2, 'the skip has served this hour');
    for (let hour = 0; hour < 3; hour++) {
      await drive.mkdir(`hour ${hour}`);
      await scene.later(HOUR);
    }
    t.same(scene.snapshots, ['01-01T00', '01-01T20', '01-11T22', '01-11T23']);
  }),
);
