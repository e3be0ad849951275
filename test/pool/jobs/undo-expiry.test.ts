/** Undo snapshots expire after 14 days, unless they are held or needed, or the clock is in doubt. */
import t, { type Test } from 'tap';
import { systemClock } from '../../../src/base/async/clock.js';
import { DAY_MS, DAY_SECONDS } from '../../../src/base/limits.js';
import { undoExpiry } from '../../../src/pool/jobs/undo-expiry.js';
import { openPool } from '../../engine/namespace/fixture.js';

async function open(t: Test) {
  const time = { days: 0, wrongDays: 0 };
  const nowSeconds = () => systemClock.now().seconds + (time.days + time.wrongDays) * DAY_SECONDS;
  const clock = {
    ...systemClock,
    now: () => ({ seconds: nowSeconds(), nanoseconds: 0 }),
    monotonicMs: () => systemClock.monotonicMs() + time.days * DAY_MS,
  };
  const { namespace } = await openPool(t, { clock });
  const needed = new Set<number>();
  const spec = undoExpiry({ namespace, needed: async () => needed, log: () => undefined });
  /** Runs the task if the gate lets it, and returns the names that are left. */
  const left = async (): Promise<string[]> => {
    if (namespace.gate.refusal(spec.effect) === undefined) await spec.step(false);
    return namespace.snapshots.all().map(({ name }) => name);
  };
  return { time, nowSeconds, namespace, snapshots: namespace.snapshots, needed, left };
}

void t.test('only undo snapshots expire, and only when nothing holds them', async (t) => {
  const { time, nowSeconds, namespace, snapshots, needed, left } = await open(t);
  const own = await snapshots.create('before-restore-by-hand');
  await namespace.rollbacks.run(own, [], { presentName: 'rollback' });
  await snapshots.create('held', { undo: true });
  await snapshots.hold('held', nowSeconds() + 20 * DAY_SECONDS);
  const base = await snapshots.create('base', { undo: true });
  needed.add(base.id);
  time.days = 13;
  t.same(await left(), [own.name, 'rollback', 'held', 'base']);
  time.days = 15;
  t.same(await left(), [own.name, 'held', 'base']);
  time.days = 21;
  needed.clear();
  t.same(await left(), [own.name]);
});

void t.test('the snapshot from after a restore stays with the one from before it', async (t) => {
  const { time, nowSeconds, snapshots, left } = await open(t);
  for (const name of ['before-restore-1', 'after-restore-1']) await snapshots.create(name, { undo: true });
  await snapshots.hold('before-restore-1', nowSeconds() + 20 * DAY_SECONDS);
  time.days = 15;
  t.same(await left(), ['before-restore-1', 'after-restore-1']);
  time.days = 21;
  t.same(await left(), []);
});

void t.test('a leap ahead expires nothing', async (t) => {
  const { time, snapshots, left } = await open(t);
  await snapshots.create('undo', { undo: true });
  time.wrongDays = 365;
  t.same(await left(), ['undo']);
  time.days = 2;
  t.same(await left(), ['undo']);
});

void t.test('what a slow clock has dated gets its full time after the correction', async (t) => {
  const { time, snapshots, left } = await open(t);
  time.wrongDays = -365;
  await snapshots.create('undo', { undo: true });
  await left();
  time.wrongDays = 0;
  t.same(await left(), ['undo']);
  time.days = 16;
  t.same(await left(), []);
});
