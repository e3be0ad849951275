/**
 * Pulls a disk of an idle pool. Its loss and its return must each reach a webhook and a command once, whatever happens
 * to the daemon.
 */
import t from 'tap';
import { spawn } from 'node:child_process';
import { readFile, rename } from 'node:fs/promises';
import { mainProgram, TestPool, until } from '../../../support/pool.js';
import { run } from '../../../support/run.js';
import { eventsIn, historyOf, kindsOf, receiversOf, SECRET, startWebhook, writeScript } from './rig.js';

const MINUTE_MS = 60_000;

t.test('a pulled disk and its return are each reported once', async (t) => {
  const pool = await TestPool.create(t, { encrypt: true });
  const hook = await startWebhook(t);
  const down = await startWebhook(t, 503);
  const hanging = await startWebhook(t, 'hang');
  const got = pool.scratch('got');
  const seen = pool.scratch('seen');
  const disk = pool.disks[2] ?? '';
  const command = await writeScript(
    pool.scratch('page me'),
    `ls -l /proc/self/fd >${seen}; env >>${seen}; cat /dev/stdin >>${got}`,
  );
  const add = (...words: string[]): Promise<unknown> => pool.ostraka(['alert', 'add', pool.name, ...words]);
  for (const { url } of [hanging, down, hook]) await add('--webhook', url);
  await pool.mount();
  await add('--command', command);
  const follower = spawn(process.execPath, [mainProgram, 'events', pool.name, '--follow', '--json'], {
    env: { ...pool.env, NODE_OPTIONS: '' },
  });
  t.teardown(() => void follower.kill('SIGKILL'));
  let followed = '';
  follower.stdout.setEncoding('utf8').on('data', (text: string) => (followed += text));
  const reaches = (kind: string): Promise<void> =>
    until(
      kind,
      async () => kindsOf(hook.events()).includes(kind) && kindsOf(await eventsIn(got)).includes(kind),
      MINUTE_MS,
    );

  await rename(disk, `${disk}.pulled`);
  await reaches('disk-offline');
  t.match(hook.events()[0], {
    severity: 'warning',
    health: 'degraded',
    disk: 3,
    message: `Disk 3 (${disk}) is offline`,
    pool: pool.name,
  });
  await until('the deliveries are stored', async () =>
    (await receiversOf(pool)).slice(2).every(({ pending }) => pending === 0),
  );
  t.match(await receiversOf(pool), [
    { pending: 1 },
    { pending: 1, error: /HTTP status 503/ },
    { failures: 0 },
    { failures: 0 },
  ]);

  await pool.ostraka(['restart', pool.name]);
  hanging.status = 200;
  await pool.kill9();
  // The disk returns while no daemon runs.
  await rename(`${disk}.pulled`, disk);
  down.status = 200;
  await pool.mount();
  await reaches('disk-online');
  const told = ['disk-offline', 'unclean-stop', 'disk-online'];
  await until('the other receivers catch up', async () =>
    [down, hanging].every((each) => kindsOf(each.events()).includes('disk-online')),
  );
  await pool.unmount();
  for (const events of [hook.events(), await eventsIn(got), down.events()]) t.same(kindsOf(events), told);
  t.same(hook.events().at(-1)?.resolves, { id: hook.events()[0]?.id, severity: 'warning' });

  const history = await historyOf(pool);
  t.same(kindsOf(history), ['disk-offline', 'health-changed', 'unclean-stop', 'health-changed', 'disk-online']);
  await until(
    '--follow has printed everything',
    async () => followed === history.map((event) => `${JSON.stringify(event)}\n`).join(''),
  );
  const inherited = await readFile(seen, 'utf8');
  t.match(inherited, /^OSTRAKA_EVENT_KIND=disk-online$/m);
  t.notMatch(inherited, / ([4-9]|\d\d+) -> |KEY_FD|NOTIFY_SOCKET|LISTEN_/, 'the command has nothing of the daemon');
  t.equal(
    (await run('grep', ['-rl', SECRET, `${pool.root}/state`], { mayFail: true })).stdout,
    '',
    'no log has the URL',
  );
});
