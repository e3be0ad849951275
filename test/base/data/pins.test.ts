/** A blob stays pinned until its last reader has finished (I5). */
import t from 'tap';
import { setImmediate as tick } from 'node:timers/promises';
import { Pins } from '../../../src/base/data/pins.js';

t.test('idle waits for the last unpin, also for a pin that came later', async (t) => {
  const pins = new Pins();
  let idle = 0;
  pins.pin(7);
  pins.pin(7);
  for (let waiter = 0; waiter < 2; waiter++) void pins.idle(7).then(() => idle++);
  await pins.idle(8);
  pins.unpin(7);
  pins.unpin(7);
  pins.pin(7);
  await tick();
  t.same([idle, pins.has(7), pins.size], [0, true, 1]);
  pins.unpin(7);
  await tick();
  t.same([idle, pins.has(7), pins.size], [2, false, 0]);
});
