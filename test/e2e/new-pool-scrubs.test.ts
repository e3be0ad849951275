/** A new pool scrubs monthly, and a timer follows the same schedule. */
import t from 'tap';
import { TestPool } from '../support/pool.js';

t.test('"scrub --if-due" scrubs a closed pool when the setting says so', async (t) => {
  const pool = await TestPool.create(t, { disks: 1 });
  const scrubIfDue = () => pool.json(['scrub', pool.name, '--if-due']);
  await pool.ostraka(['settings', pool.name, 'rebuild-after=2h']);
  t.match(await pool.json(['settings', pool.name]), { 'scrub-interval': '30d' });
  t.same(await scrubIfDue(), { job: null }, 'a new pool has nothing to verify');

  await pool.ostraka(['settings', pool.name, 'scrub-interval=off']);
  t.same(await scrubIfDue(), { job: null });

  await pool.ostraka(['settings', pool.name, 'scrub-interval=7d']);
  t.match(await scrubIfDue(), { job: { state: 'done' } });
  t.same(await scrubIfDue(), { job: null }, 'the next is due in a week');
});
