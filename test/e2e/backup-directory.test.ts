/**
 * Backs a pool up to a directory through the command, changes the key, and restores on a new machine from the recovery
 * sheet.
 */
import { randomBytes } from 'node:crypto';
import { mkdir, readdir, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import type { Sheet } from '../../src/admin/backups/sheet.js';
import { exitCodes } from '../../src/cli/shared/exit-codes.js';
import { lacking } from '../support/place.js';
import { mainProgram, TestPool } from '../support/pool.js';
import { run } from '../support/run.js';

const sheetIn = ({ stdout }: { stdout: string }): Sheet =>
  (JSON.parse(stdout) as { recovery_sheet: Sheet }).recovery_sheet;

t.test('a backup to a directory', { skip: await lacking() }, async (t) => {
  const pool = await TestPool.create(t, { disks: 3 });
  const fresh = await TestPool.create(t, { disks: 3, raw: true });
  const { name, root } = pool;
  const backup = (...args: string[]) => pool.ostraka(['backup', ...args], { cwd: root });
  const refused = (...args: string[]) => pool.ostraka(['backup', ...args], { cwd: root, mayFail: true });
  const usb = join(root, "Ann's disk");
  const oldKey = ['--backup-key-file', pool.at('old.key')];
  const content = randomBytes(100_000);
  await pool.mount();
  await writeFile(pool.at('thesis'), content);
  await writeFile(pool.at('old.key'), randomBytes(256), { mode: 0o600 });

  for (const [to, cause] of [
    [pool.at('nas'), /inside the pool/],
    ['disk0/nas', /a disk of the pool/],
    ['absent/nas', /not be mounted/],
  ] as const) {
    t.match((await refused('add', name, 'usb', '--to', to, '--unencrypted')).stderr, cause);
  }
  const added = await backup(
    'add',
    name,
    'usb',
    '--to',
    "./Ann's disk",
    ...oldKey,
    '--parity',
    '10',
    '--verify-every',
    'off',
    '--json',
  );
  t.match(added.stderr, /key file is inside the pool/);
  t.match(added.stderr, /same file system as the pool's disk/);
  await backup('run', name, 'usb');

  await rename(usb, join(root, 'elsewhere'));
  await mkdir(usb);
  t.match((await refused('run', name, 'usb')).stderr, /not be mounted/);
  t.same(await readdir(usb), [], 'the bare mount point stays empty');
  t.same(sheetIn(await backup('sheet', name, 'usb', '--json')), sheetIn(added), 'the sheet needs no disk');
  await rename(join(root, 'elsewhere'), usb);
  for (const copy of [1, 2]) await rm(join(usb, `ostraka-backup.${copy}`));
  await backup('run', name, 'usb');
  t.match(
    (await backup('test-key', '--from', `file://${usb}`, ...oldKey)).stdout,
    String(sheetIn(added).key_fingerprint),
  );

  await writeFile(join(root, 'new.key'), ' correct horse battery \n', { mode: 0o600 });
  const sheet = sheetIn(await backup('change-key', name, 'usb', '--new-key-file', 'new.key', '--json'));
  t.equal((await refused('test-key', '--from', usb, ...oldKey)).code, exitCodes.permission.code);
  await pool.unmount();
  const env = { ...pool.env, AWS_SHARED_CREDENTIALS_FILE: '/etc/keys' };
  t.match(
    (await pool.ostraka(['systemd', 'install', name, pool.mountpoint, '--print'], { env })).stdout,
    '=AWS_SHARED_CREDENTIALS_FILE=/etc/keys',
  );

  await writeFile(join(fresh.root, 'backup.key'), '\ufeffcorrect horse battery\r\n', {
    encoding: 'utf16le',
    mode: 0o600,
  });
  const script = ['ostraka() { "$NODE" "$MAIN" "$@"; }', ...sheet.commands]
    .join('\n')
    .replace('/mnt/disk1 /mnt/disk2 /mnt/disk3', fresh.disks.join(' '))
    .replaceAll(`/srv/${name}`, fresh.mountpoint);
  const machine = {
    cwd: fresh.root,
    env: { ...fresh.env, NODE_OPTIONS: '', NODE: process.execPath, MAIN: mainProgram },
    limitMs: 300_000,
  };
  t.match((await run('sh', ['-ec', script], machine)).stdout, String(sheet.key_fingerprint));
  t.ok(content.equals(await readFile(fresh.at('thesis'))));
  const again = await fresh.ostraka([
    'backup',
    'add',
    name,
    'usb',
    '--to',
    usb,
    '--backup-key-file',
    join(root, 'new.key'),
  ]);
  t.notMatch(again.stderr, /of another pool/, 'their files are restored');
});

t.test('a full check finds and repairs a flipped byte in a directory', { skip: await lacking() }, async (t) => {
  const pool = await TestPool.create(t, { disks: 3 });
  const usb = join(pool.root, 'usb');
  const check = () => pool.ostraka(['backup', 'check', pool.name, 'usb']);
  await pool.mount();
  await writeFile(pool.at('thesis'), randomBytes(5_000_000));
  await pool.ostraka(['backup', 'add', pool.name, 'usb', '--to', usb, '--unencrypted']);
  await pool.ostraka(['backup', 'run', pool.name, 'usb']);
  t.notMatch((await check()).stdout, /repaired/i);

  const pack = (await run('find', [join(usb, 'packs'), '-type', 'f', '-size', '+4M'])).stdout.trim();
  const stored = await readFile(pack);
  stored.writeUInt8(stored.readUInt8(4_000_000) ^ 1, 4_000_000);
  await writeFile(pack, stored);
  t.match((await check()).stdout, /repaired/i);
  t.notMatch((await check()).stdout, /repaired/i);
});
