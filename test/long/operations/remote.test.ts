/**
 * Runs the commands that take several requests with `--endpoint`, and the commands on paths on a mounted and on a
 * stopped pool.
 */
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import t from 'tap';
import type { StatusReport } from '../../../src/admin/monitoring/api/status-report.js';
import { Place } from '../../cli/place.js';
import { TestPool } from '../../support/pool.js';

const pool = await TestPool.create(t, { disks: 3, raw: true });
const { name } = pool;
await pool.init();
await pool.ostraka(['console', 'enable', name, '--listen', '127.0.0.1:0']);
await pool.ostraka(['s3', 'enable', name, '--listen', '127.0.0.1:0']);
await pool.ostraka(['mount', name, pool.mountpoint]);
const url = (JSON.parse((await pool.ostraka(['status', name, '--json'])).stdout) as StatusReport).console?.url ?? '';
const place = await Place.create(t);
const tokenWith = async (label: string, scope: string): Promise<string> =>
  (await pool.ostraka(['token', 'create', name, label, '--scope', scope])).stdout.trim();
const all = await tokenWith('all', '*');

async function remote(line: string, token = all): Promise<unknown> {
  const { code, stdout, stderr } = await place.ostraka(['--endpoint', url, ...line.split(' '), '--json'], {
    OSTRAKA_TOKEN: token,
  });
  t.equal(code, 0, `${line}: ${stderr}`);
  t.notMatch(stderr, token);
  return JSON.parse(stdout);
}
const local = async (...words: string[]): Promise<unknown> =>
  JSON.parse((await pool.ostraka([...words, '--json'])).stdout) as unknown;

t.test('files', async (t) => {
  await remote(`key create ${name} alice`);
  await remote(`bucket create ${name} docs --owner alice --versioning`);
  await mkdir(pool.at('docs/deep'));
  await writeFile(pool.at('docs/deep/a'), 'first');
  await remote(`snapshot create ${name} one`);
  await writeFile(pool.at('docs/deep/a'), 'second');
  t.match(await remote(`snapshot diff ${name} one`), [{ change: 'changed', path: '/docs/deep/a' }]);
  t.match(await remote(`snapshot restore ${name} one /docs/deep/a --to /tmp`), { files: 1 });
  t.equal(await readFile(pool.at('tmp'), 'utf8'), 'first');
  t.match(await remote(`share ${name} /docs/deep/a --endpoint https://s3.example.com`), {
    url: /^https:\/\/s3\.example\.com\/docs\/deep\/a\?/,
  });
  t.match(await remote(`lock ${name} /docs/deep --legal-hold on`, await tokenWith('locks', 'lock-s*')), { changed: 2 });
  t.match(await local('lock', name, pool.at('docs/deep/a')), { legal_hold: true, path: '/docs/deep/a' });
});

t.test('jobs and reports', async (t) => {
  t.match(await remote(`scrub ${name} --watch`, await tokenWith('jobs', 'job')), {
    job: { state: 'done' },
    health: 'unknown',
  });
  t.match(await remote(`check ${name}`), { total: 0, health: 'good' });
  t.match(await remote('iostat'), { pools: [{ pool: name }] });
  t.match(await remote(`lifecycle run ${name} --dry-run`), []);
  t.same([...(await place.content()).keys()], [], 'nothing was stored on this machine');
});

t.test('a stopped pool', async (t) => {
  await pool.ostraka(['unmount', name]);
  t.match(await local('quota', 'set', name, pool.at('docs'), '--inodes', '50'), { path: '/docs', state: 'active' });
  t.match(await local('where', '--pool', name, 'tmp'), { size: 5 });
});
