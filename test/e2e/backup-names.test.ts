/** Tests with the real command how a backup is named and searched, and what a new retention announces. */
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import t from 'tap';
import { TestPool } from '../support/pool.js';
import { button, dialog } from './console/files-page.js';
import { ConsoleRig, needsChromium, visit } from './console/rig.js';

const pool = await TestPool.create(t, { disks: 2 });
await pool.mount();
const ostraka = (line: string) =>
  pool.ostraka(line.replace('POOL', pool.name).replaceAll('HERE', pool.root).split(' '), { mayFail: true });
const json = async <T>(line: string): Promise<T> => JSON.parse((await ostraka(`${line} --json`)).stdout) as T;
const countPoints = async (): Promise<number> => (await json<unknown[]>('backup list POOL usb')).length;
const ADD = 'backup add POOL usb --to HERE/usb --backup-key-file HERE/key';

await writeFile(`${pool.root}/key`, 'some long words\n', { mode: 0o600 });
await mkdir(pool.at('photos'));
await ostraka(ADD);
for (const name of ['Beach.JPG', 'hills.jpg', 'hills.jpg.xmp', 'a [1].txt']) {
  await writeFile(pool.at('photos', name), name);
  await ostraka('backup run POOL usb');
}

await t.test('both searches take the same patterns', async (t) => {
  const counts = {
    each: 1,
    '*.jpg': 2,
    'h?lls.jpg': 1,
    'photos/*.jpg': 1,
    'photos/*.jpg -i': 2,
    '[1]': 1,
    'photos/': 5,
    none: 0,
  };
  for (const [pattern, count] of Object.entries(counts)) {
    for (const command of ['snapshot find POOL', 'backup find POOL usb']) {
      const { code, stdout } = await ostraka(`${command} ${pattern} --json`);
      t.same([code, (JSON.parse(stdout) as unknown[]).length], [count === 0 ? 3 : 0, count], `${command} ${pattern}`);
    }
  }
});

await t.test('every command that reads a backup takes its name', async (t) => {
  for (const words of ['POOL usb', 'POOL --from usb', '--from usb']) {
    t.match(await ostraka(`backup ls ${words} photos`), { code: 0, stdout: /Beach/ }, words);
    t.match(await ostraka(`backup list ${words}`), { code: 0, stdout: /^POINT/ }, words);
  }
  t.match(await ostraka('backup test-key POOL usb --backup-key-file HERE/key'), { code: 0, stdout: /key opens/ });
  t.match(await ostraka('backup extract POOL --from usb --to HERE/out'), { code: 0 });
  t.equal(await readFile(`${pool.root}/out/photos/hills.jpg`, 'utf8'), 'hills.jpg');
  t.match(await ostraka('backup ls POOL other'), { code: 3 });
  t.match(await ostraka('backup ls'), { code: 2 });
});

await t.test('the console asks before it attaches a backup whose points would expire', needsChromium, async (t) => {
  await ostraka('backup remove POOL usb');
  const page = await (await ConsoleRig.create(t, pool)).operator(t);
  await visit(page, '#/backups?add');
  await page.getByLabel('Name', { exact: true }).fill('usb');
  await page.getByLabel('Directory', { exact: true }).fill(`${pool.root}/usb`);
  await page.getByLabel('Runs').selectOption({ label: 'Only on request' });
  await button(dialog(page), 'Continue').click();
  await page.getByLabel('Key or passphrase').fill('some long words');
  await button(page, 'Attach the backup').click();
  await page.getByText(/the next run deletes [23] points in time/).waitFor();
  await button(page, 'Add, and keep every point').click();
  await page.getByText('Points in time would expire').waitFor({ state: 'hidden' });
  t.match(await json('backup list POOL'), { backups: [{ name: 'usb', keep: null }] });
});

await t.test('a lower retention says how many points the next run deletes', async (t) => {
  t.match(await ostraka('backup set POOL usb --keep last=3 --dry-run'), { code: 0, stderr: /2 of 4 points in time/ });
  t.match(await json('backup list POOL'), { backups: [{ keep: null }] });
  await ostraka('backup set POOL usb --keep last=9');
  t.match(await json('backup set POOL usb --keep last=4'), { expiring_points: 1 });

  await ostraka('backup remove POOL usb');
  t.match(await json(`${ADD} --keep last=2 --dry-run`), { dry_run: true, expiring_points: 3 });
  t.match(await json('backup list POOL'), { backups: { length: 0 } });
  t.match(await ostraka(`${ADD} --keep last=2`), { code: 0, stderr: /3 of 4 points in time will expire/ });
  t.equal(await countPoints(), 4);
  t.match(await json('backup run POOL usb'), { expired_points: 3 });
});
