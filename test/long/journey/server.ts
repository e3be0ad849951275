/** Provides a user's machine: Debian under systemd, with disks on loop devices, without Node and this checkout. */
import { appendFile, symlink } from 'node:fs/promises';
import { basename, join } from 'node:path';
import type { StatusReport } from '../../../src/admin/monitoring/api/status-report.js';
import { ControlClient } from '../../../src/admin/socket/control-client.js';
import { must } from '../../../src/base/assert.js';
import { MiB } from '../../../src/base/limits.js';
import { startMailServer, type MailServer } from '../../admin/monitoring/alerts/mail-server.js';
import { certificate } from '../../base/net/rig.js';
import { Container } from '../../support/container.js';
import { parseExamples } from '../../support/manual/examples.js';
import { TestPool, until, type Teardown } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { readSource } from '../../support/sources.js';
import { DEBIAN } from './isolation.js';

/** Only a fault takes this long, however busy the machine is. */
const LIMIT_MS = 600_000;
/** Each is mounted below /mnt. */
const DISKS = ['a', 'b', 'c', 'spare', 'usb'];
/** nmbd would hold up the boot until the machine has a network. */
const MASKED_UNITS = ['nmbd.service', 'apt-daily.timer', 'apt-daily-upgrade.timer'];
const MAIL_HOST = 'smtp.example.org';
const SUBMISSION_PORT = 587;
/** A fault of the program, or a call that the unit forbids. */
const FAULT = /internal error|not permitted|permission denied|EPERM|EACCES|EAFNOSUPPORT|ENOSYS|ERR_[A-Z]/i;

export const PASSWORD = 'a-long-password';

export const eventually = (what: string, condition: () => Promise<boolean>): Promise<void> =>
  until(what, condition, LIMIT_MS);

export class Server {
  private constructor(
    readonly container: Container,
    private readonly hardware: TestPool,
  ) {}

  static async create(t: Teardown): Promise<Server> {
    const hardware = await TestPool.create(t, { disks: DISKS.length, loopBytes: 512 * MiB, raw: true });
    const container = await Container.create(t, DEBIAN);
    for (const unit of MASKED_UNITS) await symlink('/dev/null', container.file(`/etc/systemd/system/${unit}`));
    await container.write('/etc/hostname', 'nas\n');
    return new Server(container, hardware);
  }

  boot(): Promise<void> {
    const binds = this.hardware.disks.map((from, at) => ({ from, to: `/mnt/${DISKS[at]}` }));
    return this.container.boot(binds, { withProject: false });
  }

  async reboot(): Promise<void> {
    await this.container.powerOff();
    await this.boot();
  }

  async killDisk(name: string): Promise<void> {
    await this.hardware.pullDisk(DISKS.indexOf(name));
    // Outside a container, systemd unmounts a device that has disappeared.
    await this.shell(`umount --lazy /mnt/${name}`);
  }

  /** Runs a script as root in /root, and returns its output. It throws if any command fails. */
  async shell(script: string): Promise<string> {
    const command = ['bash', '-e', '-o', 'pipefail', '-c', `cd /root; ${script}`];
    const { stdout } = await this.container.run(command, { limitMs: LIMIT_MS });
    return stdout.trim();
  }

  /** Builds the Debian package of a checkout into a directory of this machine, and returns its path there. */
  async buildPackage(
    checkout: string,
    directory: string,
    flags: readonly string[],
    node = process.execPath,
  ): Promise<string> {
    const out = this.container.file(directory);
    const { stdout } = await run(node, [join(checkout, 'dist/src/packaging/main.js'), '--out', out, ...flags], {
      env: { ...process.env, DPKG_DEB_COMPRESSOR_TYPE: 'none' },
      limitMs: LIMIT_MS,
    });
    return join(directory, basename(stdout.trim()));
  }

  /** Starts the mail server that the guide names, with a certificate that this machine trusts. */
  async startMailProvider(t: Teardown): Promise<MailServer> {
    const tls = await certificate(this.hardware.root, 'smtp', `DNS:${MAIL_HOST}`);
    await this.container.write('/etc/ssl/certs/ca-certificates.crt', tls.cert);
    await appendFile(this.container.file('/etc/hosts'), `127.0.0.1 localhost nas ${MAIL_HOST}\n`);
    return startMailServer(t, { ...tls, port: SUBMISSION_PORT, security: 'starttls', account: ['me', PASSWORD] });
  }

  /** Runs the guide's line, which sets up the pool "nas". */
  async setUp(): Promise<void> {
    const { text } = await readSource('docs/start/setup.md');
    const example = parseExamples(text).find(({ command }) => command.startsWith('ostraka setup'));
    const { command } = must(example, 'the guide shows the command');
    await this.shell(`umask 077; echo ${PASSWORD} | tee smtp.password console.password`);
    await this.shell(command.replace('--dry-run', '--yes'));
    await eventually('the first scrub and the first backup have run by themselves', async () => {
      const { jobs, backups } = await this.status();
      const isScrubbed = jobs.some(({ kind, state }) => kind === 'scrub' && state === 'done');
      return isScrubbed && backups?.some(({ last_good: copy }) => copy !== null) === true;
    });
  }

  async connect(pool: string): Promise<ControlClient> {
    const client = await ControlClient.connect(this.container.mountedFile(`/run/ostraka/${pool}.sock`));
    return must(client, 'the daemon listens');
  }

  /** Asks the daemon directly, because a loop of commands would occupy a processor. */
  async status(pool = 'nas'): Promise<StatusReport> {
    const client = await this.connect(pool);
    return client.request({ verb: 'status' }).finally(() => client.close());
  }

  /** Returns the lines in which a pool's service has logged a fault since the boot. */
  async faults(pool = 'nas'): Promise<string[]> {
    const journal = await this.container.journal('--identifier=ostraka', `--unit=ostraka@${pool}`);
    if (!journal.includes('ostraka[')) throw new Error(`the service of pool "${pool}" has logged nothing`);
    return journal.split('\n').filter((line) => FAULT.test(line));
  }
}
