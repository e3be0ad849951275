/**
 * Collects what the program needs at run time: Node, the compiled code, the native modules and the npm packages, with
 * their licences.
 */
import { existsSync } from 'node:fs';
import { readdir, readFile } from 'node:fs/promises';
import { dirname, join, relative } from 'node:path';
import { DEBIAN_FOLDER } from '../base/debian-layout.js';
import { OperatingError } from '../base/errors.js';
import { packageRoot, packageVersion } from '../base/package-root.js';
import type { PackagedNode } from './packaged-node.js';
import { runTool, type Tree } from './tree.js';

/** dpkg unpacks the program here. */
export const FILES = `${DEBIAN_FOLDER}/files`;

/** better-sqlite3 uses this package only while npm installs it. */
const INSTALLER = 'prebuild-install';

/** The console's bundle contains these packages. */
const BUNDLED = ['preact', 'uplot'];

/** native/setup.sh has built and tested it. */
const SQLITE_MODULE = 'node_modules/better-sqlite3/build/Release/better_sqlite3.node';

/**
 * The files of an npm package that Node or gRPC may load, and the folders that it never does. `dist-es` is for
 * bundlers.
 */
const LOADED = /\.(js|cjs|mjs|json|proto)$/;
const NOT_LOADED =
  /(^|\/)(node_modules|tests?|docs|examples?|benchmarks?|coverage|dist-es|\.[^/]+)(\/|$)|^(bin\.js|eslint\.config\.js|tsconfig\.json)$/;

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

/** Finds the folder of a dependency as Node does, relative to the project. */
function findPackage(name: string, from: string): string {
  const folder = join(from, 'node_modules', name);
  if (existsSync(join(packageRoot, folder, 'package.json'))) return folder;
  if (from === '.') {
    throw new OperatingError('ENOENT', `the npm package ${name} is not installed`, { hint: 'Run "npm run setup".' });
  }
  return findPackage(name, dirname(from));
}

/**
 * Returns the folders of the packages that the code imports, and of all that they depend on. Optional dependencies are
 * left out.
 */
async function packagesOf(code: string): Promise<string[]> {
  const { dependencies = {} } = await readManifest(packageRoot);
  const imported = new Set(
    [...code.matchAll(/(?:from |import ?\(?)['"]((?:@[\w.-]+\/)?[\w.-]+)/g)].map(([, name]) => name),
  );
  const roots = Object.keys(dependencies).filter((name) => imported.has(name));
  const folders = new Set(roots.map((name) => findPackage(name, '.')));
  for (const folder of folders) {
    for (const name of Object.keys((await readManifest(join(packageRoot, folder))).dependencies ?? {})) {
      if (name !== INSTALLER) folders.add(findPackage(name, folder));
    }
  }
  return [...folders].sort();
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

async function addPackage(tree: Tree, folder: string): Promise<Licence> {
  const source = join(packageRoot, folder);
  const files = await filesBelow(source);
  for (const file of files.filter((each) => LOADED.test(each) && !NOT_LOADED.test(each))) {
    await tree.copy(join(source, file), join(FILES, folder, file));
  }
  return licenceOf(source, files);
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
  let code = '';
  for (const file of await filesBelow(join(packageRoot, 'dist/src'))) {
    if (!file.endsWith('.js') || file.startsWith('packaging/')) continue;
    // The package has no source maps, and runs no file through its "#!" line.
    const text = (await readFile(join(packageRoot, 'dist/src', file), 'utf8')).replace(
      /^(#!|\/\/# sourceMappingURL=).*/gm,
      '',
    );
    await tree.write(join(FILES, 'dist/src', file), text);
    code += text;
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
  for (const folder of await packagesOf(code)) licences.push(await addPackage(tree, folder));
  for (const file of await filesBelow(join(packageRoot, 'dist/web'))) {
    await tree.copy(join(packageRoot, 'dist/web', file), join(FILES, 'dist/web', file));
  }
  for (const source of BUNDLED.map((each) => join(packageRoot, findPackage(each, '.')))) {
    licences.push(await licenceOf(source, await readdir(source)));
  }
  return { binaries: await addBinaries(tree, node), licences };
}
