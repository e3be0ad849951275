/** Looks into a backup with the commands and in Chromium, and gets files back in each way. */
import { randomBytes } from 'node:crypto';
import { link, mkdir, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { unzipSync } from 'fflate';
import t from 'tap';
import { exitCodes } from '../../../src/cli/shared/exit-codes.js';
import { lacking } from '../../support/place.js';
import { mainProgram, TestPool } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { button, dialog, download, entry } from './files-page.js';
import { checkAccessibility, ConsoleRig, needsChromium, screenshots } from './rig.js';

t.test('a backup in a directory', { skip: await lacking() }, async (t) => {
  const pool = await TestPool.create(t, { disks: 2 });
  const photo = randomBytes(3_000_000);
  const usb = join(pool.root, 'usb');
  const odd = Buffer.from(pool.at('photos/caf\xe9'), 'latin1');
  await pool.mount();
  await mkdir(pool.at('photos/summer'), { recursive: true });
  await writeFile(pool.at('photos/summer/beach.jpg'), photo);
  await link(pool.at('photos/summer/beach.jpg'), pool.at('photos/best.jpg'));
  await writeFile(pool.at('photos/notes.txt'), 'notes');
  await mkdir(odd);
  await writeFile(Buffer.concat([odd, Buffer.from('/menu')]), 'menu');
  await pool.ostraka(['backup', 'add', pool.name, 'usb', '--to', usb, '--unencrypted']);
  await pool.ostraka(['backup', 'run', pool.name, 'usb']);
  await rm(pool.at('photos'), { recursive: true });

  await t.test('the commands', async (t) => {
    const backup = (...args: string[]) => pool.ostraka(['backup', ...args, '--from', usb], { mayFail: true });
    t.match(await backup('ls', 'photos'), { code: 0, stdout: /best\.jpg\n.*caf\\xe9\/\n.*notes\.txt\n.*summer\/\n$/ });
    const found = await backup('find', 'menu', '--json');
    t.match(JSON.parse(found.stdout), [{ path: '/photos/caf\udce9/menu', size: 4, type: 'file' }]);
    t.match(await backup('find', 'absent'), { code: exitCodes.missing.code });
    t.match(await backup('extract', '--to', join(usb, 'here')), { code: exitCodes.usage.code });

    const to = join(pool.root, 'out');
    const command = [process.execPath, mainProgram, 'backup', 'extract', '--from', usb, '--to', to, '--json'];
    const limited = await run('prlimit', ['--fsize=1000000', ...command], { env: pool.env, mayFail: true });
    t.equal(limited.code, exitCodes.incomplete.code, 'a file that cannot be written costs only itself');
    t.match(JSON.parse(limited.stdout), { files: 2, problem_count: 2, problems: [{ path: '/photos/best.jpg' }] });
    await t.rejects(readFile(join(to, 'photos/best.jpg')), { code: 'ENOENT' });
    t.match(await backup('extract', '--to', join(to, 'photos'), '--path', 'photos/best.jpg'), { code: 0 });
    t.ok(photo.equals(await readFile(join(to, 'photos/best.jpg'))));
  });

  await t.test('the console', needsChromium, async (t) => {
    const page = await (await ConsoleRig.create(t, pool)).operator(t);
    await page.evaluate('location.hash = "#/backups/usb"');
    await page.getByRole('link', { name: /^Browse point/ }).click();
    await entry(page, 'photos').click();
    await entry(page, 'caf\\xe9').click();
    t.equal(String(await download(page, button(page, 'Download menu'))), 'menu');
    t.same(Object.keys(unzipSync(await download(page, button(page, 'Download this folder')))), ['menu']);
    await page.getByRole('navigation', { name: 'Folder' }).getByText('photos').click();

    for (const name of ['summer', 'best.jpg', 'caf\\xe9']) await page.getByLabel(`Select ${name}`).check();
    await checkAccessibility(t, page, 'backup-browser');
    await screenshots(page, 'backup-browser');
    const zip = unzipSync(await download(page, button(page, 'Download 3 selected')));
    t.same(Object.keys(zip).sort(), ['best.jpg', 'caf%E9/', 'caf%E9/menu', 'summer/', 'summer/beach.jpg']);
    for (const name of ['best.jpg', 'summer/beach.jpg']) t.ok(photo.equals(zip[name] ?? Buffer.of()));

    await button(page, 'Restore 3 selected').click();
    await page.getByLabel('Restore into').fill('/back');
    await button(dialog(page), 'Restore').click();
    await page.getByText('was restored into /back.').waitFor();
    t.same(await readdir(pool.at('back'), 'latin1'), ['best.jpg', 'caf\xe9', 'summer']);
    t.match(await pool.ostraka(['audit', pool.name, '--admin', '--json']), { stdout: 'backup-download' });
  });
});
