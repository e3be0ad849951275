/**
 * An encrypted host as a service of a real systemd, with a credential. The other two hosts run in the same container,
 * with directories of their own.
 */
import { readFile } from 'node:fs/promises';
import t from 'tap';
import { exists } from '../../../src/base/owned-files.js';
import { findEtcd } from '../../../src/cluster/hosts/etcd/releases.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { cannotBoot, Container } from '../../support/container.js';
import { mainProgram, until } from '../../support/pool.js';

const UNIT = 'ostraka-host@big.service';
const MOUNT_UNIT = 'ostraka-mount@big.service';
const LIMIT_MS = 300_000;
const skip = lacksEtcd() || ((await cannotBoot()) ?? false);

t.test('a host as a service', { skip, timeout: 1_500_000 }, async (t) => {
  const container = await Container.create(t);
  const binds = [
    { from: await findEtcd(), to: '/usr/bin/etcd' },
    { from: '/usr/bin/openssl', to: '/usr/bin/openssl' },
  ];
  await container.boot(binds);
  const run = (...words: string[]) => container.run(words, { limitMs: LIMIT_MS });
  const ostraka = (host: number, ...words: string[]) => {
    const own = ['CONFIG', 'STATE', 'RUN'].map((name): [string, string] => [
      `OSTRAKA_${name}_DIR`,
      `/srv/h${host}/${name}`,
    ]);
    return container.run([process.execPath, mainProgram, 'cluster', ...words], {
      limitMs: LIMIT_MS,
      env: host === 1 ? {} : Object.fromEntries(own),
    });
  };
  const options = (host: number): string[] => {
    const port = 31_000 + (process.pid % 50) * 30 + (host - 1) * 10;
    const key = host === 1 ? ['--credential', '/root/key.cred'] : ['--key-file', '/root/key', '--remember-key-file'];
    return [
      ...key,
      '--node',
      `h${host}`,
      '--advertise',
      `127.0.0.1:${port}`,
      '--listen',
      `127.0.0.1:${port + 5}`,
      '--disk',
      `/srv/disk${host}`,
    ];
  };
  const healthy = (): Promise<void> =>
    until('the cluster is healthy', () => ostraka(1, 'status', 'big', '--check').then(Boolean), LIMIT_MS, 1000);
  const processes = async (): Promise<string> =>
    (await container.run(['systemctl', 'status', '--full', '-n0', UNIT], { mayFail: true })).stdout;
  const etcdPid = (): Promise<string> => run('cat', '/run/ostraka/big.etcd-pid').then(({ stdout }) => stdout);
  await run('mkdir', '/srv/disk1', '/srv/disk2', '/srv/disk3');
  for (const key of ['/root/key', '/root/next']) {
    await run('sh', '-c', `umask 077 && head -c 64 /dev/urandom >${key}`);
    await run('systemd-creds', 'encrypt', '--with-key=host', '--name=ostraka-big', key, `${key}.cred`);
  }

  t.match(
    (await ostraka(1, 'create', 'big', '--encrypt', '--partitions', '1', ...options(1))).stdout,
    /starts at every boot/,
  );
  for (const host of [2, 3]) {
    await ostraka(host, 'join', 'big', '--invite-file', '/etc/ostraka/big.host/invitation', ...options(host));
  }
  await healthy();
  for (const service of [/bin\/etcd --name=h1/, /daemon\.js big-store /, /daemon\.js big /]) {
    t.match(await processes(), service);
  }
  const doctor = await container.run([process.execPath, mainProgram, 'doctor', 'big', '--json'], { mayFail: true });
  t.match(doctor.stdout, /"points"/, "doctor works under the host's restrictions");
  t.same((await run('systemd-analyze', 'verify', UNIT)).stderr, '');

  const etcd = await etcdPid();
  await run('systemctl', 'kill', '--kill-whom=main', '--signal=KILL', UNIT);
  const isBack = async (): Promise<boolean> =>
    (await container.show(UNIT, 'NRestarts')) === '1' && (await container.show(UNIT, 'SubState')) === 'running';
  await until('systemd restarts the supervisor', isBack, LIMIT_MS);
  await healthy();
  t.equal(await etcdPid(), etcd, 'which adopts etcd');

  const change = ['change-passphrase', 'big', '--key-file', '/root/key', '--new-key-file', '/root/next'];
  await run(process.execPath, mainProgram, 'encryption', ...change);
  for (const host of [2, 3]) await ostraka(host, 'start', 'big', '--key-file', '/root/next', '--remember-key-file');
  const isReported = async (): Promise<boolean> => {
    const { stdout } = await container.run([process.execPath, mainProgram, 'status', 'big', '--json'], {
      mayFail: true,
    });
    return /"h1",\s*"message":\s*"[^"]*next boot/.test(stdout);
  };
  await until('the stale credential is reported', isReported, LIMIT_MS, 1000);
  await ostraka(1, 'start', 'big', '--credential', '/root/next.cred');
  await healthy();

  await ostraka(1, 'stop', 'big');
  t.notMatch(await processes(), /bin\/etcd --name|daemon\.js big/, 'a stop leaves nothing running');
  await ostraka(1, 'start', 'big');

  const program = [process.execPath, mainProgram];
  const sourceAt = async (path: string): Promise<string> =>
    (await container.run(['findmnt', '-n', '-o', 'SOURCE', path], { mayFail: true })).stdout.trim();
  await run('mkdir', '/srv/big');
  await run(...program, 'systemd', 'install', 'big', '/srv/big', '--enable');
  t.same((await run('systemd-analyze', 'verify', MOUNT_UNIT)).stderr, '');
  t.match(await container.show(MOUNT_UNIT, 'After'), UNIT);
  await run('systemctl', 'stop', MOUNT_UNIT);
  t.not((await container.run(['touch', '/srv/big/stray'], { mayFail: true })).code, 0, 'the mount point is locked');
  await run('systemctl', 'start', MOUNT_UNIT);
  await container.powerOff();
  t.match(await readFile(container.file('/var/lib/ostraka/big.log'), 'utf8'), /the node has stopped/);
  // The end of the boot waits for the mount, which needs the other hosts.
  await container.boot(binds, { untilUnit: UNIT });
  await Promise.all([2, 3].map((host) => ostraka(host, 'start', 'big')));
  await healthy();
  t.equal(await container.show(UNIT, 'SubState'), 'running', 'the host has started at boot');
  await until('the mount has returned', async () => (await sourceAt('/srv/big')) === 'big', LIMIT_MS, 1000);
  const leave = [...program, 'cluster', 'leave', 'big', '--force'];
  t.match((await container.run(leave, { mayFail: true })).stderr, /uninstall\s+big\s+--mount-only/);
  await run(...program, 'systemd', 'uninstall', 'big', '--mount-only');

  const { stdout: line } = await run(...program, 'systemd', 'fstab', 'big.0', '/srv/big');
  await run('sh', '-c', 'printf %s "$0" >>/etc/fstab', line);
  await run('systemctl', 'daemon-reload');
  await Promise.all([2, 3].map((host) => ostraka(host, 'stop', 'big')));
  await run('systemctl', 'start', '--no-block', 'srv-big.mount');
  const waits = async (): Promise<boolean> => /waiting…/.test((await run('journalctl', '-u', 'srv-big.mount')).stdout);
  await until('the line of fstab waits for the cluster', waits, LIMIT_MS, 1000);
  await Promise.all([2, 3].map((host) => ostraka(host, 'start', 'big')));
  await run('systemctl', 'start', 'srv-big.mount');
  t.equal(await sourceAt('/srv/big'), 'big.0');
  await run('systemctl', 'stop', 'srv-big.mount');

  await ostraka(1, 'leave', 'big', '--force');
  t.same(
    await Promise.all(
      [`/etc/systemd/system/${UNIT}`, '/etc/ostraka/big.host'].map((path) => exists(container.file(path))),
    ),
    [false, false],
  );
});
