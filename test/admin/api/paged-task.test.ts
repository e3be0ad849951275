/** Tests that a paged task stays one page ahead of its reader, and how it ends. */
import t from 'tap';
import { systemClock } from '../../../src/base/async/clock.js';
import { OperatingError } from '../../../src/base/errors.js';
import { PagedTask } from '../../../src/admin/api/paged-task.js';
import { CONTROL_LINE_BYTES_MAX } from '../../../src/admin/limits.js';

const ITEMS = 5000;
const itemOf = (number: number): string => `${number}${'漢'.repeat(200)}`;

function counting(failure?: OperatingError): PagedTask<string, number> {
  return new PagedTask<string, number>(systemClock, 0, async (task) => {
    while (task.state < ITEMS) {
      task.add(itemOf(task.state));
      task.state++;
      await task.pace();
    }
    if (failure !== undefined) throw failure;
  });
}

t.test('the work waits for its reader, and every page fits into a line', async (t) => {
  const task = counting();
  await systemClock.yield();
  t.ok(task.state < ITEMS / 10, `${task.state} items without a reader`);
  const found: string[] = [];
  let longest = 0;
  for (let done = false; !done;) {
    const page = await task.page();
    found.push(...page.items);
    longest = Math.max(longest, Buffer.byteLength(JSON.stringify(page)));
    done = page.done;
  }
  t.ok(longest < CONTROL_LINE_BYTES_MAX / 2);
  t.ok(found.length === ITEMS && found.every((item, number) => item === itemOf(number)));
});

t.test('a failure comes after all earlier results', async (t) => {
  const task = counting(new OperatingError('EIO', 'damaged'));
  let count = 0;
  const read = async (): Promise<void> => {
    for (let page = await task.page(); !page.done; page = await task.page()) count += page.items.length;
  };
  await t.rejects(read(), { code: 'EIO' });
  t.equal(count, ITEMS);
});

t.test('cancelling ends work that waits', async (t) => {
  const task = counting();
  await systemClock.yield();
  task.cancel(new OperatingError('ECANCELED', 'ended'));
  await task.ended;
  t.ok((await task.page()).done === false && task.state < ITEMS);
  await t.rejects(task.page(), { code: 'ECANCELED' });
});
