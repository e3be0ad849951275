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
  t.match(await schedule('--daily', '5'), 'give way when history takes more than 50% or less than 15% is free.');
  t.match(JSON.parse(await schedule('--min-free', 'none', '--rewrite-guard', 'off', '--json')), {
    daily: 5,
    budget: { max_history: '50%', min_free: 'none', rewrite_guard: false },
  });
  const refused = await pool.ostraka(['snapshot', 'schedule', pool.name, '--max-history', '20'], { mayFail: true });
  t.match(refused, { code: 2, stderr: /such as 20%/ });
  t.match(await run('status', pool.name), /budget +snapshots give way when history takes more than 50%\n/);
});

await t.test('a file for apply sets the budget once', async (t) => {
  const file = join(pool.root, 'ostraka.yaml');
  await writeFile(file, 'snapshots: { daily: 5, max-history: 1G }');
  t.match(await run('apply', pool.name, file), 'snapshots: set max-history 1GiB');
  t.notMatch(await run('apply', pool.name, file), 'max-history');
  t.match(await pool.status(), { snapshots: { budget: { max_history_bytes: 1024 * MiB, state: 'within' } } });
});

await t.test('a snapshot that gives way has an event and a line in the audit log', async (t) => {
  const [first] = JSON.parse(await run('snapshot', 'list', pool.name, '--json')) as { name: string }[];
  await rewrite();
  await writeFile(`${clockFile}.new`, String(DAY_SECONDS));
  await rename(`${clockFile}.new`, clockFile);
  await schedule('--max-history', '1M');
  t.notMatch(await run('snapshot', 'list', pool.name), first?.name);
  const events = (): Promise<string> => run('events', pool.name);
  await until('the alert is raised', async () => (await events()).includes('History is near its budget'));
  t.match(await events(), `deleted snapshot "${first?.name}" early, because history took more than its limit`);
  t.match(await run('audit', pool.name, '--admin'), /snapshot-give-way.*max-history/);
});
