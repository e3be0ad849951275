/** Tests how long a job sleeps between steps, and what wakes it. */
import t from 'tap';
import type { JobOptions } from '../../../../src/engine/durability/jobs/job.js';
import { checkPace, Pace } from '../../../../src/engine/durability/jobs/pace.js';
import { Activity } from '../../../../src/engine/namespace/api/activity.js';
import { ManualClock } from '../../../data/disk/manual-clock.js';
import { unused } from '../job-context.js';

/** A step of a megabyte, and the sleep behind it. */
function step(pace: Pace, rate: () => number | undefined, wanted = (): boolean => false): { asleep: boolean } {
  const made = { asleep: true };
  const job = {
    get options() {
      return { rate: rate() };
    },
  };
  void pace.after(0, 1e6, wanted, job).then(() => (made.asleep = false));
  return made;
}

t.test('a rate that was a mistake is put right by another one', async (test) => {
  const clock = new ManualClock();
  const pace = new Pace({ clock, usage: unused, share: 1 });
  let rate: number | undefined = 50;
  const steps = [step(pace, () => rate), step(pace, () => rate)];
  await clock.advance(1000);
  await pace.after(0, 0, () => false);
  test.same(steps, [{ asleep: true }, { asleep: true }], 'somebody without a bound changes nothing for the others');
  rate = 1e6;
  await clock.advance(1500);
  test.same(steps, [{ asleep: true }, { asleep: true }], 'two megabytes take two seconds');
  await clock.advance(1000);
  test.same(steps, [{ asleep: false }, { asleep: false }]);
  rate = 50;
  const last = step(pace, () => rate);
  await clock.advance(1000);
  test.ok(last.asleep);
  rate = undefined;
  await clock.advance(1000);
  test.notOk(last.asleep);
});

t.test('a job that is needed sleeps no longer, however slow its steps are', async (test) => {
  const clock = new ManualClock();
  const pace = new Pace({ clock, usage: { inFlight: 1, lastMs: 0, load: 1 }, share: 0.01 });
  let wanted = false;
  const bound = step(
    pace,
    () => 50,
    () => wanted,
  );
  let polite = true;
  void pace.after(60_000, 0, () => wanted).then(() => (polite = false));
  await clock.advance(1000);
  test.ok(bound.asleep && polite);
  wanted = true;
  await clock.advance(1000);
  test.notOk(bound.asleep || polite);
});

interface User {
  readonly requestMs: number;
  readonly pauseMs: number;
}

const LIGHT: User = { requestMs: 20, pauseMs: 100 };
const HEAVY: User = { requestMs: 10, pauseMs: 1 };

/**
 * Runs a job with steps of 10 ms beside a user, and returns the share of the time that it works once the load has
 * settled.
 */
async function shareBeside(user: User, options: JobOptions = {}): Promise<number> {
  const clock = new ManualClock();
  const usage = new Activity(clock);
  const pace = new Pace({ clock, usage, share: 0.05 });
  let ended = false;
  let workedMs = 0;
  const use = async (): Promise<void> => {
    while (!ended) {
      await usage.during(() => clock.sleep(user.requestMs));
      await clock.sleep(user.pauseMs);
    }
  };
  const work = async (): Promise<void> => {
    while (!ended) {
      await clock.sleep(10);
      workedMs += 10;
      await pace.after(10, 0, () => ended, { options });
    }
  };
  void use();
  void work();
  await clock.advance(2000);
  workedMs = 0;
  await clock.advance(4000);
  ended = true;
  return workedMs / 4000;
}

t.test('a job takes the time that the users leave', async (test) => {
  test.ok((await shareBeside(LIGHT)) > 0.95, 'a light reader does not slow it');
  const some = await shareBeside({ requestMs: 50, pauseMs: 50 });
  test.ok(some > 0.3 && some < 0.8, `a user who waits for half of the time leaves it ${some}`);
  const least = await shareBeside(HEAVY);
  test.ok(least > 0.04 && least < 0.06, `a user who never pauses leaves it its least share: ${least}`);
  test.ok(
    (await shareBeside({ requestMs: 0, pauseMs: 1 })) < 0.06,
    'so does one whose requests are short and follow each other',
  );
});

t.test('the priority', async (test) => {
  test.ok((await shareBeside(HEAVY, { priority: 'high' })) > 0.95);
  test.ok((await shareBeside(LIGHT, { priority: 'low' })) < 0.02);
  test.throws(() => checkPace({ priority: 'urgent' }), { code: 'EINVAL' });

  const clock = new ManualClock();
  const pace = new Pace({ clock, usage: { inFlight: 1, lastMs: 0, load: 1 }, share: 0.01 });
  const job = { options: {} };
  let asleep = true;
  void pace.after(1000, 0, () => false, job).then(() => (asleep = false));
  await clock.advance(1000);
  test.same([asleep, pace.concurrency(16, job)], [true, 1]);
  job.options = { priority: 'high' };
  await clock.advance(100);
  test.same([asleep, pace.concurrency(16, job)], [false, 16], 'a change ends the sleep');
});
