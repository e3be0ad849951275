/** Tests with the real command what keeps a backup safe, and the options for when it runs. */
import { mkdir, rm, symlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { TestPool } from '../support/pool.js';

const pool = await TestPool.create(t, { disks: 3 });
await pool.mount();
const ostraka = (line: string) =>
  pool.ostraka(line.replace('POOL', pool.name).replaceAll('HERE', pool.root).split(' '), { mayFail: true });
const doctor = async (): Promise<string> => (await ostraka('doctor POOL --json')).stdout;
const keyFile = join(pool.root, 'key');

await writeFile(keyFile, 'some long words\n', { mode: 0o600 });
for (const name of ['taxes', 'photos', 'films']) await mkdir(pool.at(name));
for (let at = 0; at < 12; at++) await writeFile(pool.at(`photos/${at}`), 'photo');
await ostraka('backup add POOL usb --to HERE/usb --backup-key-file HERE/key --path taxes --path photos --keep last=1');
const { snapshot: base } = JSON.parse((await ostraka('backup run POOL usb --json')).stdout) as { snapshot: string };

await t.test('the doctor examines the paths and the key file', async (t) => {
  const report = await doctor();
  t.match(report, 'No backup covers /films.');
  t.notMatch(report, 'key-file:usb');
  await writeFile(keyFile, 'some other words\n');
  t.match(await doctor(), 'does not hold the current key');
  await rm(keyFile);
  t.match(await doctor(), 'is gone');
});

await t.test('the base is marked', async (t) => {
  t.match(await ostraka('snapshot list POOL'), { stdout: /backup usb \(base\)/ });
  t.match(await ostraka(`snapshot delete POOL ${base}`), { code: 0, stderr: /a base of backup "usb"/ });
});

await t.test('a directory vanishes with most files', async (t) => {
  await rm(pool.at('photos'), { recursive: true });
  t.match(await ostraka('backup run POOL usb'), { code: 10, stderr: /100 % of the 12 files[^]*no directory \/photos/ });
  await writeFile(keyFile, 'some long words\n', { mode: 0o600 });
  t.match(await ostraka('backup find --from HERE/usb --backup-key-file HERE/key no/file'), {
    code: 3,
    stderr: /different directories[^]*at any depth/,
  });
  t.match(await ostraka('status POOL'), { stdout: /usb: .*iB free/ });
  t.match(await ostraka('backup confirm POOL usb'), { stdout: /is confirmed/ });
  const { stdout } = await ostraka('backup list POOL usb');
  const [, point] = /^(\d+) .* \/photos, \/taxes /m.exec(stdout) ?? [];
  t.match(await ostraka(`backup forget POOL usb ${point} --yes`), { stderr: /nothing was removed/ });
  t.match(await ostraka(`backup forget POOL usb ${point} ${point} --yes --last-copy`), { stdout: /Removed 1 point/ });
});

await t.test('the time of day, and a disk that may be away', async (t) => {
  t.match(await ostraka('backup set POOL usb --at 25:00'), { stderr: /such as 03:30/ });
  t.match(await ostraka('backup set POOL usb --at 11:30pm --away 14d --keep daily=7 --no-change-guard'), {
    stdout: /every 1 d at 23:30 \S+ and when its disk returns\n.*last=1,daily=7/,
  });
  t.match(await ostraka('backup set POOL usb --every 6h'), { stderr: /whole days/ });
  const { stdout } = await ostraka('backup set POOL usb --every off --away off --keep last=0 --json');
  t.match(JSON.parse(stdout), {
    time_of_day: undefined,
    away_seconds: undefined,
    keep: /^daily=7$/,
    change_guard: false,
  });
});

await t.test('a second name of the repository, and patterns that leave nothing', async (t) => {
  await symlink('usb', join(pool.root, 'link'));
  t.match(await ostraka('backup add POOL two --to HERE/link --backup-key-file HERE/key --exclude * --exclude \ta'), {
    stderr: /repository of backup "usb"[^]*begin with a space[^]*every directory/,
  });
});
