/** Changes the pool behind an open page in Chromium. The page follows, and writes nothing stale back. */
import { randomBytes } from 'node:crypto';
import { mkdir, readdir, rename, writeFile } from 'node:fs/promises';
import t from 'tap';
import { MiB } from '../../../src/base/limits.js';
import { button, choose, dialog, drop, entry, row, submit } from '../../e2e/console/files-page.js';
import { ConsoleRig, needsChromium, screenshots, visit } from '../../e2e/console/rig.js';
import { exists, TestPool, until } from '../../support/pool.js';

await t.test('pages that follow the pool', { ...needsChromium, timeout: 600_000 }, async (t) => {
  const pool = await TestPool.create(t, { disks: 2 });
  await pool.mount();
  const page = await (await ConsoleRig.create(t, pool)).operator(t);
  const ostraka = (noun: string, verb: string, ...rest: string[]) => pool.ostraka([noun, verb, pool.name, ...rest]);

  await t.test('a list and an open dialog show a change', async (t) => {
    await writeFile(pool.at('letter.txt'), 'dear');
    await ostraka('snapshot', 'create', 'first');
    await visit(page, '#/snapshots');
    await row(page, /first/).waitFor();
    await Promise.all([ostraka('snapshot', 'create', 'second'), ostraka('snapshot', 'delete', 'first')]);
    await row(page, /second/).waitFor();
    await row(page, /first/).waitFor({ state: 'detached' });
    await writeFile(pool.at('letter.txt'), '');
    await visit(page, '#/files');
    await choose(page, 'letter.txt', 'History');
    await button(row(page, /second/), 'Restore').click();
    await submit(page, {}, 'Restore');
    await until('the restore has ended', async () => (await page.getByRole('dialog').count()) === 1);
    await button(dialog(page), 'Preview').click();
    t.equal(await dialog(page).getByRole('region', { name: 'Content' }).innerText(), 'dear');
    await page.goBack();
    await dialog(page).waitFor({ state: 'detached' });
  });

  await t.test('a change sends only what was changed', async (t) => {
    await ostraka('bucket', 'create', 'logs');
    const setRule = async (Days: number) => {
      const Rules = [{ ID: 'old', Status: 'Enabled', Filter: { Prefix: '' }, Expiration: { Days } }];
      await writeFile(pool.at('rules.json'), JSON.stringify({ Rules }));
      await ostraka('lifecycle', 'set', 'logs', '--file', pool.at('rules.json'));
    };
    await setRule(7);
    await visit(page, '#/buckets/logs');
    await choose(page, 'old', 'Edit');
    await setRule(90);
    await submit(page, { Prefix: 'tmp/' }, 'Save the rule');
    await row(page, /prefix tmp\/.*Delete after 90 days/).waitFor();

    await visit(page, '#/quotas');
    for (const limit of [{ 'Size limit': '1' }, { 'File limit': '5' }] as Record<string, string>[]) {
      await button(page, 'Set a quota').click();
      await submit(page, { Name: 'logs', ...limit }, 'Save');
      await dialog(page).waitFor({ state: 'detached' });
    }
    await row(page, /of 1\.0 GiB.*of 5 files/).waitFor();

    await ostraka('snapshot', 'schedule', '--daily', '3');
    await visit(page, '#/snapshots?schedule');
    await dialog(page).waitFor();
    await ostraka('snapshot', 'schedule', '--daily', '30');
    await submit(page, { Weekly: '4' }, 'Save');
    t.match(await page.getByText('and 4 weekly').innerText(), '30 daily');
  });

  await t.test('a large folder is sorted for people, and the place in it is kept', async (t) => {
    await mkdir(pool.at('camera/zoo'), { recursive: true });
    for (let at = 1; at <= 1200; at++) await writeFile(pool.at(`camera/IMG_${at}`), '');
    await visit(page, '#/files/camera');
    await entry(page, 'zoo').waitFor();
    const names = page.locator('tbody .file-name');
    t.same((await names.allInnerTexts()).slice(0, 4), ['zoo', 'IMG_1', 'IMG_2', 'IMG_3']);
    await screenshots(page, 'large-folder');
    await button(page, 'Show all').click();
    await choose(page, 'IMG_1200', 'Rename');
    await submit(page, { 'New name': 'IMG_1300 ' }, 'Rename');
    await entry(page, 'IMG_1300').waitFor();
    const top = await page.evaluate('scrollY');
    await visit(page, '#/files/camera/zoo');
    await page.getByText('This folder is empty').waitFor();
    await page.goBack();
    await entry(page, 'IMG_1300').waitFor();
    t.same([await names.count(), await page.evaluate('scrollY')], [1201, top]);
  });

  await t.test('an upload follows its folder, and outlasts a lost answer', async (t) => {
    await mkdir(pool.scratch(), { recursive: true });
    await writeFile(pool.scratch('film'), randomBytes(5 * MiB));
    const upload = async (folder: string, meanwhile: () => Promise<void>): Promise<void> => {
      await mkdir(pool.at(folder));
      const renamed = Promise.withResolvers<void>();
      await page.route(/offset=4194304/, (route) => renamed.promise.then(() => route.continue()), { times: 1 });
      await visit(page, `#/files/${folder}`);
      await page.getByText('This folder is empty').waitFor();
      await drop(page, [pool.scratch('film')]);
      await page.getByText('4.0 MiB of 5.0 MiB').waitFor();
      await meanwhile();
      renamed.resolve();
    };
    await page.route(/files\/finish/, (route) => route.fetch().then(() => route.abort()), { times: 1 });
    await upload('inbox', async () => {
      await visit(page, '#/files');
      await choose(page, 'inbox', 'Rename');
      await submit(page, { 'New name': 'films' }, 'Rename');
      await entry(page, 'films').waitFor();
    });
    await page.getByText('1 of 1 uploaded').waitFor();
    t.same([await readdir(pool.at('films')), await exists(pool.at('inbox'))], [['film'], false]);
    await upload('other', () => rename(pool.at('other'), pool.at('moved')));
    await page.getByText('was renamed or deleted during the upload').waitFor();
    t.notOk(await exists(pool.at('other')));
  });

  await t.test('the sign-in page says why a session has ended', async (t) => {
    const { port } = new URL(page.url());
    await ostraka('console', 'disable');
    await ostraka('console', 'enable', '--listen', `127.0.0.1:${port}`);
    t.match(await page.getByText('Your session has ended.').innerText(), 'when the pool restarts');
  });
});
