/** Builds an earlier release from the repository's history, with this checkout's packages. */
import { mkdir, mkdtemp, rm, symlink } from 'node:fs/promises';
import { homedir, tmpdir } from 'node:os';
import { join } from 'node:path';
import { packageRoot } from '../../../src/base/package-root.js';
import { lacking, shell } from '../../support/place.js';
import type { Teardown, TestPool } from '../../support/pool.js';
import { run, type RunResult } from '../../support/run.js';

const BUILD_LIMIT_MS = 15 * 60_000;

const CACHE = join(process.env.XDG_CACHE_HOME ?? join(homedir(), '.cache'), 'ostraka/releases');

/** Builds the release in $1, or unpacks what an earlier test has built from the archive $2. */
const BUILD = `set -e
cd "$1"
mkdir -p "\${2%/*}"
exec 9>"$2.lock"
flock 9
if [ -f "$2" ]; then exec tar -xf "$2"; fi
sh native/build.sh
node_modules/.bin/tsc -p . --noCheck
[ ! -f native/bundle.sh ] || sh native/bundle.sh
tar -cf "$2.new" --exclude=dist/node_modules dist native/*/build
mv "$2.new" "$2"`;

/** The program and its bundler look here first. This checkout builds one SQLite module for both kinds of pool. */
const ADD_PACKAGES = `set -e
ln -s ../dist/node_modules "$1/src/node_modules"
mkdir -p "$1/dist/node_modules" && cd "$1/dist/node_modules" && shift
ln -s ../../node_modules/better-sqlite3 better-sqlite3-multiple-ciphers
for package; do
  mkdir -p "\${package%@*}"
  (cd "\${package%@*}" && tar -xzf "$(npm pack --silent --ignore-scripts "$package")" --strip-components 1)
done`;

/**
 * @param given a directory with an existing build, which is then used
 * @param packages those that only the release needs, as NAME@VERSION
 */
export async function releasedProgram(
  t: Teardown,
  commit: string,
  given?: string,
  packages: readonly string[] = [],
): Promise<{ skip: string | false; program: string }> {
  const programIn = (folder: string): string => join(folder, 'dist/src/cli/main.js');
  if (given !== undefined) return { skip: false, program: programIn(given) };
  const isKnown = async (): Promise<boolean> =>
    (await run('git', ['-C', packageRoot, 'cat-file', '-e', commit], { mayFail: true })).code === 0;
  const skip = (await lacking('git')) || (!(await isKnown()) && `this checkout does not have commit ${commit}`);
  if (skip !== false) return { skip, program: '' };
  const folder = await mkdtemp(join(tmpdir(), 'ostraka-release-'));
  t.teardown(() => rm(folder, { recursive: true, force: true }));
  await shell('git -C "$1" archive "$2" -- . ":!test" | tar -x -C "$3"', [packageRoot, commit, folder]);
  await symlink(join(packageRoot, 'node_modules'), join(folder, 'node_modules'));
  await shell(ADD_PACKAGES, [folder, ...packages], { limitMs: BUILD_LIMIT_MS });
  await shell(BUILD, [folder, join(CACHE, `${commit}.tar`)], {
    limitMs: BUILD_LIMIT_MS,
  });
  return { skip, program: programIn(folder) };
}

/** Builds release 0.6.0, unless OSTRAKA_RELEASE_0_6 names a directory with a build. */
export function previousRelease(t: Teardown): ReturnType<typeof releasedProgram> {
  return releasedProgram(t, '9ca64b59', process.env.OSTRAKA_RELEASE_0_6);
}

async function install(build: string, folder: string): Promise<void> {
  await rm(folder, { recursive: true, force: true });
  await mkdir(folder);
  await run('cp', ['-a', '--parents', 'package.json', 'dist/bundle', 'native', folder], { cwd: build });
  await symlink(join(packageRoot, 'node_modules'), join(folder, 'node_modules'));
}

/** Installs a release for a pool. `installed` runs its command, and `upgrade` replaces its files, as npm does. */
export async function installRelease(pool: TestPool, program: string) {
  const folder = join(pool.root, 'installed');
  const command = ['NODE_OPTIONS=', process.execPath, join(folder, 'dist/bundle/ostraka.js')];
  await install(join(program, '../../../..'), folder);
  return {
    installed: (...args: string[]): Promise<RunResult> => run('env', [...command, ...args], { env: pool.env }),
    upgrade: () => install(packageRoot, folder),
  };
}
