/** Upgrades release 0.4.0 in place, as npm does. OSTRAKA_RELEASE_0_4 can name a directory with a build of it. */
import { open, readFile } from 'node:fs/promises';
import t from 'tap';
import { expectClean } from '../../support/golden.js';
import { TestPool } from '../../support/pool.js';
import { installRelease, releasedProgram } from './release.js';

const { skip, program } = await releasedProgram(t, 'bf91a231', process.env.OSTRAKA_RELEASE_0_4);

t.test('the daemon works on after its files are replaced, and hands over an open file', { skip }, async (t) => {
  const pool = await TestPool.create(t, { raw: true });
  const { installed, upgrade } = await installRelease(pool, program);
  await installed('init', pool.name, '--disk', ...pool.disks);
  await installed('mount', pool.name, pool.mountpoint);
  const file = await open(pool.at('open'), 'w');
  t.teardown(() => file.close().catch(() => undefined));
  await file.write('before ');

  await upgrade();
  await installed('scrub', pool.name, '--watch');
  const before = await installed('tasks', pool.name);
  t.notMatch(before.stdout, /dead-disks/, 'the released daemon still runs');
  await t.rejects(installed('settings', pool.name, 'rebuild-after=off'), /ostraka restart/);
  await t.resolves(installed('s3', 'disable', pool.name), 'it still understands its definition');
  await installed('snapshot', 'create', pool.name, 'first');
  await t.rejects(installed('send', pool.name, 'first'), /was upgraded/);
  await t.rejects(installed('lost', 'list', pool.name), /was upgraded/);

  await installed('restart', pool.name);
  await file.write('after');
  await file.close();
  const after = await installed('tasks', pool.name);
  t.match(after.stdout, /dead-disks/);
  t.notMatch(after.stdout, /failing|held|stopped/);
  await pool.remount();
  t.equal(await readFile(pool.at('open'), 'utf8'), 'before after');
  await expectClean(t, pool);
});
