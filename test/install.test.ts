/**
 * Tests what npm packs, and the messages of an installation that lacks something. long/install/ performs whole
 * installations.
 */
import { copyFile, mkdir, mkdtemp, readFile, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from 'tap';
import { builtPath, loadFailure, loadNative } from '../src/base/native/load-native.js';
import { packageRoot } from '../src/base/package-root.js';
import { shell } from './support/place.js';
import { run, type RunResult } from './support/run.js';

const scratch = await mkdtemp(join(tmpdir(), 'ostraka-install-'));
t.teardown(() => rm(scratch, { recursive: true, force: true }));

t.test('an installation from a git URL gets the sources and the manual, and nothing that was built', async (t) => {
  const { stdout } = await run('npm', ['pack', '--dry-run', '--json'], { cwd: packageRoot });
  const files = (JSON.parse(stdout) as { files: { path: string }[] }[]).flatMap((pack) =>
    pack.files.map(({ path }) => path),
  );
  for (const path of [
    'bin/ostraka.js',
    'binding.gyp',
    'src/cli/main.ts',
    'src/packaging/bundle.ts',
    'native/io/binding.gyp',
    'docs/guides/recovery.md',
    'LICENSE',
  ]) {
    t.ok(files.includes(path), path);
  }
  t.same(
    files.filter((path) => /(^|\/)(build|dist|test)\/|\.(o|node|tgz|deb)$/.test(path)),
    [],
  );
});

t.test('package.json has none of the scripts that break "npm install -g GIT_URL"', async (t) => {
  const { scripts } = JSON.parse(await readFile(join(packageRoot, 'package.json'), 'utf8')) as { scripts: object };
  const breaking = ['build', 'install', 'preinstall', 'postinstall', 'prepare', 'prepack'];
  t.same(
    breaking.filter((name) => name in scripts),
    [],
    'binding.gyp gives the reason',
  );
});

for (const [manager, command] of [
  [
    'apt-get',
    'apt-get install -y --no-install-recommends build-essential python3 libisal-dev libxxhash-dev libzstd-dev libssl-dev',
  ],
  ['dnf', 'dnf install gcc-c++ make python3 isa-l-devel xxhash-devel libzstd-devel openssl-devel'],
  ['pacman', 'pacman -S --needed base-devel python isa-l xxhash zstd openssl'],
  ['none', "These are Debian's names."],
] as const) {
  t.test(`missing packages are named for the package manager ${manager}`, async (t) => {
    const bin = join(scratch, manager);
    await mkdir(bin);
    await shell('ln -s "$(command -v dirname)" "$1/"', [bin]);
    await symlink('/bin/false', join(bin, manager));
    // A compiler that finds no header.
    await symlink('/bin/false', join(bin, 'g++'));
    const { code, stderr } = await run('/bin/sh', [join(packageRoot, 'native/install.sh')], {
      env: { PATH: bin },
      mayFail: true,
    });
    t.equal(code, 1);
    t.match(stderr, command);
  });
}

t.test('a native module that cannot be loaded names the remedy', async (t) => {
  const module = await readFile(builtPath('io', 'ostraka_rows.node'));
  const lacking = join(scratch, 'lacking.node');
  await writeFile(lacking, module.toString('latin1').replace(/libisal\.so\.\d/, 'libisal.so.0'), 'latin1');
  t.throws(() => loadNative(lacking), {
    message: 'the system library libisal.so.0 is missing',
    hint: /libisal2 \(Debian\) or isa-l/,
  });
  t.throws(() => loadNative(join(scratch, 'absent.node')), { message: /it was not built/, hint: /ostraka build/ });
  const otherNode = new Error('was compiled against a different Node.js version using NODE_MODULE_VERSION 115.');
  t.match(loadFailure('better-sqlite3', otherNode), {
    message: /built for another version of Node/,
    hint: /ostraka build/,
  });
});

t.test('a command that npm has not built names the step, and offers it on a terminal', async (t) => {
  const cwd = join(scratch, 'package');
  for (const folder of ['bin', 'native', 'dist/bundle']) await mkdir(join(cwd, folder), { recursive: true });
  await copyFile(join(packageRoot, 'bin/ostraka.js'), join(cwd, 'bin/ostraka.mjs'));
  await writeFile(join(cwd, 'dist/bundle/ostraka.js'), 'console.log(`ran ${process.argv[2]}`);');
  await writeFile(join(cwd, 'native/install.sh'), 'echo compiling');
  const options = { cwd, mayFail: true };
  const ostraka = (...args: string[]): Promise<RunResult> =>
    run(process.execPath, ['bin/ostraka.mjs', ...args], options);
  const answer = (line: string): Promise<RunResult> =>
    shell('echo "$1" | script -qec "node bin/ostraka.mjs status" /dev/null', [line], options);

  const stderr = `Run "ostraka build" as the owner of ${cwd}.`;
  t.match(await ostraka('status'), { code: 1, stdout: /^$/, stderr });
  t.match(await ostraka('--version'), { code: 0, stdout: 'ran --version', stderr });
  t.match(await answer('n'), { code: 1, stdout: stderr });
  t.match(await answer(''), { code: 0, stdout: /Build it now\?[^]*compiling\s+ran status/ });
  t.has(await ostraka('build'), { code: 0, stdout: 'Ostraka is built.\n', stderr: 'compiling\n' });
  t.match(await ostraka('build', 'photos'), { code: 2, stderr: /takes no arguments/ });

  await writeFile(join(cwd, 'native/install.sh'), 'exit 3');
  t.match(await ostraka('build'), { code: 1, stderr: /the build has failed/ });
  t.match(await answer('y'), { code: 1, stdout: /the build has failed/ });
});
