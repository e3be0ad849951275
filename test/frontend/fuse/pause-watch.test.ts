/** Tests when a mount without a block device counts as paused. */
import t from 'tap';
import { PauseWatch } from '../../../src/frontend/fuse/sync/pause-watch.js';

t.test('a pause is reported once, when nothing arrives and nothing is in flight', async (t) => {
  const timers: (() => void)[] = [];
  const after = (_delayMs: number, action: () => void): (() => void) => {
    timers.push(action);
    return () => undefined;
  };
  const passTime = (): void => timers.shift()?.();
  let isBusy = false;
  let pauses = 0;
  const watch = new PauseWatch(
    { after },
    () => isBusy,
    () => pauses++,
  );

  watch.requestsArrived();
  watch.requestsArrived();
  passTime();
  t.equal(pauses, 0, 'requests follow each other');
  isBusy = true;
  passTime();
  t.equal(pauses, 0, 'one is in flight');
  isBusy = false;
  passTime();
  t.equal(pauses, 1);
  t.same(timers, [], 'an idle mount has no timer');
});
