/** Starts runs and restores in Chromium, which the daemon completes without the tab. */
import { randomBytes } from 'node:crypto';
import { readdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { MiB } from '../../../src/base/limits.js';
import { button, choose, dialog, submit } from '../../e2e/console/files-page.js';
import { checkAccessibility, ConsoleRig, needsChromium, screenshots, visit } from '../../e2e/console/rig.js';
import { TestPool } from '../../support/pool.js';

await t.test('tasks', { ...needsChromium, timeout: 600_000 }, async (t) => {
  const pool = await TestPool.create(t, { disks: 2 });
  await pool.mount();
  const rig = await ConsoleRig.create(t, pool);
  const page = await rig.operator(t);
  const backup = (verb: string, ...rest: string[]) => pool.ostraka(['backup', verb, pool.name, ...rest]);
  const usb = join(pool.root, 'usb');
  for (const name of ['one', 'two']) await writeFile(pool.at(name), randomBytes(4 * MiB));

  await t.test('a run outlasts its tab, and another session sees it end', async (t) => {
    await backup('add', 'usb', '--to', usb, '--unencrypted', '--limit', '512K');
    const first = await rig.operator(t);
    await visit(first, '#/backups');
    await choose(first, 'usb', 'Run now');
    await first.getByRole('region', { name: 'Run of "usb"' }).getByRole('progressbar').waitFor();
    await first.close();
    await page.reload();
    const task = page.getByRole('region', { name: 'Run of "usb"' });
    await task.getByRole('progressbar').waitFor();
    await screenshots(page, 'task-running');
    await task.getByText('The backup has the state of').waitFor();
    await checkAccessibility(t, page, 'task');
    await button(task, 'Close').click();
    await task.waitFor({ state: 'detached' });
  });

  await t.test('a run can be stopped', async (t) => {
    await backup('add', 'slow', '--to', join(pool.root, 'slow'), '--unencrypted', '--limit', '4K');
    await visit(page, '#/backups');
    await choose(page, 'slow', 'Run now');
    await button(page, 'Stop').click();
    await page.getByText('It was stopped before its end.').waitFor();
    await page
      .getByRole('row')
      .filter({ hasText: /slow.*Not run yet/ })
      .waitFor();
    t.match(await pool.json(['backup', 'list', pool.name]), { backups: [{ name: 'slow', running: null }] });
  });

  await t.test(
    'two restores with the proposed folders both arrive, and a path of the mount is understood',
    async (t) => {
      await visit(page, '#/backups/usb');
      const typed = [{}, {}, { 'Restore into': `${pool.at('back')} ` }] as Record<string, string>[];
      for (const [at, fields] of typed.entries()) {
        await page.getByRole('button', { name: /^Restore point/ }).click();
        await submit(page, { 'Folder or file to restore': at === 0 ? '/one' : '/two', ...fields }, 'Restore');
        await dialog(page).waitFor({ state: 'detached' });
      }
      await page.getByText('was restored into /back').waitFor();
      const folders = (await readdir(pool.mountpoint)).filter((name) => name.startsWith('restored-usb-'));
      t.same(await Promise.all(folders.sort().map((name) => readdir(pool.at(name)))), [['one'], ['two']]);
      t.ok((await readFile(pool.at('back/two'))).equals(await readFile(pool.at('two'))));
    },
  );
});
