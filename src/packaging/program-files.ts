/**
 * Collects what the program needs at run time in one folder: Node, the bundles, the native modules and their libraries.
 * The archive and the Debian package both contain that folder.
 */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { packageRoot, packageVersion } from '../base/package-root.js';
import { heapOptions, isHeapOption } from '../pool/config/memory.js';
import { daemonCommand } from '../pool/process/launch.js';
import { addLibraries, copyrightPath, type Libraries } from './libraries.js';
import { BUNDLE_NOTICES, nodeNotice, readLicenceNotice, sqliteNotices } from './licences.js';
import { findNodeLicence, type PackagedNode } from './packaged-node.js';
import { nativeFiles, describeBuildTarget } from './target.js';
import { runTool, PackageTree } from './tree.js';

export interface ProgramFiles extends Libraries {
  readonly folder: string;
  readonly architecture: string;
  readonly node: PackagedNode;
}

/**
 * The heap must suit the machine that runs the daemon. The helper must not take the daemon's IPC channel, which the
 * environment names.
 */
const HEAP_AT_START = `$(unset NODE_CHANNEL_FD; "$root/node" "$root/dist/bundle/heap-option.js" || echo ${heapOptions(0).join(' ')})`;

/**
 * Returns a script that runs Node with these arguments. It resolves its own path once, so that all files come from one
 * version. A shell would run an empty Node as a script that succeeds.
 */
function launcher(args: readonly string[]): string {
  const words = args.map((word) => (word === HEAP_AT_START ? word : `"${word}"`));
  return `#!/bin/sh
root=$(command -p readlink -ev -- "$0") || exit
root=\${root%/*}
[ -s "$root/node" ] || { echo "ostraka: $root is incomplete. Install it again." >&2; exit 1; }
exec "$root/node" ${words.join(' ')} "$@"
`;
}

async function addScripts(tree: PackageTree): Promise<void> {
  const manifest = { name: 'ostraka', version: await packageVersion(), type: 'module' };
  await tree.write('package.json', `${JSON.stringify(manifest)}\n`);
  for (const folder of ['dist/bundle', 'dist/web']) {
    await tree.copyFolder(join(packageRoot, folder), folder);
  }
  await tree.write('ostraka', launcher(['$root/dist/bundle/ostraka.js']), 0o755);
  const options = daemonCommand().slice(1, -1);
  const fixedOptions = options.filter((word) => !isHeapOption(word));
  await tree.write('daemon', launcher([HEAP_AT_START, ...fixedOptions, '$root/dist/bundle/daemon.js']), 0o755);
}

/**
 * Assembles the program's folder around this Node.
 * @param work the temporary folder of the build
 */
export async function collectProgramFiles(node: PackagedNode, work: string): Promise<ProgramFiles> {
  const target = await describeBuildTarget(node);
  const notices = [
    await nodeNotice(node.version, findNodeLicence(node)),
    await readLicenceNotice(
      'xxHash, which is compiled into the native modules',
      copyrightPath('libxxhash-dev', target),
    ),
    await sqliteNotices(),
    await readFile(BUNDLE_NOTICES, 'utf8'),
  ];
  const tree = new PackageTree(join(work, 'program'));
  await addScripts(tree);

  const binaries = await nativeFiles(node, target, join(work, 'build'));
  binaries.set('node', node.path);
  for (const [path, from] of binaries) await tree.copy(from, path, path.endsWith('.node') ? 0o644 : 0o755);
  const paths = [...binaries.keys()];
  // This comes first, because strip can damage a file that patchelf has changed.
  await runTool(`${target.triplet}-strip`, ['--strip-unneeded', '--remove-section=.comment', ...paths], tree.root);
  const libraries = await addLibraries(tree, paths, target);
  notices.push(libraries.notices);
  return { ...libraries, notices: notices.join(''), folder: tree.root, architecture: target.architecture, node };
}
