/** A new pool scrubs monthly, until its operator says otherwise. */
import t from 'tap';
import { join } from 'node:path';
import { TestPool } from '../support/pool.js';

async function intervalOf(pool: TestPool): Promise<unknown> {
  const settings = (await pool.json(['settings', pool.name])) as Record<string, unknown>;
  return settings['scrub-interval'];
}

/** Resolves with the warnings. */
async function install(pool: TestPool, ...flags: string[]): Promise<string> {
  const units = join(pool.root, 'units');
  const { stderr } = await pool.ostraka(['systemd', 'install', pool.name, '--serve', '--unit-dir', units, ...flags]);
  return stderr;
}

t.test('the interval is monthly, and only "--scrub off" ends it', async (t) => {
  const pool = await TestPool.create(t, { disks: 1 });
  t.equal(await intervalOf(pool), '30d');
  await pool.ostraka(['settings', pool.name, 'rebuild-after=2h']);
  await install(pool, '--scrub', 'daemon');
  await install(pool);
  t.equal(await intervalOf(pool), '30d');
  t.match(await install(pool, '--scrub', 'off'), 'scrub-interval is now off');
  t.equal(await intervalOf(pool), 'off');
});

t.test('"--scrub off" reaches a pool that was never opened, and spares an interval that was set', async (t) => {
  const pool = await TestPool.create(t, { disks: 1 });
  await install(pool, '--scrub', 'off');
  t.equal(await intervalOf(pool), 'off');

  const other = await TestPool.create(t, { disks: 1 });
  await other.mount();
  await other.ostraka(['settings', other.name, 'scrub-interval=30d']);
  t.match(await install(other, '--scrub', 'off'), 'scrub-interval=30d still starts scrubs');
  t.equal(await intervalOf(other), '30d');
});
