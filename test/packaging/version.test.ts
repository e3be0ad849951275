/** Tests how a build learns its commit, and the versions that the command and the Debian package show. */
import { cp, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from 'tap';
import { packageRoot } from '../../src/base/package-root.js';
import { describeRelease } from '../../src/packaging/debian-package.js';
import { shell } from '../support/place.js';
import { run } from '../support/run.js';

const cwd = await mkdtemp(join(tmpdir(), 'ostraka-version-'));
t.teardown(() => rm(cwd, { recursive: true, force: true }));
const sh = async (script: string): Promise<string> =>
  (await shell(script, [], { cwd, env: { PATH: process.env.PATH } })).stdout.trim();

t.test('the commit is found in a checkout and in a git URL', async (t) => {
  for (const folder of ['.', 'installed']) {
    await cp(join(packageRoot, 'native/commit.sh'), join(cwd, folder, 'native/commit.sh'));
  }
  await sh('git init -q; git -c user.name=test -c user.email=test@example.org commit -qm test --allow-empty');
  const commit = (await sh('git rev-parse HEAD')).slice(0, 8);
  t.equal(await sh('sh native/commit.sh'), commit);
  await sh('mkdir bin; for name in sh dirname cat sed awk; do ln -s "$(command -v $name)" bin/; done');
  for (const change of ['git status', 'git pack-refs --all', 'git checkout -q --detach']) {
    t.equal(await sh(`${change} >&2; PATH=$PWD/bin sh native/commit.sh`), commit, `without git, after ${change}`);
  }
  t.equal(await sh('sh installed/native/commit.sh'), '', 'the repository around an installation does not count');
  t.equal(
    await sh(`npm_package_resolved=git+file:///source#${'ab'.repeat(20)} sh installed/native/commit.sh`),
    'abababab',
  );
});

t.test('--version prints one word, with the commit if that is known', async (t) => {
  await writeFile(join(cwd, 'package.json'), JSON.stringify({ version: '1.2.3-dev', type: 'module' }));
  await shell('mkdir dist; cp -r "$1/dist/bundle" dist/', [packageRoot], { cwd });
  const version = async (): Promise<string> =>
    (await run(process.execPath, ['dist/bundle/ostraka.js', '--version'], { cwd })).stdout;
  t.equal(await version(), '1.2.3-dev\n');
  await writeFile(join(cwd, 'dist/commit'), '0123abcd\n');
  t.equal(await version(), '1.2.3-dev+0123abcd\n');
});

t.test('Debian sorts a development version before its release, and never by its commit', async (t) => {
  t.match((await describeRelease('1', {})).version, /^\d+\.\d+\.\d+(~dev)?-1$/);
});
