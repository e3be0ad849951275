/** Tests tokens, `--endpoint` and paths without a mount, on one served pool. The commands run in this process. */
import t from 'tap';
import { buildProgram, runCommand } from '../../src/cli/program.js';
import { Output } from '../../src/cli/shared/output.js';
import { remotePools } from '../../src/cli/shared/remote.js';
import { resolveUserFolders } from '../../src/pool/config/folders.js';
import { changeDefinition } from '../../src/pool/config/pool-definition.js';
import type { StatusReport } from '../../src/admin/monitoring/api/status-report.js';
import { TestPool } from '../support/pool.js';
import { disks, Place } from './place.js';

const pool = await TestPool.create(t, { disks: 1, raw: true });
await pool.init();
const { name } = pool;
// The machine that gives the commands has a pool of the same name.
const place = await Place.create(t);
let errors = '';

async function ostraka(env: NodeJS.ProcessEnv, line: string[]): Promise<string> {
  let text = '';
  errors = '';
  const output = new Output(
    { write: (more: string) => (text += more) },
    { write: (more: string) => (errors += more) },
    { COLUMNS: '300' },
  );
  await runCommand({ folders: resolveUserFolders(env, 0), output }, line);
  return text;
}
const there = (line: string): Promise<string> => ostraka(pool.env, line.split(' '));
const here = (line: string): Promise<string> => ostraka(place.env, line.split(' '));
const json = async (text: Promise<string>): Promise<unknown> => JSON.parse(await text) as unknown;

await ostraka(place.env, ['init', name, ...disks(await place.folders('disk'))]);
await there(`console enable ${name} --listen 127.0.0.1:0`);
await pool.ostraka(['serve', name]);
const url = (JSON.parse(await there(`status ${name} --json`)) as StatusReport).console?.url ?? '';
const remote = (line: string): Promise<string> => here(`--endpoint ${url} ${line}`);
const before = await place.content();

t.test('a token is printed alone, and allows only its scope', async (t) => {
  const printed = await there(`token create ${name} narrow --scope user-*,quota-set --expires 30d`);
  t.match(printed, /^ostraka_\S+\n$/);
  process.env.OSTRAKA_TOKEN = printed.trim();
  t.match(await json(remote(`user create ${name} alice --json`)), { pool: name, user: 'alice' });
  t.match(await json(here(`user list ${name} --endpoint=${url} --json`)), [{ user: 'alice' }]);
  t.equal(errors, '', 'loopback gets no warning');
  t.match(await json(remote(`quota set ${name} / --inodes 500 --no-wait --json`)), { inodes_limit: 500 });
  await t.rejects(remote(`bucket list ${name}`), { code: 'EACCES' });
  t.match(await json(there(`token list ${name} --json`)), [
    { name: 'narrow', scope: ['user-*', 'quota-set'], expires_at: Number },
  ]);
  await there(`token delete ${name} narrow`);
  await t.rejects(remote(`user list ${name}`), { code: 'EACCES' });
  process.env.OSTRAKA_TOKEN = (await there(`token create ${name} all`)).trim();
});

t.test('paths start at the root of the pool, with and without --endpoint', async (t) => {
  await remote(`bucket create ${name} docs --versioning`);
  t.match(await json(there(`quota set ${name} /docs --bytes 1M --json`)), {
    path: '/docs',
    bytes_limit: 1 << 20,
    state: 'active',
  });
  t.match(await json(remote(`quota show --pool ${name} docs --json`)), [{ path: '/docs' }, { path: '/' }]);
  t.match(await json(remote(`quota clear ${name} /docs --json`)), { pool: name, path: '/docs', directory: Number });
  t.match(await json(remote(`lock ${name} /docs --json`)), { locked: false });
  t.match(await remote(`class set ${name} /docs STANDARD`), /^\/docs has the class STANDARD/);
  t.notMatch(await there(`class show ${name} /docs --json`), /converting/, 'a directory has no such field');
  t.match(await json(remote(`versions ${name} /docs --json`)), { bucket: 'docs', versions: [] });
  await t.rejects(there(`lock ${name} . --until 1d`), { code: 'EINVAL', hint: /entire pool/ });
  await t.rejects(remote(`where ${name} /none`), { code: 'ENOENT' });
});

t.test('a path that may mean another one is refused', async (t) => {
  const quotaOf = (path: string): Promise<unknown> => json(there(`quota set ${name} ${path} --inodes 99 --json`));
  await t.rejects(quotaOf('/docs/..'), { code: 'EINVAL' });
  await t.rejects(quotaOf('docs'), { code: 'EINVAL', hint: /Write \/docs / }, 'the working directory has one too');
  await changeDefinition(resolveUserFolders(pool.env, 0), name, (known) => ({ ...known, lastMountpoint: '/docs' }));
  await t.rejects(quotaOf('/docs'), { code: 'EINVAL', message: /may mean \/ or \/docs/ });
  t.match(await quotaOf('/docs/docs'), { path: '/docs' });
});

t.test('the reports are those of the other machine', async (t) => {
  t.match(await json(remote('status --json')), [{ pool: name, state: 'served' }]);
  t.match(await remote(`disk list ${name}`), pool.disks[0] ?? '');
  await remote(`settings ${name} commit-interval=2s`);
  t.equal(await there(`settings ${name} commit-interval`), '2s\n');
  await remote(`snapshot create ${name} one`);
  t.match(await json(remote(`snapshot list ${name} --json`)), [{ name: 'one' }]);
  t.same(await json(remote(`events ${name} --json`)), await json(there(`events ${name} --json`)));
  t.match(await remote(`audit ${name} --operation snapshot-create`), / 127\.0\.0\.1 token:all snapshot-create /);
  await t.rejects(remote('status other'), { code: /^E/ });
});

t.test('other commands and options refuse --endpoint, and nothing here has changed', async (t) => {
  const refused = [
    `destroy ${name} --confirm ${name}`,
    `stop ${name}`,
    `alert list ${name}`,
    `audit ${name} --follow`,
    'quota show /',
  ];
  for (const line of [...refused, `user list ${name} --key-file key`]) {
    for (const words of [`--endpoint ${url} ${line}`, `${line} --endpoint=${url}`]) {
      await t.rejects(here(words), { code: 'commander.error' }, words);
      t.match(errors, /--endpoint/);
    }
  }
  await t.rejects(
    ostraka(place.env, ['--endpoint', '', 'user', 'list', name]),
    { code: 'EINVAL' },
    'an unset variable',
  );
  await t.rejects(remote(`disk add ${name} relative`), { code: 'EINVAL' });
  // This sends no request.
  remotePools(new Output(undefined, { write: (text: string) => (errors = text) }), 'http://nas.invalid');
  t.match(errors, /plain HTTP/);
  t.same(await place.content(), before);
});

t.test('the help has one line for each verb', async (t) => {
  const help = (
    await buildProgram({ folders: resolveUserFolders(place.env, 0), output: new Output() })
  ).helpInformation();
  t.match(help, /\nCommon commands:\n {2}setup /);
  t.notMatch(help, /\n {3}/);
});
