/**
 * Tests that the schedule reaches another machine over ssh from within the sandbox of the pool's unit, under a real
 * systemd.
 */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { lacksSshd, TestSshd } from '../../copies/backup/ssh/sshd.js';
import { cannotBoot, Container } from '../../support/container.js';
import { exists, mainProgram, TestPool, until } from '../../support/pool.js';
import { run } from '../../support/run.js';

const DISKS = ['/srv/a', '/srv/b', '/srv/c'];

t.test("the service runs a backup with root's ~/.ssh", { skip: lacksSshd || (await cannotBoot()) }, async (t) => {
  const container = await Container.create(t);
  const vault = await TestPool.create(t, { name: 'tank', disks: 3 });
  const sshd = await TestSshd.start(t, vault.env);
  await vault.mount();
  // The container has no ssh of its own, and the same release of Debian as the host.
  for (const path of ['/usr/bin/ssh', ...((await run('ldd', ['/usr/bin/ssh'])).stdout.match(/(?<==> )\/\S+/g) ?? [])]) {
    if (!(await exists(container.file(path)))) await run('cp', ['-L', path, container.file(path)]);
  }
  await container.write('/root/.ssh/config', `Host vault\nHostName 127.0.0.1\nPort ${sshd.port}\n`);
  await run('cp', [join(sshd.folder, 'known_hosts'), container.file('/root/.ssh')]);
  await run('cp', [join(sshd.folder, 'user'), container.file('/root/.ssh/id_ed25519')]);
  await container.boot([]);

  const ostraka = (...words: string[]): Promise<unknown> => container.run([process.execPath, mainProgram, ...words]);
  const arrives = async (name: string): Promise<void> => {
    await container.run(['sh', '-c', `echo ${name} > /srv/photos/${name}`]);
    await until(
      `${name} is copied`,
      async () => (await readFile(vault.at('photos', name), 'utf8')) === `${name}\n`,
      180_000,
    );
  };
  await container.run(['mkdir', ...DISKS, '/srv/photos']);
  await ostraka('init', 'photos', '--disk', ...DISKS);
  await ostraka('systemd', 'install', 'photos', '/srv/photos', '--enable');
  await ostraka('backup', 'add', 'photos', 'vault', '--to', 'ssh://vault/tank/photos', '--every', '5s');
  await arrives('first');
  await container.run(['systemctl', 'reload', 'ostraka@photos.service']);
  await arrives('after-reload');
  await container.run(['systemctl', 'stop', 'ostraka@photos.service']);
  t.equal(await container.show('ostraka@photos.service', 'Result'), 'success');
  t.notMatch(await container.journal(), /a backup has failed/);
});
