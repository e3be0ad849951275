/** Renames, moves and downloads folders, uses snapshots, and meets failing backups, in Chromium. */
import { randomBytes } from 'node:crypto';
import { mkdir, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { unzipSync } from 'fflate';
import t from 'tap';
import { MiB } from '../../../src/base/limits.js';
import { lacksSshd, TestSshd } from '../../copies/backup/ssh/sshd.js';
import { button, choose, dialog, download, entry } from '../../e2e/console/files-page.js';
import { checkAccessibility, ConsoleRig, needsChromium, screenshots, visit } from '../../e2e/console/rig.js';
import { TestPool } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { S3Pool } from '../../support/s3-pool.js';

await t.test('everyday work', { ...needsChromium, timeout: 600_000 }, async (t) => {
  const pool = await TestPool.create(t, { disks: 3 });
  const vault = await TestPool.create(t, { disks: 3 });
  if (lacksSshd === false) (await TestSshd.start(t, vault.env)).admit(pool.env);
  await pool.mount();
  for (const folder of ['inbox', 'archive/2031']) await mkdir(pool.at(folder), { recursive: true });
  await writeFile(pool.at('inbox/<b>.txt'), 'letter');
  const page = await (await ConsoleRig.create(t, pool)).operator(t);
  const fill = async (fields: Record<string, string>): Promise<void> => {
    for (const [label, value] of Object.entries(fields)) {
      await dialog(page).getByLabel(label, { exact: true }).fill(value);
    }
  };

  await t.test('a folder is renamed, moved and downloaded', async (t) => {
    await visit(page, '#/files');
    await choose(page, 'inbox', 'Rename');
    await fill({ 'New name': 'archive' });
    await button(dialog(page), 'Rename').click();
    await dialog(page).getByText('/archive exists already.').waitFor();
    await fill({ 'New name': 'letters' });
    await button(dialog(page), 'Rename').click();
    await choose(page, 'letters', 'Move');
    await button(dialog(page), 'archive').click();
    await button(dialog(page), '2031').waitFor();
    await checkAccessibility(t, page, 'move');
    await screenshots(page, 'move');
    await button(dialog(page), 'Move here').click();
    await entry(page, 'letters').waitFor({ state: 'detached' });
    await button(page, 'Actions for archive').click();
    const members = unzipSync(await download(page, button(page, 'Download as ZIP')));
    t.same(Object.keys(members), ['2031/', 'letters/', 'letters/<b>.txt']);
  });

  await t.test('a snapshot is taken, browsed, restored and deleted', async (t) => {
    await visit(page, '#/snapshots');
    await button(page, 'Take a snapshot').click();
    await fill({ Name: 'monday' });
    await button(page, 'Take it').click();
    await page.getByRole('link', { name: 'Browse monday' }).click();
    await rm(pool.at('archive'), { recursive: true });
    await entry(page, 'archive').waitFor();
    await visit(page, '#/snapshots');
    for (const [target, top] of [
      ['A new folder', 'restored-monday'],
      ['The original places', ''],
    ] as const) {
      await choose(page, 'monday', 'Restore everything');
      await page.getByLabel('Restore to').selectOption(target);
      await button(dialog(page), 'Restore').click();
      await dialog(page).waitFor({ state: 'detached' });
      t.equal(await readFile(pool.at(top, 'archive/letters/<b>.txt'), 'utf8'), 'letter');
    }
    await choose(page, 'monday', 'Delete');
    await button(dialog(page), 'Delete').click();
    await page.getByText('There are no snapshots').waitFor();
  });

  await t.test('a backup goes to an S3 store, and is removed', async (t) => {
    const store = await S3Pool.create(t, { disks: 3 });
    await store.pool.ostraka(['bucket', 'create', store.pool.name, 'backups']);
    const { accessKeyId, secretAccessKey } = store.credentials;
    await visit(page, '#/backups?add');
    await page.getByLabel('Destination').selectOption('s3');
    await page.getByLabel('Runs').selectOption('Only on request');
    await fill({
      Name: 'cloud',
      Endpoint: store.endpoint,
      'Bucket and prefix': 'backups/nas',
      'Access key': accessKeyId,
      'Secret key': secretAccessKey,
    });
    await screenshots(page, 'backup-s3');
    await button(page, 'Continue').click();
    await page.getByLabel('I have saved the key').check();
    await button(page, 'Add the backup').click();
    await button(page, 'Done').click();
    await choose(page, 'cloud', 'Run now');
    await page.getByText('The backup has the state of').waitFor();
    t.notMatch((await pool.ostraka(['audit', pool.name, '--admin', '--json'])).stdout, secretAccessKey);
    await choose(page, 'cloud', 'Remove');
    await fill({ 'Type cloud to confirm': 'cloud' });
    await button(dialog(page), 'Remove').click();
    await page.getByText('The pool has no backup').waitFor();
  });

  await t.test('a backup goes to another pool over ssh', { skip: lacksSshd }, async (t) => {
    await vault.mount();
    await visit(page, '#/backups?add');
    await page.getByLabel('Destination').selectOption('ssh');
    await page.getByLabel('Runs').selectOption('Only on request');
    await fill({ Name: 'far', Address: `${TestSshd.HOST}/${vault.name}/nas` });
    await button(page, 'Add the backup').click();
    await button(page, 'Done').click();
    await choose(page, 'far', 'Run now');
    await page.getByRole('region', { name: 'Run of "far"' }).getByText('The backup has the state of').waitFor();
    t.equal(await readFile(vault.at('nas/archive/letters/<b>.txt'), 'utf8'), 'letter');
  });

  await t.test("another pool's backup takes its key, and its damage is never shown as a success", async (t) => {
    const old = await TestPool.create(t, { disks: 3 });
    const usb = join(pool.root, 'usb');
    await old.mount();
    await writeFile(old.at('film'), randomBytes(3 * MiB));
    await writeFile(join(old.root, 'key'), 'correct horse\n', { mode: 0o600 });
    await old.ostraka([
      'backup',
      'add',
      old.name,
      'usb',
      '--to',
      usb,
      '--backup-key-file',
      join(old.root, 'key'),
      '--parity',
      'off',
    ]);
    await old.ostraka(['backup', 'run', old.name, 'usb']);
    await run('find', [usb, '-type', 'f', '-size', '+1M', '-delete']);
    await visit(page, '#/backups?add');
    await page.getByLabel('Runs').selectOption('Only on request');
    await fill({ Name: 'old', Directory: usb });
    await button(page, 'Continue').click();
    await fill({ 'Key or passphrase': 'wrong' });
    await button(page, 'Attach the backup').click();
    await dialog(page).getByText('Wrong key for this backup.').waitFor();
    await fill({ 'Key or passphrase': 'correct horse' });
    await button(page, 'Attach the backup').click();
    await dialog(page).getByText('of another pool').waitFor();
    t.notMatch((await pool.ostraka(['backup', 'list', pool.name])).stdout, usb, 'nothing is defined yet');
    await button(page, 'Add, and choose a point').click();
    await page.getByText('From another pool').waitFor();
    await visit(page, '#/backups');
    await choose(page, 'old', 'Check');
    await page
      .getByRole('alert')
      .getByText(/The backup has \d+ problem/)
      .waitFor();
    await page.getByRole('link', { name: 'Restore from old' }).click();
    await page.getByText('From another pool').waitFor();
    await page.getByRole('button', { name: /^Restore point/ }).click();
    await fill({ 'Restore into': '/back' });
    await button(dialog(page), 'Restore').click();
    await page.getByRole('alert').getByText('The restore is incomplete').waitFor();
    await page.getByRole('alert').getByText('/back/film').waitFor();
    t.same(await readdir(pool.at('back')), ['film']);
    await screenshots(page, 'backup-damage');
  });
});
