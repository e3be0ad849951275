/**
 * Tests a pool as a service of a real systemd in a container: start, crash, watchdog, external unmount, scheduled
 * scrub, shutdown, boot with a missing disk, mount(8), umount(8) and fstab. Each disk is an ext4 loop device that the
 * container mounts from its own fstab.
 */
import t from 'tap';
import { once } from 'node:events';
import { mkdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { must } from '../../../src/base/assert.js';
import type { StatusReport } from '../../../src/admin/monitoring/api/status-report.js';
import { Container, cannotBoot, NORMAL_PRIORITY, type Bind } from '../../support/container.js';
import { cannotResend } from '../../support/place.js';
import { TestPool, mainProgram, until, type Status, type Teardown } from '../../support/pool.js';
import type { RunResult } from '../../support/run.js';

const MiB = 1024 ** 2;
const SERVICE = 'ostraka@photos.service';
const MOUNTPOINT = '/srv/photos';
const DISKS = 6;
const diskPath = (i: number): string => `/mnt/disk-${i}`;

interface MachineStatus extends Status {
  readonly health: string;
  readonly jobs: readonly { readonly kind: string; readonly state: string }[];
}

/** This program keeps a file open in its working directory, appends each line that it reads, and confirms it. */
const USER =
  'cd "$1/etc" && exec 3>>../log && echo ready && while read -r _; do echo line >&3 && sync ../log && cat hostname >/dev/null && echo went on; done';

/** Four that each write a file and look for data in it, for which the kernel has to write back first. */
const SEEKER = `fork; fork; open F, "+>", "$ARGV[0]/sought$$"; $| = 1; for (;;) { sysseek F, int(rand 64) << 18, 0; syswrite F, "x" x (1 << 18); sysseek F, 0, 3; print "." }`;

class Machine {
  private constructor(
    readonly container: Container,
    private readonly binds: readonly Bind[],
  ) {}

  static async create(t: Teardown): Promise<Machine> {
    const container = await Container.create(t);
    const { disks } = await TestPool.create(t, { disks: DISKS, loopBytes: 256 * MiB, raw: true });
    const machine = new Machine(
      container,
      disks.map((from, i) => ({ from, to: `/media/${i}` })),
    );
    // In a container systemd leaves devices alone, so the disks come as file systems, each of which is mounted once
    // more where it belongs.
    const lines = disks.map((_, i) => `/media/${i} ${diskPath(i)} none bind,nofail 0 0\n`);
    await container.write('/etc/fstab', lines.join(''));
    await container.write('/etc/systemd/system/ostraka-scrub@photos.service.d/priority.conf', NORMAL_PRIORITY);
    for (const path of [MOUNTPOINT, ...disks.map((_, i) => diskPath(i))]) {
      await mkdir(container.file(path), { recursive: true });
    }
    return machine;
  }

  /** @param missing disks that are not connected */
  async boot(missing: readonly number[] = []): Promise<void> {
    for (const [i, { to }] of this.binds.entries()) {
      // systemd would make a directory that is not there. A file is in its way.
      await rm(this.container.file(to), { recursive: true, force: true });
      if (missing.includes(i)) await this.container.write(to, '');
    }
    await this.container.boot(this.binds.filter((_, i) => !missing.includes(i)));
  }

  powerOff(): Promise<void> {
    return this.container.powerOff();
  }

  ostraka(...args: readonly string[]): Promise<RunResult> {
    return this.container.run([process.execPath, mainProgram, ...args]);
  }

  async status(): Promise<MachineStatus> {
    return JSON.parse((await this.ostraka('status', 'photos', '--json')).stdout) as MachineStatus;
  }

  systemctl(...args: readonly string[]): Promise<RunResult> {
    return this.container.run(['systemctl', ...args], { limitMs: 300_000 });
  }

  async dropIn(unit: string, text: string): Promise<void> {
    await this.container.write(`/etc/systemd/system/${unit}.d/test.conf`, text);
    await this.systemctl('daemon-reload');
  }

  /** SHA-256 of each file, read from the disks. */
  async digests(): Promise<string> {
    return (
      await this.container.run([
        'sh',
        '-c',
        `cd ${MOUNTPOINT} && find . -type f -print0 | sort -z | xargs -0 sha256sum`,
      ])
    ).stdout;
  }

  async mainPid(): Promise<number> {
    return Number(await this.container.show(SERVICE, 'MainPID'));
  }

  /** Waits until the service runs again as another process. */
  async untilRestarted(before: number): Promise<void> {
    await until(
      'the service was started again',
      async () => (await this.mainPid()) !== before && (await this.container.show(SERVICE, 'ActiveState')) === 'active',
      120_000,
    );
  }

  /** The scrub's service has started and ended. */
  async hasScrubbed(): Promise<boolean> {
    const unit = 'ostraka-scrub@photos.service';
    return (
      (await this.container.show(unit, 'ExecMainExitTimestampMonotonic')) !== '0' &&
      (await this.container.show(unit, 'ActiveState')) !== 'activating'
    );
  }

  async isAlive(pid: number | null): Promise<boolean> {
    // A process that has ended is a zombie until its parent gets to run.
    return (
      (await this.container.run(['grep', '-q', '^State:.[^ZX]', `/proc/${pid ?? 0}/status`], { mayFail: true }))
        .code === 0
    );
  }

  isMounted(): Promise<boolean> {
    return this.container
      .run(['findmnt', '-no', 'FSTYPE', MOUNTPOINT], { mayFail: true })
      .then(({ stdout }) => stdout.includes('fuse.ostraka'));
  }

  write(name: string, bytes: number): Promise<RunResult> {
    return this.container.run([
      'dd',
      'if=/dev/urandom',
      `of=${join(MOUNTPOINT, name)}`,
      'bs=64k',
      `count=${Math.ceil(bytes / 65_536)}`,
      'status=none',
    ]);
  }
}

const skip = (await cannotBoot()) ?? false;

t.test('a pool as a service', { skip }, async (t) => {
  const machine = await Machine.create(t);
  const { container } = machine;
  await machine.boot();
  await machine.ostraka('init', 'photos', ...Array.from({ length: DISKS }, (_, i) => ['--disk', diskPath(i)]).flat());
  const install = await machine.ostraka('systemd', 'install', 'photos', MOUNTPOINT, '--enable');
  t.match(install.stdout, /now and at every boot/);
  t.notMatch(install.stderr, /nofail/);

  t.equal(await container.show(SERVICE, 'ActiveState'), 'active');
  t.ok(await machine.isMounted(), 'seen by everybody');
  const first = await machine.mainPid();
  t.match(await container.show(SERVICE, 'StatusText'), /Mounted at \/srv\/photos: health good, 6 of 6 disks/);
  const limits = (await container.run(['cat', `/proc/${first}/status`])).stdout;
  t.match(limits, /^CapBnd:\t000000000[01]2006cf$/m);
  const namespaces = await container.run(['readlink', `/proc/${first}/ns/mnt`, '/proc/1/ns/mnt']);
  const [daemons, hosts] = namespaces.stdout.trim().split('\n');
  t.equal(daemons, hosts, 'no mount namespace of its own');
  t.equal(
    (await container.run(['systemd-analyze', 'verify', SERVICE, 'ostraka-scrub@photos.timer'])).stderr,
    '',
    'systemd understands all of it',
  );

  await container.run(['cp', '-a', '/etc', MOUNTPOINT]);
  await machine.write('large', 40 * MiB);
  const want = await machine.digests();
  t.ok(want.split('\n').length > 100);
  const same = async (what: string): Promise<void> => void t.equal(await machine.digests(), want, what);

  const user = container.start(['sh', '-c', USER, 'sh', MOUNTPOINT]);
  const lines = createInterface({ input: must(user.stdout, 'a pipe') })[Symbol.asyncIterator]();
  const said = async (): Promise<unknown> => (await lines.next()).value;
  t.equal(await said(), 'ready');
  await machine.systemctl('reload', SERVICE);
  t.equal(await machine.mainPid(), first);
  t.match(await container.journal('-u', SERVICE), /took over the mount of the previous daemon/);
  user.stdin?.write('\n');
  t.equal(await said(), 'went on', 'a reload is a new daemon, and nobody notices');

  await container.run(['sh', '-c', `kill -KILL ${first}`]);
  await machine.untilRestarted(first);
  t.equal(await container.show(SERVICE, 'NRestarts'), '1');
  user.stdin?.write('\n');
  if (cannotResend() === false) t.equal(await said(), 'went on', 'nor of a crash');
  user.stdin?.end();
  await container.run(['rm', '-f', join(MOUNTPOINT, 'log')]);
  await same('after a crash');

  const seeker = container.start(['perl', '-e', SEEKER, MOUNTPOINT]);
  await once(must(seeker.stdout, 'a pipe'), 'data');
  const busy = await machine.mainPid();
  await container.run(['sh', '-c', `kill -KILL ${busy}`]);
  await machine.untilRestarted(busy);
  // These programs die when their output is closed.
  seeker.stdout?.destroy();
  await once(seeker, 'exit');
  await container.run(['sh', '-c', `rm ${MOUNTPOINT}/sought*`]);
  await same('after a crash while the kernel wrote back for the daemon');

  await machine.dropIn(SERVICE, '[Service]\nWatchdogSec=20s\n');
  await machine.systemctl('restart', SERVICE);
  const second = await machine.mainPid();
  const lastSign = (): Promise<string> => container.show(SERVICE, 'WatchdogTimestampMonotonic');
  const atStart = await lastSign();
  await until('the daemon gives a sign of life', async () => (await lastSign()) !== atStart, 120_000);
  t.equal(await machine.mainPid(), second, 'signs of life come in time');
  await container.run(['sh', '-c', `kill -STOP ${second}`]);
  await machine.untilRestarted(second);
  t.match(await container.journal('-u', SERVICE), /watchdog/i);
  await same('after the watchdog');
  await machine.dropIn(SERVICE, '');

  await container.run(['umount', MOUNTPOINT]);
  t.notOk(await machine.isMounted());
  await until('the service ends', async () => (await container.show(SERVICE, 'ActiveState')) === 'inactive');
  t.equal(await container.show(SERVICE, 'Result'), 'success', 'an unmount by somebody else is no failure');
  await machine.systemctl('start', SERVICE);
  await same('after an unmount from outside');

  // While a program holds a file open.
  const holder = container.start(['sh', '-c', `exec 3>${MOUNTPOINT}/held; echo content >&3; echo ready; sleep 100`]);
  await new Promise((resolve) => holder.stdout?.once('data', resolve));
  await machine.systemctl('stop', SERVICE);
  t.equal(await container.show(SERVICE, 'ActiveState'), 'inactive');
  t.match(await container.journal('-u', SERVICE, '-n', '20'), /everything is durable/);
  await machine.systemctl('start', SERVICE);
  t.equal((await container.run(['cat', join(MOUNTPOINT, 'held')])).stdout, 'content\n');
  await container.run(['rm', join(MOUNTPOINT, 'held')]);

  await container.run(['sed', '-i', 's/ --if-due//', '/etc/systemd/system/ostraka-scrub@photos.service']);
  await machine.dropIn(
    'ostraka-scrub@photos.timer',
    '[Timer]\nOnActiveSec=1s\nRandomizedDelaySec=0\nAccuracySec=100ms\n',
  );
  await machine.systemctl('restart', 'ostraka-scrub@photos.timer');
  await until('the timer has run the scrub', () => machine.hasScrubbed(), 120_000);
  t.equal(await container.show('ostraka-scrub@photos.service', 'Result'), 'success');
  const scrubs = (await machine.status()).jobs.filter(({ kind }) => kind === 'scrub');
  t.match(scrubs, [{ state: 'done' }]);
  await machine.dropIn('ostraka-scrub@photos.timer', '');

  // A scrub that has the pool open when the service comes.
  await machine.systemctl('stop', SERVICE);
  const slow = `${process.execPath} ${mainProgram} scrub photos --watch --rate 100K`;
  await machine.dropIn('ostraka-scrub@photos.service', `[Service]\nExecStart=\nExecStart=${slow}\n`);
  await machine.systemctl('start', '--no-block', 'ostraka-scrub@photos.service');
  await until('the scrub has opened the pool', async () => (await machine.status()).daemon_pid !== null);
  await machine.systemctl('start', '--no-block', SERVICE);
  await until('the service has it', async () => (await container.show(SERVICE, 'ActiveState')) === 'active', 60_000);
  t.equal((await machine.status()).state, 'mounted');
  await machine.dropIn('ostraka-scrub@photos.service', '');

  await container.run(['cp', '-a', join(MOUNTPOINT, 'etc'), join(MOUNTPOINT, 'copy')]);
  const more = await machine.digests();
  await machine.powerOff();
  await machine.boot([2]);
  t.equal(await container.show('mnt-disk\\x2d2.mount', 'ActiveState'), 'failed', 'a disk is missing');
  t.equal(await container.show(SERVICE, 'ActiveState'), 'active', 'the pool is there without it');
  t.equal(await machine.digests(), more, 'shut down without losing anything, read without a disk');
  t.match(await container.show(SERVICE, 'StatusText'), /health degraded, 5 of 6 disks/);
  await machine.write('degraded', 4 * MiB);
  const degraded = await machine.digests();
  await machine.powerOff();
  await machine.boot();
  t.equal(await machine.digests(), degraded);
  await until('all is well again', async () => (await machine.status()).health === 'good', 120_000);
  await machine.powerOff();
});

t.test('S3 in a service without a mount', { skip }, async (t) => {
  const machine = await Machine.create(t);
  const { container } = machine;
  await machine.boot();
  await machine.ostraka('init', 'photos', '--disk', ...Array.from({ length: DISKS }, (_, i) => diskPath(i)));
  const answers = async (what: string): Promise<void> => {
    const { s3 } = JSON.parse((await machine.ostraka('status', 'photos', '--json')).stdout) as StatusReport;
    const script = 'fetch(process.argv[1]).then(({ status }) => console.log(status))';
    const { stdout } = await container.run([process.execPath, '-e', script, must(s3?.endpoint ?? undefined, what)]);
    t.equal(stdout, '403\n', what);
  };
  await machine.ostraka('s3', 'enable', 'photos', '--listen', '127.0.0.1:0');
  await machine.ostraka('systemd', 'install', 'photos', '--serve', '--enable');
  t.equal((await container.run(['systemd-analyze', 'verify', SERVICE])).stderr, '');
  t.match(await container.show(SERVICE, 'StatusText'), /^Served without a mount: health good.* S3 is at http/);
  await answers('served');
  const pid = await machine.mainPid();
  await machine.systemctl('reload', SERVICE);
  await answers('after a reload');
  await container.run(['sh', '-c', `kill -KILL ${pid}`]);
  await machine.untilRestarted(pid);
  await answers('after a crash');
  await machine.powerOff();
  await machine.boot([1, 4]);
  await answers('after a boot without two disks');
  await machine.systemctl('stop', SERVICE);
  t.equal(await container.show(SERVICE, 'Result'), 'success');
  await machine.systemctl('start', SERVICE);
  await machine.ostraka('systemd', 'uninstall', 'photos');
  t.equal(await container.show(SERVICE, 'ActiveState'), 'inactive');
});

t.test('an encrypted pool as a service', { skip }, async (t) => {
  const machine = await Machine.create(t);
  const { container } = machine;
  const sh = (script: string): Promise<RunResult> => container.run(['sh', '-c', script]);
  await machine.boot();
  await sh('umask 077; head -c 256 /dev/urandom >/root/key');
  const disks = Array.from({ length: DISKS }, (_, i) => diskPath(i));
  await machine.ostraka('init', 'photos', '--encrypt', '--key-file', '/root/key', '--disk', ...disks);
  t.match(
    (await machine.ostraka('systemd', 'install', 'photos', MOUNTPOINT)).stderr,
    /cannot start at boot without a key/,
  );
  t.equal((await container.run(['systemd-analyze', 'verify', SERVICE, 'ostraka-scrub@photos.timer'])).stderr, '');
  const failsAtOnce = async (what: string): Promise<void> => {
    t.not((await container.run(['systemctl', 'start', SERVICE], { mayFail: true })).code, 0, what);
    t.equal(await container.show(SERVICE, 'ExecMainStatus'), '6');
    t.equal(await container.show(SERVICE, 'ActiveState'), 'failed', 'no restart is pending');
    await machine.systemctl('reset-failed', SERVICE);
  };
  await failsAtOnce('without a key');
  await until('the cause is logged', async () =>
    (await container.journal('-u', SERVICE)).includes('is encrypted, and no key was given'),
  );

  await machine.dropIn(SERVICE, '[Service]\nLoadCredential=ostraka-photos:/root/key\n');
  await machine.systemctl('start', SERVICE);
  await machine.write('file', MiB);
  const want = await machine.digests();
  await sh('mv /root/key /root/away');
  await machine.systemctl('reload', SERVICE);
  for (let crashes = 0; crashes < 2; crashes++) {
    const pid = await machine.mainPid();
    await sh(`kill -KILL ${pid}`);
    await machine.untilRestarted(pid);
    t.equal(await machine.digests(), want, 'after a crash, although the key file is gone');
  }
  await machine.systemctl('stop', SERVICE);
  t.equal(await container.show(SERVICE, 'NFileDescriptorStore'), '0', 'the key ends with the service');
  await failsAtOnce('a stopped service needs the key again');

  await machine.dropIn(SERVICE, '');
  await sh('systemd-creds encrypt --with-key=host --name=ostraka-photos /root/away /root/key.cred');
  await machine.ostraka('systemd', 'install', 'photos', MOUNTPOINT, '--credential', '/root/key.cred', '--enable');
  await machine.powerOff();
  await machine.boot([1, 4]);
  await until(
    'it is mounted at boot',
    async () => (await container.show(SERVICE, 'ActiveState')) === 'active',
    120_000,
  );
  t.equal(await machine.digests(), want, 'from an encrypted credential, without two disks');
  await machine.powerOff();
});

t.test('mount(8), umount(8) and fstab', { skip }, async (t) => {
  const machine = await Machine.create(t);
  const { container } = machine;
  await machine.boot();
  await machine.ostraka('init', 'photos', ...Array.from({ length: DISKS }, (_, i) => ['--disk', diskPath(i)]).flat());
  await machine.ostraka('install-helper');
  await container.run(['mount', '-t', 'ostraka', 'photos', MOUNTPOINT]);
  await machine.write('file', MiB);
  const want = await machine.digests();
  const { daemon_pid: pid } = await machine.status();
  await container.run(['mount', '-o', 'remount,ro', MOUNTPOINT]);
  t.match((await container.run(['touch', join(MOUNTPOINT, 'no')], { mayFail: true })).stderr, /Read-only/);
  await container.run(['mount', '-o', 'remount,rw', MOUNTPOINT]);
  await container.run(['umount', MOUNTPOINT]);
  await until('its daemon has ended', async () => !(await machine.isAlive(pid)));
  t.equal((await machine.status()).state, 'unmounted');
  t.equal((await container.run(['mount', '-t', 'ostraka', 'nothing', MOUNTPOINT], { mayFail: true })).code, 32);

  const line = (await machine.ostraka('systemd', 'fstab', 'photos', MOUNTPOINT, '-o', 'noatime')).stdout;
  await container.run(['sh', '-c', 'printf %s "$1" >>/etc/fstab', 'sh', line]);
  await container.run(['mount', MOUNTPOINT]);
  t.equal(await machine.digests(), want, 'by its line in fstab');
  await container.run(['mount', '-a']);
  t.match((await container.run(['findmnt', '-no', 'OPTIONS', MOUNTPOINT])).stdout, /noatime/);
  await machine.write('more', MiB);
  const more = await machine.digests();
  await machine.powerOff();
  await machine.boot([4]);
  t.equal(await container.show('srv-photos.mount', 'ActiveState'), 'active', 'at boot, without a disk');
  t.equal(await machine.digests(), more);
  const { daemon_pid: last } = await machine.status();
  await container.run(['systemctl', 'stop', 'srv-photos.mount']);
  t.notOk(
    await machine.isAlive(last),
    'when the mount unit has stopped, the daemon has made everything durable and ended',
  );
  t.equal((await machine.status()).state, 'unmounted');
  await machine.powerOff();
});
