import t from 'tap';
import { limitWait, systemClock, type Clock } from '../../../src/base/async/clock.js';
import { ConditionVariable, within } from '../../../src/base/async/waiting.js';
import { OperatingError } from '../../../src/base/errors.js';

t.test('a condition wakes all who wait, and nobody who comes later', async (t) => {
  const condition = new ConditionVariable();
  const woken: string[] = [];
  for (const name of ['first', 'second']) void condition.wait().then(() => woken.push(name));
  condition.notify();
  void condition.wait().then(() => woken.push('late'));
  await systemClock.yield();
  t.same(woken, ['first', 'second']);
});

t.test('a limited wait ends with the work or with its timer', async (t) => {
  const timers = new Set<() => void>();
  const after: Clock['after'] = (_, action) => {
    timers.add(action);
    return () => void timers.delete(action);
  };
  const clock = { ...systemClock, monotonicMs: () => 0, after };
  t.equal(await within(clock, 1, Promise.resolve(7)), 7);
  await t.rejects(within(clock, 1, Promise.reject(new OperatingError('EIO', 'failed')), limitWait), { code: 'EIO' });
  await systemClock.yield();
  t.equal(timers.size, 0, 'no timer is left');
  const late = within(clock, 1, Promise.withResolvers<number>().promise);
  for (const fire of timers) fire();
  t.equal(await late, undefined);
});
