/** Repeating timers never overlap their rounds, and end when cancelled. */
import t from 'tap';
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
