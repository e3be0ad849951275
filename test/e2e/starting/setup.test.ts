/**
 * Runs `ostraka setup` with questions and as its guide has it, with a real mail server, and follows `doctor` until no
 * point is open.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, readdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import type { DoctorReport } from '../../../src/admin/doctor/report.js';
import { must } from '../../../src/base/assert.js';
import type { StatusReport } from '../../../src/admin/monitoring/api/status-report.js';
import { isManaged } from '../../../src/pool/config/units.js';
import { lacksMailServer, startMailServer } from '../../admin/monitoring/alerts/mail-server.js';
import { SECRET, startWebhook } from '../../admin/monitoring/alerts/rig.js';
import { parseExamples } from '../../support/manual/examples.js';
import { lacking } from '../../support/place.js';
import { mainProgram, TestPool, until } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { readSource } from '../../support/sources.js';
import { signIn } from './rig.js';

const skip = (await lacking('script')) || (await lacksMailServer());

/**
 * A test must install no service on the machine that runs it. long/operations/setup.test.ts has a systemd of its own.
 */
const NO_BOOT = '--no-boot';

t.test("the guide's command, first with a wrong password", { skip }, async (t) => {
  const pool = await TestPool.create(t, { name: 'nas', disks: 3, raw: true, loopBytes: 256 * 1024 ** 2 });
  const mail = await startMailServer(t, { account: ['me', 'right password'] });
  const at = (name: string): string => join(pool.root, name);
  const page = await readSource('docs/start/setup.md');
  const example = must(parseExamples(page.text)[0], 'the guide has a command');
  const line = example.command
    .replace('--dry-run', '--yes')
    .replace('ostraka', `"${process.execPath}" "${mainProgram}"`)
    .replace('/mnt/{a,b,c}', pool.disks.join(' '))
    .replace('/srv/nas', pool.mountpoint)
    .replace('smtp.example.org', `127.0.0.1:${mail.port}`)
    .replace(':9001', ':0')
    .replace(/ \/(root|mnt\/usb)\//g, ` ${pool.root}/`);
  const setUp = (more = '') => run('bash', ['-c', `${line} ${NO_BOOT} ${more}`], { env: pool.env, mayFail: true });
  await writeFile(at('console.password'), 'first password\n');
  await writeFile(at('smtp.password'), 'wrong password\n');

  t.match(await setUp('--dry-run'), { code: 0, stdout: /^ostraka init nas --disk [^]*^ostraka alert test nas$/m });
  t.same(await readdir(pool.disks[0] ?? ''), ['lost+found']);
  t.match(await setUp(), { code: 1, stdout: /Alerts do not reach/, stderr: /not done: Send alerts, and test them\n/ });
  const url = ((await pool.json(['status', 'nas'])) as StatusReport).console?.url ?? '';
  const first = await signIn(url, 'admin', 'first password');
  t.same([first.role, await first.again()], ['operator', 200]);

  await mkdir(pool.at('letters'));
  await writeFile(pool.at('letters/one'), 'dear');
  await writeFile(at('smtp.password'), 'right password\n');
  await writeFile(at('console.password'), 'second password\n');
  const second = await setUp('--json');
  t.match([second.code, JSON.parse(second.stdout)], [0, { undone: { length: 0 } }], second.stderr);
  t.notMatch(second.stderr, /\$ ostraka init|right password|second password/);
  t.match(mail.mails, { length: 2, 0: { to: ['me@example.org'], subject: /test/ } });
  t.same([await first.again(), (await signIn(url, 'admin', 'first password')).role], [401, 401]);

  const doctor = (...words: string[]) => pool.ostraka(['doctor', 'nas', ...words], { mayFail: true });
  const open = async (): Promise<string[]> =>
    (JSON.parse((await doctor('--json')).stdout) as DoctorReport).points.flatMap(({ id, state }) =>
      state === 'open' ? id : [],
    );
  const own = ['rebuild', 'intruder', 'off-site', 'backup-key:daily'];
  if (await isManaged()) own.push('boot');
  await until('the first scrub and backup are done', async () => (await open()).join() === own.join(), 120_000);
  t.equal((await doctor()).code, 7);
  t.equal((await pool.ostraka(['status', 'nas', '--check'])).code, 0);
  t.match(await doctor('--dismiss', 'off-site', '--dismiss', 'alerts'), { code: 3 });
  await doctor(...own.flatMap((id) => ['--dismiss', id]));
  t.match(await doctor(), { code: 0, stdout: `No point is open, and ${own.length} are dismissed` });

  await pool.ostraka(['backup', 'run', 'nas', 'daily']);
  const key = ['--backup-key-file', at('config/nas.backup-key')];
  await pool.ostraka(['backup', 'restore', 'nas', '--from', at('nas'), ...key, '--into', '/again']);
  t.equal(await readFile(pool.at('again/letters/one'), 'utf8'), 'dear');
  await pool.ostraka(['backup', 'change-key', 'nas', 'daily', '--new-key-file', at('smtp.password')]);
  await doctor('--undismiss', 'off-site');
  t.same(await open(), ['off-site', 'backup-key:daily']);

  await pool.ostraka(['console', 'enable', 'nas', '--listen', '127.0.0.1:0', '--domain', 'nas.example']);
  const again = await setUp('--dry-run');
  t.match(again.stdout, /console set nas --listen \S+\n/, 'a repetition keeps the options of the console');
  t.notMatch(again.stdout, /backup add/, 'and leaves the backup alone');
  t.match(
    (await setUp(`--dry-run --backup ${at('other')}`)).stdout,
    /backup add nas daily-2 .*--backup-key-file \S*smtp\.password/,
    'a further backup does not get the replaced key',
  );
  t.match((await setUp('--dry-run --backup ssh://far/tank --backup-key-file key')).stderr, /belongs only with/);
  await pool.ostraka(['backup', 'remove', 'nas', 'daily']);
  t.match((await setUp(`--dry-run --backup-key-file ${at('absent')}`)).stderr, /holds a backup already/);
  t.match((await setUp(`--smtp-password-file ${at('absent')}`)).stderr, /does not exist[^]*Nothing was changed/);
});

t.test('the questions', { skip }, async (t) => {
  const pool = await TestPool.create(t, { name: 'nas', disks: 2, raw: true });
  const hook = await startWebhook(t);
  const keyAlone = ['setup', 'nas', '--disk', ...pool.disks, '--key-file', 'key', '--no-alert', '--dry-run'];
  await t.rejects(pool.ostraka(keyAlone), /needs --encrypt/);
  const child = spawn('script', ['-qec', `"${process.execPath}" "${mainProgram}" setup ${NO_BOOT}`, '/dev/null'], {
    env: pool.env,
  });
  const ended = once(child, 'close');
  let shown = '';
  let read = 0;
  child.stdout.setEncoding('utf8').on('data', (text: string) => (shown += text));
  for (const [question, answer] of [
    ['name of the pool [nas]', ''],
    ['Its disks', pool.root],
    ['Its disks', pool.disks.join(' ')],
    ['Encrypt it?', 'yes'],
    ['mount point', pool.mountpoint],
    ['snapshots to keep', 'daily=14'],
    ['alerts go', ''],
    ['alerts go', hook.url],
    ['Back up daily', ''],
    ['web console', '127.0.0.1:0'],
    ['Run these commands', 'yes'],
    ['New password', 'my password'],
    ['Repeat the new', 'my password'],
  ] as const) {
    await until(question, async () => shown.includes(question, read), 120_000).catch(() => t.fail(shown));
    read = shown.indexOf(question, read) + question.length;
    child.stdin.write(`${answer}\n`);
  }
  t.equal((await ended)[0], 0, shown);
  t.match(shown, /is not empty[^]*Recovery key[^]*open \(pool-key\)/);
  t.equal(shown.split(SECRET).length, 2, 'only the terminal has echoed the URL');
  t.match(hook.events(), [{ kind: 'test' }]);
  const status = (await pool.json(['status', 'nas'])) as StatusReport;
  t.match(status, { state: 'mounted', encrypted: true, snapshots: { count: 1, schedule: { daily: 14, hourly: 0 } } });
  t.match(await signIn(status.console?.url ?? '', 'admin', 'my password'), { role: 'operator' });
  t.match(await pool.json(['setup', 'nas', '--yes', NO_BOOT]), { plan: { length: 0 } }, 'a second run changes nothing');
});
