/**
 * Installs the package with npm outside the checkout, from a tarball and from a git URL, and uses the installed
 * command. It uses the Node and npm on the PATH, so running it with each supported version of Node tests that version.
 */
import { mkdir, mkdtemp, readdir, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from 'tap';
import { packageRoot } from '../../../src/base/package-root.js';
import { lacking, shell } from '../../support/place.js';
import { TestPool } from '../../support/pool.js';

/** Without a network, both SQLite libraries are compiled too. */
const INSTALL_LIMIT_MS = 25 * 60_000;

const skip = await lacking('git', 'npm');
const scratch = await mkdtemp(join(tmpdir(), 'ostraka-npm-'));
t.teardown(() => rm(scratch, { recursive: true, force: true }));

/** `npm test` passes its own settings in variables, and a user's shell has none of those. */
const inherited =
  /^(npm_(package|lifecycle|command|execpath|config_(local_prefix|prefix|global_prefix))|NODE_OPTIONS|TAP)/;
const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !inherited.test(name)));

const sources = {
  tarball: async (folder: string): Promise<string> => {
    await shell('npm run tarball -- --pack-destination "$1"', [folder], { cwd: packageRoot, env });
    return join(folder, (await readdir(folder))[0] ?? '');
  },
  // The repository is made from the work tree, so that uncommitted changes are tested too.
  'git URL': async (folder: string): Promise<string> => {
    await shell(
      `git ls-files -z --cached --others --exclude-standard | tar -c --null --ignore-failed-read -T - | tar -x -C "$1"
       cd "$1"; git init -q; git add -A; git -c user.name=test -c user.email=test@example.org commit -qm test`,
      [folder],
      { cwd: packageRoot },
    );
    return `git+file://${folder}`;
  },
};

t.jobs = 2;
for (const [name, make] of Object.entries(sources)) {
  t.test(`npm install -g from a ${name} gives a command that works`, { skip, buffered: true }, async (t) => {
    const home = await mkdtemp(join(scratch, 'user-'));
    const source = join(home, 'source');
    const prefix = join(home, 'prefix');
    await mkdir(source);
    const from = await make(source);
    // node-gyp would download the headers for better-sqlite3, and the test must work without a network.
    await shell('. "$3/native/node-headers.sh"; npm install -g --prefix "$1" "$2"', [prefix, from, packageRoot], {
      cwd: home,
      env,
      limitMs: INSTALL_LIMIT_MS,
    });
    const commit = await shell('git rev-parse HEAD', [], { cwd: name === 'tarball' ? packageRoot : source });
    await rm(source, { recursive: true });
    t.match((await shell('"$1/bin/ostraka" --version', [prefix], { env })).stdout, `+${commit.stdout.slice(0, 8)}\n`);

    // The program must not use what the libraries' own installers have built.
    await shell('rm -rf "$1"/lib/node_modules/ostraka/node_modules/better-sqlite3*/build', [prefix]);
    const encrypt = name === 'tarball';
    const pool = await TestPool.create(t, { raw: true, encrypt });
    const encryption = encrypt ? ['--encrypt', '--key-file', pool.keyFile, '--remember-key-file'] : [];
    const { stdout } = await shell(
      `export PATH=$1/bin:$PATH; pool=$2 mount=$3; shift 3
       ostraka init "$pool" --disk "$@" >&2
       ostraka mount "$pool" "$mount" >&2
       cp "$(command -v node)" "$mount/copy"
       # This fails unless the console's bundle and its libraries are installed.
       ostraka console enable "$pool" --listen 0 >&2
       ostraka scrub "$pool" --watch >&2
       ostraka unmount "$pool" >&2
       ostraka mount "$pool" "$mount" >&2
       cmp "$(command -v node)" "$mount/copy"
       head -n 1 "$mount/.ostraka/health"
       ostraka unmount "$pool" >&2
       readlink -f "$(command -v ostraka)"
       ls -A "$mount"`,
      [prefix, pool.name, pool.mountpoint, ...pool.disks, ...encryption],
      { cwd: home, env: { ...pool.env, NODE_OPTIONS: '' }, limitMs: 300_000 },
    );
    t.equal(stdout, `good\n${prefix}/lib/node_modules/ostraka/bin/ostraka.js\n`);
    const plain = await shell('grep -rl "SQLite format 3" "$@" || true', pool.disks);
    t.equal(plain.stdout === '', encrypt, 'only a plain pool has a readable index');
  });
}
