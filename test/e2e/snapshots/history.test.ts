/**
 * Tests `du`, and `snapshot exclude`, `versions`, `find` and `purge`, through the command and a real mount. The cases
 * share one pool, in order.
 */
import { randomBytes } from 'node:crypto';
import { mkdir, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import t from 'tap';
import { TestPool } from '../../support/pool.js';
import { differences, digests } from '../../support/tree.js';

const MiB = 1 << 20;
const pool = await TestPool.create(t, { disks: 3 });
await pool.mount();
const snapshot = (verb: string, ...args: string[]) =>
  pool.ostraka(['snapshot', verb, pool.name, ...args], { mayFail: true });
const inSnapshot = (name: string, ...path: string[]) => pool.at('.ostraka', 'snapshots', name, ...path);
const backup = (...args: string[]) => pool.ostraka(['backup', ...args]);

async function extracted(name: string) {
  await backup('run', pool.name, 'usb');
  await backup('extract', '--from', pool.scratch('usb'), '--to', pool.scratch(name));
  return digests(pool.scratch(name));
}

await mkdir(pool.at('downloads'));
await mkdir(pool.at('letters'));
for (const day of ['monday', 'tuesday']) {
  await writeFile(pool.at('downloads', 'film'), randomBytes(4 * MiB));
  await writeFile(pool.at('letters', 'café.txt'), day);
  await snapshot('create', day);
}
await writeFile(pool.at('downloads', 'film'), randomBytes(4 * MiB));
await rm(pool.at('letters', 'café.txt'));
await mkdir(pool.scratch('usb'), { recursive: true });
await backup('add', pool.name, 'usb', '--to', pool.scratch('usb'), '--unencrypted');

t.test('du names the folder, and its sums are those of the status', async (t) => {
  const { stdout } = await pool.ostraka(['du', pool.name]);
  t.match(stdout, /^PATH.*\n\/downloads\/ +4\.0 MiB +8\.0 MiB +1\s*\n\/letters\/ +0 B +13 B/);
  const { total } = (await pool.json(['du', pool.name, pool.mountpoint])) as { total: Record<string, number> };
  t.match(await pool.json(['status', pool.name]), {
    used_bytes: total.live_bytes,
    snapshots: { bytes: total.snapshot_bytes },
  });
  t.match((await pool.ostraka(['du', pool.name, 'letters'])).stdout, /\/letters\/café\.txt .*deleted/);
  t.match(await pool.ostraka(['du', pool.name, 'absent'], { mayFail: true }), { code: 3, stderr: /path: \/absent/ });
});

t.test('a deleted file is found by a part of its name, and its versions by any spelling', async (t) => {
  t.match((await snapshot('find', 'CAFÉ*txt')).stdout, /\/letters\/café\.txt +deleted +tuesday/);
  const { stdout } = await snapshot('versions', 'letters/café.txt'.normalize('NFD'), '--json');
  t.match(JSON.parse(stdout), [
    { size: 6, last: { name: 'monday' }, is_present: false },
    { size: 7, last: { name: 'tuesday' }, is_present: false },
  ]);
});

t.test('an excluded folder is empty in a snapshot, whole in a backup, and named by whatever lacks it', async (t) => {
  await snapshot('exclude', pool.at('downloads'));
  t.match((await snapshot('exclude')).stdout, /\/downloads +excluded/);
  t.match((await snapshot('create', 'wednesday')).stdout, /lacks the contents of \/downloads/);
  t.same(await readdir(inSnapshot('wednesday', 'downloads')), []);
  t.match(await snapshot('diff', 'wednesday'), { stdout: /^$/, stderr: /not compared.*\/downloads/ });
  t.match(await snapshot('rollback', 'wednesday', '--yes'), { code: 0, stderr: /\/downloads: .*excluded/ });
  t.match((await pool.ostraka(['send', pool.name, 'wednesday'])).stderr, /lacks the contents of \/downloads/);
  t.same(differences(await digests(pool.mountpoint), await extracted('first')), []);
  t.same(await readdir(pool.at('downloads')), ['film']);
});

t.test('a purge asks first, and refuses a held snapshot', async (t) => {
  t.match(await snapshot('purge', 'downloads'), {
    code: 2,
    stderr: /would purge \/downloads .* free 8\.0 MiB[^]*Backup "usb" still has the path[^]*add --yes/,
  });
  t.match(await snapshot('purge', inSnapshot('monday', 'downloads'), '--yes'), { code: 2, stderr: /all snapshots/ });
  await snapshot('hold', 'wednesday', '--until', '1d');
  t.match(await snapshot('purge', 'downloads', '--yes'), { code: 6, stderr: /held snapshot \("wednesday"\)/ });
  t.same(await readdir(inSnapshot('monday', 'downloads')), ['film']);
});

t.test(
  'it frees the space, the mount forgets the files, and the record, the audit and the backup are right',
  async (t) => {
    await readFile(inSnapshot('monday', 'downloads', 'film'));
    t.match(await pool.json(['snapshot', 'purge', pool.name, 'downloads', '--skip-held', '--yes']), {
      freed_bytes: 8 * MiB,
      kept: [{ name: 'wednesday', kept: 'held' }],
      copies: [{ backup: 'usb', has_path: 'yes', starts_over: true }],
    });
    t.match(await pool.json(['status', pool.name]), { snapshots: { bytes: 13 } });
    await t.rejects(readFile(inSnapshot('monday', 'downloads', 'film')), { code: 'ENOENT' });
    t.same(await readdir(inSnapshot('monday')), ['letters']);
    t.equal(await readFile(inSnapshot('monday', 'letters', 'café.txt'), 'utf8'), 'monday');
    t.match((await snapshot('list')).stdout, /\/downloads was purged \(.*\) from 4 snapshots, "monday" to "backup-usb/);
    t.match((await pool.ostraka(['audit', pool.name])).stdout, /snapshot-purge .*downloads/);
    await writeFile(pool.at('letters', 'new'), 'new');
    t.same(differences(await digests(pool.mountpoint), await extracted('second')), []);
    await pool.ostraka(['check', pool.name]);
  },
);
