/** Tests how long a job sleeps between steps, and what wakes it. */
import t from 'tap';
import { Pace } from '../../../src/durability/jobs/pace.js';
import { ManualClock } from '../../disk/manual-clock.js';
import { unused } from '../job-context.js';

/** A step of a megabyte, and the sleep behind it. */
function step(pace: Pace, rate: () => number | undefined, wanted = (): boolean => false): { asleep: boolean } {
  const made = { asleep: true };
  void pace.after(0, 1e6, wanted, rate).then(() => (made.asleep = false));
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
  const pace = new Pace({ clock, usage: { inFlight: 1, lastMs: 0 }, share: 0.01 });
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
