/**
 * Tests alerts under a real systemd in a container: delivery from within the unit's sandbox, a crash, and a service
 * that cannot start.
 */
import t from 'tap';
import { readFile } from 'node:fs/promises';
import { eventsIn, kindsOf, startWebhook, writeScript } from '../../admin/monitoring/alerts/rig.js';
import { cannotBoot, Container } from '../../support/container.js';
import { mainProgram, until } from '../../support/pool.js';

const SERVICE = 'ostraka@photos.service';
const DISKS = ['/srv/a', '/srv/b', '/srv/c'];

t.test('the service reports what its daemon cannot', { skip: await cannotBoot() }, async (t) => {
  const container = await Container.create(t);
  const hook = await startWebhook(t);
  await writeScript(
    container.file('/usr/sbin/sendmail'),
    'grep -E "NoNewPrivs|CapEff" /proc/self/status >/root/rights; cat >>/root/mail',
  );
  await writeScript(
    container.file('/root/page $me 100%'),
    'printf %s "$OSTRAKA_EVENT_MESSAGE" >/root/message; cat /dev/stdin >>/root/got',
  );
  await container.boot([]);
  const ostraka = (...words: string[]): Promise<unknown> => container.run([process.execPath, mainProgram, ...words]);
  const read = (path: string): Promise<string> => readFile(container.file(path), 'utf8');
  const told = ['test'];
  const expect = async (...kinds: string[]): Promise<void> => {
    told.push(...kinds);
    const got = async (): Promise<string[][]> => [
      kindsOf(hook.events()),
      kindsOf(await eventsIn(container.file('/root/got'))),
    ];
    await until(kinds.join(', '), async () => (await got()).every(({ length }) => length >= told.length), 120_000);
    t.same(await got(), [told, told]);
  };
  await container.run(['mkdir', ...DISKS, '/srv/photos']);
  await ostraka('init', 'photos', '--disk', ...DISKS);
  await ostraka('alert', 'add', 'photos', '--mail', 'root');
  await ostraka('alert', 'add', 'photos', '--webhook', hook.url);
  await ostraka('alert', 'add', 'photos', '--command', '/root/page $me 100%');
  await ostraka('systemd', 'install', 'photos', '/srv/photos', '--enable');
  await ostraka('alert', 'test', 'photos');
  await expect();
  const own = await container.run(['grep', '-E', 'NoNewPrivs|CapEff', '/proc/1/status']);
  t.equal(await read('/root/rights'), own.stdout, 'sendmail runs outside the sandbox');

  await container.run(['systemctl', 'kill', '--kill-whom=main', '--signal=KILL', SERVICE]);
  await expect('daemon-failed', 'daemon-running');
  t.match(hook.events().find(({ kind }) => kind === 'daemon-failed')?.message, /killed by signal KILL/);

  await container.run(['systemctl', 'stop', SERVICE]);
  await container.write(`/etc/systemd/system/${SERVICE}.d/test.conf`, '[Service]\nRestart=no\n');
  await container.run(['sh', '-c', `systemctl daemon-reload; rm -r ${DISKS.join(' ')}; systemctl start ${SERVICE}`], {
    mayFail: true,
  });
  await expect('daemon-failed');
  t.match(await read('/root/message'), /exited with status \d+\. .*"journalctl -u ostraka@photos"/);
  await until('all mail is sent', async () => (await read('/root/mail')).match(/^Subject: /gm)?.length === told.length);
});
