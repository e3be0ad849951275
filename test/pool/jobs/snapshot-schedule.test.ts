/** Tests the snapshot schedule over a list of snapshots in memory, with a clock that the test sets. */
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { systemClock } from '../../../src/base/async/clock.js';
import { OperatingError } from '../../../src/base/errors.js';
import { Supervisor } from '../../../src/base/tasks/supervisor.js';
import { DEFAULT_BUDGET, NO_BUDGET } from '../../../src/pool/jobs/snapshot-budget.js';
import { NO_SCHEDULE, timeName } from '../../../src/pool/jobs/snapshot-schedule.js';
import { type InheritedSchedule, scheduleKey, SnapshotScheduler } from '../../../src/pool/jobs/snapshot-scheduler.js';
import { decodeSetting, encodeSetting, settingRowKey } from '../../../src/metadata/index/schema/pool-rows.js';
import type { Snapshot } from '../../../src/engine/namespace/api/snapshots.js';
import { indexAfter } from '../../engine/namespace/fixture.js';

const HOUR = 3600;
const DAY = 24 * HOUR;
const at = (text: string): number => Date.parse(`${text}Z`) / 1000;

class Scene {
  readonly index = indexAfter([]).index;
  readonly errors: string[] = [];
  snapshots: Snapshot[] = [];
  seconds = at('2031-05-17T14:30:00');
  full = false;
  idle = false;
  inherited: InheritedSchedule | undefined;
  #lastId = 0;
  #poll: () => void = () => undefined;
  #polled: () => void = () => undefined;
  readonly scheduler = this.newScheduler();

  newScheduler(keepsAll = false, isPartition = false): SnapshotScheduler {
    const store = {
      all: () => this.snapshots,
      get: (name: string) => this.snapshots.find((each) => each.name === name),
      create: async (name: string, { scheduled = false } = {}) => this.take(name, scheduled),
      isUnchangedSince: async () => this.idle,
      delete: async (name: string) => {
        this.snapshots = this.snapshots.filter((each) => each.name !== name);
      },
    };
    const after = (_: number, action: () => void): (() => void) => {
      this.#poll = action;
      this.#polled();
      return () => undefined;
    };
    const now = () => ({ seconds: this.seconds, nanoseconds: 0 });
    const clock = { ...systemClock, now, after, monotonicMs: () => 0 };
    return new SnapshotScheduler({
      index: this.index,
      store,
      gate: { refusal: () => (keepsAll ? new OperatingError('EBUSY', 'undecided') : undefined) },
      inherited: () => this.inherited,
      createPart: isPartition ? async (name) => this.take(name, true) : undefined,
      clock,
      log: () => undefined,
      tasks: new Supervisor({ clock, log: (_, text) => this.errors.push(text) }),
    });
  }

  take(name: string, scheduled: boolean): Snapshot {
    if (this.full) throw new OperatingError('ENOSPC', 'the pool is full');
    this.#lastId++;
    const id = this.#lastId;
    const created = { seconds: this.seconds, nanoseconds: 0 };
    const snapshot = { id, slot: id, name, created, heldUntilSeconds: 0, scheduled, deleted: false, full: true };
    this.snapshots.push(snapshot);
    return snapshot;
  }

  /** Moves the clock and lets the scheduler poll, `times` times. */
  async advance(seconds: number, times = 1): Promise<void> {
    for (let i = 0; i < times; i++) {
      this.seconds += seconds;
      await new Promise<void>((resolve) => {
        this.#polled = resolve;
        this.#poll();
      });
    }
  }

  get names(): string[] {
    return this.snapshots.map(({ name }) => name);
  }
}

async function started(counts: Partial<typeof NO_SCHEDULE>): Promise<Scene> {
  const scene = new Scene();
  scene.scheduler.task.start(0);
  await scene.scheduler.change(counts);
  return scene;
}

t.test('there is no schedule by default, and a stored one outlives the daemon', async (t) => {
  const scene = new Scene();
  scene.scheduler.task.start(0);
  await scene.advance(DAY, 2);
  t.same(scene.names, []);
  await scene.scheduler.change({ hourly: 3 });
  await scene.scheduler.change({ daily: 2 });
  t.same(
    await scene.newScheduler().schedule(),
    { ...NO_SCHEDULE, hourly: 3, daily: 2 },
    'a count that is not given stays',
  );
  await t.rejects(scene.scheduler.change({ yearly: 3996 }), { code: 'EINVAL' }, 'more than a pool can keep');
  t.same(scene.names, ['2031-05-19T14-30-00Z'], 'one snapshot serves both periods');
});

