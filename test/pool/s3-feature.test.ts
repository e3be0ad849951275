/** Tests that a pool gains the required feature "s3" with its first S3 row, and that every disk gets it. */
import { mkdir, readFile, rename, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { TestPool, until } from '../support/pool.js';
import { run } from '../support/run.js';
import { longOnly } from '../support/tier.js';

async function hasFeature(disk: string): Promise<boolean> {
  return /"features":\[[^\]]*"s3"/.test(await readFile(join(disk, 'ostraka.superblock'), 'latin1'));
}

const marked = async (disks: readonly string[]): Promise<number> =>
  (await Promise.all(disks.map(hasFeature))).filter(Boolean).length;

t.test('the feature reaches disks that are offline or join later', async (t) => {
  const pool = await TestPool.create(t);
  const [early = '', late = '', ...others] = pool.disks;
  await pool.ostraka(['s3', 'enable', pool.name, '--listen', '0']);
  for (const disk of [early, late]) await rename(disk, `${disk}.away`);
  await pool.ostraka(['serve', pool.name]);
  t.match((await pool.ostraka(['user', 'delete', pool.name, 'alice'], { mayFail: true })).stderr, /no user "alice"/);
  t.equal(await marked(others), 0, 'neither serving nor a refused command changes the format');
  await pool.ostraka(['key', 'create', pool.name, 'alice']);
  t.equal(await marked(others), 4, 'with two disks missing');
  await rename(`${early}.away`, early);
  await t.resolves(until('a returning disk has the feature', () => hasFeature(early)));
  const added = join(pool.root, 'added');
  await mkdir(added);
  await pool.ostraka(['disk', 'add', pool.name, added]);
  t.ok(await hasFeature(added), 'a new disk');
  await pool.unmount();
  await rename(`${late}.away`, late);
  await pool.ostraka(['key', 'list', pool.name]);
  t.ok(await hasFeature(late), 'a disk that returned while the pool was closed');
});

t.test('an imported index brings the feature with it', { skip: longOnly }, async (t) => {
  const pool = await TestPool.create(t);
  const exported = join(pool.root, 'export');
  await pool.ostraka(['key', 'list', pool.name]);
  for (const disk of pool.disks) await run('cp', ['-a', '--sparse=always', disk, `${disk}.before`]);
  await pool.ostraka(['key', 'create', pool.name, 'alice']);
  await pool.ostraka(['index', 'export', pool.name, exported]);
  t.equal((await stat(exported)).mode & 0o777, 0o600, 'only its owner can read the secrets in an export');
  for (const disk of pool.disks) {
    await rm(disk, { recursive: true });
    await rename(`${disk}.before`, disk);
  }
  await rm(join(pool.root, 'state', 'working'), { recursive: true });
  t.equal(await marked(pool.disks), 0);
  await pool.ostraka(['index', 'import', pool.name, exported, '--yes']);
  t.equal(await marked(pool.disks), 6);
  t.match((await pool.ostraka(['key', 'list', pool.name])).stdout, /alice/);
});
