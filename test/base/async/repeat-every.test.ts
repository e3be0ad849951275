/** Repeating timers never overlap their rounds, end when cancelled, and back off after failures. */
import t from 'tap';
import { repeatEvery, Repeater } from '../../../src/base/async/repeat-every.js';
import { OperatingError } from '../../../src/base/errors.js';
import { ManualClock } from '../../disk/manual-clock.js';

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

t.test('the pause doubles after each failure, which is logged once, and a success resets it', async (t) => {
  const clock = new ManualClock();
  const starts: number[] = [];
  const lines: string[] = [];
  const round = async (): Promise<void> => {
    if (starts.push(clock.monotonicMs()) <= 2) throw new OperatingError('EIO', 'broken');
  };
  const repeater = new Repeater({ clock, log: (_level, message) => lines.push(message), what: 'work', intervalMs: 100, round });
  repeater.start();
  await clock.advance(400);
  t.equal(repeater.failure?.code, 'EIO');
  await clock.advance(450);
  await repeater.stop();
  await clock.advance(1000);
  t.same(starts, [100, 300, 700, 800]);
  t.same(lines, ['work stopped: broken']);
  t.equal(repeater.failure, undefined);
});
