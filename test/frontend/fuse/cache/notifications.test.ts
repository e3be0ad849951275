/** Tests that all notifications are sent to the kernel, a few at a time. */
import t from 'tap';
import { Buffer } from 'node:buffer';
import { IN_FLIGHT_MAX, Notifications } from '../../../../src/frontend/fuse/cache/notifications.js';

const EINVAL = 22;
const ENOENT = 2;

t.test('few at a time, and all of them', async (t) => {
  const taken: ((errno: number) => void)[] = [];
  const notifications = new Notifications(() => new Promise((resolve) => taken.push(resolve)));
  const next = notifications.next();
  const count = 3 * IN_FLIGHT_MAX;
  const sent = Promise.all(Array.from({ length: count }, () => notifications.send(Buffer.alloc(16))));
  await next;
  const idle = notifications.idle();
  t.equal(taken.length, IN_FLIGHT_MAX);
  for (let i = 0; i < count; i++) {
    taken[i]?.(i === 0 ? EINVAL : ENOENT);
    await new Promise(setImmediate);
    t.ok(taken.length <= i + 1 + IN_FLIGHT_MAX);
  }
  await sent;
  await idle;
  t.equal(taken.length, count);
  t.equal(notifications.errors, 1, 'the kernel may have forgotten it');
  await notifications.idle();
});
