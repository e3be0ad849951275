/** Lets a real pool grow and fill up, and follows the overview's entry for that. */
import { randomBytes } from 'node:crypto';
import { appendFile, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import type { EventState } from '../../../src/admin/monitoring/events/event-store.js';
import { must } from '../../../src/base/assert.js';
import { ignoreCodes } from '../../../src/base/expected-errors.js';
import { DAY_MS, MiB } from '../../../src/base/limits.js';
import { TestPool, until } from '../../support/pool.js';
import { checkAccessibility, ConsoleRig, needsChromium, screenshots } from './rig.js';

const DISK_BYTES = 128 * MiB;
const GROWTH_DAYS = 30;

/** Gives a closed pool the history of a month in which it has grown by a tenth of its free space each day. */
async function pretendGrowth(pool: TestPool, usedBytes: number, freeBytes: number): Promise<void> {
  const folder = must(pool.env.OSTRAKA_STATE_DIR, 'it is set');
  const paths = await readdir(folder, { recursive: true });
  const path = join(
    folder,
    must(
      paths.find((each) => each.endsWith('.events/state.json')),
      'the event history',
    ),
  );
  const state = JSON.parse(await readFile(path, 'utf8')) as EventState;
  const today = Math.floor(Date.now() / DAY_MS);
  state.use['space-filling'] = Array.from({ length: GROWTH_DAYS + 1 }, (_, at) => {
    const daysAgo = GROWTH_DAYS - at;
    return { day: today - daysAgo, bytes: usedBytes - Math.round((daysAgo * freeBytes) / 10) };
  });
  await writeFile(path, JSON.stringify(state));
}

async function fill(pool: TestPool): Promise<void> {
  for (let bytes = 0; bytes < 3 * DISK_BYTES; bytes += 4 * MiB) {
    const appending = appendFile(pool.at('film'), randomBytes(4 * MiB)).then(() => true);
    const hasFitted = await appending.catch(ignoreCodes('ENOSPC'));
    if (hasFitted === undefined) return;
  }
}

t.test('the overview explains a pool that fills up', needsChromium, async (t) => {
  const pool = await TestPool.create(t, { disks: 3, loopBytes: DISK_BYTES, initArguments: ['--code', '2+1'] });
  await pool.mount();
  const { usable_bytes: usableBytes, free_bytes: freeBytes } = await pool.status();
  await pool.unmount();
  await pretendGrowth(pool, usableBytes - freeBytes, freeBytes);
  await pool.mount();
  const rig = await ConsoleRig.create(t, pool);
  const page = await rig.operator(t);
  const entry = (name: string) =>
    page.locator('section.card').filter({ has: page.getByRole('heading', { name, exact: true }) });

  await page.getByRole('heading', { name: 'The pool is healthy, but it will soon be full.' }).waitFor();
  t.match(await entry('The pool is filling up').textContent(), /will be full in about \d+ days/);
  await until('the alert is recorded', async () => {
    const { stdout } = await pool.ostraka(['events', pool.name, '--json']);
    return stdout.includes('"space-filling"');
  });

  await writeFile(pool.at('old'), randomBytes(32 * MiB));
  await pool.ostraka(['snapshot', 'create', pool.name, 'before']);
  await rm(pool.at('old'));
  await fill(pool);
  const full = entry('The pool is full');
  await full.getByText(/^3\d\.\d MiB$/).waitFor();
  t.match(await full.textContent(), /Present files\d+.*MiBSnapshots and older versions3\d\.\d MiB/);
  t.match(await full.textContent(), 'Remove one folder from all snapshots');
  t.equal(await full.getByRole('link', { name: 'See the space by folder' }).getAttribute('href'), '#/space');
  await checkAccessibility(t, page, 'overview-full');
  await screenshots(page, 'overview-full');

  await full.getByRole('link', { name: 'Delete old snapshots' }).click();
  await page.getByRole('heading', { name: 'Snapshots', level: 1 }).waitFor();
  await page.goBack();
  await full.waitFor();
  await pool.ostraka(['snapshot', 'delete', pool.name, 'before']);
  await full.waitFor({ state: 'detached' });
  t.pass('the pool is no longer shown as full');
});
