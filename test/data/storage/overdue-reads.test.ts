/** Tests that a read from a hung disk is hedged although other reads have used up the share of hedges. */
import t from 'tap';
import { SlowDisks, READ_HEDGE_MS_MIN, READ_HEDGE_ALWAYS_MS } from '../../../src/data/storage/disks/slow-disks.js';
import { ManualClock } from '../disk/manual-clock.js';

t.test('overdue reads bypass the disk, and make it suspect', async (t) => {
  const clock = new ManualClock();
  const slow = new SlowDisks({ clock, m: 2, report: () => undefined });
  t.teardown(() => slow.close());
  const reads = Array.from({ length: 20 }, () => slow.begin(() => false));
  const cancels = reads.map((read) => read.hedging(() => undefined));
  await clock.advance(10 * READ_HEDGE_MS_MIN);
  const overdue = reads.filter(({ hedged }) => !hedged);
  t.equal(overdue.length, 4, 'the share is used up');
  await clock.advance(READ_HEDGE_ALWAYS_MS);
  t.ok(overdue.every(({ hedged }) => hedged));
  for (const cancel of cancels) cancel();
  for (const read of overdue) read.ended([3], new Map([[3, () => Promise.resolve()]]));
  t.ok(slow.isSlow(3));
});