t.test('while a recovery is undecided, it takes snapshots and deletes none', async (t) => {
  const scene = new Scene();
  const scheduler = scene.newScheduler(true);
  scheduler.task.start(0);
  await scheduler.change({ hourly: 1 });
  await scene.advance(HOUR, 2);
  t.equal(scene.names.length, 3);
});

t.test('it keeps the first snapshot of each of the last periods', async (t) => {
  const scene = await started({ hourly: 3, daily: 2, weekly: 2, monthly: 2, yearly: 1 });
  await scene.advance(HOUR / 2, 2 * 24 * 26);
  const kept = ['05-17T14-30', '06-01T00-00', '06-02T00-00', '06-09T00-00', '06-11T00-00', '06-12T00-00'];
  t.same(
    scene.names,
    [...kept, '06-12T12-00', '06-12T13-00', '06-12T14-00'].map((time) => `2031-${time}-00Z`),
  );
});

t.test("it deletes neither the operator's snapshots nor held ones, and nothing once it is off", async (t) => {
  const scene = await started({ hourly: 1 });
  scene.snapshots[0] = {
    ...must(scene.snapshots[0], 'the first is taken at once'),
    heldUntilSeconds: scene.seconds + 3 * HOUR,
  };
  scene.take('mine', false);
  await scene.advance(HOUR, 2);
  t.same(scene.names, ['2031-05-17T14-30-00Z', 'mine', '2031-05-17T16-30-00Z']);
  await scene.advance(HOUR);
  t.same(scene.names, ['mine', '2031-05-17T17-30-00Z'], 'the hold has ended');
  await scene.scheduler.change(NO_SCHEDULE);
  await scene.advance(DAY, 2);
  t.same(scene.names, ['mine', '2031-05-17T17-30-00Z']);
});

t.test('downtime and jumps of the clock cost one snapshot each', async (t) => {
  const scene = await started({ daily: 10 });
  await scene.advance(DAY, 9);
  const history = scene.names;
  await scene.advance(40 * 365 * DAY);
  t.same(scene.names.slice(0, -1), history.slice(1), 'forward');
  const wrong = scene.seconds;
  await scene.advance(-wrong + DAY);
  t.same(scene.names.slice(0, -2), history.slice(2), 'back to 1970');
  await scene.advance(wrong - 40 * 365 * DAY - DAY + 60);
  t.same(scene.names.slice(0, -3), history.slice(2), 'a day that comes again counts once');
  await scene.advance(DAY, 10);
  t.same(
    scene.names.map((name) => name.slice(0, 7)),
    [...Array<string>(5).fill('2031-05'), ...Array<string>(5).fill('2031-06')],
    'the wrong dates expire like the others',
  );
});

t.test('a small step back across the hour takes no snapshot', async (t) => {
  const scene = await started({ hourly: 2 });
  await scene.advance(HOUR / 2);
  await scene.advance(-5);
  await scene.advance(10);
  t.same(scene.names, ['2031-05-17T14-30-00Z', '2031-05-17T15-00-00Z']);
});

t.test('on a full pool it reports the failure, keeps the history, and catches up', async (t) => {
  const scene = await started({ hourly: 3 });
  await scene.advance(HOUR, 2);
  const history = scene.names;
  scene.full = true;
  await scene.advance(HOUR, 5);
  t.same([scene.names, scene.scheduler.task.failure?.code, scene.errors.length], [history, 'ENOSPC', 1]);
  await scene.scheduler.change({ hourly: 2 });
  t.same(scene.names, history.slice(1), 'a lower count still frees space');
  scene.full = false;
  await scene.advance(15);
  t.same([scene.names.at(-1), scene.scheduler.task.failure], ['2031-05-17T21-30-15Z', undefined]);
});

