/**
 * Tests that a scheduled scrub speeds up as needed to end within its interval, and that it is reported if it cannot.
 */
import t from 'tap';
import { DAY_SECONDS, KiB } from '../../../../src/base/limits.js';
import type { JobOptions } from '../../../../src/engine/durability/jobs/job.js';
import type { JobStatus } from '../../../../src/engine/durability/jobs/progress.js';
import { type Deadline, lateness, withUrgency } from '../../../../src/engine/durability/scrub/deadline.js';
import { ask } from '../../../admin/ask.js';
import { writeFile } from '../../../pool/pool-rig.js';
import { World } from '../../../simulation/world/world.js';

const LIMIT_MS = 3_600_000;
const deadline = { from: 0, at: 30 * DAY_SECONDS };

function scrub(percent: number, daysLeft: number | null, state: JobStatus['state'] = 'running'): JobStatus {
  const amounts = { doneBytes: percent, totalBytes: 100, doneItems: 0, totalItems: 0, ratePerSecond: 0 };
  const secondsLeft = daysLeft === null ? null : daysLeft * DAY_SECONDS;
  return { kind: 'scrub', state, ...amounts, secondsLeft, startedAt: 0, finishedAt: null, message: null, result: null };
}

t.test('a scrub has high priority while it is behind', async (t) => {
  const priority = (percent: number, day: number, options: JobOptions = { deadline }): unknown =>
    withUrgency(options, scrub(percent, null), day * DAY_SECONDS).priority;
  t.equal(priority(0, 0.1), undefined, 'it has just begun');
  t.equal(priority(60, 15), undefined);
  t.equal(priority(50, 15), 'high');
  t.equal(priority(100, 28), 'high', 'only its last passes are left');
  t.equal(priority(0, 15, {}), undefined, 'it was not scheduled');
  t.equal(priority(0, 15, { deadline, priority: 'low' }), 'low', "the operator's choice stays");
});

t.test('it is late if it cannot catch up', async (t) => {
  const late = (job: JobStatus, day: number, options: JobOptions = {}): string | undefined =>
    lateness(job, { deadline, ...options }, day * DAY_SECONDS);
  t.equal(late(scrub(55, 200), 15), undefined, 'it is slow only because it is on time');
  t.equal(late(scrub(10, 2), 15), undefined, 'it is catching up');
  t.match(late(scrub(10, 20), 15), /full speed/);
  t.match(late(scrub(10, 20), 15, { rate: 1000 }), /--rate 0/);
  t.match(late(scrub(10, 20), 15, { priority: 'low' }), /--priority normal/);
  t.match(late(scrub(10, null, 'paused'), 15), /--resume/);
  t.match(late(scrub(99, 0.1), 31), /full speed/, 'the interval is over');
  t.equal(lateness(scrub(10, 20), {}, 99 * DAY_SECONDS), undefined, 'it was not scheduled');
});

/** Returns the simulated time that a scrub takes in a pool that is never idle. */
async function scrubMs(intervalSeconds: number | undefined): Promise<number> {
  const world = new World({ disks: 3, code: { k: 2, m: 1 }, durability: 'interval' }, 1);
  await world.create();
  const pool = await world.start();
  await world.within(writeFile(pool, 'file', Buffer.alloc(4096 * KiB, 'a')), LIMIT_MS, 'a write');
  await world.within(pool.namespace.syncAll(), LIMIT_MS, 'a sync');
  await world.time.pass(20_000);
  void pool.namespace.activity.during(() => new Promise(() => undefined));
  await world.time.pass(5000);
  const options = intervalSeconds === undefined ? {} : { within: intervalSeconds };
  const beganMs = world.time.nowMs;
  const starting = ask(pool, { verb: 'job', kind: 'scrub', action: 'start', options }, { clock: world.clockOf(pool) });
  await world.within(starting, LIMIT_MS, 'the start');
  const { from, at } = pool.jobs.optionsOf('scrub')?.deadline as Deadline;
  t.equal(at - from, intervalSeconds ?? 30 * DAY_SECONDS);
  while (pool.jobs.isActive('scrub')) await world.time.pass(100);
  t.equal(pool.jobs.status('scrub').state, 'done');
  return world.time.nowMs - beganMs;
}

t.test('in a pool that is never idle, a scheduled scrub ends in time, and not much sooner', async (t) => {
  const unhurriedMs = await scrubMs(undefined);
  const intervalSeconds = Math.round(unhurriedMs / 3000);
  const share = (await scrubMs(intervalSeconds)) / (1000 * intervalSeconds);
  t.ok(share > 0.5 && share <= 1, `it took ${share} of an interval of ${intervalSeconds} s`);
});
