/**
 * Installs the package with each supported npm outside the checkout, from a tarball and from a git URL, and uses the
 * installed command.
 */
import { existsSync } from 'node:fs';
import { mkdir, readdir, rm } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import t, { type Test } from 'tap';
import { packageRoot } from '../../../src/base/package-root.js';
import { codeBlocks } from '../../support/code-blocks.js';
import { lacking, shell } from '../../support/place.js';
import { TestPool } from '../../support/pool.js';
import { BUILD_ENV, LIMIT_MS, scratchFolder } from './builds.js';

/** The repository is made from the work tree, so that uncommitted changes are tested too. */
const MAKE_SOURCES = `npm run tarball -- --pack-destination "$1"
git ls-files -z --cached --others --exclude-standard . ':!test' | tar -c --null --ignore-failed-read -T - | tar -x -C "$2"
cd "$2"; git init -q; git add -A; git -c user.name=test -c user.email=test@example.org commit -qm test`;

/** The manual of 0.4.0 has this command. */
const RELEASED_FROM_GIT = 'npm install -g "git+file://$PWD"';

const USE_POOL = `pool=$1 mount=$2; shift 2
ostraka init "$pool" --disk "$@" >&2
ostraka mount "$pool" "$mount" >&2
cp /bin/bash "$mount/copy"
# This fails unless the console's files are installed.
ostraka console enable "$pool" --listen 0 >&2
ostraka scrub "$pool" --watch >&2
ostraka unmount "$pool" >&2
ostraka mount "$pool" "$mount" >&2
cmp /bin/bash "$mount/copy"
head -n 1 "$mount/.ostraka/health"
ostraka unmount "$pool" >&2
cd lib
node -e 'for (const name of ["ostraka", "ostraka/client"]) import(name).then((it) => console.log(typeof it.AdminClient))'`;

const scratch = await scratchFolder(t);
// All installations have one path, so that ccache recognises their files.
const prefix = join(scratch, 'prefix');
const clone = join(scratch, 'clone');
const installed = join(prefix, 'lib/node_modules/ostraka');

/** Returns the environment of a user who has this npm. */
async function withNpm(major: number): Promise<NodeJS.ProcessEnv> {
  const folder = join(scratch, `npm-${major}`);
  const options = { cwd: scratch, env: BUILD_ENV, limitMs: LIMIT_MS };
  const nodePrefix = dirname(dirname(process.execPath));
  await shell('npm install --prefix "$1" "npm@$2"', [folder, String(major)], options);
  return {
    ...BUILD_ENV,
    PATH: `${prefix}/bin:${folder}/node_modules/.bin:/usr/lib/ccache:${nodePrefix}/bin:${process.env.PATH ?? ''}`,
    CXXFLAGS: '-O0',
    npm_config_prefix: prefix,
    // node-gyp would download the headers.
    npm_config_nodedir: nodePrefix,
    npm_config_build_from_source: 'true',
    npm_config_audit: 'false',
    npm_config_update_notifier: 'false',
  };
}

async function usePool(t: Test, { PATH }: NodeJS.ProcessEnv, encrypt: boolean): Promise<void> {
  const pool = await TestPool.create(t, { raw: true, encrypt });
  const encryption = encrypt ? ['--encrypt', '--key-file', pool.keyFile, '--remember-key-file'] : [];
  const options = { cwd: prefix, env: { ...pool.env, NODE_OPTIONS: '', PATH }, limitMs: LIMIT_MS };
  const { stdout } = await shell(USE_POOL, [pool.name, pool.mountpoint, ...pool.disks, ...encryption], options);
  t.equal(stdout, 'good\nfunction\nfunction\n');
  const plain = await shell('grep -rl "SQLite format 3" "$@" || true', pool.disks);
  t.equal(plain.stdout === '', encrypt, 'only a plain pool has a readable index');
}

t.test('npm install -g', { skip: await lacking('git', 'npm', 'ccache') }, async (t) => {
  await mkdir(clone);
  await shell(MAKE_SOURCES, [scratch, clone], { cwd: packageRoot, env: BUILD_ENV, limitMs: LIMIT_MS });
  const commit = (await shell('sh native/commit.sh', [], { cwd: packageRoot })).stdout;
  const [, , fromGit = ''] = await codeBlocks('docs/start/install.md', 'With npm', 'sh');

  for (const major of [12, 11, 10]) {
    await t.test(`with npm ${major}`, async (t) => {
      const env = await withNpm(major);
      const sh = async (script: string, cwd = scratch): Promise<string> =>
        (await shell(`exec 2>&1; ${script}`, [], { cwd, env, limitMs: LIMIT_MS })).stdout;
      t.equal(parseInt(await sh('npm --version')), major);

      await t.test('from the tarball', async (t) => {
        await rm(prefix, { recursive: true, force: true });
        await sh('npm install -g ./ostraka-*.tgz');
        if (major >= 12) {
          t.match(await sh('! ostraka status'), /Run "ostraka build"/);
          await sh('ostraka build');
        }
        t.equal(await sh('ostraka build'), 'Ostraka is built.\n', 'nothing is compiled twice');
        t.match(await sh('ostraka --version'), `+${commit}`);
        t.notMatch((await readdir(join(installed, 'node_modules'))).join(), /typescript|esbuild/);
        await usePool(t, env, true);
      });

      await t.test('from a git URL', async (t) => {
        await rm(prefix, { recursive: true, force: true });
        await sh(major === 10 ? RELEASED_FROM_GIT : fromGit, clone);
        t.notOk(existsSync(join(installed, 'node_modules/typescript')));
        await usePool(t, env, false);
      });
    });
  }
});
