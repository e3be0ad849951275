/** Runs `ostraka setup` under a real systemd, for a pool that was mounted by hand, and boots the machine again. */
import t from 'tap';
import { Container, cannotBoot } from '../../support/container.js';
import { mainProgram, TestPool, until } from '../../support/pool.js';

t.test(
  'the pool is mounted at boot, and scrubs without a timer',
  { skip: await cannotBoot(), timeout: 900_000 },
  async (t) => {
    const container = await Container.create(t);
    const { disks } = await TestPool.create(t, { disks: 3, loopBytes: 256 * 1024 ** 2, raw: true });
    const binds = disks.map((from, at) => ({ from, to: `/media/${at}` }));
    const json = async (...words: string[]): Promise<unknown> =>
      JSON.parse((await container.run([process.execPath, mainProgram, ...words, '--json'])).stdout);
    await container.boot(binds);
    await json('setup', 'nas', '--disk', '/media/{0...2}', '--no-alert', '--no-boot', '--yes');
    const commands = ['ostraka unmount nas', 'ostraka systemd install nas /srv/nas --scrub off --enable'];
    t.match(await json('setup', 'nas', '--no-alert', '--yes'), {
      plan: { length: 1, 0: { commands } },
      undone: { length: 0 },
    });
    await container.run(['sh', '-c', 'echo kept > /srv/nas/file']);
    await container.powerOff();

    await container.boot(binds);
    await until(
      'the pool is mounted',
      async () => (await container.show('ostraka@nas.service', 'ActiveState')) === 'active',
      120_000,
    );
    t.equal((await container.run(['cat', '/srv/nas/file'])).stdout, 'kept\n');
    t.equal(await container.show('ostraka-scrub@nas.timer', 'LoadState'), 'not-found');
    await until(
      'a scrub is done',
      async () => /"kind":"scrub","state":"done"/.test(JSON.stringify(await json('status', 'nas'))),
      120_000,
    );
    t.match(await json('setup', 'nas', '--no-alert', '--yes'), { plan: { length: 0 } });
  },
);
