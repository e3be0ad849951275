/** Builds the archive, which runs wherever it is unpacked. README.md explains its layout. */
import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { packageRoot } from '../base/package-root.js';
import { readPackageManifest } from './licences.js';
import type { ProgramFiles } from './program-files.js';
import { filesBelow, publish, runTool, PackageTree } from './tree.js';

/** Two builds of one version must not share a folder, because a daemon may run from the first. */
async function digestOf(folder: string): Promise<string> {
  const files = await filesBelow(folder);
  const digest = await runTool('sh', ['-c', 'md5sum "$@" | md5sum', 'sh', ...files], folder);
  return digest.slice(0, 8);
}

/** Writes the archive into the folder `out`, and returns its path. */
export async function buildArchive(files: ProgramFiles, work: string, out: string): Promise<string> {
  const { version } = await readPackageManifest(packageRoot);
  const tree = new PackageTree(join(work, 'ostraka'));
  const copy = `copies/${version}-${await digestOf(files.folder)}`;
  await tree.shareFolder(files.folder, copy);
  await tree.link('current', copy);
  await tree.link('bin/ostraka', '../current/ostraka');
  for (const name of ['README.md', 'CHANGELOG.md', 'LICENSE']) {
    await tree.copy(join(packageRoot, name), join(copy, name));
  }
  await tree.copyFolder(join(packageRoot, 'docs'), join(copy, 'docs'));
  await tree.write(join(copy, 'NOTICE'), `This folder also contains the following software.\n${files.notices}`);

  // On a full disk tar continues, and leaves empty files. The launchers come first and Node last, so that they notice.
  const launchers = ['ostraka', 'daemon'];
  const names = await readdir(join(tree.root, copy));
  const others = names.filter((name) => !launchers.includes(name) && name !== 'node').sort();
  const program = [...launchers, ...others, 'node'].map((name) => `ostraka/${copy}/${name}`);
  // The links follow, so that an interrupted upgrade leaves the previous version in use.
  const members = [...program, 'ostraka/current', 'ostraka/bin'];
  const parents = ['ostraka', 'ostraka/copies', `ostraka/${copy}`];
  const options = ['--owner=0', '--group=0', '--sort=name', '--no-recursion', ...parents, '--recursion'];
  const path = join(out, `ostraka-${version}-linux-${files.architecture}.tar.gz`);
  return publish(path, (temporary) => runTool('tar', ['-czf', temporary, ...options, ...members], work));
}
