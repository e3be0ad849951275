/** Descends into the chart of the space, finds a deleted file, and gets its versions back, in Chromium. */
import { randomBytes } from 'node:crypto';
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import t from 'tap';
import { lacking } from '../../support/place.js';
import { TestPool } from '../../support/pool.js';
import { button, choose, dialog, download } from './files-page.js';
import { checkAccessibility, ConsoleRig, needsChromium, screenshots, visit } from './rig.js';

const MARKUP = '<img src=x> 100%';

t.test('the history of a pool', { skip: needsChromium.skip || (await lacking()) }, async (t) => {
  const pool = await TestPool.create(t, { disks: 2 });
  await pool.mount();
  await mkdir(pool.at('downloads', MARKUP), { recursive: true });
  await mkdir(pool.at('letters'));
  for (const day of ['monday', 'tuesday']) {
    await writeFile(pool.at('downloads', MARKUP, 'film'), randomBytes(1 << 20));
    for (const name of ['notes.txt', 'Will.txt']) await writeFile(pool.at('letters', name), day);
    await pool.ostraka(['snapshot', 'create', pool.name, day]);
  }
  await writeFile(pool.at('downloads', MARKUP, 'film'), randomBytes(1 << 20));
  await rm(pool.at('letters', 'Will.txt'));
  const page = await (await ConsoleRig.create(t, pool)).operator(t);
  const rowsOf = (name: string) => page.getByRole('table', { name }).locator('tbody tr');

  await t.test('the chart leads to the folder that takes the space', async (t) => {
    await page.getByRole('link', { name: 'Space', exact: true }).click();
    await page.getByRole('link', { name: 'downloads' }).waitFor();
    t.match(await rowsOf('Space').allInnerTexts(), [/downloads\s+1\.0 MiB\s+2\.0 MiB/, /letters\s+7 B\s+19 B/]);
    const widthOf = async (part: string) => (await page.locator(`.space-bar ${part}`).first().boundingBox())?.width;
    t.equal(Math.round(Number(await widthOf('.space-history')) / Number(await widthOf('.space-live'))), 2);
    await checkAccessibility(t, page, 'space');
    await screenshots(page, 'space');
    for (const name of ['downloads', MARKUP]) await page.getByRole('link', { name }).click();
    await rowsOf('Space').getByText('film').waitFor();
    await page.getByRole('navigation', { name: 'Folder' }).getByRole('link').first().click();
    await page.getByRole('link', { name: 'letters' }).click();
    await rowsOf('Space').getByText('Deleted').waitFor();
  });

  await t.test('a present file has its history in its dialog', async (t) => {
    await visit(page, '#/files/letters');
    await choose(page, 'notes.txt', 'History');
    await rowsOf('History').getByText('Current').waitFor();
    t.match(await rowsOf('History').allInnerTexts(), [/Current\s+tuesday/, /monday/]);
    t.equal(String(await download(page, rowsOf('History').last().getByLabel('Download this version'))), 'monday');
    await page.keyboard.press('Escape');
  });

  await t.test('the search finds a deleted file, and its older version comes back', async (t) => {
    await visit(page, '#/files');
    await button(page, 'Search').click();
    await page.getByLabel('Part of the name').fill('will');
    await button(dialog(page), 'Search').click();
    await rowsOf('Found files').getByText('Deleted').waitFor();
    await checkAccessibility(t, page, 'search');
    await button(page, '/letters/Will.txt').click();
    await rowsOf('History').getByText('monday').waitFor();
    await checkAccessibility(t, page, 'history');
    await screenshots(page, 'history');
    await button(rowsOf('History').last(), 'Restore').click();
    await button(dialog(page), 'Restore').click();
    await rowsOf('History').getByText('Current').waitFor();
    t.equal(await readFile(pool.at('letters', 'Will.txt'), 'utf8'), 'monday');
    await page.keyboard.press('Escape');
  });

  await t.test('a copy replaces nothing, and a restore in place names the way back', async (t) => {
    await visit(page, '#/files/letters');
    await choose(page, 'notes.txt', 'History');
    await button(rowsOf('History').last(), 'Restore').click();
    await page.getByLabel('Restore to').selectOption('copy');
    await page.getByLabel('Name of the copy').fill('notes.txt');
    await button(dialog(page).last(), 'Restore').last().click();
    await page.getByText('neither replaces nor merges').waitFor();
    t.equal(await readFile(pool.at('letters', 'notes.txt'), 'utf8'), 'tuesday');
    await page.getByLabel('Restore to').selectOption('place');
    await button(dialog(page).last(), 'Restore').last().click();
    await page.getByText(/It replaced 1 file\. For 14 days, the snapshot "before-restore-/).waitFor();
    await page.keyboard.press('Escape');
    await button(page, 'Undo').click();
    await button(dialog(page), 'Undo').click();
    await page
      .getByRole('region', { name: /^Undo of/ })
      .getByText('It was restored.')
      .waitFor();
    t.equal(await readFile(pool.at('letters', 'notes.txt'), 'utf8'), 'tuesday');
  });

  await t.test('a snapshot says what was purged from it', async (t) => {
    await visit(page, '#/space/downloads');
    await choose(page, MARKUP, 'Purge from snapshots');
    await dialog(page).getByText('frees 2.0 MiB').waitFor();
    await page.getByLabel('Type purge to confirm').fill('purge');
    await button(dialog(page), 'Purge').click();
    await page.getByText('The purge has begun.').waitFor();
    await visit(page, '#/snapshots');
    await rowsOf('Snapshots').last().getByText('1 path purged').waitFor();
    await page.getByRole('link', { name: 'monday', exact: true }).click();
    t.match(await page.getByText('was purged from this snapshot').innerText(), `/downloads/${MARKUP} was purged`);
  });
});
