/** Repeating timers never overlap their rounds, and end when cancelled. */
import t from 'tap';
import { alignedPause, commonClock, repeatingPause, systemClock } from '../../../src/base/async/clock.js';
import { repeatEvery } from '../../../src/base/async/repeat-every.js';
import { ManualClock } from '../../data/disk/manual-clock.js';

t.test('a pause begins when the round has ended, and none follows a cancel during a round', async (t) => {
  const clock = new ManualClock();
  const starts: number[] = [];
  const cancel = repeatEvery(clock, 100, () => {
    starts.push(clock.monotonicMs());
    return clock.sleep(250);
  });
  await clock.advance(900);
  cancel();
  await clock.advance(2000);
  t.same(starts, [100, 450, 800]);
});

t.test('timers come to fire together, and no pause loses more than a tenth', async (t) => {
  for (const startMs of [1, 420, 997]) {
    let nowMs = startMs;
    for (let round = 0; round < 11; round++) {
      const pauseMs = alignedPause(nowMs, 1000);
      t.ok(pauseMs >= 900);
      nowMs += pauseMs;
    }
    t.equal(nowMs % 1000, 0);
  }
  t.equal(alignedPause(420, 400), 400);
});

t.test("the machine's time aligns only the machine's timers", async (t) => {
  t.capture(performance, 'now', () => 997);
  t.equal(repeatingPause(systemClock, 1000), 1003);
  t.equal(repeatingPause(commonClock(), 1000), 1003);
  const simulated = { ...systemClock, after: () => () => undefined };
  t.equal(repeatingPause(simulated, 1000), 1000);
});
