/** Runs `ostraka setup` under a real systemd, for a pool that was mounted by hand. */
import t from 'tap';
import { Container, cannotBoot } from '../../support/container.js';
import { mainProgram, TestPool } from '../../support/pool.js';

t.test('a service without a timer takes the mount over', { skip: await cannotBoot() }, async (t) => {
  const container = await Container.create(t);
  const { disks } = await TestPool.create(t, { disks: 3, loopBytes: 256 * 1024 ** 2, raw: true });
  const setUp = async (...words: string[]): Promise<unknown> => {
    const command = [process.execPath, mainProgram, 'setup', 'nas', ...words, '--no-alert', '--yes', '--json'];
    const { stdout } = await container.run(command);
    return JSON.parse(stdout);
  };
  await container.boot(disks.map((from, at) => ({ from, to: `/media/${at}` })));
  await setUp('--disk', '/media/{0...2}', '--no-boot');
  const commands = ['ostraka unmount nas', 'ostraka systemd install nas /srv/nas --enable'];
  t.match(await setUp(), { plan: { length: 1, 0: { commands } }, undone: { length: 0 } });
  t.equal(await container.show('ostraka@nas.service', 'ActiveState'), 'active');
  t.equal(await container.show('ostraka-scrub@nas.timer', 'ActiveState'), 'active');
  t.match(await setUp(), { plan: { length: 0 } });
});
