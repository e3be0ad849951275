/** Upgrades release 0.4.0 in place, as npm does. OSTRAKA_RELEASE_0_4 can name a directory with a build of it. */
import { mkdir, open, readFile, rm, symlink } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { packageRoot } from '../../../src/base/package-root.js';
import { expectClean } from '../../support/golden.js';
import { TestPool } from '../../support/pool.js';
import { run, type RunResult } from '../../support/run.js';
import { releasedProgram } from './release.js';

const { skip, program } = await releasedProgram(t, 'bf91a231', process.env.OSTRAKA_RELEASE_0_4);

async function install(build: string, folder: string): Promise<void> {
  await rm(folder, { recursive: true, force: true });
  await mkdir(folder);
  const isRelease = build !== packageRoot;
  const code = isRelease ? 'dist/src' : 'dist/bundle';
  await run('cp', ['-a', '--parents', 'package.json', code, 'native', folder], { cwd: build });
  if (!isRelease) await run('sh', [join(folder, 'native/released-paths.sh')]);
  await symlink(join(packageRoot, 'node_modules'), join(folder, 'node_modules'));
}

t.test('the daemon works on after its files are replaced, and hands over an open file', { skip }, async (t) => {
  const pool = await TestPool.create(t, { raw: true });
  const folder = join(pool.root, 'installed');
  const command = ['NODE_OPTIONS=', process.execPath, join(folder, 'dist/src/cli/main.js')];
  const installed = (...args: string[]): Promise<RunResult> => run('env', [...command, ...args], { env: pool.env });
  await install(join(program, '../../../..'), folder);
  await installed('init', pool.name, '--disk', ...pool.disks);
  await installed('mount', pool.name, pool.mountpoint);
  const file = await open(pool.at('open'), 'w');
  t.teardown(() => file.close().catch(() => undefined));
  await file.write('before ');

  await install(packageRoot, folder);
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
