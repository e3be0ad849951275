/** The mutex serves callers in order, survives failures and bounds its queue. */
import t from 'tap';
import { setImmediate as tick } from 'node:timers/promises';
import { Mutex } from '../../../src/base/async/mutex.js';
import { OperatingError } from '../../../src/base/errors.js';

t.test('actions run one at a time and in order, also after one failed', async (t) => {
  const mutex = new Mutex();
  const events: string[] = [];
  const action = (name: string) => async (): Promise<void> => {
    events.push(`${name} begins`);
    await tick();
    events.push(`${name} ends`);
    if (name === 'a') throw new OperatingError('EIO', 'a failed');
  };
  const failed = t.rejects(mutex.enqueue(action('a')), { code: 'EIO' });
  t.same(events, [], 'enqueue returns before the action starts');
  void mutex.run(action('b'));
  void mutex.enqueue(action('c'));
  await mutex.idle();
  t.same(events, ['a begins', 'a ends', 'b begins', 'b ends', 'c begins', 'c ends']);
  await failed;
  t.equal(
    mutex.run(() => 7),
    7,
    'run needs no promise when the lock is free',
  );
});

t.test('a full queue refuses new callers, but not one that asks to go first', async (t) => {
  const mutex = new Mutex(2);
  const order: string[] = [];
  t.equal(mutex.lock(), undefined);
  for (const name of ['a', 'b']) void mutex.run(() => order.push(name));
  await t.rejects(
    mutex.enqueue(() => order.push('refused')),
    { code: 'EAGAIN' },
  );
  const first = mutex.lock(true);
  mutex.unlock();
  await first;
  order.push('first');
  mutex.unlock();
  await tick();
  t.same(order, ['first', 'a', 'b']);
});
