/**
 * Builds the Debian package, and installs, uses, upgrades and removes it in a container with real systemd. The
 * container has no compiler and no Node, and cannot see the checkout.
 */
import t from 'tap';
import { appendFile, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { must } from '../../../src/base/assert.js';
import { packageRoot, packageVersion } from '../../../src/base/package-root.js';
import { Place } from '../../cli/place.js';
import { Container, cannotBoot } from '../../support/container.js';
import { cannotResend } from '../../support/place.js';
import { until } from '../../support/pool.js';
import { run } from '../../support/run.js';

const LIMIT_MS = 600_000;

/** The pools that stay mounted during the upgrade, named after what mounts them. */
const POOLS = ['byhand', 'service', 'template', 'fstab', 'alice'] as const;
type Pool = (typeof POOLS)[number];

/** This program keeps a file open, appends each line that it reads, and confirms it. */
const WRITER =
  'exec 3>>"$1/log" && echo ready && while read -r line; do echo "$line" >&3 && sync "$1/log" && echo "$line"; done';

/** The next version's daemons name themselves, so that the test can tell which code a process runs. */
const MARK_DAEMON = "\n(await import('node:fs')).writeFileSync(`/tmp/upgraded-${process.pid}`, '');\n";

/** Builds the package as revision 1, and derives revision 2 from it. */
async function buildPackages(place: Place): Promise<void> {
  const options = { env: { ...process.env, DPKG_DEB_COMPRESSOR_TYPE: 'none' }, limitMs: LIMIT_MS };
  const built = await run(
    process.execPath,
    [join(packageRoot, 'dist/src/packaging/main.js'), '--only', 'deb', '--out', place.root],
    options,
  );
  await run('mv', [built.stdout.trim(), place.at('first.deb')]);
  await run('dpkg-deb', ['--raw-extract', place.at('first.deb'), place.at('next')]);
  await run('sed', [
    '-i',
    '-E',
    's/^(Version: |version=)(.*)-1$/\\1\\2-2/',
    place.at('next/DEBIAN/control'),
    place.at('next/DEBIAN/postinst'),
  ]);
  const main = place.at('next/usr/lib/ostraka/files/dist/bundle/daemon.js');
  await writeFile(main, MARK_DAEMON + (await readFile(main, 'utf8')));
  await run('dpkg-deb', ['--root-owner-group', '--build', place.at('next'), place.at('next.deb')], options);
}

class Machine {
  constructor(readonly container: Container) {}

  async sh(script: string): Promise<string> {
    return (await this.container.run(['sh', '-ec', `exec 2>&1; ${script}`], { limitMs: LIMIT_MS })).stdout.trim();
  }

  /** Runs a script as the owner of a pool. */
  asOwner(pool: string, script: string): Promise<string> {
    return this.sh(pool === 'alice' ? `runuser -u alice -- sh -ec '${script}'` : script);
  }

  async init(pool: string): Promise<void> {
    await this.sh(`mkdir -p /srv/${pool} /disks/${pool}/a /disks/${pool}/b /disks/${pool}/c`);
    if (pool === 'alice') await this.sh('useradd -m alice; chown -R alice /srv/alice /disks/alice');
    await this.asOwner(pool, `ostraka init ${pool} --disk /disks/${pool}/?`);
  }

  async daemonPid(pool: Pool | 'served'): Promise<number> {
    return (JSON.parse(await this.asOwner(pool, `ostraka status ${pool} --json`)) as { daemon_pid: number }).daemon_pid;
  }

  async runsNextVersion(pool: Pool | 'served'): Promise<boolean> {
    return (await this.sh(`ls /tmp/upgraded-${await this.daemonPid(pool)} || true`)).startsWith('/tmp/');
  }

  /**
   * Opens a file on the pool. Returns a function that appends a line to it and returns the confirmation, or else closes
   * it.
   */
  async openFile(pool: Pool): Promise<(line?: string) => Promise<unknown>> {
    const user = pool === 'alice' ? ['runuser', '-u', 'alice', '--'] : [];
    const writer = this.container.start([...user, 'sh', '-c', WRITER, 'sh', `/srv/${pool}`]);
    const lines = createInterface({ input: must(writer.stdout, 'a pipe') })[Symbol.asyncIterator]();
    await lines.next();
    return async (line): Promise<unknown> => {
      if (line === undefined) writer.stdin?.end();
      else writer.stdin?.write(`${line}\n`);
      return (await lines.next()).value;
    };
  }
}

const skip = (await cannotBoot()) ?? false;

t.test('the Debian package', { skip }, async (t) => {
  const container = await Container.create(t);
  const machine = new Machine(container);
  const place = await Place.create(t);
  await buildPackages(place);
  const binds = [{ from: place.root, to: '/packages' }];
  await container.boot(binds, { withProject: false });
  const countCopies = async (): Promise<number> => Number(await machine.sh('ls /usr/lib/ostraka/copies | wc -l'));

  await t.test('it installs without a compiler, and a pool works', async (t) => {
    t.equal(
      await machine.sh(
        `for name in node cc g++ make python3; do command -v $name || true; done; test ! -e ${packageRoot}/src`,
      ),
      '',
    );
    await machine.sh('dpkg -i /packages/first.deb');
    const files = (await machine.sh('dpkg -L ostraka')).split('\n');
    t.same(
      files.filter((path) => /\.(o|a|ts|cc|h|gyp|mk)$|\/(node_modules|packaging|obj\.target)$/.test(path)),
      [],
    );
    for (const name of [
      'man1/ostraka-mount.1.gz',
      'man8/umount.ostraka.8.gz',
      'completions/ostraka',
      '_ostraka',
      'ostraka.fish',
    ]) {
      t.ok(
        files.some((path) => path.endsWith(`/${name}`)),
        name,
      );
    }
    t.equal((await machine.sh('ostraka --version')).trim(), await packageVersion());
    t.equal(await machine.sh(`grep -rlF ${packageRoot}/dist /usr/lib/ostraka /usr/bin/ostraka || true`), '');
    t.match(
      await machine.sh('cat /usr/share/doc/ostraka/copyright'),
      /Copyright Node\.js contributors[^]*better-sqlite3 \d/,
    );
    await machine.init('byhand');
    await machine.sh(
      'ostraka mount byhand /srv/byhand; cp -a /usr/share/doc /srv/byhand; ostraka scrub byhand --watch',
    );
    await machine.sh('ostraka unmount byhand; ostraka check byhand; ostraka mount byhand /srv/byhand');
    t.equal(await machine.sh('diff -r --no-dereference /usr/share/doc /srv/byhand/doc'), '');
  });

  await t.test('units, helpers and users mount pools', async (t) => {
    for (const pool of POOLS.slice(1)) await machine.init(pool);
    await machine.sh('systemctl enable ostraka@service; ostraka systemd install service /srv/service --enable');
    t.equal(await container.show('ostraka@service', 'FragmentPath'), '/etc/systemd/system/ostraka@service.service');
    t.match(
      await machine.sh('cat /etc/systemd/system/ostraka@service.service'),
      /^ExecStart=\/usr\/bin\/ostraka mount /m,
    );
    await machine.sh('ostraka install-helper; ostraka install-helper --remove');
    t.equal(await machine.sh('dpkg --verify ostraka'), '', "the package's helpers are unchanged");
    await machine.sh('systemctl enable --now ostraka@template ostraka-scrub@template.timer');
    t.equal(
      await machine.sh('systemd-analyze verify --man=no ostraka@template.service ostraka-scrub@template.timer'),
      '',
    );
    await machine.sh('systemctl start ostraka-scrub@fstab');
    t.match(
      await container.journal('-u', 'ostraka-scrub@fstab'),
      /skipped/i,
      'the template does not scrub an unmounted pool',
    );
    await appendFile(container.file('/etc/fstab'), `${await machine.sh('ostraka systemd fstab fstab /srv/fstab')}\n`);
    await machine.sh('systemctl daemon-reload; systemctl start srv-fstab.mount ostraka-scrub@template');
    t.match(await container.journal('-u', 'ostraka-scrub@template'), 'No scrub of pool "template" is due');
    // The container's /dev/fuse is the host's, whose mode may be private.
    await machine.sh('mknod -m 666 /dev/fuse-for-users c 10 229; mount --bind /dev/fuse-for-users /dev/fuse');
    t.match(
      await machine.sh('useradd -m bob; runuser -u bob -- ostraka completion --pools'),
      'byhand',
      'sudo users complete the pools of root',
    );
    await machine.asOwner('alice', 'ostraka mount alice /srv/alice');
    for (const pool of POOLS) await machine.asOwner(pool, `cp /usr/bin/perl /srv/${pool}`);
    t.equal(await machine.sh('findmnt -nt fuse.ostraka | wc -l'), String(POOLS.length));
  });

  await t.test('an upgrade keeps mounts and open files', async (t) => {
    const writers = await Promise.all(POOLS.map((pool) => machine.openFile(pool)));
    const write = async (line: string): Promise<void> => {
      for (const [i, append] of writers.entries()) t.equal(await append(line), line, `${POOLS[i]}: ${line}`);
    };
    await write('before');
    await machine.sh('dpkg --unpack /packages/next.deb; ostraka restart byhand');
    t.notOk(await machine.runsNextVersion('byhand'), 'unpacked files are not used yet');
    await write('unpacked');
    await machine.init('readonly');
    await machine.sh('ostraka mount readonly /srv/readonly; cp /usr/bin/perl /srv/readonly; ostraka unmount readonly');
    await machine.sh('ostraka mount readonly /srv/readonly -o ro; mkdir /other; ln -s /bin/false /other/ostraka');
    await machine.init('served');
    await machine.sh('ostraka s3 enable served --listen 0; ostraka serve served');
    const notices = await machine.sh('PATH=/other:$PATH dpkg --configure ostraka');
    t.match(notices, /pool "alice" of user \d+ keeps running the previous version/);
    t.match(notices, /pool "readonly" was not switched/);
    t.ok(await machine.runsNextVersion('served'), 'a pool without a mount');
    t.match(await machine.sh('ostraka status served'), /s3 +http:/);
    t.match(
      await machine.sh('ostraka console enable served --listen 0'),
      /console at http:/,
      'the package has its files',
    );
    t.match(
      await machine.sh('ostraka cluster status absent --etcd 127.0.0.1:1 2>&1 || true'),
      /127.0.0.1:1 +offline/,
      'and those of gRPC',
    );
    await machine.sh('ostraka stop served');
    await machine.sh('cmp /usr/bin/perl /srv/readonly/perl; ostraka unmount readonly');
    for (const pool of POOLS) t.equal(await machine.runsNextVersion(pool), pool !== 'alice', pool);
    t.equal(await container.show('ostraka@service', 'NRestarts'), '0');
    t.equal(await countCopies(), 2, "the files of alice's daemon are kept");
    await write('upgraded');

    await machine.asOwner('alice', 'ostraka restart alice');
    t.ok(await machine.runsNextVersion('alice'));
    await machine.sh('dpkg -i /packages/next.deb');
    t.equal(await countCopies(), 2, 'the first copy is deleted');
    if (cannotResend() === false) {
      for (const pool of ['byhand', 'service', 'fstab'] as const) {
        const pid = await machine.daemonPid(pool);
        await machine.sh(`kill -KILL ${pid}; touch /srv/${pool}/after-crash`);
        await until(
          'a new daemon answers',
          async () => ![pid, null].includes(await machine.daemonPid(pool).catch(() => null)),
          LIMIT_MS,
        );
        t.ok(await machine.runsNextVersion(pool), `${pool}: a crash starts the installed version`);
      }
    }
    await write('crashed');

    t.match(
      await machine.sh('dpkg -i /packages/first.deb'),
      /pool "service" was not switched/,
      'a downgrade restarts nothing',
    );
    await write('downgraded');
    for (const close of writers) await close();
  });

  await t.test('it cannot be removed while pools are mounted', async (t) => {
    const refused = await container.run(['dpkg', '--purge', 'ostraka'], { mayFail: true });
    t.match(refused, { code: 1, stderr: /cannot be removed[^]*ostraka mount service/ });
    t.equal(await machine.sh("dpkg-query -Wf '${db:Status-Status}' ostraka"), 'installed');
    await machine.sh('ostraka unmount byhand');
    await machine.asOwner('alice', 'ostraka unmount alice');
  });

  await t.test('pools return after a reboot, and survive a purge', async (t) => {
    await container.powerOff();
    await container.boot(binds, { withProject: false });
    await machine.sh('systemctl start srv-fstab.mount; ostraka mount byhand /srv/byhand');
    const verify = async (pool: Pool): Promise<void> => {
      const log = await machine.sh(`cmp /usr/bin/perl /srv/${pool}/perl; cat /srv/${pool}/log`);
      t.equal(log, 'before\nunpacked\nupgraded\ncrashed\ndowngraded', pool);
    };
    for (const pool of POOLS) {
      if (pool !== 'alice') await verify(pool);
    }
    await machine.sh('ostraka unmount byhand; systemctl stop ostraka@service ostraka@template srv-fstab.mount');
    const running = "find /proc -maxdepth 2 -name exe -lname '/usr/lib/ostraka/*' 2>/dev/null || true";
    await until('the keepers have exited', async () => (await machine.sh(running)) === '');
    const digest = 'find /disks /etc/ostraka /var/lib/ostraka -type f -exec sha256sum {} + | sort';
    const before = await machine.sh(digest);
    t.notMatch(await machine.sh('dpkg --purge ostraka'), /warning/);
    t.equal(await machine.sh("find /usr -name '*ostraka*'; find /etc/systemd -name '*@template.*'"), '');
    t.equal(await machine.sh(digest), before);
    await machine.sh('dpkg -i /packages/next.deb; systemctl start ostraka@service');
    await verify('service');
    await container.powerOff();
  });
});
