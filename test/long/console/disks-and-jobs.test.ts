/**
 * Uses every action of the console's page of disks and jobs on a real pool, and the parts of the shell that need
 * waiting.
 */
import { randomBytes } from 'node:crypto';
import { mkdir, readFile, rename, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Page } from 'playwright-core';
import t, { type Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import type { StatusReport } from '../../../src/admin/monitoring/api/status-report.js';
import { checkAccessibility, ConsoleRig, needsChromium, screenshots, visit } from '../../e2e/console/rig.js';
import { TestPool } from '../../support/pool.js';

const click = (page: Page, name: string) => page.getByRole('button', { name, exact: true }).click();
const row = (page: Page, disk: number) => page.getByRole('row', { name: `Disk ${disk} ` });
const job = (page: Page, name: string) =>
  page.getByRole('listitem').filter({ has: page.getByRole('heading', { name }) });
const statusOf = async (pool: TestPool) => (await pool.json(['status', pool.name])) as StatusReport;

async function review(t: Test, page: Page, name: string): Promise<void> {
  await checkAccessibility(t, page, name);
  await screenshots(page, name);
}

async function choose(page: Page, disk: number, item: string): Promise<void> {
  await click(page, `Actions for disk ${disk}`);
  await click(page, item);
}

async function controlsScrub(t: Test, pool: TestPool, page: Page): Promise<void> {
  const state = async () => (await statusOf(pool)).jobs.find(({ kind }) => kind === 'scrub')?.state;
  await pool.ostraka(['scrub', pool.name, '--rate', '1M']);
  await job(page, 'Scrub')
    .getByText(/\d (s|min) left/)
    .waitFor();
  await review(t, page, 'disks-scrubbing');
  await click(page, 'Pause scrub');
  await page.getByRole('button', { name: 'Resume scrub' }).waitFor();
  t.equal(await state(), 'paused');
  await click(page, 'Resume scrub');
  await page.getByRole('button', { name: 'Pause scrub' }).waitFor();
  await click(page, 'Cancel scrub');
  await page.keyboard.press('Escape');
  t.equal(await state(), 'running', 'nothing happens without a confirmation');
  await click(page, 'Cancel scrub');
  await click(page, 'Stop the scrub');
  await job(page, 'Scrub').getByText('Cancelled', { exact: true }).waitFor();
  await click(page, 'Start scrub');
  await page.getByText('found no damaged record').waitFor();
  t.equal(await state(), 'done');
}

async function deduplicates(t: Test, pool: TestPool, page: Page): Promise<void> {
  await writeFile(pool.at('copy'), await readFile(pool.at('file0')));
  await click(page, 'Start dedup');
  await job(page, 'Dedup').getByText('freed 4.0 MiB').waitFor();
  for (const setting of ['on', 'off']) {
    await page.getByLabel('Deduplicate new data').click();
    await page.getByText(`Automatic dedup is ${setting}.`).waitFor();
    t.equal((await statusOf(pool)).dedup?.enabled, setting === 'on');
    await page.getByRole('checkbox', { checked: setting === 'on' }).waitFor();
  }
  await review(t, page, 'disks-deduplicated');
  await visit(page, '#/overview');
  await page.getByText('Shared data saves 4.0 MiB').waitFor();
  await review(t, page, 'overview-deduplicated');
  await visit(page, '#/disks');
}

async function addsAndRemoves(t: Test, pool: TestPool, page: Page): Promise<void> {
  const directory = join(pool.root, 'added');
  await mkdir(directory);
  await click(page, 'Add a disk');
  await page.getByLabel('Directory').fill('added');
  await click(page, 'Add disk');
  await page.getByText('must be an absolute path').waitFor();
  await review(t, page, 'add-disk');
  await page.getByLabel('Directory').fill(`${directory}/`);
  await click(page, 'Add disk');
  await row(page, 7).waitFor();
  t.equal((await pool.status()).disks.at(-1)?.path, directory);
  await click(page, 'Start rebalance');
  await job(page, 'Rebalance').getByText('Done', { exact: true }).waitFor();

  await choose(page, 1, 'Remove…');
  await click(page, 'Remove disk');
  await page.getByRole('alert').getByText('is in use').waitFor();
  await click(page, 'Cancel');
  await choose(page, 2, 'Drain…');
  await click(page, 'Drain disk');
  await choose(page, 2, 'Cancel the drain');
  await row(page, 2).getByText('Online').waitFor();
  await choose(page, 1, 'Drain…');
  await click(page, 'Drain disk');
  await row(page, 1).getByText('Draining').waitFor();
  await job(page, 'Drain').getByText('Done', { exact: true }).waitFor();
  await choose(page, 1, 'Remove…');
  await click(page, 'Remove disk');
  await row(page, 1).waitFor({ state: 'detached' });
  t.same(
    (await pool.status()).disks.map(({ number }) => number),
    [2, 3, 4, 5, 6, 7],
  );
}

async function takesOffline(t: Test, pool: TestPool, page: Page): Promise<void> {
  await page.getByRole('button', { name: 'Actions for disk 3' }).focus();
  for (const key of ['Enter', 'ArrowDown', 'ArrowDown', 'ArrowDown', 'Enter']) await page.keyboard.press(key);
  await click(page, 'Take offline');
  await row(page, 3).getByText('Taken offline', { exact: true }).waitFor();
  t.equal((await pool.status()).health, 'degraded');
  await page.getByRole('link', { name: 'Disk 3' }).click();
  await page.getByRole('dialog', { name: 'Disk 3' }).waitFor();
  await review(t, page, 'disk-details');
  await page.keyboard.press('Escape');
  await choose(page, 3, 'Bring online');
  await page.getByRole('link', { name: 'Health: Healthy' }).waitFor();
}

/** The page's timers run on a false clock, so that the test need not wait to see that nothing is sent. */
async function pausesWhenHidden(t: Test, rig: ConsoleRig): Promise<void> {
  const page = await rig.newPage(t);
  await page.clock.install();
  await page.goto(await rig.link());
  await page.getByRole('heading', { name: 'The pool is healthy.' }).waitFor();
  await page.evaluate(`{
    const send = fetch;
    window.sent = 0;
    window.fetch = (...request) => (sent++, send(...request));
    Object.defineProperty(document, 'hidden', { value: true, configurable: true });
  }`);
  await page.clock.runFor(60_000);
  t.equal(await page.evaluate('sent'), 0);
  await page.evaluate(`delete document.hidden, document.dispatchEvent(new Event('visibilitychange'))`);
  t.ok(await page.evaluate('sent > 0'), 'polling resumes');
}

t.test('disks and jobs in the console', needsChromium, async (t) => {
  const pool = await TestPool.create(t);
  await pool.mount();
  for (let i = 0; i < 16; i++) await writeFile(pool.at(`file${i}`), randomBytes(4 * 1024 * 1024));
  await pool.ostraka(['sync', pool.name]);
  const rig = await ConsoleRig.create(t, pool);
  const page = await rig.operator(t);
  await visit(page, '#/disks');

  await t.test('a scrub shows its time left, and can be paused, resumed and cancelled', (t) =>
    controlsScrub(t, pool, page),
  );
  await t.test('dedup is started and switched on, and the overview shows the saving', (t) =>
    deduplicates(t, pool, page),
  );
  await t.test('a disk is added, and another is drained and removed', (t) => addsAndRemoves(t, pool, page));
  await t.test('a disk is taken offline with the keyboard, and brought back', (t) => takesOffline(t, pool, page));
  await t.test('a hidden tab sends no requests', (t) => pausesWhenHidden(t, rig));

  await t.test('the chosen theme survives a reload', async (t) => {
    await click(page, 'Theme: system. Switch to light');
    await click(page, 'Theme: light. Switch to dark');
    await page.reload();
    await click(page, 'Theme: dark. Switch to system');
    t.equal(await page.evaluate('getComputedStyle(document.documentElement).colorScheme'), 'light dark');
  });

  await t.test('the overview and the events tell of two lost disks', async (t) => {
    await visit(page, '#/overview');
    for (const i of [3, 4]) await rename(must(pool.disks[i], 'the pool had six disks'), join(pool.root, `away${i}`));
    await page.getByText('None left').waitFor();
    await review(t, page, 'overview-no-redundancy');
    await page.getByRole('link', { name: 'All events' }).click();
    await click(page, 'Warnings and critical');
    await page
      .getByRole('listitem')
      .filter({ hasText: /disk 4 .*offline/i })
      .first()
      .waitFor();
    await click(page, 'All');
    await review(t, page, 'events');
  });
});
