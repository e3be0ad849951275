/** Provokes refusals in Chromium. Each stays in its dialog, beside its field, and leads to no shell. */
import { mkdir } from 'node:fs/promises';
import { createServer } from 'node:http';
import { join } from 'node:path';
import t from 'tap';
import { listen } from '../../base/net/rig.js';
import { TestPool } from '../../support/pool.js';
import { button, dialog, row, submit } from './files-page.js';
import { checkAccessibility, ConsoleRig, needsChromium, screenshots, visit } from './rig.js';

await t.test('errors in the console', needsChromium, async (t) => {
  const pool = await TestPool.create(t, { disks: 2 });
  await pool.mount();
  await mkdir(pool.at('photos'));
  await pool.ostraka(['group', 'create', pool.name, 'staff']);
  const page = await (await ConsoleRig.create(t, pool)).operator(t);
  const errorAt = async (label: string): Promise<string> => {
    const field = dialog(page).locator('.field', { has: page.getByLabel(label, { exact: true }) });
    return field.getByRole('alert').innerText();
  };

  await t.test('an option becomes the label of its field, and what was typed stays', async (t) => {
    await visit(page, '#/buckets');
    await button(page, 'Create a bucket').click();
    await submit(page, { Name: 'photos' }, 'Create');
    t.match(await errorAt('Name'), 'name it with "Existing directory (optional)".');
    await checkAccessibility(t, page, 'field-error');
    await screenshots(page, 'field-error');
    await submit(page, { 'Existing directory (optional)': `${pool.at('photos')} ` }, 'Create');
    await page.getByRole('heading', { name: 'photos', level: 1 }).waitFor();
  });

  await t.test('a command becomes a link, and the error of a confirmation stays in it', async (t) => {
    await pool.ostraka(['user', 'create', pool.name, 'ann', '--group', 'staff']);
    await visit(page, '#/access/groups/staff');
    await button(page, 'Delete the group').click();
    await submit(page, { 'Type staff to confirm': 'staff' }, 'Delete');
    t.match(await dialog(page).getByRole('alert').innerText(), 'First remove its members on the Groups page');
    await dialog(page).getByRole('link', { name: 'Groups page' }).click();
    await dialog(page).waitFor({ state: 'detached' });
  });

  await t.test('neither the validator nor OpenSSL speaks', async (t) => {
    await visit(page, '#/disks?schedule');
    await submit(page, { 'Days between scrubs': '9999' }, 'Save');
    t.match(await errorAt('Days between scrubs'), /^It must be at most \d+\.$/);
    const port = await listen(t, createServer());
    await visit(page, '#/targets');
    await button(page, 'Add a target').click();
    await submit(page, { Name: 'plain', Address: `https://127.0.0.1:${port}/` }, 'Add');
    await row(page, /plain.*Failing.*the server does not use TLS on this port/).waitFor();
  });

  await t.test('a directory inside a disk is no disk', async (t) => {
    const inside = join(pool.disks[0] ?? '', 'inner');
    await mkdir(inside);
    await visit(page, '#/disks?add');
    await submit(page, { 'Directory of the new disk': inside }, 'Add disk');
    t.match(await errorAt('Directory of the new disk'), 'which is a disk of the pool');
  });
});
