/** Builds the archive for arm64 around a stand-in for Node, so that the cross build is tested without a real one. */
import { mkdir, realpath, symlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { nodePrefix } from '../../../src/packaging/packaged-node.js';
import { unpackedFolder } from '../../../src/packaging/target.js';
import { filesBelow } from '../../../src/packaging/tree.js';
import { lacking } from '../../support/place.js';
import { run } from '../../support/run.js';
import { buildArchive, scratchFolder } from './builds.js';

const COMPILER = 'aarch64-linux-gnu-gcc';
const LIBRARIES = unpackedFolder('arm64-libraries');

/** Returns an executable for arm64 with this Node's headers. Like a distribution's Node, it needs libnode. */
async function buildStandIn(prefix: string): Promise<string> {
  await mkdir(join(prefix, 'bin'));
  await symlink(join(nodePrefix(process.execPath), 'include'), join(prefix, 'include'));
  await writeFile(join(prefix, 'start.c'), 'int start(void) { return 0; }\n');
  await writeFile(join(prefix, 'main.c'), 'int start(void);\nint main(void) { return start(); }\n');
  await run(COMPILER, ['-shared', '-o', 'libnode.so', 'start.c'], { cwd: prefix });
  await run(COMPILER, ['-o', 'bin/node', 'main.c', '-L.', '-lnode'], { cwd: prefix });
  return join(prefix, 'bin/node');
}

/** Returns the libraries that arm64's loader takes from outside a folder. It fails if it cannot load the file. */
async function librariesOutside(folder: string, file: string): Promise<string[]> {
  const loader = join(LIBRARIES, 'lib/ld-linux-aarch64.so.1');
  const { stdout } = await run('qemu-aarch64', ['-L', LIBRARIES, loader, '--list', join(folder, file)]);
  const found = [...stdout.matchAll(/^\t(lib\S+) => (\S+)/gm)];
  return found.filter(([, , path = '']) => !path.startsWith(folder)).map(([, name = '']) => name);
}

const skip = await lacking('qemu-aarch64', COMPILER, 'patchelf');

t.test('the archive for arm64 is built on another architecture', { skip }, async (t) => {
  const out = await scratchFolder(t);
  const archive = await buildArchive(out, await buildStandIn(await scratchFolder(t)));
  t.match(archive.path, /-linux-arm64\.tar\.gz$/);
  t.match(archive.notes, /not self-contained, because this Node needs libnode\.so\. /);

  await run('tar', ['-xf', archive.path], { cwd: out });
  const program = await realpath(join(out, 'ostraka/current'));
  const files = await filesBelow(program);
  const binaries = files.filter((path) => path.startsWith('native/'));
  t.equal(binaries.length, 6);
  for (const binary of binaries) {
    const outside = await librariesOutside(program, binary);
    const withoutMaths = outside.filter((name) => name !== 'libm.so.6');
    t.same(withoutMaths, ['libc.so.6'], `${binary} loads, and needs only glibc of the system`);
  }
});
