/**
 * Tests which files `ostraka systemd` and `install-helper` write and remove, without running systemd.
 * test/long/operations/systemd.test.ts boots a real one.
 */
import t from 'tap';
import { keptMountOptions } from '../../../../src/cli/commands/mounting/installed-units.js';
import { mkdir, readFile, readdir, rename, stat, symlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { exitCodes } from '../../../../src/cli/shared/exit-codes.js';
import { fstabEntries, listRequiredMounts } from '../../../../src/cli/commands/mounting/system.js';
import {
  fstabLine,
  mountUnitName,
  buildUnits,
  type UnitOptions,
} from '../../../../src/cli/commands/mounting/service-units.js';
import { parseMountOptions } from '../../../../src/pool/config/mount-options.js';
import { TestPool, exists, mainProgram } from '../../../support/pool.js';
import { run } from '../../../support/run.js';
import { longOnly } from '../../../support/tier.js';

const options: UnitOptions = {
  pool: 'photos',
  mountpoint: '/srv/my photos',
  mountOptions: 'ro,noatime',
  diskMounts: ['/mnt/a', '/mnt/b-c'],
  folders: ['/etc/ostraka', '/var/lib/ostraka'],
  command: ['/usr/bin/node', '/opt/100%/$x "y"/main.js'],
  environment: { OSTRAKA_RUN_DIR: '/run/a b' },
  user: false,
};

const LATER = 'docker containerd podman podman-restart smbd smb nfs-ganesha nfs-server'
  .split(' ')
  .map((name) => `${name}.service`);

/** The values of a setting, in order. */
function values(text: string, key: string): string[] {
  return text.split('\n').flatMap((line) => (line.startsWith(`${key}=`) ? [line.slice(key.length + 1)] : []));
}

t.test('the units and the fstab line of an encrypted pool', async (t) => {
  const [plain = ''] = buildUnits(options).map(({ text }) => text);
  t.notMatch(plain, /Credential|RestartPreventExitStatus|key-file/);
  t.same(values(plain, 'OOMPolicy'), ['continue'], 'the death of an S3 worker does not stop the service');
  const withFile = { ...options, key: { file: '/root/a,b key' } };
  const [service = '', scrub = ''] = buildUnits(withFile).map(({ text }) => text);
  for (const text of [service, scrub]) t.match(values(text, 'ExecStart')[0], / --key-file "\/root\/a,b key"$/);
  t.same(values(service, 'FileDescriptorStoreMax'), ['2']);
  t.same(values(service, 'RestartPreventExitStatus'), [String(exitCodes.permission.code)]);
  const listed = fstabLine(withFile).split(' ')[3] ?? '';
  t.equal(parseMountOptions([listed.replaceAll('\\040', ' ')]).keyFile, '/root/a,b key');
  const units = buildUnits({ ...options, key: { credential: '/etc/100%.cred' } });
  for (const { text } of units.slice(0, 2)) {
    t.same(values(text, 'LoadCredentialEncrypted'), ['ostraka-photos:/etc/100%%.cred']);
    t.same(values(text, 'SetCredential'), ['ostraka-photos:\\n']);
  }
});

t.test('units', async (t) => {
  const units = buildUnits(options);
  t.same(
    units.map(({ name }) => name),
    ['ostraka@photos.service', 'ostraka-scrub@photos.service', 'ostraka-scrub@photos.timer'],
  );
  const [service = '', scrub = '', timer = ''] = units.map(({ text }) => text);
  const command = '/usr/bin/node "/opt/100%%/$$x \\"y\\"/main.js"';
  t.same(values(service, 'ExecStart'), [`${command} mount photos "/srv/my photos" --foreground -o ro,noatime`]);
  t.same(values(service, 'ExecStop'), [`-${command} unmount photos`]);
  t.same(values(service, 'ExecStopPost'), [`-${command} alert service-ended photos`]);
  t.same(values(service, 'Environment'), ['"OSTRAKA_RUN_DIR=/run/a b"']);
  t.same(values(service, 'RequiresMountsFor'), ['/etc/ostraka /var/lib/ostraka /srv'], 'no disk: it starts without');
  t.same(values(service, 'Wants'), ['mnt-a.mount', 'mnt-b\\x2dc.mount', 'modprobe@loop.service']);
  t.same(values(service, 'After'), ['mnt-a.mount', 'mnt-b\\x2dc.mount', 'modprobe@loop.service']);
  t.same(values(service, 'DeviceAllow'), ['/dev/fuse rw', '/dev/loop-control rw', 'block-loop rw']);
  t.same(values(service, 'Type'), ['notify']);
  t.same(values(scrub, 'ExecStart'), [`${command} scrub photos --watch --if-due`]);
  t.same([...values(scrub, 'IOSchedulingClass'), ...values(scrub, 'CPUSchedulingPolicy')], ['idle', 'idle']);
  t.same([...values(timer, 'OnCalendar'), ...values(timer, 'Persistent')], ['daily', 'true']);
  for (const { name, text } of units) {
    for (const key of [
      'ProtectSystem',
      'PrivateTmp',
      'ProtectHome',
      'PrivateDevices',
      'ReadOnlyPaths',
      'ProtectKernelTunables',
      'PrivateMounts',
    ]) {
      t.same(values(text, key), [], `${name}: ${key} would hide the mount`);
    }
  }
  const [user = ''] = buildUnits({ ...options, user: true }).map(({ text }) => text);
  t.same(values(user, 'NoNewPrivileges'), [], 'fusermount3 is set-user-id');
  t.same(values(user, 'WantedBy'), ['default.target']);
});

t.test('the pool starts before its users, unless it may need them', async (t) => {
  const textOf = (more: Partial<UnitOptions>): string =>
    buildUnits({ ...options, command: ['/bin/true'], ...more })[0]?.text ?? '';
  t.same(values(textOf({}), 'Before'), [LATER.join(' ')]);
  t.notMatch(textOf({ stores: true }), /docker/);
  t.notMatch(textOf({ onNfs: true }), /nfs-server/);
  t.same(values(textOf({ mountpoint: undefined }), 'Before'), []);
  if (!(await exists('/usr/bin/systemd-analyze'))) return;
  const service = (unit: string): string => `[Unit]\n${unit}\n[Service]\nExecStart=/bin/true\n`;
  const cwd = t.testdir({
    'pool.service': textOf({}),
    'docker.socket': '[Socket]\nListenStream=/run/test.sock\n',
    'docker.service': service('Requires=docker.socket\nAfter=network-online.target docker.socket containerd.service'),
    'containerd.service': service('After=network.target local-fs.target'),
    'nfs-server.service': service(
      'DefaultDependencies=no\nAfter=local-fs.target network-online.target\nBefore=remote-fs.target',
    ),
    'all.target': `[Unit]\nWants=multi-user.target remote-fs.target pool.service ${LATER.join(' ')}\n`,
  });
  t.notMatch((await run('systemd-analyze', ['verify', '--man=no', './all.target'], { cwd })).stderr, /cycle/);
});

t.test('names and lines', async (t) => {
  for (const [path, unit] of [
    ['/mnt/a-b c/ü.x/.y', 'mnt-a\\x2db\\x20c-\\xc3\\xbc.x-.y.mount'],
    ['/.hidden/x', '\\x2ehidden-x.mount'],
    ['//a//b/', 'a-b.mount'],
    ['/', '-.mount'],
  ] as const) {
    t.equal(mountUnitName(path), unit);
  }
  t.equal(
    fstabLine(options),
    'photos /srv/my\\040photos ostraka ro,noatime,nofail,x-systemd.mount-timeout=10min,x-systemd.after=/mnt/a,x-systemd.after=/mnt/b-c' +
      `${LATER.map((name) => `,x-systemd.before=${name}`).join('')} 0 0`,
  );
  const fstab = fstabEntries(
    '# comment\nUUID=1 /  ext4 defaults 0 1\n\nLABEL=x\t/mnt/my\\040disk ext4 nofail,noatime 0 2\n',
  );
  t.same(
    [...fstab],
    [
      ['/', ['defaults']],
      ['/mnt/my disk', ['nofail', 'noatime']],
    ],
  );
  const disks = ['/mnt/my disk/pool', '/srv/a', '/data/b'].map((path) => ({ path, links: [] }));
  t.same(listRequiredMounts(disks, new Set(['/', '/data', '/data/b']), fstab), [
    '/mnt/my disk',
    '/srv/a',
    '/data',
    '/data/b',
  ]);
  t.same(listRequiredMounts([{ path: '/mnt/my disk', links: ['/data/link'] }], new Set(['/data']), fstab), [
    '/data',
    '/mnt/my disk',
  ]);
});

t.test('disks behind symbolic links', { skip: longOnly }, async (t) => {
  const pool = await TestPool.create(t, { disks: 1, loopBytes: 600 << 20, raw: true });
  const [real = ''] = pool.disks;
  await symlink(real, join(pool.root, 'link'));
  await pool.ostraka(['init', pool.name, '--disk', join(pool.root, 'link')]);
  const install = ['systemd', 'install', pool.name, pool.mountpoint, '--print'];
  const after = values((await pool.ostraka(install)).stdout, 'After');
  t.ok(after.includes(mountUnitName(real)));
  t.notMatch(after.join(), /link/);
  t.match((await pool.ostraka(['systemd', 'fstab', pool.name, pool.mountpoint])).stdout, `x-systemd.after=${real}`);
});

t.test('install and uninstall', async (t) => {
  const pool = await TestPool.create(t);
  const units = join(pool.root, 'units');
  const service = `ostraka@${pool.name}.service`;
  const printed = (
    await pool.ostraka(['systemd', 'install', pool.name, pool.mountpoint, '--print', '--unit-dir', units])
  ).stdout;
  t.notOk(await exists(units), '--print writes nothing');
  await pool.ostraka(['systemd', 'install', pool.name, pool.mountpoint, '--unit-dir', units]);
  t.same((await readdir(units)).sort(), [
    `ostraka-scrub@${pool.name}.service`,
    `ostraka-scrub@${pool.name}.timer`,
    service,
  ]);
  const text = await readFile(join(units, service), 'utf8');
  t.ok(printed.includes(text.trimEnd()), 'what --print shows is what is written');
  t.same(values(text, 'ExecStart'), [
    `${process.execPath} ${mainProgram} mount ${pool.name} ${pool.mountpoint} --foreground`,
  ]);
  t.ok(
    values(text, 'Environment').includes(`OSTRAKA_CONFIG_DIR=${join(pool.root, 'config')}`),
    'the service finds the pool',
  );
  t.same(values(text, 'Wants').length, 7, 'the disks and the loop driver');
  await pool.ostraka(['systemd', 'uninstall', pool.name, '--unit-dir', units]);
  t.same(await readdir(units), []);

  const fails = async (args: readonly string[]): Promise<number | null> =>
    (await pool.ostraka(args, { mayFail: true })).code;
  t.equal(await fails(['systemd', 'uninstall', pool.name, '--unit-dir', units]), exitCodes.missing.code);
  t.equal(await fails(['systemd', 'install', 'other', pool.mountpoint, '--unit-dir', units]), exitCodes.missing.code);
  t.equal(await fails(['systemd', 'install', pool.name, '/no/such', '--unit-dir', units]), exitCodes.missing.code);
  t.equal(
    await fails(['systemd', 'install', pool.name, pool.mountpoint, '--print', '-o', 'sync']),
    exitCodes.usage.code,
  );
  t.same(await readdir(units), []);
});

t.test('another install changes only what it is given', async (t) => {
  const pool = await TestPool.create(t, { disks: 1, encrypt: true });
  const units = join(pool.root, 'units');
  const key = join(pool.root, 'a "100%" $$key\\n');
  await rename(pool.keyFile, key);
  const install = async (flags: string[], env = pool.env) => {
    const words = ['systemd', 'install', pool.name, pool.mountpoint, '--unit-dir', units, '--json', ...flags];
    const { stdout, stderr } = await pool.ostraka(words, { env });
    const written = (JSON.parse(stdout) as { units: { text: string }[] }).units;
    return { stderr, text: written.map(({ text }) => text).join('') };
  };
  const withoutKey = await install([], { ...pool.env, AWS_PROFILE: 'other' });
  t.match(withoutKey.stderr, /may not start at boot with the remembered key file/);

  const first = await install(['-o', 'noallow_other,ro,suid', '--key-file', key]);
  t.match(first.stderr, /loses these variables.*AWS_PROFILE/);
  t.equal((await install([])).text, first.text);

  const changed = await install(['-o', 'rw,writethrough']);
  t.match(changed.text, ' -o noallow_other,rw,writethrough --key-file ');
  t.match(changed.stderr, 'loses these mount options: ro, suid.');
  t.equal((await install([])).text, changed.text);
});

t.test('helpers of mount(8)', { skip: longOnly }, async (t) => {
  const pool = await TestPool.create(t);
  const folder = join(pool.root, 'sbin');
  const types = ['fuse.ostraka', 'fuseblk.ostraka', 'ostraka'];
  const helpers = ['mount', 'umount'].flatMap((verb) => types.map((type) => `${verb}.${type}`));
  await pool.ostraka(['install-helper', '--dir', folder]);
  await pool.ostraka(['install-helper', '--dir', folder]);
  t.same((await readdir(folder)).sort(), helpers);
  for (const name of helpers) t.equal((await stat(join(folder, name))).mode & 0o777, 0o755);
  await pool.ostraka(['install-helper', '--dir', folder, '--remove']);
  t.same(await readdir(folder), []);
  await writeFile(join(folder, 'mount.ostraka'), '#!/bin/sh\n');
  const refused = await pool.ostraka(['install-helper', '--dir', folder], { mayFail: true });
  t.equal(refused.code, exitCodes.refused.code);
  await pool.ostraka(['install-helper', '--dir', folder, '--remove']);
  t.same(await readdir(folder), ['mount.ostraka'], 'what is not ours stays');

  // As mount(8) calls them.
  const helper = (...args: string[]): Promise<{ code: number | null; stderr: string }> =>
    pool.ostraka(args, { mayFail: true });
  await mkdir(join(pool.root, pool.name));
  const fstab = 'rw,user=me,x-systemd.automount,_netdev,nofail,noatime';
  t.equal((await helper('mount-helper', pool.name, pool.mountpoint, '-fv', '-o', fstab)).code, 0);
  t.equal((await pool.status()).state, 'unmounted', '-f mounts nothing');
  const bad = await helper('mount-helper', pool.name, pool.mountpoint, '-o', 'colour=blue');
  t.equal(bad.code, 32);
  t.match(bad.stderr, /colour=blue/);
  const mounted = await helper(
    'mount-helper',
    join(pool.root, pool.name),
    pool.mountpoint,
    '-sn',
    '-o',
    `${fstab},colour=blue`,
    '-t',
    'fuse.ostraka',
  );
  t.equal(mounted.code, 0, mounted.stderr);
  t.equal((await pool.status()).state, 'mounted');
  await writeFile(pool.at('file'), 'content');
  t.equal(
    (await helper('mount-helper', pool.name, pool.mountpoint, '-o', 'rw,allow_other,max_read=1048576,remount,ro')).code,
    0,
  );
  await t.rejects(writeFile(pool.at('file'), 'no'), { code: 'EROFS' });
  t.equal((await helper('mount-helper', pool.name, pool.mountpoint, '-o', 'remount,rw')).code, 0);
  const mount = (await readFile('/proc/self/mountinfo', 'utf8'))
    .split('\n')
    .find((line) => line.includes(` ${pool.mountpoint} `));
  t.match(mount, / rw,nosuid,nodev/, 'no set-id programs, no devices, as before');
  await writeFile(pool.at('file'), 'other');
  const unmounted = await helper('unmount-helper', pool.mountpoint, '-n');
  t.equal(unmounted.code, 0, unmounted.stderr);
  t.equal((await pool.status()).state, 'unmounted');
  t.equal((await helper('unmount-helper', pool.mountpoint)).code, 32);
  await pool.mount('-o', 'ro');
  t.equal(await readFile(pool.at('file'), 'utf8'), 'other');
  const refusedWrite = await helper('mount-helper', pool.name, pool.mountpoint, '-o', 'remount,rw');
  t.equal(refusedWrite.code, 32);
  t.match(refusedWrite.stderr, /read-only/);
  t.equal((await helper('unmount-helper', pool.mountpoint, '-l')).code, 0);
});

t.test('a protection that another mount option implied stays', async (t) => {
  t.same(keptMountOptions('users,salvage', ['writethrough']), ['ro', 'noexec']);
  t.same(keptMountOptions('users,salvage', ['rw,exec']), []);
  t.same(keptMountOptions('users,exec', ['writethrough']), []);
});
