/** Tests the budget of the snapshot schedule, and its silence in an idle pool, on a simulated pool. */
import t from 'tap';
import { reportBudget } from '../../src/admin/monitoring/status/budget-status.js';
import { must } from '../../src/base/assert.js';
import { ignoreCodes } from '../../src/base/expected-errors.js';
import { DAY_SECONDS as DAY } from '../../src/base/limits.js';
import { encodeSetting } from '../../src/metadata/index/schema/pool-rows.js';
import { NO_BUDGET } from '../../src/pool/jobs/snapshot-budget.js';
import { budgetKey, scheduleKey } from '../../src/pool/jobs/snapshot-scheduler.js';
import { ScheduledPool } from './scheduled-pool.js';

const HOUR = 3600;
const FIRST_DAYS = ['01-01T00', '01-02T00', '01-03T00', '01-04T00', '01-05T00'];

const stateOf = async ({ scheduler }: ScheduledPool): Promise<unknown> => (await reportBudget(scheduler))?.state;

/**
 * Fills 30 % of the pool, and gives each of four daily snapshots another 10 % of its own. A fifth has the last state,
 * and a sixth follows `days` later.
 */
async function withHistory(scene: ScheduledPool, days = 20): Promise<void> {
  await scene.write(scene.files(0, 0.3));
  await scene.scheduler.change({ daily: 60 }, { max_history: 'none', min_free: '1%' });
  for (let day = 0; day < 4; day++) {
    await scene.write(scene.files(0, 0.1));
    await scene.later(DAY);
  }
  await scene.drive.mkdir('last');
  await scene.later(days * DAY);
}

t.test('old snapshots give way a day after their announcement, also to the next daemon', (t) =>
  ScheduledPool.run(async (scene) => {
    await withHistory(scene);
    t.equal(await stateOf(scene), 'within');
    await scene.scheduler.change({}, { max_history: '25%' });
    t.same([await stateOf(scene), scene.announced.map(({ names }) => names.length)], ['near', [2]]);
    await scene.later(DAY - HOUR);
    t.same(scene.givenWay, []);
    await scene.scheduler.stop();
    scene.startScheduler();
    await scene.later(HOUR);
    t.same([scene.givenWay, scene.announced.length], [scene.announced[0]?.names, 1]);
    t.equal(await stateOf(scene), 'within');
  }),
);

t.test('the day begins again when the shortage ends, and when a disk is replaced', (t) =>
  ScheduledPool.run(async (scene) => {
    await withHistory(scene);
    await scene.scheduler.change({}, { min_free: '40%' });
    await scene.later(20 * HOUR);
    await scene.scheduler.change({}, { min_free: '1%' });
    await scene.scheduler.change({}, { min_free: '40%' });
    await scene.later(20 * HOUR);
    const replace = await scene.killDisk();
    await scene.later(2 * DAY);
    await replace();
    await scene.later(HOUR);
    await scene.later(20 * HOUR);
    t.same([scene.givenWay, scene.announced.length], [[], 3]);
    await scene.later(4 * HOUR);
    t.ok(scene.givenWay.length > 0);
  }),
);

t.test('no write deletes a snapshot, and recent ones stay however short the pool is', (t) =>
  ScheduledPool.run(async (scene) => {
    await withHistory(scene, 5);
    await scene.scheduler.change({}, { max_history: '1%' });
    await t.rejects(scene.write(scene.files(0.3, 1)), { code: 'ENOSPC' });
    await scene.later(3 * DAY).catch(ignoreCodes('ENOSPC'));
    await scene.later(2 * DAY).catch(ignoreCodes('ENOSPC'));
    t.same([scene.snapshots.slice(0, 5), scene.announced, await stateOf(scene)], [FIRST_DAYS, [], 'exceeded']);
    await scene.scheduler.change({}, { keep_days: 2 });
    await scene.later(DAY).catch(ignoreCodes('ENOSPC'));
    t.equal(scene.givenWay.length, 4, 'the days are a setting, and a full pool is no obstacle');
  }),
);

t.test('a snapshot that is protected after its announcement stays', (t) =>
  ScheduledPool.run(async (scene) => {
    await withHistory(scene);
    const { snapshots } = scene.namespace;
    await scene.scheduler.change({}, { max_history: '1%' });
    const [held, restored, base] = snapshots.all();
    await snapshots.hold(must(held, 'one').name, scene.clock.now().seconds + 9 * DAY);
    scene.bases.add(must(base, 'one').id);
    await snapshots.restore(must(restored, 'one'), [], ['copy'], { onProgress: () => scene.later(DAY) });
    t.same(scene.snapshots.slice(0, 4), ['01-01T00', '01-02T00', '01-03T00', '01-05T00']);
  }),
);

t.test('nothing gives way during an undecided recovery, after a leap of the clock, or without a budget', (t) =>
  ScheduledPool.run(async (scene) => {
    await withHistory(scene);
    const { world, pool, namespace } = scene;
    await scene.scheduler.change({}, { max_history: '5%' });
    namespace.gate.undecided = true;
    await scene.later(2 * DAY);
    t.same(scene.givenWay, [], 'undecided');
    namespace.gate.undecided = false;
    await scene.round();
    world.time.shiftSeconds += 400 * DAY;
    await scene.round();
    t.same(scene.givenWay, [], 'a wrong year');

    await pool.index.transact(async (tx) => {
      tx.delete(budgetKey());
      tx.put(scheduleKey(), encodeSetting('daily=60'));
    });
    await scene.later(DAY);
    await scene.later(DAY);
    t.same([scene.givenWay, await scene.scheduler.budget()], [[], NO_BUDGET], 'a schedule from before 0.6.0');
  }),
);

t.test('a lower count says what it deletes', (t) =>
  ScheduledPool.run(async (scene) => {
    await withHistory(scene, 1);
    const expiring = (await scene.scheduler.expiringBy({ daily: 2 })).map(({ name }) => name.slice(5, 13));
    t.same([expiring, scene.snapshots.length], [FIRST_DAYS.slice(0, 4), 6]);
    t.same(await scene.scheduler.expiringBy({ daily: 0 }), [], 'a schedule that is off deletes nothing');
    await scene.scheduler.change({ daily: 2 });
    t.same(scene.snapshots, ['01-05T00', '01-06T00']);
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