t.test('a schedule that cannot be read deletes nothing, and can be turned off', async (t) => {
  const scene = await started({ hourly: 2 });
  await scene.advance(HOUR);
  await scene.index.transact(async (tx) => {
    tx.put(settingRowKey('snapshot-schedule'), encodeSetting('hourly=1 fortnightly=4'));
  });
  await scene.advance(HOUR);
  t.match([scene.names.length, scene.scheduler.task.failure?.message], [2, /damaged/]);
  await scene.scheduler.change(NO_SCHEDULE);
  t.equal(scene.scheduler.task.failure, undefined);
});

t.test('a taken name gets a number', async (t) => {
  t.equal(
    timeName(0, (name) => !name.endsWith('-3')),
    '1970-01-01T00-00-00Z-3',
  );
});

t.test("only a partition that has never had a schedule adopts its cluster's, and then keeps it", async (t) => {
  const added = new Scene();
  const own = await started({ daily: 5 });
  added.scheduler.task.start(0);
  for (const scene of [added, own]) {
    scene.inherited = { ...NO_SCHEDULE, daily: 2 };
    await scene.advance(DAY, 6);
    scene.inherited = { ...NO_SCHEDULE, daily: 1 };
    await scene.advance(DAY);
  }
  t.same([added.names.length, own.names.length], [2, 5]);
});

t.test('a new schedule gets a budget, in a row of its own', async (t) => {
  const { scheduler, index } = await started({ daily: 5 });
  t.same(await scheduler.budget(), DEFAULT_BUDGET);
  await scheduler.change({}, { min_free: '1 G' });
  await scheduler.change({ daily: 6 });
  t.same(await scheduler.budget(), { ...DEFAULT_BUDGET, min_free: '1024MiB' });
  t.equal(decodeSetting(must(await index.get(scheduleKey()), 'it is stored')), 'daily=6');
  await t.rejects(scheduler.change({ daily: 7 }, { max_history: '20' }), { code: 'EINVAL' });
  t.equal((await scheduler.schedule()).daily, 6);
});

t.test('a budget that cannot be read is replaced only as a whole', async (t) => {
  const { scheduler, index } = await started({ daily: 5 });
  await index.transact(async (tx) => {
    tx.put(settingRowKey('snapshot-budget'), encodeSetting('max-history=half'));
  });
  await scheduler.change({ daily: 6 });
  await t.rejects(scheduler.change({}, { min_free: '5%' }), /damaged/);
  await scheduler.change({}, { max_history: 'none', min_free: '5%' });
  t.same(await scheduler.budget(), { ...NO_BUDGET, min_free: '5%' });
});

t.test("a partition adopts the budget of its cluster's schedule, if that has one", async (t) => {
  for (const budget of [{ ...DEFAULT_BUDGET, min_free: '5%' }, undefined]) {
    const scene = new Scene();
    scene.inherited = { ...NO_SCHEDULE, daily: 2, budget };
    scene.scheduler.task.start(0);
    await scene.advance(DAY);
    scene.inherited = undefined;
    t.same(await scene.scheduler.budget(), budget ?? NO_BUDGET);
  }
});

t.test('a snapshot that stands for skipped ones is kept for their periods, also after a crash', async (t) => {
  const scene = await started({ hourly: 1, daily: 2, monthly: 2 });
  await scene.advance(HOUR);
  scene.idle = true;
  await scene.advance(DAY, 20);
  t.same(scene.names, ['2031-05-17T14-30-00Z', '2031-05-17T15-30-00Z']);
  t.equal(await scene.scheduler.skippedAt(), scene.seconds);
  scene.idle = false;
  await scene.advance(15);
  t.equal(scene.names.length, 2, 'the first change does not bring a snapshot forward');
  scene.newScheduler().task.start(0);
  await scene.advance(DAY, 5);
  t.same(
    scene.names.map((name) => name.slice(5, 13)),
    ['05-17T14', '05-17T15', '06-10T15', '06-11T15'],
    "it is June's monthly snapshot",
  );
});

t.test('a partition skips nothing, so that no snapshot of the cluster lacks its part', async (t) => {
  const scene = new Scene();
  const scheduler = scene.newScheduler(false, true);
  scene.idle = true;
  scheduler.task.start(0);
  await scheduler.change({ hourly: 5 });
  await scene.advance(HOUR, 2);
  t.equal(scene.names.length, 3);
});
