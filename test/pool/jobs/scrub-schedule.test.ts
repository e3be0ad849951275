/** Tests when the schedule starts a scrub. */
import t from 'tap';
import type { JobRun } from '../../../src/engine/durability/jobs/progress.js';
import { nextScrub, scrubSchedule } from '../../../src/pool/jobs/scrub-schedule.js';

const DAY = 86_400;
const run = (outcome: JobRun['outcome'], from: number, to: number, result: unknown = {}): JobRun => {
  return { outcome, startedAt: from * DAY, finishedAt: to * DAY, doneBytes: 0, doneItems: 0, message: null, result };
};
const nextDay = (...runs: JobRun[]): number => nextScrub(runs, 30 * DAY, 100 * DAY) / DAY;

t.test('the interval counts from the start of the last scrub that read everything', async (t) => {
  t.equal(nextDay(), 100);
  t.equal(nextDay(run('done', 90, 92)), 120);
  t.equal(nextDay(run('failed', 90, 92)), 120, 'it has found damage');
  t.equal(nextDay(run('failed', 98, 99, { skippedDisks: [{ disk: 3 }] })), 105.5, 'it has skipped a disk');
  t.equal(nextDay(run('failed', 99, 100, null), run('done', 60, 61)), 100.5, 'it has broken off');
  t.equal(nextDay(run('cancelled', 99, 100), run('done', 80, 81)), 110);
  t.equal(nextDay(run('done', 60, 100)), 100.5, 'it took longer than the interval');
  t.equal(nextDay(run('done', 900, 901), run('done', 60, 61)), 100, 'the clock was wrong');
});

t.test('a step starts a scrub only if one is due, and leaves a paused one alone', async (t) => {
  const starts = async (days: number, isActive: boolean, ...runs: JobRun[]): Promise<number> => {
    let count = 0;
    const jobs = { isActive: () => isActive, history: () => runs, start: async () => void count++ };
    const clock = { now: () => ({ seconds: 100 * DAY, nanoseconds: 0 }) };
    await scrubSchedule({ jobs, clock, settings: () => ({ scrubIntervalMs: days * DAY * 1000 }) }).step(false);
    return count;
  };
  const last = run('done', 90, 91);
  t.same(
    [await starts(7, false, last), await starts(30, false, last), await starts(0, false), await starts(7, true)],
    [1, 0, 0, 0],
  );
});

t.test('a scheduled scrub is given the end of its interval', async (t) => {
  const started: unknown[] = [];
  const jobs = {
    isActive: () => false,
    history: () => [],
    start: async (_: string, options?: object) => void started.push(options),
  };
  const clock = { now: () => ({ seconds: 100 * DAY, nanoseconds: 0 }) };
  await scrubSchedule({ jobs, clock, settings: () => ({ scrubIntervalMs: 7 * DAY * 1000 }) }).step(false);
  t.same(started, [{ deadline: { from: 100 * DAY, at: 107 * DAY } }]);
});

/** Returns the days on which scrubs begin, in a pool that was first opened on day 0. */
async function scrubDays(intervalDays: number, byHand: readonly number[] = []): Promise<number[]> {
  const runs: JobRun[] = [];
  let day = 0;
  const start = async (): Promise<void> => void runs.unshift(run('done', day, day));
  const schedule = scrubSchedule({
    jobs: { isActive: () => false, history: () => runs, start },
    clock: { now: () => ({ seconds: day * DAY, nanoseconds: 0 }) },
    settings: () => ({ scrubIntervalMs: intervalDays * DAY * 1000 }),
    presetAt: () => 0,
  });
  for (; day <= 120; day++) {
    if (byHand.includes(day)) await start();
    await schedule.step(false);
  }
  return runs.map(({ startedAt }) => startedAt / DAY).reverse();
}

t.test('a new pool is scrubbed once a month', async (t) => {
  t.same(await scrubDays(30), [30, 60, 90, 120]);
  t.same(await scrubDays(20, [31]), [20, 31, 51, 71, 91, 111], 'a scrub by hand counts');
});
