/** Follows a user from the installation of the package to the replacement of a dead disk. Each CI run does this. */
import t, { type Test } from 'tap';
import type { DoctorReport } from '../../../src/admin/doctor/report.js';
import { packageRoot } from '../../../src/base/package-root.js';
import type { MailServer } from '../../admin/monitoring/alerts/mail-server.js';
import { NORMAL_PRIORITY } from '../../support/container.js';
import { openOverview } from './console.js';
import { skip } from './isolation.js';
import { callEveryOperation } from './operations.js';
import { shareWithSamba } from './samba.js';
import { eventually, Server } from './server.js';

const SERVICE = 'ostraka@nas.service';
const SCRUB = 'ostraka-scrub@nas.service';
/** Prints the files whose content or attributes differ in the pool. */
const COMPARE = 'rsync -aHAX --checksum --dry-run --itemize-changes files /srv/nas';

async function install(t: Test, server: Server): Promise<void> {
  const [file] = await Promise.all([server.buildPackage(packageRoot, '/packages', ['--only=deb']), server.boot()]);
  t.match(await server.shell('cat /etc/debian_version'), /^13\./);
  t.equal(await server.shell('command -v node cc || true'), '');
  await server.shell(`apt-get install -y ${file}`);
}

async function setUpAndReboot(t: Test, server: Server, { mails }: MailServer): Promise<void> {
  await server.setUp();
  await eventually('the test alert arrives', async () => mails.length > 0);
  t.match(mails[0], { to: ['me@example.org'], subject: /test/i });
  await server.shell('echo kept >/srv/nas/note');
  t.same(await server.faults(), []);

  await server.reboot();
  t.equal(await server.shell('cat /srv/nas/note'), 'kept');
  const { daemon_pid: pid } = await server.status();
  t.equal(await server.container.show(SERVICE, 'MainPID'), String(pid));
  t.match(await server.shell(`cat /proc/${pid}/status`), /^NoNewPrivs:\t1\nSeccomp:\t2$/m, 'the restrictions apply');
  t.equal(await server.shell(`systemd-analyze verify --man=no ${SERVICE} ${SCRUB} 2>&1`), '');
}

async function copyFiles(t: Test, server: Server): Promise<void> {
  await server.shell(`
    mkdir files
    cp -a /etc/{pam.d,alternatives} /usr/bin/{passwd,chage} files
    head -c 24M /dev/urandom >files/film
    ln files/film files/link
    rsync -aHAX files /srv/nas`);
  t.equal(await server.shell(COMPARE), '');
  const readLocked = 'exec 3<>/srv/nas/note; ostraka lock /srv/nas/note --until 1d >&2; cat <&3';
  t.equal(await server.shell(readLocked), 'kept', 'the daemon can tell that a program only reads a locked file');
}

const openPoints = ({ points }: DoctorReport): string[] =>
  points.filter(({ state }) => state === 'open').map(({ id }) => id);

async function askDoctor(t: Test, server: Server): Promise<void> {
  const report = JSON.parse(await server.shell('ostraka doctor nas --json || [ $? = 7 ]')) as DoctorReport;
  t.ok(openPoints(report).includes('rebuild'), 'three disks leave no room for a rebuild');
  for (const id of ['redundancy', 'scrub', 'snapshots', 'alerts']) {
    t.equal(report.points.find((point) => point.id === id)?.state, 'covered', id);
  }
  t.same(openPoints(await openOverview()), openPoints(report), 'the console agrees');
}

async function replaceDeadDisk(t: Test, server: Server, { mails }: MailServer): Promise<void> {
  mails.length = 0;
  await server.killDisk('b');
  await server.shell('head -c 4M /dev/urandom >files/later; rsync -aHAX --fsync files /srv/nas');
  await eventually('a mail names the disk', async () => mails.some(({ text }) => text.includes('/mnt/b')));
  await eventually('the disk is offline', async () => (await server.status()).disks[1]?.state === 'offline');
  t.match(await server.shell('ostraka disk replace nas /mnt/b /mnt/spare --watch'), /survives the loss of any 1 disk/);
  await eventually('the pool is healthy', async () => (await server.status()).health === 'good');
  await eventually('the dead disk has left', async () => (await server.status()).disks.length === 3);
}

async function scrub(t: Test, server: Server): Promise<void> {
  await server.container.write(`/etc/systemd/system/${SCRUB}.d/test.conf`, NORMAL_PRIORITY);
  await server.shell(`sed -i 's/ --if-due//' /etc/systemd/system/${SCRUB}`);
  await server.shell(`systemctl daemon-reload; systemctl start ${SCRUB}; journalctl --sync`);
  t.match(await server.container.journal('-u', SCRUB), /3 disks read[^]*No record is damaged or missing/);
}

async function restoreFile(t: Test, server: Server): Promise<void> {
  await server.shell(`
    ostraka backup run nas daily
    rm /srv/nas/family/thesis
    ostraka backup restore nas --from daily --path family/thesis --into restored
    cmp /usr/bin/perl /srv/nas/restored/thesis`);
  t.equal(await server.shell('stat -c %U /srv/nas/restored/thesis'), 'ann');
}

async function verify(t: Test, server: Server): Promise<void> {
  t.equal(await server.container.show(SERVICE, 'NRestarts'), '0');
  await server.shell(`systemctl stop smbd; systemctl restart ${SERVICE}; ostraka check nas`);
  t.equal(await server.shell(COMPARE), '');
  t.same(await server.faults(), []);
}

const STEPS: Record<string, (t: Test, server: Server, provider: MailServer) => Promise<void>> = {
  'the package installs': install,
  "the guide's line sets up a pool that returns after a reboot": setUpAndReboot,
  'rsync copies files': copyFiles,
  'Samba shares a directory': shareWithSamba,
  'doctor and the console report on the pool': askDoctor,
  'a dead disk is reported and replaced': replaceDeadDisk,
  'systemd runs a scrub': scrub,
  'a file comes back from the backup': restoreFile,
  'every operation works under the unit': callEveryOperation,
  'the disks hold all files': verify,
};

t.test('a file server on Debian 13', { skip }, async (t) => {
  const server = await Server.create(t);
  const provider = await server.startMailProvider(t);
  for (const [name, step] of Object.entries(STEPS)) {
    await t.test(name, (t) => step(t, server, provider));
    if (!t.passing()) {
      t.comment(await server.container.journal('--lines=100'));
      return;
    }
  }
});
