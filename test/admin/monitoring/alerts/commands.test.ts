/**
 * Tests `ostraka alert` on a closed pool: the formats of mail and webhooks, bad input, the report of a crash, and
 * `destroy`.
 */
import t from 'tap';
import { readdir, readFile, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { checkTarget, guessWebhookFormat } from '../../../../src/admin/monitoring/alerts/receivers.js';
import { sendAlert } from '../../../../src/admin/monitoring/alerts/send.js';
import { TestPool, until } from '../../../support/pool.js';
import type { RunResult } from '../../../support/run.js';
import { historyOf, kindsOf, receiversOf, SECRET, startWebhook, writeScript } from './rig.js';

const pool = await TestPool.create(t, { disks: 3, name: 'photos' });
const mail = pool.scratch('mail');
await writeScript(pool.scratch('bin', 'sendmail'), `echo "$@" >${mail}; cat >>${mail}`);
pool.env.PATH = `${pool.scratch('bin')}:${process.env.PATH}`;
const alert = (verb: string, ...words: string[]): Promise<RunResult> =>
  pool.ostraka(['alert', verb, 'photos', ...words], { mayFail: true });

t.test('bad receivers are refused', async (t) => {
  const bad = {
    mail: ['a@b\nBcc: c@d', '-oQ/tmp', 'a@b, c@d', '|sh', '/etc/passwd', ''],
    webhook: [
      'ftp://host/x',
      'host/x',
      'http://',
      'http://a:%zz@host/',
      'http://a:%ff@host/',
      'http://a:%c3&%a9@host/',
      'http://host/a\nb',
    ],
    command: ['relative', '/bin/a\0b'],
  };
  for (const type of ['mail', 'webhook', 'command'] as const) {
    for (const target of bad[type]) {
      t.throws(() => checkTarget({ type, target }), { code: 'EINVAL' }, JSON.stringify(target));
    }
  }
  t.match(await alert('add', '--command', '/no/such program'), { stderr: /the command does not exist/ });
  t.match(await alert('add', '--mail', 'root', '--command', '/bin'), { stderr: /not an executable/ });
  t.same(['https://hooks.slack.com/services/x', 'https://ntfy.sh/x', 'https://example.org/'].map(guessWebhookFormat), [
    'slack',
    'ntfy',
    'json',
  ]);
});

t.test('each format keeps text as text', async (t) => {
  const hook = await startWebhook(t);
  const message = 'Disk 1 (/mnt/<!channel> & é) is offline.';
  const event = {
    id: 1,
    time: 0,
    kind: 'disk-offline',
    severity: 'warning',
    message,
    health: 'degraded',
    disk: 1,
    resolves: null,
  } as const;
  const post = (format: 'ntfy' | 'slack', target = hook.url): Promise<string | null> =>
    sendAlert(
      { id: 1, type: 'webhook', target, format, level: 'info', addedAt: 0 },
      { name: 'photos', poolId: 'ab' },
      event,
      new AbortController().signal,
    );
  t.equal(await post('ntfy', hook.url.replace('//', '//me:p%40ss@')), null);
  t.match(hook.requests[0], {
    body: message,
    headers: { title: /: disk 1 offline$/, priority: 'high', authorization: `Basic ${btoa('me:p@ss')}` },
  });
  await post('slack');
  t.match(
    hook.requests[1]?.body,
    /^\{"text":"Ostraka pool photos on .*\\nDisk 1 \(\/mnt\/&lt;!channel&gt; &amp; é\) is offline\."\}$/,
  );
  hook.status = 302;
  t.equal(await post('slack'), 'it answered with HTTP status 302');
  t.equal(hook.requests.length, 3, 'a redirection is not followed');
});

t.test('receivers are added, tested, listed and removed', async (t) => {
  const hook = await startWebhook(t);
  await writeFile(pool.scratch('url'), `${hook.url}\n`);
  const outputs = [
    await alert('add', '--webhook-file', pool.scratch('url')),
    await alert('add', '--webhook', hook.url),
  ];
  t.match(outputs, [{ code: 0 }, { stderr: /already receiver 1/ }]);
  t.equal((await stat(join(pool.root, 'config', 'photos.alerts'))).mode & 0o777, 0o600);
  await alert('add', '--mail', 'ops@example.org', '--level', 'critical');
  await alert('add', '--command', await writeScript(pool.scratch('broken'), 'echo no pager >&2; exit 3'));
  outputs.push(await alert('test'));
  t.match(outputs.at(-1), {
    stdout: /1 .*delivered\n.*2 .*delivered\n.*3 .*status 3: no pager\n/,
    stderr: /did not reach 1 receiver/,
  });
  t.match(
    await readFile(mail, 'utf8'),
    /^-i -- ops@example.org\nTo: ops@example.org\nSubject: Ostraka pool photos on \S+: test\n[^]*\n\nThis is a test/,
  );
  outputs.push(await alert('remove', '3'), await alert('list'), await pool.ostraka(['audit', 'photos']));
  t.match(outputs.at(-1)?.stdout, /alert-add[^]*alert-test[^]*alert-remove/);
  t.notMatch(JSON.stringify(outputs), SECRET);

  const ended = (env: NodeJS.ProcessEnv): Promise<RunResult> =>
    pool.ostraka(['alert', 'service-ended', 'photos'], { env: { ...pool.env, ...env } });
  await ended({ SERVICE_RESULT: 'success' });
  await ended({ SERVICE_RESULT: 'signal', EXIT_CODE: 'killed', EXIT_STATUS: 'SEGV' });
  await until('the crash is delivered', async () =>
    (await receiversOf(pool)).every(({ delivered_at: at }) => at !== null),
  );
  await ended({ SERVICE_RESULT: 'exit-code', EXIT_CODE: 'exited', EXIT_STATUS: '1' });
  t.match(
    await historyOf(pool),
    { length: 1, 0: { severity: 'critical', message: /killed by signal SEGV/ } },
    'failed starts add nothing',
  );
  t.same(kindsOf(hook.events()), ['test', 'daemon-failed']);
  t.match(await readFile(mail, 'utf8'), /^Subject: \[critical\] .*: daemon failed$/m);
});

t.test('destroy removes the receivers and the history', async (t) => {
  await pool.ostraka(['destroy', 'photos', '--confirm', 'photos']);
  const left = [...(await readdir(join(pool.root, 'config'))), ...(await readdir(join(pool.root, 'state')))];
  t.same(
    left.filter((name) => name.startsWith('photos')),
    [],
  );
});
