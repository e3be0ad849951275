/**
 * Root's use of a user's pool leaves nothing that the user cannot open. The user only checks the pool, which needs no
 * /dev/fuse.
 */
import { randomBytes } from 'node:crypto';
import { readFile, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { createTemporary, makePrivateDirectory, openToAppend } from '../../../src/base/owned-files.js';
import { shell } from '../../support/place.js';
import { mainProgram, TestPool, type Teardown } from '../../support/pool.js';
import { run, type RunResult } from '../../support/run.js';
import { longOnly } from '../../support/tier.js';

const USER = '65534';
const AS_USER = [
  `--reuid=${USER}`,
  `--regid=${USER}`,
  '--clear-groups',
  'env',
  'NODE_OPTIONS=',
  process.execPath,
  mainProgram,
];
const skip =
  (await run('setpriv', [...AS_USER, '--version'], { mayFail: true })).code !== 0 &&
  'other users cannot run this checkout';

async function usersPool(t: Teardown): Promise<{ pool: TestPool; user: (...args: string[]) => Promise<RunResult> }> {
  const pool = await TestPool.create(t, { disks: 3, raw: true });
  await run('chown', ['-R', USER, pool.root]);
  const env = { ...pool.env, OSTRAKA_RUN_DIR: join(pool.root, 'user-run') };
  const user = (...args: string[]): Promise<RunResult> => run('setpriv', [...AS_USER, ...args], { env, mayFail: true });
  await user('init', pool.name, '--disk', ...pool.disks);
  return { pool, user };
}

const filesOfRoot = async ({ root }: TestPool): Promise<string> =>
  (await shell('find disk* config state -uid 0 ! -type l', [], { cwd: root })).stdout;

for (const whose of ["the user's", 'its own']) {
  t.test(`root works with ${whose} directories`, { skip: skip || (whose === 'its own' && longOnly) }, async (t) => {
    const { pool, user } = await usersPool(t);
    if (whose === 'its own') {
      Object.assign(pool.env, { OSTRAKA_CONFIG_DIR: pool.scratch('config'), OSTRAKA_STATE_DIR: pool.scratch('state') });
      await pool.ostraka(['import', '--disk', ...pool.disks]);
    }
    await pool.mount();
    await writeFile(pool.at('file'), randomBytes(1 << 20));
    const added = join(pool.root, 'disk3');
    await run('mkdir', [added]);
    await t.rejects(pool.ostraka(['disk', 'add', pool.name, added]), { message: /chown 65534/ });
    await run('chown', [USER, added]);
    await pool.ostraka(['disk', 'add', pool.name, added]);
    await pool.kill9();
    await run('umount', [pool.mountpoint]);
    t.equal(await filesOfRoot(pool), '');
    t.match(await user('check', pool.name), { code: 0 });
    if (longOnly !== false) return;
    await pool.ostraka(['check', pool.name, '--repair']);
    await shell('rm -r disk[12]/quorum', [], { cwd: pool.root });
    await pool.ostraka(['recover', pool.name, '--yes']);
    t.equal(await filesOfRoot(pool), '');
    t.match(await user('snapshot', 'create', pool.name), { code: 0 });
  });
}

t.test('files that root has left are named, with the remedy', { skip }, async (t) => {
  const { pool, user } = await usersPool(t);
  await shell('chown 0 disk*/quorum/*-*', [], { cwd: pool.root });
  t.match((await user('recover', pool.name, '--yes')).stderr, /belong to root/);
  const { stderr } = await user('check', pool.name);
  await shell(/chown -hR.*/.exec(stderr)?.[0] ?? 'false');
  t.equal(await filesOfRoot(pool), '');
});

t.test("links in a user's directory lead root nowhere", async (t) => {
  const cwd = t.testdir({ secret: 'kept', closed: {}, user: {} });
  await shell(`cd user; chown ${USER} .; ln -s ../secret soft; ln ../secret hard; ln -s ../closed folder`, [], { cwd });
  for (const name of ['soft', 'hard']) {
    await t.rejects(openToAppend(join(cwd, 'user', name)));
    await (await createTemporary(join(cwd, 'user', name), 0o600)).close();
  }
  await makePrivateDirectory(join(cwd, 'user/folder/below'));
  for (const name of ['secret', 'closed', 'closed/below']) t.equal((await stat(join(cwd, name))).uid, 0);
  t.equal(await readFile(join(cwd, 'secret'), 'utf8'), 'kept');
});
