/** Sets the budget of a mounted pool's schedule with the commands, and follows a snapshot that gives way to it. */
import { randomBytes } from 'node:crypto';
import { rename, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { DAY_SECONDS, MiB } from '../../../src/base/limits.js';
import { TestPool, until } from '../../support/pool.js';

const pool = await TestPool.create(t, { disks: 3 });
const clockFile = join(pool.root, 'clock');
await writeFile(clockFile, '0');
pool.env.SHIFTED_CLOCK_FILE = clockFile;
pool.env.NODE_OPTIONS = `--import=${new URL('../../long/s3/shifted-clock.js', import.meta.url).href}`;
await pool.mount();
const run = async (...words: string[]): Promise<string> => (await pool.ostraka(words)).stdout;
const schedule = (...options: string[]): Promise<string> => run('snapshot', 'schedule', pool.name, ...options);
const rewrite = (): Promise<void> => writeFile(pool.at('file'), randomBytes(2 * MiB), { flush: true });

await t.test('the options change only what they name', async (t) => {
  await rewrite();
  t.match(
    await schedule('--daily', '5'),
    'older than 14 days give way when history takes more than is free or less than 15%',
  );
  t.match(JSON.parse(await schedule('--min-free', 'none', '--keep-days', '1', '--json')), {
    daily: 5,
    budget: { max_history: 'auto', min_free: 'none', keep_days: 1 },
  });
  const refused = await pool.ostraka(['snapshot', 'schedule', pool.name, '--max-history', '20'], { mayFail: true });
  t.match(refused, { code: 2, stderr: /such as 20%/ });
  t.match(await run('status', pool.name), /budget +old snapshots give way when history takes more than is free\n/);
});

await t.test('a file for apply sets the budget once', async (t) => {
  const file = join(pool.root, 'ostraka.yaml');
  await writeFile(file, 'snapshots: { daily: 5, max-history: 1G, rewrite-guard: true }');
  t.match(await run('apply', pool.name, file), 'snapshots: set max-history 1GiB');
  t.notMatch(await run('apply', pool.name, file), 'max-history');
  t.match(await pool.status(), { snapshots: { budget: { max_history_bytes: 1024 * MiB, state: 'within' } } });
});

let days = 0;

async function nextDay(): Promise<void> {
  days++;
  await writeFile(`${clockFile}.new`, String(days * (DAY_SECONDS + 60)));
  await rename(`${clockFile}.new`, clockFile);
  await rewrite();
  // A change runs a round at once.
  await schedule('--daily', '9');
}

await t.test('an alert names a snapshot a day before it gives way', async (t) => {
  const [first] = JSON.parse(await run('snapshot', 'list', pool.name, '--json')) as { name: string }[];
  for (let day = 0; day < 3; day++) await nextDay();
  await schedule('--max-history', '5M');
  const events = (): Promise<string> => run('events', pool.name);
  await until('the alert is raised', async () => (await events()).includes('will delete 1 old snapshot'));
  t.match(await pool.status(), { snapshots: { budget: { state: 'near', giving_way: { names: [first?.name] } } } });
  t.match(await events(), new RegExp(`warning.*UTC: ${first?.name}`));
  await nextDay();
  t.notMatch(await run('snapshot', 'list', pool.name), first?.name);
  t.match(await events(), `deleted snapshot "${first?.name}" early`);
  t.match(await run('audit', pool.name, '--admin'), /snapshot-give-way/);
});

await t.test('a lower count says how many snapshots it deletes, in a dry run too', async (t) => {
  const file = join(pool.root, 'ostraka.yaml');
  await writeFile(file, 'snapshots: { daily: 3 }');
  t.match(await run('apply', pool.name, file, '--dry-run'), 'keep 3 daily, and delete 1 snapshot for good');
  t.match(await schedule('--daily', '2', '--dry-run'), 'That would delete 2 snapshots for good');
  t.match(await schedule('--daily', '2'), 'That deletes 2 snapshots for good');
  t.match(await pool.status(), { snapshots: { count: 2 } });
});
