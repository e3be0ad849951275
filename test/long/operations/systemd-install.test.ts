/** Tests under a real systemd that `ostraka systemd install --enable` promises only what is true, now and at boot. */
import { readFile } from 'node:fs/promises';
import t from 'tap';
import { buildUnits } from '../../../src/cli/commands/mounting/service-units.js';
import { Container, cannotBoot } from '../../support/container.js';
import { mainProgram, until } from '../../support/pool.js';
import { run } from '../../support/run.js';

t.test('a service is installed again', { skip: (await cannotBoot()) ?? false }, async (t) => {
  const container = await Container.create(t);
  await container.boot([]);
  const prelude = `exec 2>&1; cd /root; ostraka() { ${process.execPath} ${mainProgram} "$@"; }`;
  const sh = async (script: string): Promise<string> => {
    const { stdout } = await container.run(['sh', '-ec', `${prelude}\n${script}`], { limitMs: 300_000 });
    return stdout.replace(/\s+/g, ' ');
  };
  await sh(`
    mkdir /mnt/a /srv/old /srv/new
    umask 077
    for key in one two; do
      head -c 256 /dev/urandom >$key
      systemd-creds encrypt --with-key=host --name=ostraka-p $key $key.cred
    done
    systemd-creds encrypt --with-key=host one unnamed.cred
    ostraka init p --encrypt --key-file one --disk /mnt/a
    ostraka mount p /srv/old --key-file one`);
  t.match(await sh('! ostraka systemd install p /srv/old --key-file one --enable'), /not as its service/);
  await sh('ostraka stop p; ostraka systemd install p /srv/old --enable');

  await t.test('a running mount is not reported as changed', async (t) => {
    t.match(await sh('! ostraka systemd install p /srv/new --enable'), /Nothing was changed/);
    t.match(await sh('! ostraka systemd install p /srv/old -o noallow_other --enable'), /Nothing was changed/);
    await sh('ostraka systemd install p /srv/old -o ro,noallow_other');
    t.match(await sh('! ostraka systemd install p /srv/old --enable'), 'without ro, noallow_other');
    const moved = await sh('ostraka systemd install p /srv/new');
    t.match(moved, /only after "systemctl restart/);
    t.match(moved, '/srv/old stays locked', 'a crash would start the service in its new place');
    t.match(await sh('! ostraka systemd install p /srv/new --enable'), /is not mounted at \/srv\/new/);
  });

  await t.test('a credential is verified', async (t) => {
    t.match(await sh('! ostraka systemd install p /srv/new --credential unnamed.cred'), /cannot decrypt/);
    t.match(await sh('ostraka systemd install p /srv/new --credential two.cred || echo "exit $?"'), /exit 6/);
    await sh('cp one.cred /srv/old; cp one /run');
    t.match(await sh('! ostraka systemd install p /srv/new --credential /srv/old/one.cred'), /inside the pool/);
    t.match(await sh('ostraka systemd install p /srv/new --key-file /run/one'), /may be gone at the next boot/);
    await sh('ostraka systemd install p /srv/new --credential one.cred');
  });

  await t.test('the removal of a key that is used at boot gives a warning', async (t) => {
    await container.write('/etc/fstab', 'p /srv/old ostraka noauto,key-file=/root/key\\040one 0 0\n');
    await sh('cp one "key one"');
    const said = await sh('ostraka encryption change-passphrase p --key-file one --new-key-file two');
    t.match(said, "the service's key /root/one.cred no longer unlocks the pool");
    t.match(said, /key one no longer unlocks the pool.*name a valid key in \/etc\/fstab/);
  });

  await t.test('a service that systemd has given up starts again', async (t) => {
    await sh('systemctl stop ostraka@p; for start in 1 2 3 4 5 6; do ! systemctl start ostraka@p; done || true');
    t.match(await sh('ostraka systemd install p /srv/new --credential two.cred --enable'), 'now and at every boot.');
    t.match(await sh('findmnt /srv/new'), /fuse\.ostraka/);
    await sh('! touch /srv/old/refused');
  });

  await t.test('a mount that still has a removed option is not reported as changed', async (t) => {
    await sh('ostraka systemd install p /srv/new -o rw,allow_other');
    t.match(await sh('! ostraka systemd install p /srv/new --enable'), 'without rw, allow_other');
  });

  await t.test('a service starts once its late disks have come, also over a stray file', async (t) => {
    const becomes = (state: string): Promise<unknown> =>
      until(state, async () => (await container.show('ostraka@p', 'ActiveState')) === state, 600_000, 1000);
    await sh('systemctl stop ostraka@p; ! touch /srv/new/refused');
    await sh('chattr -i /srv/new; echo late >/srv/new/stray; mv /mnt/a /mnt/late; ! systemctl start ostraka@p');
    await sh('! touch /srv/new/refused');
    await becomes('failed');
    await sh('systemctl is-active ostraka-retry-p.timer; mv /mnt/late /mnt/a');
    await sh('systemctl start ostraka-retry-p.service');
    await becomes('active');
    const events = await sh('ostraka events p');
    t.equal(events.match(/Files were written to \/srv\/new while the pool was not mounted/g)?.length, 1);
    t.equal(await sh('cat /srv/new.stray-*/stray'), 'late ');
    t.match(await sh('ostraka doctor p || true'), /are in\s+\/srv\/new\.stray-/);
    t.notMatch(await container.journal('-u', 'ostraka@p'), /Failed to kill|not be started again/);
  });

  await t.test('a service does not cover another file system', async (t) => {
    await sh('systemctl stop ostraka@p; chattr -i /srv/new; mkdir /srv/new/other; mount -t tmpfs other /srv/new/other');
    await sh('! systemctl start ostraka@p');
    t.match(await container.journal('-u', 'ostraka@p'), 'the mount point is not empty');
    await sh('systemctl stop ostraka@p; umount /srv/new/other');
  });

  await t.test('the other binding is not expected to admit other users', async (t) => {
    const libraries = await run('/sbin/ldconfig', ['-p']);
    const [, libfuse = ''] = /libfuse\.so\.2 .*=> (.*)/.exec(libraries.stdout) ?? [];
    await container.write('/root/libfuse', await readFile(libfuse, 'base64'));
    await sh('base64 -d libfuse >/usr/lib/libfuse.so.2; ostraka systemd uninstall p');
    await sh('mkdir /srv/new/volume; ostraka mount p /srv/new --key-file two');
    await sh('ostraka systemd install p /srv/new --credential two.cred; ostraka unmount p');
    t.equal(
      await sh('! touch /srv/new/volume/file 2>/dev/null; ls /srv/new'),
      '',
      'no directory stays open below the mount',
    );
    await sh('ostraka systemd uninstall p');
    const said = await sh('ostraka systemd install p /srv/new --credential two.cred -o binding=fuse-native --enable');
    t.match(said, 'now and at every boot.');
    await sh('systemctl stop ostraka@p; ostraka systemd install p /srv/new -o binding=channel --enable');
  });

  await t.test('a new disk that the service does not wait for gives a warning', async (t) => {
    await sh('mkdir /mnt/b; mount --bind /mnt/b /mnt/b');
    t.match(await sh('ostraka disk add p /mnt/b'), 'the service does not wait for /mnt/b');
  });

  await t.test('doctor knows what starts at boot', async (t) => {
    const enabled = await sh('ostraka settings p scrub-interval=30d; ostraka scrub p --watch; ! ostraka doctor p');
    t.match(enabled, 'one starts every 30');
    t.notMatch(enabled, '(boot)');
    const disabled = await sh('systemctl disable ostraka@p ostraka-scrub@p.timer; ! ostraka doctor p');
    t.match(disabled, /open \(boot\)/);
  });

  await t.test('a unit that names another program gives a warning', async (t) => {
    const useProgram = (path: string): Promise<string> =>
      sh(`sed -i 's,^ExecStart=.* mount ,ExecStart=${path} mount ,' /etc/systemd/system/ostraka@p.service`);
    t.notMatch(await sh('! ostraka doctor p'), /systemd install" again/);
    await useProgram('/bin/true');
    t.match(await sh('ostraka restart p'), 'runs another installation: /bin/true.');
    await useProgram('/opt/gone');
    t.match(await sh('! ostraka doctor p'), 'cannot start again, because /opt/gone is missing');
  });

  await t.test('a pool without S3 is not called served', async (t) => {
    const said = await sh('systemctl stop ostraka@p; ostraka systemd install p --serve --enable');
    t.match(said, /S3 is not enabled yet.*is running without a mount and without S3/);
  });

  await t.test("a user's unit waits for a disk that the system is still mounting", async (t) => {
    const unused = { mountpoint: undefined, mountOptions: '', folders: [], command: [], environment: {} };
    const [unit] = buildUnits({ ...unused, pool: 'p', user: true, diskMounts: ['/mnt/la-te'] });
    const wait = /^ExecStartPre=-timeout .*/m.exec(unit?.text ?? '')?.[0];
    const service = (name: string, lines: string): Promise<void> =>
      container.write(`/etc/systemd/system/${name}.service`, `[Service]\nType=oneshot\n${lines}\n`);
    await service('slow', 'RemainAfterExit=yes\nExecStart=sleep 10');
    await service('waiting', `User=daemon\n${wait}\nExecStart=findmnt /mnt/la-te`);
    await container.write('/etc/fstab', 'tmpfs /mnt/la-te tmpfs nofail,x-systemd.requires=slow.service 0 0\n');
    await t.resolves(sh('systemctl daemon-reload; systemctl start --no-block /mnt/la-te; systemctl start waiting'));
  });
});
