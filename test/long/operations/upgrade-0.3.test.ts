/** Takes a mount over from release 0.3.0. OSTRAKA_RELEASE_0_3 can name a directory with a build of it. */
import { open, readFile, rm, writeFile } from 'node:fs/promises';
import t from 'tap';
import { TestPool } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { releasedProgram } from './release.js';

const { skip, program } = await releasedProgram(t, '7e19a934', process.env.OSTRAKA_RELEASE_0_3, ['undici@6.29.1']);

t.test('restart keeps an open file and a lock, and starts the tasks', { skip }, async (t) => {
  const pool = await TestPool.create(t, { raw: true });
  const released = (...args: string[]) =>
    run('env', ['NODE_OPTIONS=', process.execPath, program, ...args], { env: pool.env });
  await released('init', pool.name, '--disk', ...pool.disks);
  await released('mount', pool.name, pool.mountpoint);
  await writeFile(pool.at('locked'), 'text');
  await released('lock', pool.at('locked'), '--until', '1d');
  const file = await open(pool.at('open'), 'w');
  t.teardown(() => file.close().catch(() => undefined));
  await file.write('before ');
  await pool.ostraka(['restart', pool.name]);
  await file.write('after');
  await file.close();
  await t.rejects(rm(pool.at('locked')));
  const { stdout } = await pool.ostraka(['tasks', pool.name]);
  t.match(stdout, /^collector +(idle|running)/m);
  t.notMatch(stdout, /failing|held|stopped/);
  await pool.remount();
  t.equal(await readFile(pool.at('open'), 'utf8'), 'before after');
});
