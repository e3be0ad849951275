/** Tests the steps of a release that need neither a package nor a container. */
import { createHash } from 'node:crypto';
import { mkdir, mkdtemp, readFile, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from 'tap';
import { packageRoot } from '../../src/base/package-root.js';
import { leaveNothing, removeFolder } from '../support/janitor.js';
import { run } from '../support/run.js';
import { readSource } from '../support/sources.js';

const RELEASE = join(packageRoot, '.ci/release');

const { version } = JSON.parse((await readSource('package.json')).text) as { version: string };
const work = await mkdtemp(join(tmpdir(), 'ostraka-test-'));
leaveNothing(work);
t.teardown(() => removeFolder(work));

t.test('only the tag of this version is released', async (t) => {
  await t.resolves(run(RELEASE, ['check-tag', `v${version}`]));
  await t.rejects(run(RELEASE, ['check-tag', 'v0.0.1']), { message: /package\.json has the version/ });
});

t.test('a strict build refuses a Node that is not maintained', async (t) => {
  const node = join(work, 'old-node');
  await writeFile(node, `#!/bin/sh\nprintf '%s\\n' "$0" 26.0.0\n`, { mode: 0o755 });
  const args = [join(packageRoot, 'dist/src/packaging/main.js'), '--strict', '--node', node, '--out', work];
  await t.rejects(run(process.execPath, args), { message: /^ostraka: .*Node 26\.0\.0, which is not an LTS/m });
});

t.test('a strict build refuses a Node without its licence', async (t) => {
  await mkdir(join(work, 'bare/bin'), { recursive: true });
  const node = join(work, 'bare/bin/node');
  await writeFile(node, `#!/bin/sh\nprintf '%s\\n' "$0" 27.0.0 Name\n`, { mode: 0o755 });
  const args = [join(packageRoot, 'dist/src/packaging/main.js'), '--strict', '--node', node, '--out', work];
  await t.rejects(run(process.execPath, args), { message: /^ostraka: this Node was installed without its licence/m });
});

t.test('the checksums name the files without their folder', async (t) => {
  const folder = join(work, 'release');
  const names = ['ostraka-1-linux-arm64.tar.gz', 'ostraka_1_amd64.deb'];
  await mkdir(folder);
  for (const name of names) await writeFile(join(folder, name), name);
  await run(RELEASE, ['checksums'], { env: { ...process.env, RELEASE_DIR: folder, LC_ALL: 'C' } });
  const lines = names.map((name) => `${createHash('sha256').update(name).digest('hex')}  ${name}\n`);
  t.equal(await readFile(join(folder, 'SHA256SUMS'), 'utf8'), lines.join(''));
});

t.test('the trial of an installation accepts this checkout, under its version', async (t) => {
  await symlink(join(packageRoot, 'bin/ostraka.js'), join(work, 'ostraka'));
  const env = { ...process.env, PATH: `${work}:${process.env.PATH ?? ''}`, TMPDIR: work };
  const trial = join(packageRoot, '.ci/try-installation');
  await t.rejects(run(trial, ['0.0.1'], { env }), { message: /the installed version is/ });
  const { stdout } = await run(trial, [version], { env, limitMs: 300_000 });
  t.match(stdout, /works\.\n$/);
});
