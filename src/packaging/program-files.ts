/**
 * Collects what the program needs at run time: Node, the compiled code, the native modules and the npm packages, with
 * their licences.
 */
import { existsSync } from 'node:fs';
import { readdir, readFile } from 'node:fs/promises';
import { dirname, join, relative } from 'node:path';
import { DEBIAN_FOLDER } from '../base/debian-layout.js';
import { BUNDLE_FOLDER } from '../base/entry-points.js';
import { OperatingError } from '../base/errors.js';
import { packageRoot, packageVersion } from '../base/package-root.js';
import type { PackagedNode } from './packaged-node.js';
import { runTool, type Tree } from './tree.js';

/** dpkg unpacks the program here. */
export const FILES = `${DEBIAN_FOLDER}/files`;

/** The console's bundle contains these packages. */
const BUNDLED = ['node_modules/preact', 'node_modules/uplot'];

/** native/setup.sh has built and tested it. */
const SQLITE_MODULE = 'node_modules/better-sqlite3/build/Release/better_sqlite3.node';

export interface Manifest {
  readonly name: string;
  readonly version: string;
  readonly description?: string;
  readonly license?: string;
  readonly dependencies?: Readonly<Record<string, string>>;
}

export interface Licence {
  readonly subject: string;
  readonly text: string;
}

export async function readManifest(folder: string): Promise<Manifest> {
  return JSON.parse(await readFile(join(folder, 'package.json'), 'utf8')) as Manifest;
}

/** Lists the regular files below a folder, relative to it. */
export async function filesBelow(folder: string): Promise<string[]> {
  const entries = await readdir(folder, { recursive: true, withFileTypes: true });
  return entries
    .filter((entry) => entry.isFile())
    .map((entry) => relative(folder, join(entry.parentPath, entry.name)))
    .sort();
}

async function licenceAt(subject: string, candidates: readonly string[]): Promise<Licence> {
  const path = candidates.find((each) => existsSync(each));
  if (path === undefined) {
    throw new OperatingError('ENOENT', `the licence of ${subject} was not found`, {
      hint: `It belongs in ${candidates.join(' or ')}.`,
    });
  }
  return { subject, text: await readFile(path, 'utf8') };
}

async function licenceOf(source: string, files: readonly string[]): Promise<Licence> {
  const { name, version, license = 'not stated' } = await readManifest(source);
  const licenceFile = files.find((file) => /^licen[cs]e[^/]*$/i.test(file));
  const text = licenceFile === undefined ? `Licence: ${license}` : await readFile(join(source, licenceFile), 'utf8');
  return { subject: `${name} ${version}`, text };
}

/**
 * Returns the comments of SQLite3 Multiple Ciphers that state a copyright and a licence. Its npm package has no
 * separate file for them.
 */
async function cipherNotices(): Promise<string> {
  const source = await readFile(
    join(packageRoot, 'node_modules/better-sqlite3-multiple-ciphers/deps/sqlite3/sqlite3.c'),
    'latin1',
  );
  const comments = source.replaceAll('\r', '').match(/^\/\*(?:(?!\*\/)[^])*\*\//gm) ?? [];
  const terms = comments.filter((comment) =>
    /Permission is hereby granted|Redistributions in binary form/.test(comment),
  );
  return [
    'Copyright Ulrich Telle and Frank Denis, under the MIT licence. Parts have the following terms.',
    ...new Set(terms),
  ].join('\n\n');
}

/** Adds Node and the native modules, and returns their paths in the tree. */
async function addBinaries(tree: Tree, node: PackagedNode): Promise<string[]> {
  const at = (file: string): string => join(tree.root, FILES, file);
  const files = node.path === process.execPath ? [SQLITE_MODULE] : [];
  for (const folder of ['native/io/build/Release', 'native/fuse/build/Release']) {
    for (const name of await readdir(join(packageRoot, folder))) {
      if (/^ostraka(_\w+\.node|-\w+)$/.test(name)) files.push(join(folder, name));
    }
  }
  for (const file of files) {
    await tree.copy(join(packageRoot, file), join(FILES, file), file.endsWith('.node') ? 0o644 : 0o755);
  }
  await tree.copy(node.path, join(FILES, 'node'), 0o755);
  if (node.path !== process.execPath) {
    // Our own modules use Node-API, but better-sqlite3 works only with the major version of Node that it was built for.
    await runTool('sh', [join(packageRoot, 'native/sqlite.sh'), node.path, at(SQLITE_MODULE)]);
    files.push(SQLITE_MODULE);
  }
  const binaries = ['node', ...files].map(at);
  await runTool('strip', ['--strip-unneeded', '--remove-section=.comment', ...binaries]);
  return binaries;
}

/**
 * Adds the program to the tree. Returns the paths of its machine code there, and the licences of the parts that others
 * wrote.
 */
export async function addProgramFiles(
  tree: Tree,
  node: PackagedNode,
): Promise<{ binaries: string[]; licences: Licence[] }> {
  const { name } = await readManifest(packageRoot);
  await tree.write(
    join(FILES, 'package.json'),
    `${JSON.stringify({ name, version: await packageVersion(), type: 'module' })}\n`,
  );
  for (const file of await filesBelow(BUNDLE_FOLDER)) {
    await tree.copy(join(BUNDLE_FOLDER, file), join(FILES, 'dist/bundle', file));
  }
  const prefix = dirname(dirname(node.path));
  const nodeLicences = ['LICENSE', 'share/doc/nodejs/LICENSE', 'share/doc/nodejs/copyright'].map((path) =>
    join(prefix, path),
  );
  const licences = [
    await licenceAt(`Node.js ${node.version}`, nodeLicences),
    await licenceAt('xxHash, which is compiled into the native modules', ['/usr/share/doc/libxxhash-dev/copyright']),
    { subject: 'SQLite, which is compiled into better-sqlite3', text: 'SQLite is in the public domain.' },
    { subject: 'SQLite3 Multiple Ciphers, which encrypts the index', text: await cipherNotices() },
  ];
  for (const file of await filesBelow(join(packageRoot, 'dist/web'))) {
    await tree.copy(join(packageRoot, 'dist/web', file), join(FILES, 'dist/web', file));
  }
  const packages = JSON.parse(await readFile(join(BUNDLE_FOLDER, 'packages.json'), 'utf8')) as string[];
  for (const folder of [...packages, ...BUNDLED]) {
    const source = join(packageRoot, folder);
    licences.push(await licenceOf(source, await readdir(source)));
  }
  return { binaries: await addBinaries(tree, node), licences };
}
